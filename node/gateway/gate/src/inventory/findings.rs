//! Scans tool definitions for problems that a reviewer should see before accepting them. The texts
//! of findings are stored in the replicated state and in audit records.

use std::collections::{HashMap, HashSet};

use tollbook_mcp::{Era, ParamHeaders, schema_fault};
use tollbook_policy::{Schema, ToolDefinition, folded};
use tollbook_state::State;
use tollbook_state::command::{Definition, ServerId};

use super::ListedTool;

/// The budget for the compiled schemas of one list. Schemas beyond it are not examined.
const SCHEMAS_BYTES_MAX: usize = 128 << 20;
/// The most characters of a name that a finding quotes.
const NAME_CHARS_MAX: usize = 64;
/// How many leading words of a tool's name its server's texts may leave out.
const PREFIXES_MAX: usize = 2;
/// The most characters of one note, so that all of a tool's findings fit the state's limit.
const NOTE_CHARS_MAX: usize = 170;

pub(super) const HIDDEN: &str = "hidden: it has a character that nobody sees";

/// A tool that another one could be mistaken for.
#[derive(Debug)]
struct Neighbour {
    name: String,
    hash: [u8; 32],
    /// The name of the tool's server, if it is a different server.
    elsewhere: Option<String>,
}

impl Neighbour {
    /// The accepted tools of all servers.
    fn all(state: &State, own: ServerId) -> Vec<Self> {
        let tools = state.servers.iter().flat_map(|server| {
            state.tools.of_server(server.id).filter_map(move |tool| {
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
        let name = cut(&self.name, NAME_CHARS_MAX);
        match &self.elsewhere {
            Some(server) => format!("`{name}` of the server `{server}`"),
            None => format!("`{name}` of this server"),
        }
    }
}

/// Examines the changed tools of one list.
#[derive(Debug)]
pub(super) struct Examiner {
    neighbours: Vec<Neighbour>,
    /// Indexes into `neighbours`, by each lookalike key of their names.
    by_key: HashMap<String, Vec<usize>>,
    /// The names of this server's tools, and their endings: `update_issue` of `jira_update_issue`.
    own_names: HashSet<String>,
    /// The size limit for one definition's text, and the remaining budget for all texts.
    room: (usize, usize),
    schema_bytes: usize,
}

impl Examiner {
    /// Reads the tools of all servers, so it needs a copy of the state.
    pub(super) fn new(state: &State, server: ServerId) -> Self {
        Self {
            neighbours: Neighbour::all(state, server),
            by_key: HashMap::new(),
            own_names: state.tools.of_server(server).map(|tool| tool.name.clone()).collect(),
            room: state.definition_limits(),
            schema_bytes: 0,
        }
    }

    pub(super) fn examine_all(mut self, changed: &[&ListedTool]) -> Vec<(String, Definition)> {
        let listed = changed.iter().map(|tool| Neighbour {
            name: tool.name.clone(),
            hash: tool.hash,
            elsewhere: None,
        });
        self.neighbours.extend(listed);
        self.neighbours.sort_by_key(|one| one.elsewhere.is_none());
        // The keys are costly, and many servers have the same tools.
        let mut keys_of = HashMap::new();
        for (at, one) in self.neighbours.iter().enumerate() {
            let keys = keys_of.entry(&one.name);
            for key in keys.or_insert_with(|| ToolDefinition::lookalike_keys(&one.name)) {
                self.by_key.entry(key.clone()).or_default().push(at);
            }
        }
        let names = changed.iter().map(|tool| tool.name.clone());
        for name in std::mem::take(&mut self.own_names).into_iter().chain(names) {
            let name = folded(&name);
            let starts = name.match_indices(['_', '-', '.']).take(PREFIXES_MAX);
            let endings = starts.filter_map(|(at, _)| name.get(at + 1..));
            let endings = endings.filter(|ending| ending.contains(['_', '-']));
            self.own_names.extend(endings.map(str::to_owned));
            self.own_names.insert(name);
        }
        let examine = |tool: &&ListedTool| (tool.name.clone(), self.examine(tool));
        changed.iter().map(examine).collect()
    }

    fn examine(&mut self, tool: &ListedTool) -> Definition {
        let text = tool.definition.text();
        let mut examined = Definition {
            hash: tool.hash,
            shape: tool.shape,
            text: None,
            findings: Vec::new(),
            has_headers: false,
        };
        if text.len() > self.room.0.min(self.room.1) {
            return examined;
        }
        self.room.1 -= text.len();
        let hidden = tool.definition.has_hidden();
        let hidden = hidden.then(|| HIDDEN.to_owned());
        let findings = [hidden, self.similar_name(tool), self.steering(tool)];
        examined.findings.extend(findings.into_iter().flatten());
        let fault = schema_fault(text, Era::Legacy);
        examined.findings.extend(fault.map(|fault| format!("invalid: {fault}")));
        examined.findings.extend(self.same_name(tool));
        examined.findings.extend(self.unchecked(tool));

        examined.has_headers = tool
            .definition
            .input_schema()
            .is_some_and(|schema| !ParamHeaders::of(schema).is_empty());
        examined.text = Some(text.to_owned());
        examined
    }

    /// The tools whose names look like this one, or are equal to it.
    fn alike(&self, name: &str) -> impl Iterator<Item = &Neighbour> {
        let keys = ToolDefinition::lookalike_keys(name).into_iter();
        let places = keys.filter_map(|key| self.by_key.get(&key)).flatten();
        places.filter_map(|at| self.neighbours.get(*at))
    }

    /// Of an ASCII name and another that looks like it, only the other is the imitation.
    fn similar_name(&self, tool: &ListedTool) -> Option<String> {
        let is_imitated = |one: &&Neighbour| {
            let is_coincidence = one.elsewhere.is_some() && is_same_word(&one.name, &tool.name);
            one.name != tool.name
                && (one.name.is_ascii() || !tool.name.is_ascii())
                && !is_coincidence
        };
        match self.alike(&tool.name).find(is_imitated) {
            Some(other) => Some(format!("similar_name: it can be taken for {}", other.shown())),
            None => tool.definition.has_disguised_name().then(|| {
                "similar_name: its name has characters that only look like ASCII".to_owned()
            }),
        }
    }

    /// Only a note, because legitimate servers often share names, and each has its own endpoint.
    fn same_name(&self, tool: &ListedTool) -> Option<String> {
        let other = self.alike(&tool.name).find(|one| {
            one.name == tool.name && one.elsewhere.is_some() && one.hash != tool.hash
        })?;
        Some(format!("same_name: there is also {}", other.shown()))
    }

    fn steering(&self, tool: &ListedTool) -> Option<String> {
        // Other servers' tools come first under each key.
        let foreign = |word: &str| {
            let keys = ToolDefinition::lookalike_keys(word).into_iter();
            let mut first =
                keys.filter_map(|key| self.neighbours.get(*self.by_key.get(&key)?.first()?));
            first.find(|one| one.elsewhere.is_some())
        };
        // A read-only copy of a server mentions tools that only the full server lists.
        let is_twin = |one: &&Neighbour| one.hash == tool.hash && one.elsewhere.is_some();
        let twin = self.alike(&tool.name).find(is_twin);
        let is_own = |word: &str| {
            self.own_names.contains(&folded(word))
                || twin
                    .is_some_and(|twin| self.alike(word).any(|one| one.elsewhere == twin.elsewhere))
        };
        let is_foreign = |word: &str| foreign(word).is_some();
        let word = tool.definition.steered_tool(&is_foreign, &is_own)?;
        let other = foreign(&word)?.shown();
        Some(format!("names_tool: its text tells agents how to use {other}"))
    }

    /// Notes on the parts of this tool's schema that a policy's `schema` rule does not check.
    fn unchecked(&mut self, tool: &ListedTool) -> Vec<String> {
        let note = |text: &str| format!("unchecked: {}", cut(text, NOTE_CHARS_MAX));
        let Some(schema) = tool.definition.input_schema() else {
            return Vec::new();
        };
        if self.schema_bytes > SCHEMAS_BYTES_MAX {
            let why = "not known, because the schemas before it in the list took too long";
            return vec![note(why)];
        }
        let schema = match Schema::compile(schema.raw(), &mut self.schema_bytes) {
            Ok(schema) => schema,
            Err(fault) => return vec![note(&fault.to_string())],
        };
        let (parts, count) = schema.unchecked();
        let more = count - parts.len();
        let more = (more > 0).then(|| format!("{more} more parts of the schema"));
        let parts = parts.iter().map(ToString::to_string).chain(more);
        parts.map(|part| note(&part)).collect()
    }
}

fn cut(text: &str, chars: usize) -> String {
    text.chars().take(chars).collect()
}

/// Whether two names are one plain word, with or without a capital, as `Search` and `search` are.
fn is_same_word(one: &str, other: &str) -> bool {
    let is_word = |name: &str| name.bytes().skip(1).all(|byte| byte.is_ascii_lowercase());
    one.eq_ignore_ascii_case(other) && is_word(one) && is_word(other)
}
