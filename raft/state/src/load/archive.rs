//! Splits the state for the archive. Secrets, personal profiles and whatever an erasure deletes
//! must never reach write-once storage, so they are stored apart, and joined again for a reader.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::kinds::{RowKind, kind};
use crate::audit::day_keys::GrantDays;
use crate::command::{
    GrantId, ScimGroup, ScimProfile, ScimRecord, ScimSetting, ScimUser, SsoUser, Upstream, User,
};
use crate::rows::oauth::OAuthRow;
use crate::rows::{self, Credential, Row, Server};
use crate::{State, codec};

/// The key of the row that [`State::head`] needs.
pub const HEAD_ROW: [u8; 1] = [rows::META];

/// The first bytes of the keys of the rows that [`State::sealed_days`] and [`State::head`] need.
pub const DAY_KEY_INDEX_ROWS: [u8; 2] = [rows::GRANT_DAYS, rows::META];

/// Stands for a server's definition. No such host can exist, so a call to it goes nowhere.
const WITHHELD_URL: &str = "https://definition-not-restored.invalid/";

/// Where the archive stores a kind of row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchivePlace {
    WriteOnce,
    /// Erasable, apart from the key and the fields that decide who may call.
    Private,
    /// Erasable, with its key.
    Secret,
    /// In another object, or nowhere.
    Elsewhere,
}

/// Names a row, which need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowId(pub(super) Row);

impl RowId {
    #[must_use]
    pub fn key(&self) -> Vec<u8> {
        self.0.key()
    }

    #[must_use]
    pub fn place(&self) -> ArchivePlace {
        place(&self.0)
    }
}

impl State {
    pub fn row_ids(&self) -> impl Iterator<Item = RowId> {
        self.rows().map(RowId)
    }

    /// What may be stored of a row where nobody can delete it.
    #[must_use]
    pub fn write_once_value(&self, row: &RowId) -> Option<Vec<u8>> {
        match row.place() {
            ArchivePlace::WriteOnce => self.value(&row.0),
            ArchivePlace::Private => self.write_once_fields(&row.0),
            ArchivePlace::Secret | ArchivePlace::Elsewhere => None,
        }
    }

    /// The whole row, if [`Self::write_once_value`] lacks any of it.
    #[must_use]
    pub fn erasable_value(&self, row: &RowId) -> Option<Vec<u8>> {
        match row.place() {
            ArchivePlace::Private | ArchivePlace::Secret => self
                .value(&row.0)
                .filter(|whole| Some(whole) != self.write_once_value(row).as_ref()),
            ArchivePlace::WriteOnce | ArchivePlace::Elsewhere => None,
        }
    }

    /// The servers of an archived state that was read without its private rows.
    pub fn servers_without_definition(&self) -> impl Iterator<Item = &Server> {
        self.servers().filter(|server| server.upstream.url() == Some(WITHHELD_URL))
    }

    /// A private row with only what decides who may call. Each field is named, so that a new one
    /// does not compile until it is decided here.
    #[expect(clippy::wildcard_enum_match_arm, reason = "a new row is kept out by default")]
    fn write_once_fields(&self, row: &Row) -> Option<Vec<u8>> {
        Some(match row {
            Row::Server(id) => codec::encode(&without_definition(self.server(id)?)),
            Row::Credential(id) => codec::encode(&without_value(self.credentials.get(id)?)),
            Row::Scim(row) => codec::encode(&without_profile(self.scim.get(**row)?)?),
            Row::User(id) => {
                let User { id, names, former_names, subject } = self.user(id)?.clone();
                codec::encode(&User { id, names, former_names, subject })
            }
            Row::OAuth(OAuthRow::SsoUser(_)) => {
                let whole = codec::decode(&self.value(row)?).ok()?;
                let SsoUser { owner, subject, groups, confirmed, grants, removed } = whole;
                codec::encode(&SsoUser { owner, subject, groups, confirmed, grants, removed })
            }
            _ => return None,
        })
    }
}

/// Any part of a URL, a command line or a header can be a secret.
fn without_definition(server: &Server) -> Server {
    let withheld = Upstream::Http { url: WITHHELD_URL.into(), headers: Vec::new() };
    let upstream = if server.upstream == Upstream::Hooks { Upstream::Hooks } else { withheld };
    let name = server.name.clone();
    let created = server.created;
    let revision = server.revision;
    Server { id: server.id, name, upstream, created, revision }
}

/// With its name, a restore can say which credential is lost.
fn without_value(credential: &Credential) -> Credential {
    let Credential { id, name, owner, version, set, actor, sealed: _ } = credential.clone();
    Credential { id, name, owner, version, set, actor, sealed: Vec::new() }
}

/// Suspensions and groups decide calls, so they must not depend on erasable objects.
fn without_profile(record: ScimRecord) -> Option<ScimRecord> {
    Some(match record {
        ScimRecord::Setting(ScimSetting { is_enabled, groups, token }) => {
            ScimRecord::Setting(ScimSetting { is_enabled, groups, token })
        }
        ScimRecord::User(user) => {
            let ScimUser { id, profile, names, is_deleted, created, modified, revision } = user;
            let profile = ScimProfile {
                user_name: profile.user_name,
                is_active: profile.is_active,
                external_id: None,
                attributes: String::from("{}"),
            };
            let user = ScimUser { id, profile, names, is_deleted, created, modified, revision };
            ScimRecord::User(user)
        }
        ScimRecord::Group(ScimGroup { id, display_name, created, modified, .. }) => {
            ScimRecord::Group(ScimGroup { id, display_name, external_id: None, created, modified })
        }
        ScimRecord::Member(group, member) => ScimRecord::Member(group, member),
        // An error can repeat an attribute.
        ScimRecord::Refusals(_) => return None,
    })
}

pub(super) fn place(row: &Row) -> ArchivePlace {
    match kind(row) {
        RowKind::KnownValue => ArchivePlace::Secret,
        // Day keys have erasable objects of their own.
        RowKind::DayKey
        // These can hold encrypted arguments and secrets, and no restore uses them.
        | RowKind::Call
        | RowKind::Request
        | RowKind::Session => ArchivePlace::Elsewhere,
        // These have secrets, URLs or command lines, or describe users.
        RowKind::Check
        | RowKind::Connector
        | RowKind::Credential
        | RowKind::Destination
        | RowKind::Issuer
        | RowKind::Scim
        | RowKind::Server
        | RowKind::SsoUser
        | RowKind::User => ArchivePlace::Private,
        // Apart from counters and the hashes of random tokens, records have all of these too.
        RowKind::Access
        | RowKind::ChangeControl
        | RowKind::Cluster
        | RowKind::Counter
        | RowKind::Denials
        | RowKind::FormerPolicy
        | RowKind::Grant
        | RowKind::Inventory
        | RowKind::LegalHold
        | RowKind::Lock
        | RowKind::LogProgress
        | RowKind::Mark
        | RowKind::Policy
        | RowKind::Role
        | RowKind::Setting
        | RowKind::Shadow
        | RowKind::SignInRules
        | RowKind::Software
        | RowKind::Sums
        | RowKind::Team
        | RowKind::TeamObject => ArchivePlace::WriteOnce,
    }
}

/// Builds the rows that say which day keys exist. The archive has only the keys themselves.
#[derive(Debug, Default)]
pub struct DayKeyIndex(BTreeMap<GrantId, GrantDays>);

impl DayKeyIndex {
    pub fn add(&mut self, grant: GrantId, day: u32) {
        self.0.entry(grant).or_default().add(day);
    }

    pub fn into_rows(self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let row = |(grant, days)| (Row::GrantDays(grant).key(), codec::encode(&(grant, days)));
        self.0.into_iter().map(row)
    }
}
