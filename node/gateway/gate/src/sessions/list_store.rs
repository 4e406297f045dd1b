//! Servers' tool lists. A server that tells its callers apart has a list for each, but most of them
//! are equal, and those are stored once.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use tollbook_mcp::Era;
use tollbook_mcp::edit::field;
use tollbook_mcp::search::ToolWords;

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
    pub(crate) tools: Arc<[CatalogTool]>,
    /// The position of each tool by the hash of its name. None if two names have that hash.
    pub(crate) by_hash: Arc<HashMap<String, Option<usize>>>,
    /// The response to `initialize` or `server/discover`.
    pub(crate) greeting: Bytes,
    /// `Modern` if the server speaks nothing older.
    pub(crate) era: Era,
    /// Whether the server keeps a session for each client.
    pub(crate) has_sessions: bool,
    /// SHA-256 of the definitions as an array.
    pub(crate) hash: [u8; 32],
    /// Also covers the pins, which depend on the inventory at the time of the list.
    pub(crate) pinned_hash: [u8; 32],
}

impl ServerList {
    /// Whether the server's handshake declared this capability.
    pub(crate) fn declares(&self, capability: &'static str) -> Option<bool> {
        let all = field(str::from_utf8(&self.greeting).ok()?, &["result", "capabilities"])?;
        Some(field(all, &[capability]).is_some())
    }

    fn bytes(&self) -> usize {
        // The search terms take about as much memory as the definitions.
        let tools = self.tools.iter().map(|tool| 2 * tool.text.json.len() + 256);
        self.greeting.len() + tools.sum::<usize>()
    }

    /// Everything but the tools and the ID of the gateway's request.
    fn handshake(&self) -> (&[u8], Era, bool) {
        let result = str::from_utf8(&self.greeting).ok().and_then(|text| field(text, &["result"]));
        (result.map_or(&*self.greeting, str::as_bytes), self.era, self.has_sessions)
    }
}

/// The lists in use, by `pinned_hash`.
#[derive(Debug, Default)]
pub(super) struct ListStore {
    /// The first list that had these tools, and how many lists use them.
    lists: HashMap<[u8; 32], (Arc<ServerList>, usize)>,
    bytes: usize,
}

impl ListStore {
    /// The approximate memory of all lists.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns an equal list, which shares what it can. The caller must [`Self::release`] it.
    pub(super) fn add(&mut self, list: ServerList) -> Arc<ServerList> {
        let Some((first, uses)) = self.lists.get_mut(&list.pinned_hash) else {
            let list = Arc::new(list);
            self.bytes += list.bytes();
            self.lists.insert(list.pinned_hash, (Arc::clone(&list), 1));
            return list;
        };
        *uses += 1;
        if list.handshake() == first.handshake() {
            return Arc::clone(first);
        }
        self.bytes += list.greeting.len();
        let tools = Arc::clone(&first.tools);
        Arc::new(ServerList { tools, by_hash: Arc::clone(&first.by_hash), ..list })
    }

    pub(super) fn release(&mut self, list: &Arc<ServerList>) {
        let Some((first, uses)) = self.lists.get_mut(&list.pinned_hash) else {
            return;
        };
        if !Arc::ptr_eq(first, list) {
            self.bytes -= list.greeting.len();
        }
        *uses -= 1;
        if *uses == 0 {
            self.bytes -= first.bytes();
            self.lists.remove(&list.pinned_hash);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(greeting: &'static str) -> ServerList {
        let text = ToolText::new("{}".into());
        ServerList {
            tools: Arc::new([CatalogTool { name: "x".into(), pin: Default::default(), text }]),
            by_hash: Arc::default(),
            greeting: greeting.into(),
            era: Era::Legacy,
            has_sessions: false,
            hash: [1; 32],
            pinned_hash: [2; 32],
        }
    }

    #[test]
    fn equal_tools_are_stored_once_and_each_caller_keeps_its_own_handshake() {
        let mut store = ListStore::default();
        let first = store.add(list(r#"{"id":1,"result":{}}"#));
        let bytes = store.bytes();
        let equal = store.add(list(r#"{"id":2,"result":{}}"#));
        assert_eq!(store.bytes(), bytes);
        let greeting = r#"{"id":3,"result":{"instructions":"Hello, Ann"}}"#;
        let personal = store.add(list(greeting));
        assert!(Arc::ptr_eq(&first.tools, &personal.tools));
        assert_eq!(personal.greeting, greeting);
        for list in [first, equal, personal] {
            assert!(store.bytes() >= bytes);
            store.release(&list);
        }
        assert_eq!(store.bytes(), 0);
    }
}
