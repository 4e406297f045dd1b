//! The records about what administrators did, with baselines and texts that make changes readable.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::declaration::{TextPair, fields};
use crate::decode::{ParsedPair, ParsedTriple};
use crate::limits::{
    CHUNK_BYTES_MAX, FIELD_BYTES_MAX, FIELDS_MAX, ID_BYTES_MAX, NAME_BYTES_MAX, TEXT_BYTES_MAX,
    WINDOW_BYTES_MAX,
};

fields! {
    /// A change to a grant, policy, server or join token, or another administrative action.
    #[derive(Clone, Copy, Debug)]
    pub struct AdminRecord<'a> => ParsedAdmin {
        /// The administrator's name, the public ID of an admin token, or an internal actor such as
        /// `init`.
        actor: text(NAME_BYTES_MAX),
        /// `grant_put`, `grant_revoke`, `grant_rotate`, `join`, `policy_put`, `server_put`, …
        action: text(ID_BYTES_MAX),
        /// The ID of the changed object.
        target: text(NAME_BYTES_MAX),
        /// Its name or label.
        name: text(NAME_BYTES_MAX),
        /// Its revision after the change.
        revision: integer,
        /// Hex digest of the object before; absent where it did not exist.
        before: optional_text(ID_BYTES_MAX),
        /// Hex digest of the object after; absent where it is gone.
        after: optional_text(ID_BYTES_MAX),
    } from version 2 {
        /// The name, old value and new value of each of the object's fields. An empty value is not
        /// set.
        fields: list<(&'a str, &'a str, &'a str), ParsedTriple<'a>>(
            FIELDS_MAX, [ID_BYTES_MAX, FIELD_BYTES_MAX, FIELD_BYTES_MAX]
        ),
    }
}

fields! {
    /// An administrator read or exported records. Each access has one record.
    #[derive(Clone, Copy, Debug)]
    pub struct Access<'a> => ParsedAccess {
        /// As in [`AdminRecord`].
        actor: text(NAME_BYTES_MAX),
        /// `read`, `disclose` or `backup`.
        action: text(ID_BYTES_MAX),
        /// The query; absent if everything was requested.
        query: optional_text(TEXT_BYTES_MAX),
    }
}

fields! {
    /// The day key of a grant was destroyed, so its commitments can no longer be verified.
    #[derive(Clone, Copy, Debug)]
    pub struct EraseRecord<'a> => ParsedErase {
        /// As in [`AdminRecord`].
        actor: text(NAME_BYTES_MAX),
        /// Public id of the grant.
        grant: text(ID_BYTES_MAX),
        /// The day's first microsecond, UTC.
        day: time,
    }
}

fields! {
    /// One object as it is now, whether or not an earlier record describes it.
    #[derive(Clone, Copy, Debug)]
    pub struct BaselineRecord<'a> => ParsedBaseline {
        /// `grant`, `server`, `policy`, `role`, …; or `begin` or `end` of the baseline.
        object: text(ID_BYTES_MAX),
        /// As in the object's `admin` records.
        target: text(NAME_BYTES_MAX),
        /// As in the object's `admin` records.
        name: text(NAME_BYTES_MAX),
        /// Its revision; 0 if it has none.
        revision: integer,
        /// The name and value of each field that is set.
        fields: list<TextPair<'a>, ParsedPair<'a>>(FIELDS_MAX, [ID_BYTES_MAX, FIELD_BYTES_MAX]),
    }
}

fields! {
    /// One part of a text. All parts are consecutive records.
    #[derive(Clone, Copy, Debug)]
    pub struct TextRecord<'a> => ParsedText {
        /// `policy`, `tool` or `sso_rules`.
        of: text(WINDOW_BYTES_MAX),
        /// The digest by which other records name the text.
        digest: text(ID_BYTES_MAX),
        /// From 1 to `parts`.
        part: small,
        /// The number of parts.
        parts: small,
        /// One of `text_chunks`.
        chunk: text(CHUNK_BYTES_MAX),
    }
}

/// One line about the `fields` of an `admin` record: the values of an object that was created or
/// removed, and otherwise only those that changed.
#[must_use]
pub fn summarize_fields<S: AsRef<str>>(fields: &[(S, S, S)]) -> String {
    let all = || {
        let fields = fields.iter();
        fields.map(|(name, before, after)| (name.as_ref(), before.as_ref(), after.as_ref()))
    };
    let is_new = all().all(|(_, before, _)| before.is_empty());
    let has_server_name = all().any(|(name, ..)| name == "server_name");
    let has_hashes = all().any(|(name, ..)| name == "values");
    let changed = all().filter(|(_, before, after)| before != after);
    let shown = changed.filter_map(|(name, before, after)| {
        let name = match name {
            "server" if has_server_name => return None,
            "name" | "status" | "owner_id" | "user_id" if is_new => return None,
            "server_name" => "server",
            // The keyed hashes of known values tell a reader nothing but their number.
            "key" if has_hashes => return None,
            "values" => {
                let hashes = before.split_whitespace().chain(after.split_whitespace());
                return Some(format!("values: {}", hashes.count()));
            }
            _ => name,
        };
        let value = |text| shorten(name, text);
        Some(if is_new {
            format!("{name}: {}", value(after))
        } else {
            format!("{name}: {} -> {}", value(before), value(after))
        })
    });
    shown.collect::<Vec<_>>().join("; ")
}

fn shorten(name: &str, value: &str) -> String {
    let is_time = matches!(name, "expires" | "not_before" | "old_token_until");
    match (value.get(..12), value.get(..19)) {
        _ if value.is_empty() => "none".into(),
        (Some(start), _) if name == "digest" => start.into(),
        (_, Some(seconds)) if is_time => format!("{seconds}Z"),
        _ => value.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_names_only_what_changed() {
        let new = [("name", "", "bot"), ("policy", "", "a")];
        assert_eq!(summarize_fields(&new), "policy: a");
        let changed = [("name", "bot", "bot"), ("policy", "a", "")];
        assert_eq!(summarize_fields(&changed), "policy: a -> none");
    }
}
