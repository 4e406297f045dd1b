//! Loads the state from stored rows, converts it back to rows, and computes its digest.

mod archive;
pub(crate) mod changed_rows;
mod kinds;

use alloc::string::String;
use alloc::vec::Vec;

use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use tollbook_audit::head::HeadError;
use tollbook_audit::{Head, hex};

use crate::audit::text;
use crate::codec::CodecError;
use crate::command::{Counter, GrantId, LegalHold, SIGNED_BACKUPS, SoftwareHistory};
use crate::effects::Write;
use crate::locks::denials::DenialCounts;
use crate::rows::{
    AppliedSequences, ClusterRow, Credential, DayKeyRow, Grant, GsRow, HandleRow, InputRound,
    JoinToken, ManifestRow, MetaRow, NodeBoot, OpenCall, Policy, Row, Server, SettledCall,
};
use crate::settings::SettingRow;
use crate::{Destination, DiskDayKey, ShadowPolicy, State, codec, rows};

pub use self::archive::{ArchivePlace, DAY_KEY_INDEX_ROWS, DayKeyIndex, HEAD_ROW, RowId};
pub use self::changed_rows::ChangedRows;
pub use self::kinds::RowKind;

/// Why stored rows cannot be loaded. The node must not serve.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LoadError {
    #[error("the stored audit log head cannot be decoded")]
    Head(#[source] HeadError),
    /// The serialized state, as in a backup, cannot be decoded.
    #[error("the data is not a valid cluster state")]
    Image(#[source] CodecError),
    /// A row is stored under a key that does not match its value.
    #[error("the row under key {key:02x?} belongs under another key")]
    Key { key: Vec<u8> },
    /// There are rows, but no meta row, which every entry writes.
    #[error("the stored rows have no meta row")]
    Meta,
    /// The key belongs to no known kind of row.
    #[error(
        "this version of Tollbook does not know the row with the key {key:02x?}; use a newer \
         version"
    )]
    UnknownRow { key: Vec<u8> },
    #[error("the row under key {key:02x?} cannot be decoded")]
    Value { key: Vec<u8>, source: CodecError },
}

/// Does the work of [`State::load`] one row at a time, for rows that are streamed.
#[derive(Debug, Default)]
pub struct StateLoader {
    state: State,
    has_rows: bool,
    has_meta: bool,
}

impl StateLoader {
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), LoadError> {
        if DiskDayKey::decode(key, value).is_some() {
            return Ok(());
        }
        let row = self.state.load_row(key, value)?;
        if row.key() != key {
            return Err(LoadError::Key { key: key.to_vec() });
        }
        self.has_rows = true;
        self.has_meta |= row == Row::Meta;
        Ok(())
    }

    pub fn finish(self) -> Result<State, LoadError> {
        if self.has_rows && !self.has_meta {
            return Err(LoadError::Meta);
        }
        Ok(self.state)
    }
}

impl State {
    /// Restores exactly the state that wrote these rows, in any order. Without rows, this is the
    /// state before the first entry. Rows that stay on disk are skipped.
    pub fn load(rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<Self, LoadError> {
        let mut loader = StateLoader::default();
        for (key, value) in rows {
            loader.add(&key, &value)?;
        }
        loader.finish()
    }

    /// SHA-256 over all rows. It walks the whole state: for tests, snapshots and comparison
    /// between nodes, not for every entry.
    ///
    /// # Panics
    /// Never: it asks for rows that it has just listed.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        for (key, value) in self.stored() {
            add(&mut hash, &key);
            add(&mut hash, &value);
        }
        hash.finalize().into()
    }

    /// Adds an entry's writes to the running digest, if that is enabled, and appends the digest's
    /// row.
    pub(crate) fn digest_writes(&mut self, writes: &mut Vec<Write>) {
        let Some(before) = self.written else {
            return;
        };
        // An empty value can stand for a deletion, because every stored value has a version byte.
        let parts =
            writes.iter().flat_map(|(key, value)| [key, value.as_deref().unwrap_or_default()]);
        let sizes = parts.clone().map(|part| part.len().saturating_add(size_of::<u64>()));
        let mut input = Vec::with_capacity(sizes.fold(before.len(), usize::saturating_add));
        input.extend_from_slice(&before);
        for part in parts {
            input.extend_from_slice(&length_prefix(part));
            input.extend_from_slice(part);
        }
        self.written = Some(tollbook_audit::sha256(&[&input]));
        writes.push((Row::Written.key(), self.value(&Row::Written)));
    }

    /// Every row in memory, as it is stored.
    ///
    /// # Panics
    /// Never: it asks for rows that it has just listed.
    pub fn stored(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.rows().map(|row| {
            let value = self.value(&row).expect("a row that is listed is there");
            (row.key(), value)
        })
    }

    /// Serializes all rows that are in memory. In a backup, the rows from disk follow.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        codec::encode(&self.stored().collect::<Vec<_>>())
    }

    /// Reads a backup's state: a list of rows, and then each row that a node keeps on disk.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LoadError> {
        let malformed = |_| LoadError::Image(CodecError::Malformed);
        let body = codec::body(bytes).map_err(LoadError::Image)?;
        let (rows, mut rest): (Vec<_>, _) = postcard::take_from_bytes(body).map_err(malformed)?;
        let mut state = Self::load(rows.into_iter())?;
        let mut day_keys = Vec::new();
        while !rest.is_empty() {
            let (key, value): (&[u8], &[u8]);
            ((key, value), rest) = postcard::take_from_bytes(rest).map_err(malformed)?;
            let row = DiskDayKey::decode(key, value);
            let row = row.ok_or_else(|| LoadError::UnknownRow { key: key.to_vec() })?;
            day_keys.push(row);
        }
        state.hold_day_keys(day_keys);
        Ok(state)
    }

    /// Holds a backup's day keys in memory, where [`Self::day_key`] finds them.
    pub fn hold_day_keys(&mut self, mut keys: Vec<DiskDayKey>) {
        keys.sort_unstable_by_key(|key| (key.grant, key.day));
        self.sealed_keys.backed_up = keys;
    }

    /// For each grant, policy and server: its kind (`grant`, `policy`, `server`), its ID as written
    /// in records, and the SHA-256 of its row. That digest equals `after` in the object's latest
    /// `admin` record.
    pub fn object_digests(&self) -> impl Iterator<Item = (&'static str, String, [u8; 32])> {
        let grants = self.grants.keys().copied();
        let grants = grants.map(|id| ("grant", text::grant(&id), Row::Grant(id)));
        let policies = self.policies.keys().cloned();
        let policies = policies.map(|name| ("policy", name.clone(), Row::Policy(name)));
        let servers = self.servers.keys().copied();
        let servers = servers.map(|id| ("server", text::server(&id), Row::Server(id)));
        let rows = grants.chain(policies).chain(servers);
        rows.filter_map(|(kind, id, row)| Some((kind, id, self.row_digest(&row)?)))
    }

    /// One digest over all objects. It equals the one in the latest `prune` record if no object has
    /// changed since.
    #[must_use]
    pub fn objects_digest(&self) -> [u8; 32] {
        let objects = self.object_digests();
        let objects: Vec<_> = objects.map(|(kind, id, digest)| (kind, id, hex(&digest))).collect();
        // The marker keeps the state of a pruned audit log from passing the weaker check for older
        // backups, once the record of the cluster version is pruned.
        let mark = (self.version() >= SIGNED_BACKUPS).then_some(["signed backups", "", ""]);
        let objects = objects.iter().map(|(kind, id, digest)| [*kind, id, digest]);
        digest_of_objects(mark.into_iter().chain(objects))
    }

    /// The stored value of a row, none where there is no such row.
    pub(crate) fn value(&self, row: &Row) -> Option<Vec<u8>> {
        match row {
            Row::Baseline => encoded(self.baseline.as_ref()),
            Row::Census => encoded(self.census.as_ref()),
            Row::Cluster => encoded(self.stored_cluster()),
            Row::Counted(id) => self.counted.get(id).map(|gs| gs_row(*id, *gs)),
            Row::Counter(key) => self
                .counters
                .get(key)
                .map(|used| codec::encode(&Counter { key: key.clone(), used: *used })),
            Row::Credential(id) => encoded(self.credentials.get(id)),
            Row::DayKey(grant, day) => self
                .day_keys
                .get(&(*grant, *day))
                .map(|key| codec::encode(&DayKeyRow { grant: *grant, day: *day, key: *key })),
            Row::Grant(id) => self.grants.get(id).map(Grant::to_row),
            Row::Team(row) => encoded(self.teams.get(row).as_ref()),
            Row::Access(row) => encoded(self.access.get(row).as_ref()),
            Row::Mark(id) => encoded(self.marks.get(id)),
            Row::Check(name) => encoded(self.checks.get(name)),
            Row::Gs(id) => self.gs.get(id).map(|gs| gs_row(*id, *gs)),
            Row::Handle(grant, handle) => {
                let order = self.handles.get(&(*grant, *handle));
                order.map(|order| {
                    codec::encode(&HandleRow { grant: *grant, handle: *handle, order: *order })
                })
            }
            Row::JoinToken(id) => encoded(self.join_tokens.get(id)),
            Row::Manifest(id) => self
                .manifests
                .get(id)
                .map(|hash| codec::encode(&ManifestRow { server: *id, hash: *hash })),
            Row::Meta => self.meta.applied.map(|_| {
                let head = self.head.as_ref().map(Head::to_bytes);
                codec::encode(&MetaRow { meta: self.meta.clone(), head })
            }),
            Row::OAuth(row) => self.oauth.value(row),
            Row::Open(call) => encoded(self.open.get(call)),
            Row::Origin => encoded(self.origin.as_ref()),
            Row::PayloadFile => encoded(self.payload_file.as_ref()),
            Row::Policy(name) => encoded(self.policies.get(name)),
            Row::Evicted => encoded(self.evicted.as_ref()),
            Row::Pruned => encoded(self.pruned.as_ref()),
            Row::Round(grant, asks) => encoded(self.rounds.get(&(*grant, *asks))),
            Row::Seen(node, boot) => encoded(self.seen.get(&(*node, *boot))),
            Row::Server(id) => encoded(self.servers.get(id)),
            Row::Settled(call) => encoded(self.settled.get(call)),
            Row::Start(node) => encoded(self.starts.get(node)),
            Row::Sweep => encoded(self.sweep.as_ref()),
            Row::Tools(row) => self.tools.value(row),
            Row::Console(row) => self.console.value(row),
            Row::Vault => encoded(self.vault.as_ref()),
            Row::Destination(name) => encoded(self.destinations.get(name)),
            Row::LegalHold(name) => encoded(self.legal_holds.get(name)),
            Row::Capture | Row::Setting(_) => self.settings.value(row),
            Row::Parts(grant) => encoded(self.parts.rows.get(grant)),
            Row::Shadow(name) => encoded(self.shadows.get(name)),
            Row::Sender(row) => encoded(self.senders.get(*row).as_ref()),
            Row::Annotations => self.stored_annotations(),
            Row::Managed(object) => {
                self.annotations.managed.get(object).map(|source| codec::encode(&(object, source)))
            }
            Row::User(id) => encoded(self.user(id)),
            Row::GrantHistory(id) => encoded(self.grant_history(id)),
            Row::UserImport => encoded(self.user_import_is_due().then_some(&true)),
            Row::GrantDays(id) => {
                self.sealed_keys.grants.get(id).map(|days| codec::encode(&(id, days)))
            }
            Row::Written => encoded(self.written.as_ref()),
            Row::Known(row) => self.known.value(row),
            Row::Holder(key) => encoded(self.holders.get(key)),
            Row::Hook(key) => encoded(self.hooks.get(key)),
            Row::Software(id) => encoded(self.software.get(id)),
            Row::Scim(row) => encoded(self.scim.get(**row).as_ref()),
            Row::Issuer(name) => encoded(self.issuer(name).map(|issuer| &**issuer)),
            Row::LogKeyChanges => encoded(self.stored_key_changes()),
            Row::Recovery => encoded(self.recovery.stored()),
            Row::Lock(id) => encoded(self.lock(*id)),
            Row::TaskCall(grant, handle) => encoded(self.task_calls.get(&(*grant, *handle))),
            Row::TokensSince => encoded(self.oauth.tokens_since.as_ref()),
            Row::Denials(id) => self.denials.get(id).map(|counts| counts.to_row(*id)),
        }
    }

    /// SHA-256 of the stored row, as `admin` records name it.
    pub(crate) fn row_digest(&self, row: &Row) -> Option<[u8; 32]> {
        self.value(row).map(|value| Sha256::digest(value).into())
    }

    /// `None` while the cluster row has its default value, because it has not been written then.
    fn stored_cluster(&self) -> Option<&ClusterRow> {
        Some(&self.cluster).filter(|cluster| **cluster != ClusterRow::default())
    }

    fn stored_key_changes(&self) -> Option<&Vec<crate::LogKeyChange>> {
        Some(&self.log_key_changes).filter(|changes| !changes.is_empty())
    }

    fn rows(&self) -> impl Iterator<Item = Row> {
        let cluster = self.stored_cluster().map(|_| Row::Cluster);
        let meta = self.meta.applied.map(|_| Row::Meta);
        let origin = self.origin.as_ref().map(|_| Row::Origin);
        let written = self.written.map(|_| Row::Written);
        let census = self.census.map(|_| Row::Census);
        let keys = self.day_keys.keys();
        let evidence = keys
            .map(|(grant, day)| Row::DayKey(*grant, *day))
            .chain(self.manifests.keys().copied().map(Row::Manifest))
            .chain(self.counted.keys().copied().map(Row::Counted))
            .chain(census)
            .chain(self.baseline.as_ref().map(|_| Row::Baseline))
            .chain(self.pruned.as_ref().map(|_| Row::Pruned))
            .chain(self.sweep.map(|_| Row::Sweep));
        let credentials = self.credentials.iter().map(|one| Row::Credential(one.id));
        let vault = self.vault.as_ref().map(|_| Row::Vault);
        let task_calls = self.task_calls.keys();
        let rounds = self.rounds.keys();
        let rounds = rounds.map(|(grant, asks)| Row::Round(*grant, *asks));
        // The state's digest depends on the order of rows, in which this setting comes earlier.
        let is_capture = |row: &SettingRow| *row == SettingRow::Capture;
        let (capture, settings): (Vec<_>, Vec<_>) = self.settings.rows().partition(is_capture);
        self.counters
            .keys()
            .cloned()
            .map(Row::Counter)
            .chain(self.grants.keys().copied().map(Row::Grant))
            .chain(self.gs.keys().copied().map(Row::Gs))
            .chain(self.handles.keys().map(|(grant, handle)| Row::Handle(*grant, *handle)))
            .chain(cluster)
            .chain(self.join_tokens.keys().copied().map(Row::JoinToken))
            .chain(meta)
            .chain(self.open.keys().copied().map(Row::Open))
            .chain(origin)
            .chain(self.policies.keys().cloned().map(Row::Policy))
            .chain(self.seen.keys().map(|(node, boot)| Row::Seen(*node, *boot)))
            .chain(self.servers.keys().copied().map(Row::Server))
            .chain(self.settled.keys().copied().map(Row::Settled))
            .chain(self.starts.keys().copied().map(Row::Start))
            .chain(evidence)
            .chain(rounds)
            .chain(credentials)
            .chain(vault)
            .chain(self.oauth.rows().map(Row::OAuth))
            .chain(self.tools.rows().map(Row::Tools))
            .chain(self.console.rows().map(Row::Console))
            .chain(capture.into_iter().map(Row::from))
            .chain(self.payload_file.map(|_| Row::PayloadFile))
            .chain(self.destinations.keys().cloned().map(Row::Destination))
            .chain(self.legal_holds.keys().cloned().map(Row::LegalHold))
            .chain(settings.into_iter().map(Row::from))
            .chain(self.parts.rows.keys().copied().map(Row::Parts))
            .chain(self.shadows.keys().cloned().map(Row::Shadow))
            .chain(self.senders.rows())
            .chain(self.stored_annotations().map(|_| Row::Annotations))
            .chain(self.directory.rows())
            .chain(self.sealed_keys.grants.keys().copied().map(Row::GrantDays))
            .chain(written)
            .chain(self.known.rows())
            .chain(self.hooks.rows())
            .chain(self.holders.rows())
            .chain(self.locks.all().map(|lock| Row::Lock(lock.terms.id)))
            .chain(self.denials.keys().copied().map(Row::Denials))
            .chain(task_calls.map(|(grant, handle)| Row::TaskCall(*grant, *handle)))
            .chain(self.oauth.tokens_since.map(|_| Row::TokensSince))
            .chain(self.software.keys().copied().map(Row::Software))
            .chain(self.later_rows())
    }

    /// The rows of cluster versions 25 and later.
    fn later_rows(&self) -> impl Iterator<Item = Row> {
        (self.scim.rows().map(Row::from))
            .chain(self.issuers.keys().cloned().map(Row::Issuer))
            .chain(self.stored_key_changes().map(|_| Row::LogKeyChanges))
            .chain(self.evicted.as_ref().map(|_| Row::Evicted))
            .chain(self.teams.rows())
            .chain(self.marks.rows())
            .chain(self.checks.keys().cloned().map(Row::Check))
            .chain(self.managed_rows())
            .chain(self.recovery.stored().map(|_| Row::Recovery))
            .chain(self.access.rows().map(Row::from))
    }

    /// Loads one row and returns its identity.
    fn load_row(&mut self, key: &[u8], value: &[u8]) -> Result<Row, LoadError> {
        let row = Stored { key, value };
        let kind = key.first().copied();
        Ok(match kind {
            Some(rows::COUNTER) => {
                let Counter { key, used } = row.decode()?;
                self.counters.insert(key.clone(), used);
                Row::Counter(key)
            }
            Some(rows::GRANT) => {
                let grant = Grant::from_row(row.value).map_err(|error| row.fault(error))?;
                let id = grant.id;
                self.insert_grant(grant);
                Row::Grant(id)
            }
            Some(rows::GS) => {
                let GsRow { grant, gs } = row.decode()?;
                self.gs.insert(grant, gs);
                Row::Gs(grant)
            }
            Some(rows::META) => {
                let MetaRow { meta, head } = row.decode()?;
                self.meta = meta;
                self.head = head
                    .map(|bytes| Head::from_bytes(&bytes).map_err(LoadError::Head))
                    .transpose()?;
                Row::Meta
            }
            Some(rows::OPEN) => {
                let open: OpenCall = row.decode()?;
                let call = open.call;
                if self.open.contains_key(&call) {
                    return Err(LoadError::Key { key: key.to_vec() });
                }
                self.open_insert(open);
                Row::Open(call)
            }
            Some(rows::POLICY) => {
                let policy: Policy = row.decode()?;
                let name = policy.name.clone();
                self.policies.insert(name.clone(), policy);
                Row::Policy(name)
            }
            Some(rows::SEEN) => {
                let seen: AppliedSequences = row.decode()?;
                self.seen.insert((seen.node, seen.boot), seen);
                Row::Seen(seen.node, seen.boot)
            }
            Some(rows::SERVER) => {
                let server: Server = row.decode()?;
                let id = server.id;
                self.server_names.insert(server.name.clone(), id);
                self.servers.insert(id, server);
                Row::Server(id)
            }
            Some(rows::SETTLED) => {
                let settled: SettledCall = row.decode()?;
                self.settled_order.insert(settled.order, settled.call);
                self.settled.insert(settled.call, settled);
                Row::Settled(settled.call)
            }
            Some(_) | None => return self.load_other_row(&row),
        })
    }

    /// Continues `load_row` for the remaining kinds of rows.
    fn load_other_row(&mut self, row: &Stored<'_>) -> Result<Row, LoadError> {
        Ok(match row.key.first().copied() {
            Some(rows::CLUSTER) => {
                self.cluster = row.decode()?;
                Row::Cluster
            }
            Some(rows::ORIGIN) => {
                self.origin = Some(row.decode()?);
                Row::Origin
            }
            Some(rows::CENSUS) => {
                self.census = Some(row.decode()?);
                Row::Census
            }
            Some(rows::COUNTED) => {
                let GsRow { grant, gs } = row.decode()?;
                self.counted.insert(grant, gs);
                Row::Counted(grant)
            }
            Some(rows::DAY_KEY) => {
                let DayKeyRow { grant, day, key } = row.decode()?;
                self.day_keys.insert((grant, day), key);
                Row::DayKey(grant, day)
            }
            Some(rows::PRUNED) => {
                self.pruned = Some(row.decode()?);
                Row::Pruned
            }
            Some(rows::MANIFEST) => {
                let ManifestRow { server, hash } = row.decode()?;
                self.manifests.insert(server, hash);
                Row::Manifest(server)
            }
            Some(rows::HANDLE) => {
                let of: HandleRow = row.decode()?;
                let key = (of.grant, of.handle);
                self.handles.insert(key, of.order);
                self.handle_order.insert(of.order, key);
                Row::Handle(of.grant, of.handle)
            }
            Some(rows::JOIN_TOKEN) => {
                let token: JoinToken = row.decode()?;
                let id = token.id;
                self.join_tokens.insert(id, token);
                Row::JoinToken(id)
            }
            Some(rows::ROUND) => {
                let round: InputRound = row.decode()?;
                let key = (round.grant, round.asks);
                self.round_insert(round);
                Row::Round(key.0, key.1)
            }
            Some(rows::SWEEP) => {
                self.sweep = Some(row.decode()?);
                Row::Sweep
            }
            Some(rows::START) => {
                let start: NodeBoot = row.decode()?;
                let node = start.node;
                self.starts.insert(node, start);
                Row::Start(node)
            }
            Some(rows::WRITTEN) => {
                self.written = Some(row.decode()?);
                Row::Written
            }
            Some(_) | None => return self.load_user_row(row),
        })
    }

    fn load_user_row(&mut self, row: &Stored<'_>) -> Result<Row, LoadError> {
        Ok(match row.key.first().copied() {
            Some(rows::EVICTED) => {
                self.evicted = Some(row.decode()?);
                Row::Evicted
            }
            Some(rows::ACCESS) => self.access.insert(row.decode()?),
            Some(rows::MARK) => self.marks.insert(row.decode()?),
            Some(rows::CHECK) => {
                let check: crate::ExternalCheck = row.decode()?;
                let name = check.name.clone();
                self.checks.insert(name.clone(), check);
                Row::Check(name)
            }
            Some(rows::HOLDER) => self.holders.insert(row.decode()?),
            Some(rows::HOOK) => self.hooks.insert(row.decode()?),
            Some(rows::ISSUER) => {
                let issuer: crate::TrustedIssuer = row.decode()?;
                let name = issuer.name.clone();
                self.issuers.insert(name.clone(), issuer.into());
                Row::Issuer(name)
            }
            Some(rows::RECOVERY) => {
                self.recovery = row.decode()?;
                Row::Recovery
            }
            Some(rows::LOG_KEY_CHANGES) => {
                self.log_key_changes = row.decode()?;
                Row::LogKeyChanges
            }
            Some(rows::SOFTWARE) => {
                let history: SoftwareHistory = row.decode()?;
                let server = history.server;
                self.software.insert(server, history);
                Row::Software(server)
            }
            Some(rows::TASK_CALL) => {
                let task: crate::calls::tasks::TaskCall = row.decode()?;
                let grant = task.grant;
                let handle = task.handle;
                self.task_calls.insert((grant, handle), task);
                Row::TaskCall(grant, handle)
            }
            Some(rows::TOKENS_SINCE) => {
                self.oauth.tokens_since = Some(row.decode()?);
                Row::TokensSince
            }
            Some(rows::KNOWN) => self.known.load(row.decode()?),
            Some(rows::SCIM) => self.scim.insert(row.decode()?),
            Some(rows::LOCK) => self.locks.insert(row.decode()?),
            Some(rows::DENIALS) => {
                let (grant, counts) =
                    DenialCounts::from_row(row.value).map_err(|error| row.fault(error))?;
                self.denials.insert(grant, counts);
                Row::Denials(grant)
            }
            Some(rows::USER) => self.directory.insert(row.decode()?),
            Some(rows::GRANT_HISTORY) => self.directory.insert_grant(row.decode()?),
            Some(rows::GRANT_DAYS) => self.sealed_keys.insert(row.decode()?),
            Some(rows::USER_IMPORT) => {
                self.directory.is_import_due = row.decode()?;
                Row::UserImport
            }
            Some(_) | None => return self.load_vault_row(row),
        })
    }

    fn load_vault_row(&mut self, row: &Stored<'_>) -> Result<Row, LoadError> {
        Ok(match row.key.first().copied() {
            Some(rows::CREDENTIAL) => {
                let credential: Credential = row.decode()?;
                let id = credential.id;
                self.credentials.insert(credential);
                Row::Credential(id)
            }
            Some(rows::VAULT) => {
                self.vault = Some(row.decode()?);
                Row::Vault
            }
            Some(rows::DESTINATION) => {
                let destination: Destination = row.decode()?;
                let name = destination.name.clone();
                self.destinations.insert(name.clone(), destination);
                Row::Destination(name)
            }
            Some(rows::LEGAL_HOLD) => {
                let hold: LegalHold = row.decode()?;
                let name = hold.name.clone();
                self.legal_holds.insert(name.clone(), hold);
                Row::LegalHold(name)
            }
            Some(rows::PARTS) => self.parts.insert(row.decode()?),
            Some(rows::ANNOTATIONS) => self.annotations.load(row.decode()?),
            Some(rows::MANAGED) => {
                let (object, source): (String, String) = row.decode()?;
                self.annotations.managed.insert(object.clone(), source);
                Row::Managed(object)
            }
            Some(rows::TEAM) => self.teams.insert(row.decode()?),
            Some(rows::SENDER) => self.senders.insert(row.decode()?),
            Some(rows::SHADOW) => {
                let shadow: ShadowPolicy = row.decode()?;
                let name = shadow.name.clone();
                self.shadows.insert(name.clone(), shadow);
                Row::Shadow(name)
            }
            Some(rows::BASELINE) => {
                self.baseline = Some(row.decode()?);
                Row::Baseline
            }
            Some(rows::PAYLOAD_FILE) => {
                self.payload_file = Some(row.decode()?);
                Row::PayloadFile
            }
            Some(_) | None => {
                let key = row.key.to_vec();
                match self.load_into_tables(row) {
                    Ok(Some(row)) => row,
                    Ok(None) => return Err(LoadError::UnknownRow { key }),
                    Err(source) => return Err(LoadError::Value { key, source }),
                }
            }
        })
    }

    /// Offers a row to each group of tables that decodes its own rows.
    fn load_into_tables(&mut self, row: &Stored<'_>) -> Result<Option<Row>, CodecError> {
        let &Stored { key, value } = row;
        Ok(if let Some(row) = self.oauth.load(key, value)? {
            Some(Row::OAuth(row))
        } else if let Some(row) = self.tools.load(key, value)? {
            Some(Row::Tools(row))
        } else if let Some(row) = self.settings.load(key, value)? {
            Some(row.into())
        } else {
            self.console.load(key, value)?.map(Row::Console)
        })
    }
}

/// A digest over objects, each given as its kind, its ID and the hex digest from its records. They
/// must be sorted by these.
pub fn digest_of_objects<'a>(objects: impl Iterator<Item = [&'a str; 3]>) -> [u8; 32] {
    let mut hash = Sha256::new();
    for part in objects.flatten() {
        add(&mut hash, part.as_bytes());
    }
    hash.finalize().into()
}

/// Precedes a part that is hashed, so that different lists of parts never give the same bytes.
fn length_prefix(part: &[u8]) -> [u8; 8] {
    u64::try_from(part.len()).expect("a length fits 64 bits").to_be_bytes()
}

fn add(hash: &mut Sha256, part: &[u8]) {
    hash.update(length_prefix(part));
    hash.update(part);
}

struct Stored<'a> {
    key: &'a [u8],
    value: &'a [u8],
}

impl Stored<'_> {
    fn decode<T: DeserializeOwned>(&self) -> Result<T, LoadError> {
        codec::decode(self.value).map_err(|source| self.fault(source))
    }

    fn fault(&self, source: CodecError) -> LoadError {
        LoadError::Value { key: self.key.to_vec(), source }
    }
}

fn gs_row(grant: GrantId, gs: u64) -> Vec<u8> {
    codec::encode(&GsRow { grant, gs })
}

fn encoded<T: Serialize>(value: Option<&T>) -> Option<Vec<u8>> {
    value.map(codec::encode)
}
