//! Splits the state for the archive. Secrets, personal profiles and whatever an erasure deletes
//! must never reach write-once storage, so they are stored apart, and joined again for a reader.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::kinds::{RowKind, kind};
use crate::audit::day_keys::GrantDays;
use crate::command::{
    ScimGroup, ScimProfile, ScimRecord, ScimSetting, ScimUser, SsoUser, Upstream, User,
};
use crate::rows::oauth::OAuthRow;
use crate::rows::{self, Row, Server};
use crate::{DiskDayKey, State, codec};

type EncodedRows = Vec<(Vec<u8>, Vec<u8>)>;

/// The first bytes of the keys of known values, credentials and data keys.
pub const SECRET_ROWS: [u8; 3] = [rows::KNOWN, rows::CREDENTIAL, rows::VAULT];

/// The same of the rows that [`State::sealed_days`] and [`State::head`] need.
pub const DAY_KEY_INDEX_ROWS: [u8; 2] = [rows::GRANT_DAYS, rows::META];

/// Stands for a server's definition. No such host can exist, so a call to it goes nowhere.
const WITHHELD_URL: &str = "https://definition-not-restored.invalid/";

/// The rows of one archived state, as two encoded lists.
#[derive(Debug)]
pub struct ArchivedRows {
    /// These may be stored where nobody can delete them.
    pub write_once: Vec<u8>,
    /// The whole rows that `write_once` lacks or has only a part of.
    pub private: Vec<u8>,
}

/// Encodes a list of rows as they come, so that no row is in memory twice.
#[derive(Default)]
struct RowListEncoder {
    count: usize,
    bytes: Vec<u8>,
}

impl RowListEncoder {
    fn add(&mut self, row: &Row, value: Option<Vec<u8>>) {
        if let Some(value) = value {
            self.count = self.count.saturating_add(1);
            self.bytes.extend(codec::encode_rows(&[(row.key(), value)]));
        }
    }

    fn finish(mut self) -> Vec<u8> {
        self.bytes.splice(..0, codec::encode_row_count(self.count));
        self.bytes
    }
}

/// Where the archive stores a kind of row.
enum ArchivePlace {
    WriteOnce,
    /// Erasable, apart from the fields that [`State::write_once_fields`] names.
    Private,
    /// In another object, or nowhere.
    Elsewhere,
}

impl State {
    #[must_use]
    pub fn archived_rows(&self) -> ArchivedRows {
        let mut write_once = RowListEncoder::default();
        let mut private = RowListEncoder::default();
        for row in self.rows() {
            match place(kind(&row)) {
                ArchivePlace::Elsewhere => {}
                ArchivePlace::WriteOnce => write_once.add(&row, self.value(&row)),
                ArchivePlace::Private => {
                    let part = self.write_once_fields(&row);
                    let whole = self.value(&row).filter(|whole| Some(whole) != part.as_ref());
                    private.add(&row, whole);
                    write_once.add(&row, part);
                }
            }
        }
        ArchivedRows { write_once: write_once.finish(), private: private.finish() }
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
    let (name, created, revision) = (server.name.clone(), server.created, server.revision);
    Server { id: server.id, name, upstream, created, revision }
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

const fn place(kind: RowKind) -> ArchivePlace {
    match kind {
        // These have erasable objects of their own.
        RowKind::Credential
        | RowKind::DayKey
        | RowKind::KnownValue
        // These can hold encrypted arguments and secrets, and no restore uses them.
        | RowKind::Call
        | RowKind::Request
        | RowKind::Session => ArchivePlace::Elsewhere,
        // These have URLs or command lines, or describe users.
        RowKind::Check
        | RowKind::Connector
        | RowKind::Destination
        | RowKind::Issuer
        | RowKind::Scim
        | RowKind::Server
        | RowKind::SsoUser
        | RowKind::User => ArchivePlace::Private,
        // Apart from counters and the hashes of random tokens, records have all of these too.
        RowKind::ChangeControl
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

/// Joins rows and day keys into the bytes that [`State::from_bytes`] reads. A row replaces an
/// earlier one with its key.
#[must_use]
pub fn join_archived_rows(rows: EncodedRows, mut day_keys: Vec<DiskDayKey>) -> Vec<u8> {
    let mut rows = Vec::from_iter(BTreeMap::from_iter(rows));
    day_keys.sort_by_key(|key| (key.grant, key.day));
    day_keys.dedup_by_key(|key| (key.grant, key.day));
    for keys in day_keys.chunk_by(|a, b| a.grant == b.grant) {
        rows.extend(keys.first().map(|DiskDayKey { grant, .. }| {
            let index = codec::encode(&(grant, GrantDays::of(keys)));
            (Row::GrantDays(*grant).key(), index)
        }));
    }
    let mut bytes = codec::encode(&rows);
    for key in day_keys {
        let row = DiskDayKey::row_key(key.grant, key.day);
        bytes.extend(codec::encode_rows(&[(row, codec::encode(&key.sealed))]));
    }
    bytes
}
