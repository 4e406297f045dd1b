//! Tool lists as clients receive them. Filtering and hashing a list takes milliseconds, and most
//! sessions get the same ones.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use tollbook_base::clock::Moment;

use crate::sessions::list_store::ToolText;

/// Above this size, all lists are prepared again.
const PREPARED_BYTES_MAX: usize = 128 << 20;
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

impl PreparedList {
    /// Counts each `text` and its search terms too, which this list may be the last to hold.
    fn bytes(&self) -> usize {
        self.tools.iter().map(|tool| 3 * tool.renamed.len() + 256).sum::<usize>() + 256
    }
}

/// Prepared lists by a hash of everything that they were made from, so none is ever out of date.
#[derive(Debug, Default)]
pub(crate) struct PreparedLists(Mutex<PreparedTable>);

#[derive(Debug, Default)]
struct PreparedTable {
    /// Each list with the time of its last use.
    lists: HashMap<blake3::Hash, (Arc<PreparedList>, Moment)>,
    bytes: usize,
}

impl PreparedLists {
    pub(crate) fn get_or_prepare(
        &self,
        inputs: blake3::Hash,
        now: Moment,
        prepare: impl FnOnce() -> PreparedList,
    ) -> Arc<PreparedList> {
        if let Some((list, used)) = self.0.lock().lists.get_mut(&inputs) {
            *used = now;
            return Arc::clone(list);
        }
        let list = Arc::new(prepare());
        let mut table = self.0.lock();
        if table.bytes + list.bytes() > PREPARED_BYTES_MAX {
            *table = PreparedTable::default();
        }
        if table.lists.insert(inputs, (Arc::clone(&list), now)).is_none() {
            table.bytes += list.bytes();
        }
        list
    }

    /// Drops unused lists.
    pub(crate) fn sweep(&self, now: Moment) {
        let PreparedTable { lists, bytes } = &mut *self.0.lock();
        let unused = lists.extract_if(|_, (_, used)| used.after(UNUSED_FOR) <= now);
        *bytes -= unused.map(|(_, (list, _))| list.bytes()).sum::<usize>();
    }
}
