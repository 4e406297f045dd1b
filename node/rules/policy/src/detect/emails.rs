//! Detects e-mail addresses, excluding versions, file names and git remotes that resemble them.

use core::ops::Range;

use regex_automata::util::lazy::Lazy;

use super::{Literals, Show, is_unspaced};

pub(super) static AT_SIGN: Lazy<Literals> = Lazy::new(|| Literals::new(&["@"]));

/// Extensions of files and systemd units that are not top-level domains.
const NO_DOMAINS: [&str; 43] = [
    "avif", "bmp", "cjs", "conf", "css", "gif", "gz", "heic", "html", "ico", "jar", "jpeg", "jpg",
    "js", "json", "jsx", "lock", "mjs", "otf", "patch", "pdf", "png", "po", "rb", "scope",
    "service", "slice", "socket", "svg", "tar", "tgz", "tiff", "timer", "toml", "ts", "tsx", "ttf",
    "txt", "webm", "webp", "woff", "yaml", "yml",
];
/// The domains in the names of SSH algorithms and extensions.
const SSH_DOMAINS: [&str; 2] = ["openssh.com", "libssh.org"];
/// Common variable prefixes in a matrix product, such as `a@self.weight`.
const RECEIVERS: [&str; 3] = ["self.", "this.", "np."];

pub(super) fn each(text: &str, show: Show<'_>) {
    let mut from = 0;
    while let Some(sign) = Lazy::get(&AT_SIGN).find(text.as_bytes(), from) {
        let before = text.get(from..sign).unwrap_or_default();
        let local = local_part(before);
        let host = text.get(sign + 1..).map_or("", host);
        from = sign + 1;
        let found = sign - local.len()..from + host.len();
        if !local.is_empty() && !host.is_empty() && !is_other(text, &found, local, host) {
            from = found.end;
            show(found);
        }
    }
}

fn is_letter(c: char) -> bool {
    let is_accent = matches!(u32::from(c), 0x300..=0x36f | 0x900..=0x963);
    (c.is_alphanumeric() || is_accent) && !is_unspaced(c)
}

/// The local part of an address at the end of `text`.
fn local_part(text: &str) -> &str {
    let is_of_name = |c: char| is_letter(c) || matches!(c, '.' | '_' | '%' | '+' | '-');
    let mut rest = text.trim_end_matches(is_of_name);
    // O'Brien and D'Angelo, but not the quote of `b'ann@…'`.
    if let Some(name) =
        rest.strip_suffix('\'').and_then(|name| name.strip_suffix(['o', 'O', 'd', 'D']))
        && !name.ends_with(is_letter)
    {
        rest = name.trim_end_matches(is_of_name);
    }
    let local = text.get(rest.len()..).unwrap_or_default();
    let local = local.rsplit_once("..").map_or(local, |(_, last)| last);
    local.trim_start_matches(|c| !is_letter(c) && c != '_')
}

/// The host at the start of `text`, up to its last label that can be a top-level domain.
fn host(text: &str) -> &str {
    let end = text.find(|c| !is_letter(c) && !matches!(c, '-' | '.'));
    let all = end.and_then(|end| text.get(..end)).unwrap_or(text);
    let mut at = 0;
    let mut end = 0;
    for label in all.split('.').take_while(|label| !label.is_empty()) {
        let word = match label.split_once('-') {
            Some((word, _)) if !label.starts_with("xn--") => word,
            Some(_) | None => label,
        };
        let is_domain = word.chars().nth(1).is_some()
            && (word.starts_with("xn--") || !word.contains(|c: char| c.is_ascii_digit()))
            && !NO_DOMAINS.iter().any(|one| one.eq_ignore_ascii_case(word));
        if at > 0 && is_domain {
            end = at + word.len();
        }
        at += label.len() + 1;
    }
    all.get(..end).unwrap_or_default()
}

fn is_other(text: &str, found: &Range<usize>, local: &str, host: &str) -> bool {
    let after = text.get(found.end..).unwrap_or_default();
    let before = text.get(..found.start).unwrap_or_default();
    // An address that is the user name in a URL is followed by a second `@`.
    let mut authority = after.bytes().take(128).take_while(|b| *b > b' ' && *b != b'/');
    let is_url = before.ends_with("://") && !before.ends_with("mailto://");
    (is_url && !authority.any(|b| b == b'@'))
        || (local == "git" && after.starts_with([':', '/']))
        || is_version(host)
        || (SSH_DOMAINS.contains(&host) && local.contains(['-', '2', '4']))
        || (!has_common_ending(host) && is_code_or_file(local, host, after))
}

/// A matrix product, a Kotlin label, or an image name with a scale such as `2x`.
fn is_code_or_file(local: &str, host: &str, after: &str) -> bool {
    let first = host.split('.').next().unwrap_or_default();
    let has_variable = local.len() == 1 || first.len() == 1;
    RECEIVERS.iter().any(|one| host.starts_with(one))
        || after.starts_with("()")
        || (has_variable && after.starts_with('('))
        || (matches!(local, "this" | "super" | "return") && first.contains(char::is_uppercase))
        || matches!(first.as_bytes(), [b'1'..=b'4', b'x'])
}

fn has_common_ending(host: &str) -> bool {
    let last = host.rsplit('.').next().unwrap_or_default();
    last.len() == 2 || matches!(last, "com" | "org" | "net" | "edu" | "gov" | "example")
}

/// `1.2.3-beta.next` or `v4.x.latest`, but not `163.com` or `1.2.example.org`.
fn is_version(host: &str) -> bool {
    let mut labels = host.strip_prefix('v').unwrap_or(host).split(['.', '-']);
    let mut is_number = || {
        labels.next().is_some_and(|label| label == "x" || label.bytes().all(|b| b.is_ascii_digit()))
    };
    let owner = host.rsplit('.').nth(1).unwrap_or_default();
    let is_domain =
        has_common_ending(host) && owner.len() > 1 && owner.starts_with(char::is_alphabetic);
    is_number() && is_number() && !is_domain && !host.ends_with(".com")
}
