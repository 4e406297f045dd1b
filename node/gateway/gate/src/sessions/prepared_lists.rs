//! The work on tool lists that is done only once. Reading, filtering and hashing a list takes
//! milliseconds, and most sessions get the same ones.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use tollbook_base::clock::Moment;
use tollbook_mcp::list::ListEntry;
use tollbook_policy::PolicyStack;

use crate::listed_tool::ListedTool;
use crate::sessions::list_store::ToolText;

/// Above this size, all entries of a cache are prepared again.
const PREPARED_BYTES_MAX: usize = 64 << 20;
const UNUSED_FOR: Duration = Duration::from_mins(10);

/// One tool that a client can see.
#[derive(Debug)]
pub(crate) struct ShownTool {
    pub(crate) name: String,
    /// Its definition, which still has the server's own name for it.
    pub(crate) text: Arc<ToolText>,
    /// Its definition with the name and the page that the client sees.
    pub(crate) renamed: String,
}

/// The tools of one server that a client can see.
#[derive(Debug)]
pub(crate) struct PreparedList {
    pub(crate) tools: Vec<ShownTool>,
    /// SHA-256 of their `text` as an array.
    pub(crate) hash: [u8; 32],
}

/// A page of a list at a server's own endpoint.
#[derive(Debug)]
pub(crate) struct PreparedPage {
    /// What the client gets for each tool.
    pub(crate) entries: HashMap<String, ListEntry>,
    /// SHA-256 of the server's array, and of the client's.
    pub(crate) hashes: OnceLock<[[u8; 32]; 2]>,
}

/// Something that a cache can hold.
pub(crate) trait Prepared {
    /// Its approximate memory.
    fn bytes(&self) -> usize;
}

impl Prepared for PreparedList {
    /// Counts each `text` and its search terms too, which this list may be the last to hold.
    fn bytes(&self) -> usize {
        self.tools.iter().map(|tool| 3 * tool.renamed.len() + 256).sum::<usize>() + 256
    }
}

impl Prepared for PreparedPage {
    fn bytes(&self) -> usize {
        let bytes = |(name, entry): (&String, &ListEntry)| match entry {
            ListEntry::Instead(definition) => name.len() + definition.len() + 256,
            ListEntry::Absent | ListEntry::AsListed => name.len() + 256,
        };
        self.entries.iter().map(bytes).sum::<usize>() + 256
    }
}

impl Prepared for Vec<ListedTool> {
    /// The nodes of a parsed definition can take ten times its text.
    fn bytes(&self) -> usize {
        self.iter().map(|tool| 11 * tool.definition.text().len() + 256).sum::<usize>() + 256
    }
}

#[derive(Debug, Default)]
pub(crate) struct PreparedLists {
    /// The definitions in a server's page, parsed and hashed.
    pub(crate) definitions: PreparedCache<Vec<ListedTool>>,
    pub(crate) pages: PreparedCache<PreparedPage>,
    /// The servers' parts of the list at `/mcp/`.
    pub(crate) parts: PreparedCache<PreparedList>,
}

impl PreparedLists {
    /// Drops what is unused.
    pub(crate) fn sweep(&self, now: Moment) {
        self.definitions.sweep(now);
        self.pages.sweep(now);
        self.parts.sweep(now);
    }
}

/// A hash of everything that an entry is made from, so that no entry is ever out of date.
#[derive(Debug, Default)]
pub(crate) struct PreparedKey(Vec<u8>);

impl PreparedKey {
    pub(crate) fn add(&mut self, number: usize, text: &[u8]) {
        self.0.extend([number, text.len()].map(usize::to_le_bytes).as_flattened());
        self.0.extend(text);
    }

    pub(crate) fn add_policies(&mut self, stack: &PolicyStack) {
        stack.policies().for_each(|policy| self.add(usize::MAX, &policy.digest()));
    }
}

#[derive(Debug)]
pub(crate) struct PreparedCache<T>(Mutex<PreparedTable<T>>);

#[derive(Debug)]
struct PreparedTable<T> {
    /// Each entry with the time of its last use.
    entries: HashMap<blake3::Hash, (Arc<T>, Moment)>,
    bytes: usize,
}

impl<T> Default for PreparedCache<T> {
    fn default() -> Self {
        Self(Mutex::new(PreparedTable { entries: HashMap::new(), bytes: 0 }))
    }
}

impl<T: Prepared> PreparedCache<T> {
    pub(crate) fn get_or_prepare(
        &self,
        key: &PreparedKey,
        now: Moment,
        prepare: impl FnOnce() -> T,
    ) -> Arc<T> {
        let key = blake3::hash(&key.0);
        if let Some((entry, used)) = self.0.lock().entries.get_mut(&key) {
            *used = now;
            return Arc::clone(entry);
        }
        let entry = Arc::new(prepare());
        let mut table = self.0.lock();
        if table.bytes + entry.bytes() > PREPARED_BYTES_MAX {
            *table = PreparedTable { entries: HashMap::new(), bytes: 0 };
        }
        if table.entries.insert(key, (Arc::clone(&entry), now)).is_none() {
            table.bytes += entry.bytes();
        }
        entry
    }

    fn sweep(&self, now: Moment) {
        let PreparedTable { entries, bytes } = &mut *self.0.lock();
        let unused = entries.extract_if(|_, (_, used)| used.after(UNUSED_FOR) <= now);
        *bytes -= unused.map(|(_, (entry, _))| entry.bytes()).sum::<usize>();
    }
}
