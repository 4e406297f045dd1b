//! Describes objects in audit records as short, readable fields, and records the full texts of
//! policies, tool definitions and SSO rules. Nothing here writes a secret.

pub(crate) mod redact;

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use tollbook_audit::actions::ObjectKind;
use tollbook_audit::record::TextRecord;
use tollbook_audit::{Record, hex, text_chunks};

use super::entry::Entry;
use super::text;
use crate::command::FurtherRole;
use crate::command::{GrantId, Micros, OnChange, PAYLOADS, ServerId};
use crate::rows::VaultRow;
use crate::{State, windows};

/// An object's fields by name. An object that does not exist has none, and an empty value means
/// that the field is not set.
pub(crate) type DescribedFields = Vec<(&'static str, String)>;

/// An object before and after a change.
pub(crate) type BeforeAndAfter = (DescribedFields, DescribedFields);

/// What a `baseline` record is about.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BaselineObject<'a> {
    /// The name of an [`ObjectKind`], or a word that only baselines use, such as `begin`.
    pub(crate) kind: &'static str,
    pub(crate) target: &'a str,
    pub(crate) name: &'a str,
}

impl<'a> BaselineObject<'a> {
    /// An object whose name is its ID.
    pub(crate) const fn named(kind: ObjectKind, name: &'a str) -> Self {
        Self { kind: kind.name(), target: name, name }
    }

    /// An object without a name.
    pub(crate) const fn setting(kind: ObjectKind, target: &'a str) -> Self {
        Self { kind: kind.name(), target, name: "" }
    }
}

/// Name, old value and new value of each field that is set on either side.
pub(crate) fn compare((before, after): &BeforeAndAfter) -> Vec<(&str, &str, &str)> {
    let only_before = before.iter().filter(|(name, _)| value(after, name).is_none());
    let names = after.iter().chain(only_before).map(|(name, _)| *name);
    let side = |fields, name| value(fields, name).unwrap_or_default();
    names
        .map(|name| (name, side(before, name), side(after, name)))
        .filter(|(_, old, new)| !old.is_empty() || !new.is_empty())
        .collect()
}

fn value<'f>(fields: &'f DescribedFields, name: &str) -> Option<&'f str> {
    let found = fields.iter().find(|(known, _)| *known == name);
    found.map(|(_, value)| value.as_str())
}

/// The fields of an object that has only one.
pub(crate) fn single(name: &'static str, value: impl Into<String>) -> DescribedFields {
    Vec::from([(name, value.into())])
}

pub(crate) fn pinning(mode: OnChange) -> DescribedFields {
    single("mode", mode.name())
}

/// The fields of an object whose text is recorded under its digest.
pub(crate) fn digest(digest: Option<&[u8; 32]>) -> DescribedFields {
    single("digest", text::hex_option(digest).unwrap_or_default())
}

/// A stored credential, which does not exist at version 0.
pub(crate) fn credential(user: Option<&str>, version: u64) -> DescribedFields {
    if version == 0 {
        return DescribedFields::new();
    }
    Vec::from([("user", user.unwrap_or_default().into()), ("version", version.to_string())])
}

pub(crate) fn vault(vault: Option<&VaultRow>) -> DescribedFields {
    vault.map_or_else(DescribedFields::new, |vault| {
        let shown = if vault.shown { "shown" } else { "not_shown" };
        Vec::from([
            ("data_key", vault.newest().unwrap_or(0).to_string()),
            ("recovery_key", shown.into()),
        ])
    })
}

pub(crate) fn time(time: Option<Micros>) -> String {
    time.map(windows::rfc_3339).unwrap_or_default()
}

impl State {
    /// Whether all nodes write descriptions and texts.
    pub(crate) fn describes_changes(&self) -> bool {
        self.version() >= PAYLOADS
    }

    pub(crate) fn grant_fields(&self, id: &GrantId) -> DescribedFields {
        let Some(grant) = self.grants.get(id) else {
            return DescribedFields::new();
        };
        let server_name = self.servers.get(&grant.server).map(|server| server.name.clone());
        let server = (grant.server != ServerId::ALL).then(|| text::server(&grant.server));
        let parent = if grant.is_part() { self.parent_of(id) } else { None };
        let parent = parent.map(|parent| text::grant(&parent.id));
        let status = grant.revoked_at.map_or("active", |_| "revoked");
        let mut fields = Vec::from([
            ("name", grant.label.clone()),
            ("owner", grant.owner.clone().unwrap_or_default()),
            ("server", server.unwrap_or_default()),
            ("server_name", server_name.unwrap_or_default()),
            ("policy", grant.policy.clone().unwrap_or_default()),
            ("not_before", time(grant.not_before)),
            ("expires", time(grant.expires)),
            ("old_token_until", time(grant.former.map(|old| old.until))),
            ("status", status.into()),
            ("parent", parent.unwrap_or_default()),
        ]);
        fields.extend(self.senders.binding_fields(id));
        let issuer = self.token_holder(grant).issuer();
        fields.extend(issuer.map(|name| ("issuer", name.into())));
        fields.extend(grant.isolation().map(|origin| ("isolated", origin.recorded().into())));
        let user = self.directory.grant_history(id).and_then(|history| history.user);
        fields.extend(user.map(|user| ("owner_id", user.to_string())));
        if let Some(access) = grant.requested() {
            fields.push(("reason", access.reason.clone()));
            fields.push(("approver", access.approver.clone()));
            fields.push(("access_until", time(Some(access.until))));
        }
        fields
    }

    pub(crate) fn role_fields(&self, user: &str) -> DescribedFields {
        let Some(staff) = self.role_assignment_of(user) else {
            return DescribedFields::new();
        };
        let source = if self.is_sso_role(user) { "sso" } else { "" };
        let further = Vec::from_iter(self.further_roles(user).iter().map(FurtherRole::to_string));
        Vec::from([
            ("role", staff.role.name().into()),
            ("expires", time(Some(staff.expires))),
            ("servers", self.role_servers(user).join(", ")),
            ("source", source.into()),
            self.user_id_field(user),
            ("further_roles", further.join(", ")),
        ])
    }

    /// Records a whole text under its digest, in as many consecutive records as it needs.
    pub(crate) fn record_text(&self, entry: &mut Entry, of: &str, digest: &[u8; 32], text: &str) {
        if !self.describes_changes() {
            return;
        }
        let digest = &hex(digest);
        let chunks = text_chunks(text);
        let parts = u32::try_from(chunks.len()).unwrap_or(u32::MAX);
        for (part, chunk) in (1..=parts).zip(chunks) {
            let record = TextRecord { of, digest, part, parts, chunk };
            self.write(entry, None, &Record::Text(record));
        }
    }
}
