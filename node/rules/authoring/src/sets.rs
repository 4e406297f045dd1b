//! Names the sets of known values in a generated policy.

use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use tollbook_policy::limits::{LABEL_BYTES, SETS};

use crate::classify::SplitWords;
use crate::document::set;

const HASH_BYTES: usize = 4;

/// The `sets` of one policy. Its methods return a set's name, or `None` if the policy is full.
#[derive(Clone, Debug)]
pub(crate) struct GeneratedSets {
    server: Sha256,
    all: Map<String, Value>,
}

impl GeneratedSets {
    /// `server` is any text that tells this server from others.
    pub(crate) fn new(server: &str) -> Self {
        Self { server: Sha256::new_with_prefix(server), all: Map::new() }
    }

    /// A set that has the same meaning in all generated policies.
    pub(crate) fn common(&mut self, name: &str, kind: &str) -> Option<Value> {
        (self.all.len() < SETS || self.all.contains_key(name)).then(|| {
            self.all.insert(name.to_owned(), json!({"kind": kind}));
            name.into()
        })
    }

    /// A set for one argument of one tool. A user's sets span all servers, and the ID `7` means
    /// something else on each, so the name ends in a hash.
    pub(crate) fn of_argument(&mut self, tool: &str, argument: &str, kind: &str) -> Option<Value> {
        let hash = self.server.clone().chain_update(json!([tool, argument]).to_string()).finalize();
        let words = SplitWords::of(&format!("{argument} {tool}"));
        let mut name =
            Vec::from_iter(words.iter().filter(|it| it.bytes().all(|b| b.is_ascii_alphanumeric())))
                .join("_");
        name.truncate(LABEL_BYTES - 2 * HASH_BYTES - 1);
        name.push('-');
        name.extend(hash.iter().take(HASH_BYTES).map(|byte| format!("{byte:02x}")));
        self.common(&name, kind)
    }

    /// The set of the documents or records that a user may edit on this server for a day.
    pub(crate) fn of_edits(&mut self, argument: &str) -> Option<Value> {
        let name = self.of_argument("(edits)", argument, "id")?;
        set(self.all.get_mut(name.as_str()?)?, "expires", "1d");
        Some(name)
    }

    pub(crate) fn write(self, document: &mut Value) {
        if !self.all.is_empty() {
            set(document, "sets", self.all);
        }
    }
}
