//! The catalog caches each server's last lists for the aggregate endpoint. It only stores them and
//! decides when to refresh them. `aggregate` does the fetching.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use tollbook_base::clock::Moment;
use tollbook_export::metrics::{Scrape, table};
use tollbook_mcp::edit::field;
use tollbook_mcp::search::ToolWords;
use tollbook_mcp::{ClientCapabilities, Era};
use tollbook_state::State;
use tollbook_state::command::{GrantId, ServerId};

/// How long a list is served from the cache without a refresh.
pub(crate) const LIST_FRESH_FOR: Duration = Duration::from_secs(30);
/// How long clients wait for a server's first list, and for a newer one.
pub(crate) const FIRST_LIST_WAIT: Duration = Duration::from_secs(10);
pub(crate) const NEWER_LIST_WAIT: Duration = Duration::from_secs(2);
/// The shortest and the longest pause between two attempts.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(1);
const UNUSED_FOR: Duration = Duration::from_hours(1);
/// Above this size, the least recently used lists are dropped.
const CATALOG_BYTES_MAX: usize = 256 << 20;
const ENTRIES_MAX: usize = 65_536;
const ENTRIES_OF_GRANT_MAX: usize = 1024;
/// Running attempts of one grant at one server. Each value of a passed header has its own list, so
/// without this a client could occupy all connections to the server.
const ATTEMPTS_OF_GRANT_MAX: usize = 32;
/// The most series of `tollbook_lists_left_out_total`.
const COUNTED_MAX: usize = 1024;

/// Identifies a cached list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CatalogKey {
    pub(crate) server: ServerId,
    pub(crate) revision: u64,
    /// If lists may differ by caller: the grant, and a hash of the headers that are passed on or of
    /// the session.
    pub(crate) caller: Option<(GrantId, [u8; 32])>,
    pub(crate) capabilities: ClientCapabilities,
}

impl CatalogKey {
    /// The keys of all of a grant's callers at this server.
    fn of_grant(self, grant: GrantId) -> RangeInclusive<Self> {
        let [least, most] = ClientCapabilities::BOUNDS;
        let key =
            |byte, capabilities| Self { caller: Some((grant, [byte; 32])), capabilities, ..self };
        key(0, least)..=key(u8::MAX, most)
    }
}

/// A tool definition, with its search terms.
#[derive(Debug)]
pub(crate) struct ToolText {
    pub(crate) json: String,
    words: OnceLock<ToolWords>,
}

impl ToolText {
    pub(crate) fn new(json: String) -> Arc<Self> {
        let words = OnceLock::new();
        Arc::new(Self { json, words })
    }

    pub(crate) fn words(&self) -> &ToolWords {
        self.words.get_or_init(|| ToolWords::of(&self.json))
    }
}

/// One tool as its server listed it. Whether a client may see it is decided for each list.
#[derive(Debug)]
pub(crate) struct CatalogTool {
    pub(crate) name: String,
    /// Its hash and its shape, for pinning.
    pub(crate) pin: ([u8; 32], [u8; 32]),
    pub(crate) text: Arc<ToolText>,
}

/// A server's whole list of tools.
#[derive(Debug)]
pub(crate) struct ServerList {
    pub(crate) tools: Vec<CatalogTool>,
    /// The position of each tool by the hash of its name. None if two names have that hash.
    pub(crate) by_hash: HashMap<String, Option<usize>>,
    /// The response to `initialize` or `server/discover`.
    pub(crate) greeting: Bytes,
    /// `Modern` if the server speaks nothing older.
    pub(crate) era: Era,
    /// Whether the server keeps a session for each client.
    pub(crate) has_sessions: bool,
    /// SHA-256 of the definitions as an array.
    pub(crate) hash: [u8; 32],
    pub(crate) bytes: usize,
}

impl ServerList {
    /// Whether the server's handshake declared this capability.
    pub(crate) fn declares(&self, capability: &'static str) -> Option<bool> {
        let all = field(str::from_utf8(&self.greeting).ok()?, &["result", "capabilities"])?;
        Some(field(all, &[capability]).is_some())
    }
}

/// Why the last attempt brought no list.
#[derive(Clone, Debug)]
pub(crate) struct ListFailure {
    pub(crate) label: &'static str,
    pub(crate) cause: String,
}

impl ListFailure {
    /// Whether an account has to be connected first. Finding that out costs nothing.
    pub(crate) fn needs_account(&self) -> bool {
        self.label == "no_token"
    }
}

/// The cached state of one server's list.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownList {
    /// The last list, and when it came.
    pub(crate) list: Option<(Arc<ServerList>, Moment)>,
    pub(crate) failure: Option<ListFailure>,
}

#[derive(Debug)]
struct CatalogEntry {
    known: KnownList,
    /// The server has said that its list changed.
    is_outdated: bool,
    /// No attempt begins before this.
    next_attempt: Moment,
    pause: Duration,
    /// Cancelled when the running attempt ends; with the time until which clients wait for it.
    attempt: Option<(CancellationToken, Moment)>,
    used: Moment,
}

/// Drops the idlest list of the key's grant at its server if it has too many, and otherwise the
/// idlest of all if the catalog is full.
fn make_room(entries: &mut BTreeMap<CatalogKey, CatalogEntry>, key: CatalogKey) {
    let own = key.caller.map(|(grant, _)| entries.range(key.of_grant(grant)));
    let own = own.filter(|own| own.clone().count() >= ENTRIES_OF_GRANT_MAX);
    let full = own.or_else(|| (entries.len() >= ENTRIES_MAX).then(|| entries.range(..)));
    let idle = full.into_iter().flatten().filter(|(_, it)| it.attempt.is_none());
    if let Some(idlest) = idle.min_by_key(|(_, it)| it.used).map(|(key, _)| *key) {
        entries.remove(&idlest);
    }
}

/// The action that a request must take for one list.
#[derive(Debug, Default)]
pub(crate) struct ListPlan {
    /// If true, the caller must fetch the list, and then call [`Catalog::finish`].
    pub(crate) fetches: bool,
    pub(crate) wait: Option<(CancellationToken, Moment)>,
}

/// The names or URIs in a server's last list of prompts, resources or templates.
#[derive(Clone, Debug)]
pub(crate) struct ListedNames {
    pub(crate) names: Arc<[String]>,
    pub(crate) fetched: Moment,
    /// The last attempt failed, so the server is not asked before this.
    pub(crate) skipped_until: Option<Moment>,
}

type NamesByList = HashMap<(GrantId, &'static str), ListedNames>;

/// The cache of servers' lists.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    entries: Mutex<BTreeMap<CatalogKey, CatalogEntry>>,
    /// By grant and method, with the bytes that were put in since it was last emptied.
    names: Mutex<(NamesByList, usize)>,
    left_out: Mutex<BTreeMap<(ServerId, &'static str), u64>>,
}

impl Catalog {
    /// Decides whether a list is fetched now, because it is missing, outdated or older than
    /// `age_max`.
    pub(crate) fn plan(&self, key: CatalogKey, age_max: Duration, now: Moment) -> ListPlan {
        let mut entries = self.entries.lock();
        let running = key.caller.map_or(0, |(grant, _)| {
            let own = entries.range(key.of_grant(grant));
            own.filter(|(_, it)| it.attempt.is_some()).count()
        });
        if !entries.contains_key(&key) {
            if running >= ATTEMPTS_OF_GRANT_MAX {
                return ListPlan::default();
            }
            make_room(&mut entries, key);
        }
        let entry = entries.entry(key).or_insert_with(|| CatalogEntry {
            known: KnownList::default(),
            is_outdated: false,
            next_attempt: now,
            pause: Duration::ZERO,
            attempt: None,
            used: now,
        });
        entry.used = now;
        let KnownList { list, failure } = &entry.known;
        let is_due = entry.is_outdated
            || failure.is_some()
            || list.as_ref().is_none_or(|(_, at)| at.after(age_max) <= now);
        let fetches = is_due
            && running < ATTEMPTS_OF_GRANT_MAX
            && entry.attempt.is_none()
            && entry.next_attempt <= now;
        if fetches {
            let wait = match (failure, list) {
                (Some(failure), _) if !failure.needs_account() => Duration::ZERO,
                (_, Some(_)) => NEWER_LIST_WAIT,
                (_, None) => FIRST_LIST_WAIT,
            };
            entry.attempt = Some((CancellationToken::new(), now.after(wait)));
            (entry.is_outdated, entry.next_attempt) = (false, now.after(PAUSE_MIN));
        }
        let wait = entry.attempt.clone().filter(|(_, until)| now < *until);
        ListPlan { fetches, wait }
    }

    /// Ends an attempt. After a failure the last list stays, and the pauses double.
    pub(crate) fn finish(
        &self,
        key: CatalogKey,
        result: Result<ServerList, ListFailure>,
        now: Moment,
    ) {
        let mut entries = self.entries.lock();
        let Some(entry) = entries.get_mut(&key) else {
            return;
        };
        match result {
            Ok(list) => {
                (entry.known.list, entry.known.failure) = (Some((Arc::new(list), now)), None);
                entry.pause = Duration::ZERO;
            }
            Err(failure) => {
                // The pool and the lifecycle pace their own attempts to reach a server.
                if !failure.needs_account() && failure.label != "upstream_down" {
                    entry.pause = (entry.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
                    entry.next_attempt = now.after(entry.pause);
                }
                entry.known.failure = Some(failure);
            }
        }
        entry.attempt.take().inspect(|(ended, _)| ended.cancel());
        let size =
            |entry: &CatalogEntry| entry.known.list.as_ref().map_or(0, |(list, _)| list.bytes);
        let mut bytes: usize = entries.values().map(size).sum();
        while bytes > CATALOG_BYTES_MAX
            && let Some(idlest) =
                entries.values_mut().filter(|it| size(it) > 0).min_by_key(|it| it.used)
        {
            bytes -= size(idlest);
            idlest.known.list = None;
        }
    }

    pub(crate) fn known(&self, key: &CatalogKey) -> KnownList {
        let entries = self.entries.lock();
        entries.get(key).map(|entry| entry.known.clone()).unwrap_or_default()
    }

    /// Like `known`, for a grant, whatever headers its clients have passed on.
    pub(crate) fn known_to(&self, server: ServerId, revision: u64, grant: GrantId) -> KnownList {
        let (caller, entries) = (None, self.entries.lock());
        let [least, most] = ClientCapabilities::BOUNDS.map(|capabilities| CatalogKey {
            server,
            revision,
            caller,
            capabilities,
        });
        let all = entries.range(least.of_grant(grant)).chain(entries.range(least..=most));
        let newest = all.map(|(_, entry)| entry).max_by_key(|entry| entry.used);
        newest.map(|entry| entry.known.clone()).unwrap_or_default()
    }

    /// Lets the next request fetch a session's own list without the usual pause.
    pub(crate) fn hurry(&self, key: &CatalogKey) {
        if let Some(entry) = self
            .entries
            .lock()
            .get_mut(key)
            .filter(|it| it.is_outdated && it.known.failure.is_none())
        {
            entry.next_attempt = entry.used;
        }
    }

    /// Notes that a server's tools have changed.
    pub(crate) fn outdate(&self, server: ServerId) {
        let first = CatalogKey {
            server,
            revision: 0,
            caller: None,
            capabilities: ClientCapabilities::default(),
        };
        let mut entries = self.entries.lock();
        for (_, entry) in entries.range_mut(first..).take_while(|(key, _)| key.server == server) {
            entry.is_outdated = true;
        }
    }

    pub(crate) fn names(&self, grant: GrantId, method: &'static str) -> Option<ListedNames> {
        self.names.lock().0.get(&(grant, method)).cloned()
    }

    /// Stores a list's names. `None` means that the attempt failed, and keeps the previous names.
    pub(crate) fn put_names(
        &self,
        key: (GrantId, &'static str),
        names: Option<Vec<String>>,
        now: Moment,
    ) {
        let (all, bytes) = &mut *self.names.lock();
        let size = |names: &[String]| names.iter().map(|name| name.len() + 32).sum::<usize>();
        let old = all.remove(&key).map(|old| old.names).unwrap_or_default();
        let skipped_until = names.is_none().then(|| now.after(PAUSE_MAX));
        let names = names.map_or_else(|| Arc::clone(&old), Arc::from);
        *bytes = bytes.saturating_sub(size(&old)) + size(&names);
        if *bytes > CATALOG_BYTES_MAX / 4 {
            all.clear();
            *bytes = size(&names);
        }
        all.insert(key, ListedNames { names, fetched: now, skipped_until });
    }

    /// Counts a merged list that lacks a server.
    pub(crate) fn count_left_out(&self, server: ServerId, reason: &'static str) {
        let mut counts = self.left_out.lock();
        if counts.len() < COUNTED_MAX || counts.contains_key(&(server, reason)) {
            *counts.entry((server, reason)).or_default() += 1;
        }
    }

    /// Drops unused entries.
    pub(crate) fn sweep(&self, now: Moment) {
        let is_recent = |at: Moment| now < at.after(UNUSED_FOR);
        self.entries.lock().retain(|_, it| is_recent(it.used) || it.attempt.is_some());
        self.names.lock().0.retain(|_, names| is_recent(names.fetched));
    }

    pub(crate) fn scrape(&self, state: &State, now: Moment, scrape: &mut Scrape) {
        let mut ages = BTreeMap::<&str, u64>::new();
        for (key, entry) in &*self.entries.lock() {
            let server = state.server(&key.server).filter(|it| it.revision == key.revision);
            if let Some((server, (_, at))) = server.zip(entry.known.list.as_ref()) {
                let age = ages.entry(&server.name).or_default();
                *age = now.micros_since(*at).max(*age);
            }
        }
        for (server, age) in ages {
            scrape.count(&table::LIST_AGE, &[server], age / 1_000_000);
        }
        self.left_out.lock().retain(|(server, reason), count| {
            let server = state.server(server);
            server
                .inspect(|it| scrape.count(&table::LISTS_LEFT_OUT, &[&it.name, reason], *count))
                .is_some()
        });
    }
}
