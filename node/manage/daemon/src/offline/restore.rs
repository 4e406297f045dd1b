//! Restores a backup into a new audit log.
//!
//! The old log is never continued: its lost nodes may have signed more than the backup holds, and
//! no auditor accepts two histories under one log ID. The new log has its own ID and keys, names
//! the old log's last checkpoint in its first record, and has a record for each restored object.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use thiserror::Error;

use tollbook_base::clock::Clock;
use tollbook_control::config::Config;
use tollbook_control::dir::{ClusterKeys, DataDirBuilder, DirError};
use tollbook_control::version;
use tollbook_state::catalog::{CredentialChange, StateChange};
use tollbook_state::command::TeamObject;
use tollbook_state::command::{
    Command, Genesis, GrantId, MAX_CLUSTER_VERSION, Micros, SenderCommand, SetHolder,
};
use tollbook_state::{
    Account, CommandResult, Counter, Credential, DiskDayKey, RowKind, State, UserKey, limits,
};
use tollbook_upstream::vault::VaultError;

use crate::node::NodeError;
use crate::offline::ACTOR;
use crate::offline::backup::{Backup, BackupError};
use crate::offline::local_store::{OfflineCluster, storage};
use crate::offline::replay::Replayed;

mod credentials;
mod losses;
mod objects;

pub use self::credentials::RestoreKey;
pub use self::losses::{credential_set_by, describe_loss};
use self::losses::{has_payload_secret, keeps_marks, lost_mark_commands, lost_marks};
use self::objects::{
    connectors, destinations, grant, inventories, legal_holds, locks, parts, policy, quotas, roles,
    server, shadow, sign_in_rules, software, sso_users, sums, turn, two_person, users,
};

/// A team's lock that ends within this time is restored as a central one.
const LOCK_MARGIN_US: u64 = 3_600_000_000;

/// How many of the backup's day keys are in memory at a time.
const DAY_KEYS_AT_ONCE: usize = 1 << 20;

const ACCEPT_LOSS: &str = "to go on without them, add `--accept-loss`";
const GIVE_KEY: &str = "give the old cluster's key with `--recovery-key` or `--seal-key`, or \
                        accept the loss with `--accept-loss`";

/// How a restore treats the backup's grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grants {
    /// No grant is restored, so each client needs a new one.
    Drop,
    /// All grants that were active are restored, even one that was revoked after the backup.
    Keep,
}

/// What the operator has chosen for a restore.
#[derive(Clone, Copy, Debug)]
pub struct RestoreChoices<'a> {
    pub grants: Grants,
    /// Decrypts the backup's credentials, which are otherwise lost.
    pub key: Option<&'a RestoreKey>,
    /// Whether the restore goes on although it loses credentials or marks.
    pub accepts_loss: bool,
    /// The result of replaying the records after the backup's state.
    pub replayed: &'a Replayed,
}

/// Why nothing was restored. The directory is unchanged.
#[derive(Debug, Error)]
pub enum RestoreError {
    /// The backup's day keys cannot be read.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The new directory cannot be created.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// No signed checkpoint covers the backup's audit log.
    #[error("no signed checkpoint covers the backup's audit log; use another backup")]
    NoCheckpoint,
    #[error("the restore would lose {what}; {advice}")]
    Loss { what: String, advice: &'static str },
    /// The new audit log cannot be started or written.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The given key does not decrypt the credentials.
    #[error(
        "the key does not decrypt the backup's credentials; to restore everything else, omit the \
         key and add `--accept-loss`"
    )]
    Credentials(#[from] VaultError),
    /// The state machine rejected a command.
    #[error("cannot restore {what} from the backup: {answer}")]
    Refused {
        /// The kind of object.
        what: &'static str,
        /// The unexpected result.
        answer: String,
    },
}

/// Counts of the restored objects.
#[derive(Clone, Debug, Default)]
pub struct Restored {
    pub servers: usize,
    pub policies: usize,
    /// Active grants.
    pub grants: usize,
    /// Counters whose window has not ended.
    pub counters: usize,
    pub credentials: usize,
    /// The names of credentials that were lost, with their shard or because no key was given.
    pub lost: Vec<String>,
    /// Encrypted day keys of restored grants that were lost because no key was given.
    pub lost_day_keys: usize,
    pub known_values: usize,
    /// Known values that were lost because no key was given.
    pub lost_known_values: usize,
    /// Marks that were lost because their key is missing.
    pub lost_marks: usize,
    /// The kinds of rows that the new cluster has refused. Each has a lock on all calls.
    pub refused: Vec<String>,
}

/// Creates the data directory of a cluster's first node. On return it is either complete or absent.
/// For `tell`, see [`OfflineCluster::start`].
pub async fn restore(
    backup: &Backup,
    choices: RestoreChoices<'_>,
    root: &Path,
    config: &Config,
    tell: fn(&str),
) -> Result<Restored, RestoreError> {
    let prior = backup.newest_checkpoint();
    let prior = prior.ok_or(RestoreError::NoCheckpoint)?;
    let now = Clock::default().wall();
    // An archive may have lost the data keys, and the key then opens nothing.
    let choices =
        RestoreChoices { key: backup.state.credentials.vault().and(choices.key), ..choices };
    let open = choices.key.map(|opens| credentials::open(&backup.state, opens));
    let open = open.transpose()?;
    let is_restored = |one: &Credential| open.is_some() && one.has_value();
    let lost = credentials::names(&backup.state, |one| !is_restored(one));
    if !choices.accepts_loss {
        let mut credentials = lost.clone();
        let missing = choices.replayed.missing.iter().map(|missing| &missing.change);
        credentials.extend(missing.filter_map(credential_set_by));
        let marks = lost_marks(
            &backup.state,
            has_payload_secret(&backup.state, choices.key),
            choices.replayed,
            now,
        )
        .len();
        if let Some(what) = describe_loss(credentials, marks) {
            let advice = if choices.key.is_some() { ACCEPT_LOSS } else { GIVE_KEY };
            return Err(RestoreError::Loss { what, advice });
        }
    }
    let (making, _mark) = DataDirBuilder::begin_restore(root, &config.node.name)?;
    let keys = ClusterKeys::for_first_node(config)?;
    // Create a data key even without credentials, because users who sign in bring tokens to
    // encrypt.
    let sealed = match (backup.state.credentials.vault(), &keys.seal) {
        (Some(_), Some(seal)) => credentials::seal(open.as_deref().unwrap_or_default(), seal)?,
        _ => Vec::new(),
    };
    let dir = making.dir();
    dir.make_peer_keys(config, now)?;
    let genesis = Genesis {
        origin: config.cluster.origin.clone(),
        log_key: keys.log_verifier(),
        members: vec![(config.node.id, dir.node_key()?.verifier().to_string())],
        software: version::software(),
        prior: Some(prior),
    };
    let alone = OfflineCluster::start(dir, config, storage(dir)?, tell).await?;
    // Always close the node, because its threads hold files in a directory that may be removed
    // again.

    let restored = take_over(&alone, genesis, backup, choices, &sealed, now).await;
    alone.close().await;
    let restored = restored?;
    making.finish(config, &keys)?;
    Ok(Restored {
        credentials: credentials::names(&backup.state, is_restored).len(),
        lost,
        ..restored
    })
}

async fn take_over(
    alone: &OfflineCluster,
    genesis: Genesis,
    backup: &Backup,
    choices: RestoreChoices<'_>,
    credentials: &[Command],
    now: Micros,
) -> Result<Restored, RestoreError> {
    let state = &backup.state.with_current_defaults();
    let grants = choices.grants;
    let has_key = has_payload_secret(state, choices.key);
    let software = version::software;
    let begin = [
        Command::Genesis(genesis),
        Command::NodeStart {
            software: software(),
            start: alone.started,
            speaks: MAX_CLUSTER_VERSION,
        },
        Command::Version { version: MAX_CLUSTER_VERSION },
    ];
    put(alone, "the initial records", &begin).await?;
    let live = state.grants.iter().filter(|grant| {
        grants == Grants::Keep
            && grant.revoked_at.is_none()
            && grant.expires.is_none_or(|expires| now < expires)
    });
    let source = RestoreSource {
        state,
        grants,
        live: live.map(|grant| grant.id).collect(),
        credentials,
        has_key,
        now,
    };
    let mut refused = Vec::new();
    for kind in state.row_kinds() {
        let (what, commands) = source.commands(kind);
        refused.extend(refusal(alone, &commands).await?.map(|why| format!("{what}: {why}")));
        if kind == RowKind::DayKey && has_key {
            refused.extend(put_sealed_keys(alone, backup, &source.live).await?);
        }
    }
    let lost_marks = lost_marks(state, has_key, choices.replayed, now);
    put(alone, "the lost marks", &lost_mark_commands(state, &lost_marks, now)).await?;
    alone.lock_all(ACTOR, "restored from a backup or an archive").await?;
    // A refused row may have been a restriction. But a restore that fails helps nobody, so an
    // administrator decides.
    for what in &refused {
        let kind = what.split(':').next().unwrap_or_default();
        let reason = format!("could not restore {kind}; create it again, then remove this lock");
        alone.lock_all(ACTOR, &reason).await?;
    }
    let stop = Command::NodeStop { software: software() };
    put(alone, "the final records", &[stop]).await?;
    let values = source.count_known_values();
    Ok(Restored {
        servers: state.servers.iter().count(),
        policies: state.policies.iter().count(),
        grants: source.live.len(),
        counters: source.counters().len(),
        lost_day_keys: source.lost_day_keys(),
        known_values: if has_key { values } else { 0 },
        lost_known_values: if has_key { 0 } else { values },
        lost_marks: lost_marks.len(),
        refused,
        ..Restored::default()
    })
}

/// The inputs from which a restore's commands are built.
struct RestoreSource<'a> {
    state: &'a State,
    grants: Grants,
    /// The grants to restore.
    live: BTreeSet<GrantId>,
    /// Already encrypted for the new cluster.
    credentials: &'a [Command],
    /// Whether the credentials include the payload secret, which encrypted day keys need.
    has_key: bool,
    now: Micros,
}

impl RestoreSource<'_> {
    fn keeps_sets_of(&self, holder: SetHolder) -> bool {
        match holder {
            SetHolder::Shared | SetHolder::Marks => true,
            SetHolder::Grant(id) => self.live.contains(&id),
            // An archive's known values can be newer than its users.
            SetHolder::User(id) => {
                self.state.directory.get(&id).is_some_and(|it| !it.names.is_empty())
            }
        }
    }

    /// Without the key there is no payload secret, which the values' keys need.
    fn known_values(&self) -> Vec<Command> {
        if !self.has_key {
            return Vec::new();
        }
        self.state.known.restore_commands(ACTOR, |it| self.keeps_sets_of(it))
    }

    fn team_objects(&self) -> Vec<Command> {
        self.state.teams.restore_object_commands(ACTOR, |object| match object {
            TeamObject::Server(_) | TeamObject::Policy(_) => true,
            TeamObject::Credential(name) => self.credentials.iter().any(|command| {
                let change = StateChange::of(command);
                matches!(change, StateChange::Credential(CredentialChange::Put(put))
                    if put.name == *name && put.owner.is_none())
            }),
            // A lock may expire during the restore, and then could not be moved.
            TeamObject::Lock(id) => {
                let soon = Micros(self.now.0.saturating_add(LOCK_MARGIN_US));
                self.state.locks.get(*id).is_some_and(|lock| lock.is_active(soon))
            }
        })
    }

    fn count_known_values(&self) -> usize {
        let holders = self.state.known.holder_keys().map(|(holder, _)| holder);
        let kept = holders.filter(|holder| self.keeps_sets_of(*holder));
        let sets = kept.flat_map(|holder| self.state.known.sets_of(holder));
        let values = sets.flat_map(|(_, set)| set.values());
        values.filter(|value| value.is_active(self.now)).count()
    }

    /// The name of a kind of row in errors, and the commands that restore those rows. The match
    /// lists every kind, so that a new one does not compile until it is handled here.
    fn commands(&self, kind: RowKind) -> (&'static str, Vec<Command>) {
        let state = self.state;
        match kind {
            RowKind::Server => ("a server", state.servers.iter().map(server).collect()),
            RowKind::Inventory => ("a server's tools", inventories(state)),
            RowKind::Software => ("a server's versions", software(state)),
            RowKind::Policy => ("a policy", state.policies.iter().map(policy).collect()),
            RowKind::Shadow => ("a shadow policy", state.shadows.iter().map(shadow).collect()),
            RowKind::Team => ("a team", state.teams.restore_commands(ACTOR)),
            RowKind::TeamObject => ("a guardrail or a team's object", self.team_objects()),
            RowKind::User => ("a user's ID", users(state)),
            RowKind::Grant => ("a grant", self.live_grants()),
            RowKind::Issuer => ("a trusted issuer", state.issuers.restore_commands(ACTOR)),
            RowKind::DayKey => ("a day key", self.plain_day_keys()),
            RowKind::Counter => ("a quota", quotas(&self.counters())),
            RowKind::Connector => ("a server's OAuth settings", connectors(state)),
            RowKind::SignInRules => ("the SSO rules", sign_in_rules(state)),
            RowKind::SsoUser => ("a user", sso_users(state, &self.live)),
            RowKind::Sums => ("a label's counter", sums(state)),
            RowKind::Role if self.grants == Grants::Keep => ("a role", roles(state)),
            RowKind::ChangeControl => ("the two-person setting", vec![two_person(state)]),
            RowKind::Setting => ("a setting", state.settings.restore_commands(ACTOR)),
            RowKind::Destination => ("a destination", destinations(state)),
            RowKind::LegalHold => ("a legal hold", legal_holds(state)),
            RowKind::Scim => {
                ("a SCIM user", state.scim.restore_commands(self.grants == Grants::Keep))
            }
            RowKind::Access => {
                ("a removal of access, or a team's reach", state.access.restore_commands())
            }
            RowKind::Lock => ("a lock", locks(state, self.now)),
            RowKind::KnownValue => ("a known value", self.known_values()),
            RowKind::Mark if keeps_marks(state, self.has_key) => {
                ("a mark", state.marks.restore_commands(ACTOR, self.now))
            }
            RowKind::Check => ("an external check", state.checks.restore_commands(ACTOR)),
            RowKind::Credential => ("a credential", self.credentials.to_vec()),
            // With `--grants drop` no token of the lost cluster works.
            RowKind::Role
            // Without their key, marks match nothing.
            | RowKind::Mark
            // The new log has its own members, records and revisions.
            | RowKind::Cluster
            | RowKind::LogProgress
            | RowKind::FormerPolicy
            // Calls ended with the lost nodes.
            | RowKind::Call
            // The windows of automatic locks begin again, and so does the budget for payloads.
            | RowKind::Denials
            // An approval may have been used since the backup.
            | RowKind::Request
            // All users sign in again, because clients' tokens depend on a key that no backup has.
            | RowKind::Session => ("nothing", Vec::new()),
        }
    }

    fn live_grants(&self) -> Vec<Command> {
        let all = || self.live.iter().filter_map(|id| self.state.grants.get(id));
        let live = || all().filter(|held| !held.is_part());
        // The servers of an SSO grant are set again at its next sign-in.
        let several =
            live().filter(|held| held.has_token() && self.state.parts.has_parts(&held.id));
        let puts = live().map(|held| grant(held, self.now));
        let bindings = live().filter_map(|held| {
            Some(Command::from(SenderCommand::Bind {
                actor: ACTOR.to_owned(),
                grant: held.id,
                binding: self.state.senders.binding(&held.id)?.clone(),
            }))
        });
        puts.chain(live().filter_map(|held| turn(held, self.now)))
            .chain(bindings)
            .chain(several.flat_map(|held| parts(self.state, held)))
            .collect()
    }

    /// The restored node encrypts the plaintext keys of an older backup when it starts.
    fn plain_day_keys(&self) -> Vec<Command> {
        let plain = self.state.day_keys.iter_plain();
        let plain = plain.filter(|(grant, ..)| self.live.contains(grant));
        plain
            .filter_map(|(grant, day, key)| key.map(|key| Command::DayKeyPut { grant, day, key }))
            .collect()
    }

    fn lost_day_keys(&self) -> usize {
        if self.has_key {
            return 0;
        }
        self.state.day_keys.sealed_days().filter(|(grant, _)| self.live.contains(grant)).count()
    }

    /// The counters whose window has not ended. An earlier release counted each spelling of a
    /// user's name separately, so those are merged.
    fn counters(&self) -> Vec<Counter> {
        let mut totals = BTreeMap::<_, u64>::new();
        for (key, used) in self.state.counters.iter().filter(|(key, _)| self.now < key.end) {
            let mut key = key.clone();
            if let Account::Owner(name) = &mut key.account {
                *name = UserKey::of(name).into();
            }
            let total = totals.entry(key).or_default();
            *total = total.saturating_add(used).min(limits::AMOUNT_MAX);
        }
        let counters = totals.into_iter().map(|(key, used)| Counter { key, used });
        counters.collect()
    }
}

/// Streams the encrypted day keys of the `live` grants from the backup's file. Says so if any is
/// refused.
async fn put_sealed_keys(
    alone: &OfflineCluster,
    backup: &Backup,
    live: &BTreeSet<GrantId>,
) -> Result<Option<String>, RestoreError> {
    let mut refused = None;
    let mut stored = backup.source.day_keys()?;
    loop {
        let mut keys: Vec<DiskDayKey> =
            stored.by_ref().take(DAY_KEYS_AT_ONCE).collect::<Result<_, _>>()?;
        if keys.is_empty() {
            return Ok(refused.map(|why| format!("a day key: {why}")));
        }
        // An archive has them by day.
        keys.sort_unstable_by_key(|key| (key.grant, key.day));
        // The file still has the keys that the replay of an archive's records has erased.
        keys.retain(|key| {
            live.contains(&key.grant) && backup.state.day_keys.get(&key.grant, key.day).is_some()
        });
        let puts: Vec<_> = keys
            .chunk_by(|one, next| one.grant == next.grant)
            .flat_map(|of_grant| of_grant.chunks(limits::DAY_KEYS_PUT))
            .filter_map(|keys| {
                let grant = keys.first()?.grant;
                let keys = keys.iter().map(|key| (key.day, key.sealed)).collect();
                Some(Command::SealedKeysPut { grant, keys, replaces: false })
            })
            .collect();
        refused = refusal(alone, &puts).await?.or(refused);
    }
}

async fn put(
    alone: &OfflineCluster,
    what: &'static str,
    commands: &[Command],
) -> Result<(), RestoreError> {
    let refused = refusal(alone, commands).await?;
    refused.map_or(Ok(()), |answer| Err(RestoreError::Refused { what, answer }))
}

/// Commits all commands. If the state machine refuses any, says why it refused the first.
async fn refusal(
    alone: &OfflineCluster,
    commands: &[Command],
) -> Result<Option<String>, NodeError> {
    let mut results = alone.commit(commands).await?;
    results.retain(|it| !matches!(it, CommandResult::Put { .. } | CommandResult::Recorded { .. }));
    Ok(results.first().map(|first| match results.len() {
        1 => first.to_string(),
        count => format!("{first} ({count} times)"),
    }))
}
