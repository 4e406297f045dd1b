//! What a person should know of a definition before it is accepted.

use std::collections::HashMap;

use tollbook_mcp::ParamHeaders;
use tollbook_policy::{Schema, folded};
use tollbook_state::command::{Definition, ServerId};
use tollbook_state::{State, limits};

use super::ListedTool;

/// Bytes that compiling the schemas of one list may make. Further ones wait for a person.
const SCHEMAS_BYTES_MAX: usize = 128 << 20;
/// Characters of a name that a finding repeats.
const NAME_CHARS_MAX: usize = 64;

/// A tool that another one could be taken for.
pub(super) struct Neighbour {
    name: String,
    hash: [u8; 32],
    /// The name of its server, if that is another one.
    elsewhere: Option<String>,
}

impl Neighbour {
    /// The accepted tools of all servers.
    pub(super) fn all(state: &State, own: ServerId) -> Vec<Self> {
        let tools = state.servers().flat_map(|server| {
            state.tools_of(server.id).filter_map(move |tool| {
                Some(Self {
                    name: tool.name.clone(),
                    hash: tool.accepted.as_ref()?.hash,
                    elsewhere: (server.id != own).then(|| server.name.clone()),
                })
            })
        });
        tools.collect()
    }

    fn shown(&self) -> String {
        let name: String = self.name.chars().take(NAME_CHARS_MAX).collect();
        match &self.elsewhere {
            Some(server) => format!("`{name}` of the server `{server}`"),
            None => format!("`{name}` of this server"),
        }
    }
}

/// Examines the changed tools of one list.
pub(super) struct Examiner {
    by_folded_name: HashMap<String, Vec<Neighbour>>,
    schema_bytes: usize,
    text_bytes: usize,
}

impl Examiner {
    pub(super) fn new(mut neighbours: Vec<Neighbour>, changed: &[&ListedTool]) -> Self {
        neighbours.extend(changed.iter().map(|tool| Neighbour {
            name: tool.name.clone(),
            hash: tool.hash,
            elsewhere: None,
        }));
        let mut by_folded_name: HashMap<_, Vec<_>> = HashMap::new();
        for one in neighbours {
            by_folded_name
                .entry(folded(&one.name))
                .or_default()
                .push(one);
        }
        Self {
            by_folded_name,
            schema_bytes: 0,
            text_bytes: 0,
        }
    }

    pub(super) fn examine(&mut self, tool: &ListedTool) -> Definition {
        let text = tool.definition.text();
        let mut examined = Definition {
            hash: tool.hash,
            shape: tool.shape,
            text: None,
            findings: Vec::new(),
            has_headers: false,
        };
        if text.len() <= limits::TOOL_BYTES && self.text_bytes + text.len() <= limits::TOOLS_BYTES {
            self.text_bytes += text.len();
            let hidden = tool
                .definition
                .has_hidden()
                .then(|| "hidden: it has a character that nobody sees".to_owned());
            examined.findings.extend(
                [
                    hidden,
                    self.similar_name(tool),
                    self.mention(tool),
                    self.schema(tool),
                ]
                .into_iter()
                .flatten(),
            );
            examined.has_headers = tool
                .definition
                .input_schema()
                .is_some_and(|schema| !ParamHeaders::of(schema).is_empty());
            examined.text = Some(text.to_owned());
        }
        examined
    }

    /// The same definition at two servers is one tool, which misleads nobody.
    fn similar_name(&self, tool: &ListedTool) -> Option<String> {
        let is_other = |one: &&Neighbour| {
            one.hash != tool.hash && (one.elsewhere.is_some() || one.name != tool.name)
        };
        let other = self
            .by_folded_name
            .get(&folded(&tool.name))?
            .iter()
            .find(is_other)?;
        Some(format!(
            "similar_name: it can be taken for {}",
            other.shown()
        ))
    }

    fn mention(&self, tool: &ListedTool) -> Option<String> {
        let foreign = |word: &str| {
            let named = self.by_folded_name.get(&folded(word))?;
            named
                .first()
                .filter(|_| named.iter().all(|one| one.elsewhere.is_some()))
        };
        let word = tool.definition.mention(|word| foreign(word).is_some())?;
        Some(format!(
            "names_tool: its text names {}",
            foreign(&word)?.shown()
        ))
    }

    fn schema(&mut self, tool: &ListedTool) -> Option<String> {
        let schema = tool.definition.input_schema()?;
        if self.schema_bytes > SCHEMAS_BYTES_MAX {
            return Some("no_schema: the schemas before it in the list took too long".to_owned());
        }
        let fault = Schema::compile(schema.raw(), &mut self.schema_bytes).err()?;
        Some(format!("no_schema: {fault}"))
    }
}
