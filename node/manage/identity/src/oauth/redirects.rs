//! Entries of `redirects`: a whole address, or a path prefix with `*` on one exact host.

use url::Url;

/// With these a server might read a path as one outside the prefix.
const ESCAPES: [&str; 8] = ["..", ";", "\\", "%25", "%2e", "%2f", "%3b", "%5c"];

/// Whether an entry has no `*`, or one at the end of its path. Any other would match nothing.
pub(crate) fn can_match(entry: &str) -> bool {
    !entry.contains('*') || prefix(entry).is_some()
}

fn prefix(entry: &str) -> Option<Url> {
    let before = entry.strip_suffix('*').filter(|text| !text.contains('*'))?;
    let is_in_path = Url::parse(entry).ok()?.path().ends_with('*');
    if is_in_path { Url::parse(before).ok() } else { None }
}

/// Whether an entry allows this address.
pub(crate) fn allows(entry: &str, url: &Url) -> bool {
    let Some(prefix) = prefix(entry) else {
        return Url::parse(entry).is_ok_and(|whole| whole == *url);
    };
    let stays_inside = |rest: &str| {
        let rest = rest.to_ascii_lowercase();
        !rest.is_empty() && !ESCAPES.iter().any(|escape| rest.contains(escape))
    };
    // A query could tell the target page to forward the code.
    (url.scheme(), url.authority(), url.query()) == (prefix.scheme(), prefix.authority(), None)
        && url.path().strip_prefix(prefix.path()).is_some_and(stays_inside)
}
