//! The names under which one endpoint shows the tools, prompts and resources of several servers.

use sha2::{Digest as _, Sha256};

use crate::edit::JsonEdits;

/// Some clients drop a tool if its name and the server's configured name total 60 characters.
pub const SHOWN_BYTES_MAX: usize = 48;
/// `--` and eight hex digits.
const HASH_BYTES: usize = 10;
const SCHEME: &str = "tollbook://";
/// Hosts load a page of MCP Apps only from this scheme.
const PAGE_SCHEME: &str = "ui://";
/// The server's prefix follows as part of the host, which no `..` in the path can change.
const QUALIFIED_PAGE: &str = "ui://tollbook.";

fn is_allowed(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_' || letter == '-'
}

/// `PREFIX_NAME`. A name that model APIs would reject is shortened, and ends in its hash.
pub fn shown_name(prefix: &str, name: &str) -> String {
    let room = SHOWN_BYTES_MAX.saturating_sub(prefix.len() + 1);
    if name.len() <= room && name.chars().all(is_allowed) && !is_hashed(name) {
        return [prefix, name].join("_");
    }
    let head = name.chars().map(|letter| if is_allowed(letter) { letter } else { '_' });
    let head: String = head.take(room.saturating_sub(HASH_BYTES)).collect();
    format!("{prefix}_{head}--{}", name_hash(name))
}

/// The eight hex digits in which a shortened name ends.
pub fn name_hash(name: &str) -> String {
    let [a, b, c, d, ..]: [u8; 32] = Sha256::digest(name).into();
    format!("{:08x}", u32::from_be_bytes([a, b, c, d]))
}

/// The prefix of a shown name, and the rest. No prefix has an underscore.
pub fn split_name(shown: &str) -> Option<(&str, &str)> {
    shown.split_once('_').filter(|(_, rest)| !rest.is_empty())
}

/// The hash in which a name ends, if it has the form of a shortened one.
pub fn hash_in(name: &str) -> Option<&str> {
    let hash = name.get(name.len().checked_sub(HASH_BYTES)?..)?.strip_prefix("--")?;
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    hash.bytes().all(is_digit).then_some(hash)
}

fn is_hashed(name: &str) -> bool {
    hash_in(name).is_some()
}

/// Wraps a resource URI in a URI that also identifies its server.
pub fn qualified_uri(prefix: &str, uri: &str) -> String {
    match uri.strip_prefix(PAGE_SCHEME) {
        Some(rest) => format!("{QUALIFIED_PAGE}{prefix}/{rest}"),
        None => format!("{SCHEME}{prefix}/{uri}"),
    }
}

/// Whether a URI has the scheme of the pages of MCP Apps.
pub fn is_page(uri: &str) -> bool {
    uri.starts_with(PAGE_SCHEME)
}

/// Splits a qualified URI into the server's prefix and the original URI.
pub fn split_uri(uri: &str) -> Option<(&str, String)> {
    let page = uri.strip_prefix(QUALIFIED_PAGE).map(|rest| (PAGE_SCHEME, rest));
    let (scheme, rest) = page.or_else(|| Some(("", uri.strip_prefix(SCHEME)?)))?;
    let (prefix, own) = rest.split_once('/')?;
    Some((prefix, [scheme, own].concat()))
}

/// False if [`with_own_uris`] changes nothing.
pub fn may_have_qualified_uris(json: &str) -> bool {
    json.contains("tollbook")
}

/// Turns each string of a JSON text that is a qualified URI of this server into the server's own
/// URI. A model passes the links that it was given to other tools.
pub fn with_own_uris(json: String, prefix: &str) -> String {
    if !may_have_qualified_uris(&json) {
        return json;
    }
    let mut edits = JsonEdits::of(&json);
    for (own, start) in [
        ("\"".to_owned(), qualified_uri(prefix, "")),
        (format!("\"{PAGE_SCHEME}"), qualified_uri(prefix, PAGE_SCHEME)),
    ] {
        for (at, found) in json.match_indices(&format!("\"{start}")) {
            // After a backslash, the quote is part of a longer string.
            if json.get(..at).is_some_and(|before| !before.ends_with('\\')) {
                edits.set(found, &*own);
            }
        }
    }
    edits.finish()
}

/// Whether a URI has the literal parts of an RFC 6570 template, in their order.
pub fn fits_template(template: &str, uri: &str) -> bool {
    let mut pieces = template.split('{');
    let Some(mut rest) = uri.strip_prefix(pieces.next().unwrap_or_default()) else {
        return false;
    };
    let mut literals = pieces.map(|piece| piece.split_once('}').map_or("", |(_, text)| text));
    let Some(last) = literals.next_back() else {
        return rest.is_empty();
    };
    for literal in literals {
        let Some((_, after)) = rest.split_once(literal) else {
            return false;
        };
        rest = after;
    }
    rest.ends_with(last)
}

/// Like [`fits_template`], but a template whose variables cannot expand to a slash must have all of
/// the URI's slashes itself. By RFC 6570, only `{+x}`, `{#x}` and `{/x}` can; servers also use
/// `{x*}` for paths.
pub fn fits_template_segments(template: &str, uri: &str) -> bool {
    let spans_segments = ["{+", "{#", "{/", "*}"].iter().any(|mark| template.contains(mark));
    let slashes = |text: &str| text.matches('/').count();
    fits_template(template, uri) && (spans_segments || slashes(template) == slashes(uri))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_name_is_kept_unless_clients_would_reject_it() {
        assert_eq!(shown_name("shop", "create_refund"), "shop_create_refund");
        assert_eq!(
            shown_name("google-workspace", "calendar.respondToEvent"),
            "google-workspace_calendar_respondToEve--e710e881"
        );
        assert_ne!(shown_name("a", "b--0123abcd"), "a_b--0123abcd");
    }

    #[test]
    fn a_template_needs_its_literal_parts() {
        assert!(fits_template("db://{table}/rows/{id}.json", "db://a/rows/7.json"));
        assert!(fits_template("file:///{+path}", "file:///a/b"));
        assert!(!fits_template("db://{table}/rows", "db://a/columns"));
        assert!(!fits_template("db://a", "db://ab"));
    }

    #[test]
    fn a_simple_variable_stays_within_its_segment() {
        let uri = "db://users/7/profile";
        for template in
            ["db://users/{id}/profile", "db://{+all}", "db://users{/a,b}", "db://{all*}"]
        {
            assert!(fits_template_segments(template, uri), "{template}");
        }
        for template in ["db://{id}", "db://{id}/profile", "db://users/{id}{?fields}"] {
            assert!(fits_template(template, uri), "{template}");
            assert!(!fits_template_segments(template, uri), "{template}");
        }
    }

    proptest! {
        #[test]
        fn every_shown_name_is_accepted_by_model_apis(
            prefix in "[a-z][a-z0-9-]{0,15}",
            name in ".{1,70}|[a-z_-]{1,40}",
        ) {
            let shown = shown_name(&prefix, &name);
            prop_assert!(shown.len() <= SHOWN_BYTES_MAX && shown.chars().all(is_allowed));
            let (found, rest) = split_name(&shown).unwrap();
            prop_assert_eq!(found, &prefix);
            prop_assert!(hash_in(rest).map_or(rest == name, |hash| hash == name_hash(&name)));
        }
    }
}
