//! The catalog caches each server's last lists for the aggregate endpoint. It only stores them and
//! decides when to refresh them. `aggregate` does the fetching.
//!
//! It announces a list's key to the streams when the list changes, and a server's ID when all of
//! its lists are outdated.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use tollbook_base::clock::Moment;
use tollbook_export::metrics::{Scrape, table};
use tollbook_mcp::ClientCapabilities;
use tollbook_state::State;
use tollbook_state::command::{GrantId, ServerId};

use crate::sessions::list_store::{ListStore, ServerList};
use crate::wakeups::Wakeups;

/// How long a list is served from the cache without a refresh.
pub(crate) const LIST_FRESH_FOR: Duration = Duration::from_secs(30);
/// How long clients wait for a server's first list, and for a newer one.
pub(crate) const FIRST_LIST_WAIT: Duration = Duration::from_secs(10);
pub(crate) const NEWER_LIST_WAIT: Duration = Duration::from_secs(2);
/// The shortest and the longest pause between two attempts.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// The shortest pause of an idle stream after a failure. It grows to `PAUSE_MAX`.
const STREAM_PAUSE_MIN: Duration = Duration::from_secs(2);
/// An idle stream uses its lists at least this often, which keeps them in the catalog.
const STREAM_SLEEP_MAX: Duration = Duration::from_mins(5);
const UNUSED_FOR: Duration = Duration::from_hours(1);
/// Above this size, the least recently used lists are dropped.
const CATALOG_BYTES_MAX: usize = 256 << 20;
const ENTRIES_MAX: usize = 524_288;
const ENTRIES_OF_GRANT_MAX: usize = 1024;
/// Running attempts of one grant at one server. Each value of a passed header has its own list, so
/// without this a client could occupy all connections to the server.
const ATTEMPTS_OF_GRANT_MAX: usize = 32;
/// The most series of `tollbook_lists_left_out_total`.
const COUNTED_MAX: usize = 1024;

/// Identifies a cached list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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
    /// When the first of the present failures occurred.
    failing_since: Option<Moment>,
    /// Cancelled when the running attempt ends; with the time until which clients wait for it.
    attempt: Option<(CancellationToken, Moment)>,
    used: Moment,
}

#[derive(Debug, Default)]
struct CatalogTable {
    entries: BTreeMap<CatalogKey, CatalogEntry>,
    /// Has the list of each entry.
    store: ListStore,
}

impl CatalogTable {
    fn remove(&mut self, key: &CatalogKey) {
        if let Some((list, _)) = self.entries.remove(key).and_then(|entry| entry.known.list) {
            self.store.release(&list);
        }
    }

    /// Drops the idlest list of the key's grant at its server if it has too many.
    fn make_room(&mut self, key: CatalogKey) {
        let own = key.caller.map(|(grant, _)| self.entries.range(key.of_grant(grant)));
        let full = own.filter(|own| own.clone().count() >= ENTRIES_OF_GRANT_MAX);
        let idle = full.into_iter().flatten().filter(|(_, it)| it.attempt.is_none());
        if let Some(idlest) = idle.min_by_key(|(_, it)| it.used).map(|(key, _)| *key) {
            self.remove(&idlest);
        }
    }

    /// If the catalog is full, drops its idlest lists. Freeing a sixteenth makes scans rare.
    fn shrink(&mut self) {
        let is_within = |table: &Self, sixteenths: usize| {
            table.entries.len() <= ENTRIES_MAX / 16 * sixteenths
                && table.store.bytes() <= CATALOG_BYTES_MAX / 16 * sixteenths
        };
        if is_within(self, 16) {
            return;
        }
        let idle = self.entries.iter().filter(|(_, entry)| entry.attempt.is_none());
        let mut idle = BinaryHeap::from_iter(idle.map(|(key, entry)| Reverse((entry.used, *key))));
        while !is_within(self, 15)
            && let Some(Reverse((_, key))) = idle.pop()
        {
            self.remove(&key);
        }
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
    table: Mutex<CatalogTable>,
    wakeups: Arc<Wakeups>,
    /// By grant and method, with the bytes that were put in since it was last emptied.
    names: Mutex<(NamesByList, usize)>,
    left_out: Mutex<BTreeMap<(ServerId, &'static str), u64>>,
}

impl Catalog {
    pub(crate) fn new(wakeups: Arc<Wakeups>) -> Self {
        Self { wakeups, ..Self::default() }
    }

    /// Decides whether a list is fetched now, because it is missing, outdated or older than
    /// `age_max`.
    pub(crate) fn plan(&self, key: CatalogKey, age_max: Duration, now: Moment) -> ListPlan {
        let mut table = self.table.lock();
        let running = key.caller.map_or(0, |(grant, _)| {
            let own = table.entries.range(key.of_grant(grant));
            own.filter(|(_, it)| it.attempt.is_some()).count()
        });
        if !table.entries.contains_key(&key) {
            if running >= ATTEMPTS_OF_GRANT_MAX {
                return ListPlan::default();
            }
            table.make_room(key);
        }
        let entry = table.entries.entry(key).or_insert_with(|| CatalogEntry {
            known: KnownList::default(),
            is_outdated: false,
            next_attempt: now,
            pause: Duration::ZERO,
            failing_since: None,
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

    /// When an idle stream must call [`Self::plan`] again, unless it is woken before.
    pub(crate) fn next_refresh(&self, key: &CatalogKey, age_max: Duration, now: Moment) -> Moment {
        let table = self.table.lock();
        let Some(entry) = table.entries.get(key) else {
            return now.after(STREAM_PAUSE_MIN);
        };
        let due = match (entry.failing_since, &entry.known.list) {
            // A long outage, or an account that is never connected, must not keep streams busy.
            (Some(since), _) => now.after((now.left(since) / 4).clamp(STREAM_PAUSE_MIN, PAUSE_MAX)),
            _ if entry.attempt.is_some() => now.after(age_max),
            (None, Some((_, fetched))) if !entry.is_outdated => fetched.after(age_max),
            (None, _) => now,
        };
        due.max(entry.next_attempt).min(now.after(STREAM_SLEEP_MAX))
    }

    /// Ends an attempt. After a failure the last list stays, and the pauses double.
    pub(crate) fn finish(
        &self,
        key: CatalogKey,
        result: Result<ServerList, ListFailure>,
        now: Moment,
    ) {
        let mut table = self.table.lock();
        let CatalogTable { entries, store } = &mut *table;
        let Some(entry) = entries.get_mut(&key) else {
            return;
        };
        let shown = |known: &KnownList| {
            (known.list.as_ref().map(|(list, _)| (list.hash, list.era)), known.failure.is_some())
        };
        let before = shown(&entry.known);
        match result {
            Ok(list) => {
                if let Some((old, _)) = entry.known.list.replace((store.add(list), now)) {
                    store.release(&old);
                }
                entry.known.failure = None;
                entry.failing_since = None;
                entry.pause = Duration::ZERO;
            }
            Err(failure) => {
                // The pool and the lifecycle pace their own attempts to reach a server.
                if !failure.needs_account() && failure.label != "upstream_down" {
                    entry.pause = (entry.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
                    entry.next_attempt = now.after(entry.pause);
                }
                entry.known.failure = Some(failure);
                entry.failing_since.get_or_insert(now);
            }
        }
        entry.attempt.take().inspect(|(ended, _)| ended.cancel());
        if entry.is_outdated || shown(&entry.known) != before {
            self.wakeups.announce(&key);
        }
        table.shrink();
    }

    pub(crate) fn known(&self, key: &CatalogKey) -> KnownList {
        let entries = &self.table.lock().entries;
        entries.get(key).map(|entry| entry.known.clone()).unwrap_or_default()
    }

    /// Like `known`, for a grant, whatever headers its clients have passed on.
    pub(crate) fn known_to(&self, server: ServerId, revision: u64, grant: GrantId) -> KnownList {
        let entries = &self.table.lock().entries;
        let [least, most] = ClientCapabilities::BOUNDS.map(|capabilities| CatalogKey {
            server,
            revision,
            caller: None,
            capabilities,
        });
        let all = entries.range(least.of_grant(grant)).chain(entries.range(least..=most));
        let newest = all.map(|(_, entry)| entry).max_by_key(|entry| entry.used);
        newest.map(|entry| entry.known.clone()).unwrap_or_default()
    }

    /// Lets the next request fetch a session's own list without the usual pause.
    pub(crate) fn hurry(&self, key: &CatalogKey) {
        if let Some(entry) = self
            .table
            .lock()
            .entries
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
        let entries = &mut self.table.lock().entries;
        let mut was_current = false;
        for (_, entry) in entries.range_mut(first..).take_while(|(key, _)| key.server == server) {
            was_current |= !entry.is_outdated;
            entry.is_outdated = true;
        }
        if was_current {
            self.wakeups.announce(&server);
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
        let mut table = self.table.lock();
        let idle =
            table.entries.iter().filter(|(_, it)| !is_recent(it.used) && it.attempt.is_none());
        for key in Vec::from_iter(idle.map(|(key, _)| *key)) {
            table.remove(&key);
        }
        drop(table);
        self.names.lock().0.retain(|_, names| is_recent(names.fetched));
    }

    pub(crate) fn scrape(&self, state: &State, now: Moment, scrape: &mut Scrape) {
        // The entries of one server and revision follow each other.
        let mut oldest: Vec<((ServerId, u64), Moment)> = Vec::new();
        for (key, entry) in &self.table.lock().entries {
            let Some((_, fetched)) = entry.known.list else {
                continue;
            };
            match oldest.last_mut() {
                Some((last, at)) if *last == (key.server, key.revision) => *at = fetched.min(*at),
                _ => oldest.push(((key.server, key.revision), fetched)),
            }
        }
        let mut ages = BTreeMap::<&str, u64>::new();
        for ((server, revision), fetched) in oldest {
            if let Some(server) = state.servers.get(&server).filter(|it| it.revision == revision) {
                ages.insert(&server.name, now.micros_since(fetched));
            }
        }
        for (server, age) in ages {
            scrape.count(&table::LIST_AGE, &[server], age / 1_000_000);
        }
        self.left_out.lock().retain(|(server, reason), count| {
            let server = state.servers.get(server);
            server
                .inspect(|it| scrape.count(&table::LISTS_LEFT_OUT, &[&it.name, reason], *count))
                .is_some()
        });
    }
}
