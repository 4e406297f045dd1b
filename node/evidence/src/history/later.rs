//! The changes that a restored state lacks, because they were made after its snapshot.

use std::io;
use std::path::Path;

use serde::Deserialize;

use tollbook_audit::dir::Records;
use tollbook_audit::read::RecordKind;

use super::{RecordedChange, rfc_3339};

#[derive(Deserialize)]
struct EraseFields {
    t: u64,
    actor: String,
    grant: String,
    day: u64,
}

/// The changes and erasures from record `state` on, except for those that no restore brings back
/// anyway. Credentials and known values have a snapshot of their own, as of record `secrets`.
pub fn changes_since(log: &Path, state: u64, secrets: u64) -> io::Result<Vec<RecordedChange>> {
    let mut changes = Vec::new();
    for record in Records::open(log, state)? {
        let (index, record) = record.map_err(io::Error::other)?;
        if RecordKind::Admin.is_of(&record) {
            let change = RecordedChange::parse(index, &record).map_err(io::Error::other)?;
            let is_lacking = match change.object {
                "cluster" | "confirmation" | "proposal" | "sign_in" => false,
                "credential" | "set" => index >= secrets,
                _ => change.action != "labels_add",
            };
            changes.extend(is_lacking.then_some(change));
        } else if RecordKind::Erase.is_of(&record) && index >= secrets {
            changes.push(erasure(index, serde_json::from_slice(&record)?));
        }
    }
    Ok(changes)
}

fn erasure(index: u64, fields: EraseFields) -> RecordedChange {
    let day: String = rfc_3339(fields.day).chars().take("2026-12-31".len()).collect();
    RecordedChange {
        index,
        t: fields.t,
        time: rfc_3339(fields.t),
        actor: fields.actor,
        action: "erase".to_owned(),
        object: "user",
        name: format!("{} on {day}", fields.grant),
        target: fields.grant,
        revision: 0,
        fields: Vec::new(),
    }
}
