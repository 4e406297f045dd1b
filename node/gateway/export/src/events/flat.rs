//! The `flat` format: one JSON object with readable names for a whole call, or for another record.
//! The OCSF and CEF formats are made from it.
//!
//! Values are copied as the record spells them, so control characters stay escaped.

use std::borrow::Cow;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use tollbook_audit::Micros;
use tollbook_audit::execution::Execution;
use tollbook_audit::read::RecordKind;
use tollbook_audit::record::{HOOK_CAUSE, NOT_REPORTED_CAUSE};

use crate::iso_time;

/// The event name for each record kind. Kinds added by later releases keep their own name.
const EVENT_NAMES: [(&str, &str); 12] = [
    ("intent", "call"),
    ("outcome", "call"),
    ("access", "audit_access"),
    ("admin", "change"),
    ("config", "membership"),
    ("deny_auth", "authentication_failure"),
    ("genesis", "log_start"),
    ("key", "key_change"),
    ("list", "tool_list"),
    ("manifest", "tool_change"),
    ("refused", "rejected_request"),
    ("software", "version_change"),
];

/// One event.
#[derive(Debug)]
pub(super) struct FlatEvent<'a> {
    pub(super) name: &'a str,
    pub(super) time: Micros,
    pub(super) index: u64,
    /// Field names and JSON values, except for `time`, `event` and `index`.
    pub(super) fields: Vec<(&'a str, Cow<'a, str>)>,
}

/// Whether a record serves only verification, or repeats what other records say.
pub(super) fn is_internal(record: &[u8]) -> bool {
    use RecordKind::{Baseline, Census, Seal, State, Text};
    let kinds = [Baseline, Census, Seal, State, Text];
    kinds.iter().any(|kind| kind.is_of(record))
}

impl<'a> FlatEvent<'a> {
    /// `log` is a JSON string. An outcome comes with its intent, if that is known.
    pub(super) fn of(
        log: &'a str,
        index: u64,
        record: &'a str,
        intent: Option<(u64, &'a [u8])>,
    ) -> Option<Self> {
        let mut event = Self { name: "", time: Micros(0), index, fields: Vec::with_capacity(32) };
        event.push("log", log);
        let mut started = None;
        if let Some((index, intent)) = intent {
            event.add_record(str::from_utf8(intent).ok()?, &[])?;
            started = Some((index, event.time));
        }
        let repeated: &[&str] = intent.map_or(&[], |_| &["call", "grant", "node"]);
        event.add_record(record, repeated)?;
        event.describe_hook_outcome();
        if let Some(execution) = event.execution() {
            event.push("execution", quoted(execution.name()));
        }
        if let Some((index, time)) = started {
            event.push("start_time", quoted(&iso_time(time)));
            event.push("intent_index", index.to_string());
        }
        Some(event)
    }

    /// A hook call ordinarily has two outcomes. The second gets an event name of its own, so that a
    /// count of `call` events has each call once.
    fn describe_hook_outcome(&mut self) {
        match self.text("cause") {
            Some(NOT_REPORTED_CAUSE) => {
                let placeholders = ["outcome", "cause", "response_bytes", "duration_ms"];
                self.fields.retain(|(name, _)| !placeholders.contains(name));
                self.push("outcome", quoted(NOT_REPORTED_CAUSE));
            }
            Some(HOOK_CAUSE) => self.name = "call_result",
            Some(_) | None => {}
        }
    }

    fn push(&mut self, name: &'a str, json: impl Into<Cow<'a, str>>) {
        self.fields.push((name, json.into()));
    }

    fn add_record(&mut self, record: &'a str, skipped: &[&str]) -> Option<()> {
        for (name, value) in members(record)? {
            match name {
                "k" => {
                    let kind = unquoted(value);
                    let renamed = EVENT_NAMES.iter().find(|(known, _)| *known == kind);
                    self.name = renamed.map_or(kind, |(_, name)| name);
                }
                "t" => self.time = Micros(value.parse().ok()?),
                "policy" => {
                    let mut policy = members(value)?.into_iter();
                    self.push("policy", policy.next()?.1);
                    self.push("policy_revision", policy.next()?.1);
                }
                "duration_us" => {
                    let micros: u64 = unquoted(value).parse().ok()?;
                    let millis = format!("{}.{:03}", micros / 1000, micros % 1000);
                    self.push("duration_ms", millis);
                }
                "fields" => self.add_changes(value)?,
                "day" => self.push("day", quoted(&iso_time(Micros(value.parse().ok()?)))),
                // `before` is an index only in a `prune` record. Elsewhere it is a hash.
                "before" if self.name != "prune" => {}
                "payload_missing" if RecordKind::Outcome.is_of(record.as_bytes()) => {
                    self.push("response_payload_missing", value);
                }
                _ if skipped.contains(&name) => {}
                _ => self.fields.extend(flat_name(name).map(|name| (name, value.into()))),
            }
        }
        Some(())
    }

    /// Confirmations and values from calls get event names of their own, so that an alert on
    /// `change` does not fire for users' daily work.
    fn add_changes(&mut self, fields: &'a str) -> Option<()> {
        let fields: Vec<[&RawValue; 3]> = serde_json::from_str(fields).ok()?;
        let mut fields =
            Vec::from_iter(fields.into_iter().map(|field| field.map(|it| unquoted(it.get()))));
        match self.text("action") {
            Some("owner_confirm") => self.name = "owner_confirmation",
            Some("set_add") => {
                if let Some([.., call]) = fields.iter().find(|[name, ..]| *name == "call") {
                    self.name = "values_remembered";
                    self.push("call_id", quoted(call));
                }
                fields.retain(|[name, ..]| !["call", "key"].contains(name));
            }
            Some(_) | None => {}
        }
        self.push("changes", changes(&fields));
        Some(())
    }

    /// A field's value as JSON.
    pub(super) fn json(&self, name: &str) -> Option<&str> {
        let found = self.fields.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| &**value)
    }

    /// Like `json`, but without a string's quotes. Escapes remain.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.json(name).map(unquoted)
    }

    /// Whether the call ran, if the event has an outcome.
    pub(super) fn execution(&self) -> Option<Execution> {
        Some(Execution::of(self.text("outcome")?, self.text("cause")))
    }

    /// Whether something was refused, or a control was overridden.
    pub(super) fn is_warning(&self) -> bool {
        match self.name {
            "call" | "connection" => self.text("decision") == Some("deny"),
            "change" => matches!(
                self.text("action"),
                Some("break_glass" | "lock_add" | "retention_override")
            ),
            name => matches!(name, "authentication_failure" | "rejected_request"),
        }
    }

    pub(super) fn write_json(&self, out: &mut Vec<u8>) {
        let time = iso_time(self.time);
        let index = self.index.to_string();
        let head = [r#"{"time":""#, &time, r#"","event":""#, self.name, r#"","index":"#, &index];
        head.iter().for_each(|part| out.extend(part.as_bytes()));
        for (name, value) in &self.fields {
            for part in [",\"", name, "\":", value] {
                out.extend(part.as_bytes());
            }
        }
        out.push(b'}');
    }
}

/// Maps a record's field name to the event's. A field is exported unless it is excluded here.
fn flat_name(field: &str) -> Option<&str> {
    Some(match field {
        "argument_keys" => "argument_names",
        "argument_keys_more" => "argument_names_more",
        "bytes" => "response_bytes",
        "call" => "call_id",
        "clear" => "clear_arguments",
        "clear_more" => "clear_arguments_more",
        "event" => "action",
        "from" | "source" => "client_address",
        "grant" => "grant_id",
        "inspected" => "response_filter",
        "label" => "grant",
        "owner" => "user",
        "person" => "actor",
        "request" => "approval_request",
        "server" => "server_id",
        "server_name" => "server",
        "status" => "outcome",
        "verdict" => "decision",
        // Only a verifier needs these.
        "after"
        | "call_digest"
        | "commitments"
        | "commitments_more"
        | "delivered_commitment"
        | "gs"
        | "objects"
        | "offered_hash"
        | "payload"
        | "policy_digest"
        | "result_commitment"
        | "rpc_id"
        | "shown_hash"
        | "tool_definition"
        | "v" => return None,
        // An amount of quota can be an argument's value.
        "refunds" | "refunds_more" | "reservations" | "reservations_more" => return None,
        _ => field,
    })
}

/// The fields of an `admin` record that differ, as one JSON string.
fn changes(fields: &[[&str; 3]]) -> String {
    let changed = fields.iter().filter_map(|field| match *field {
        [_, before, after] if before == after => None,
        ["values", "", hashes] | ["values", hashes, ""] => {
            Some(format!("values: {}", hashes.split(' ').count()))
        }
        [name, "", after] => Some(format!("{name}: {after}")),
        [name, before, ""] => Some(format!("{name}: {before} -> (none)")),
        [name, before, after] => Some(format!("{name}: {before} -> {after}")),
    });
    quoted(&changed.collect::<Vec<_>>().join("; "))
}

fn quoted(escaped: &str) -> String {
    ["\"", escaped, "\""].concat()
}

fn unquoted(json: &str) -> &str {
    let inner = json.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
    inner.unwrap_or(json)
}

/// The fields of a JSON object in order, each with its value as JSON.
fn members(object: &str) -> Option<Vec<(&str, &str)>> {
    let members: ObjectMembers<'_> = serde_json::from_str(object).ok()?;
    Some(members.0)
}

struct ObjectMembers<'a>(Vec<(&'a str, &'a str)>);

impl<'de> Deserialize<'de> for ObjectMembers<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::with_capacity(32)))
    }
}

impl<'de> Visitor<'de> for ObjectMembers<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry::<&str, &RawValue>()? {
            self.0.push((name, value.get()));
        }
        Ok(self)
    }
}
