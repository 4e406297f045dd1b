//! Reads tool definitions from a `tools/list` result.

use serde_json::Value;
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use tollbook_policy::ToolDefinition;

/// The largest tool list that is read.
pub const LIST_BYTES_MAX: usize = 16 << 20;
/// The most tools in one list.
pub const TOOLS_MAX: usize = 10_000;

/// One tool, as its server describes it.
#[derive(Clone, Debug)]
pub struct DescribedTool {
    name: String,
    definition: Value,
}

/// The tools of a `tools/list` result.
#[derive(Clone, Debug)]
pub struct ToolsFile {
    /// In the server's order.
    pub tools: Vec<DescribedTool>,
    /// The result has a `nextCursor`, so the server has more tools.
    pub is_partial: bool,
}

/// Why a text is not a tool list.
#[derive(Debug, Error)]
pub enum ToolsFileError {
    /// Over [`LIST_BYTES_MAX`] or [`TOOLS_MAX`].
    #[error("it is larger than 16 MiB or has more than {TOOLS_MAX} tools; split it")]
    Large,
    /// The message has the line and the column.
    #[error("it is not valid JSON: {0}")]
    Json(serde_json::Error),
    /// Valid JSON that has no tool array.
    #[error("it has no array `tools`; save the server's response to `tools/list`")]
    Foreign,
    /// The tool at this zero-based index has no name.
    #[error("`tools[{0}]` has no `name`; each tool must be an object with a name")]
    Unnamed(usize),
}

impl ToolsFile {
    /// Reads a JSON-RPC response, its `result`, or only the array of tools.
    pub fn parse(text: &str) -> Result<Self, ToolsFileError> {
        if text.len() >= LIST_BYTES_MAX {
            return Err(ToolsFileError::Large);
        }

        // Many servers respond with an event stream, whose last event is the result.
        let event = text.lines().rev().find_map(|line| line.strip_prefix("data:"));
        let text = event.unwrap_or(text);
        let mut at: Value = serde_json::from_str(text).map_err(ToolsFileError::Json)?;
        let mut is_partial = false;
        for key in ["result", "tools"] {
            is_partial |= at.get("nextCursor").is_some_and(Value::is_string);
            at = at.get_mut(key).map(Value::take).unwrap_or(at);
        }
        let Value::Array(all) = at else {
            return Err(ToolsFileError::Foreign);
        };
        if all.len() > TOOLS_MAX {
            return Err(ToolsFileError::Large);
        }
        let named = |(at, one)| DescribedTool::new(one).ok_or(ToolsFileError::Unnamed(at));
        let tools = all.into_iter().enumerate().map(named);
        Ok(Self { tools: tools.collect::<Result<_, _>>()?, is_partial })
    }
}

impl DescribedTool {
    /// None if the definition has no name.
    #[must_use]
    pub fn new(definition: Value) -> Option<Self> {
        let name = definition.get("name")?.as_str()?.to_owned();
        Some(Self { name, definition })
    }

    /// A pinned tool. If its definition was too large to store, only the name is known.
    #[must_use]
    pub fn pinned(name: &str, text: Option<&str>) -> Self {
        let definition = text.and_then(|text| serde_json::from_str(text).ok());
        Self { name: name.to_owned(), definition: definition.unwrap_or_default() }
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    #[must_use]
    pub const fn definition(&self) -> &Value {
        &self.definition
    }

    /// The definition as JSON.
    #[must_use]
    pub fn text(&self) -> String {
        self.definition.to_string()
    }

    /// Its description and titles.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        let places = ["/description", "/title", "/annotations/title"].into_iter();
        places.filter_map(|place| self.definition.pointer(place)?.as_str())
    }

    /// Its `inputSchema`; null if it has none.
    #[must_use]
    pub fn schema(&self) -> &Value {
        self.definition.get("inputSchema").unwrap_or(&Value::Null)
    }

    pub(crate) fn hint(&self, name: &str) -> Option<bool> {
        self.definition.get("annotations")?.get(name)?.as_bool()
    }

    /// Identifies the name, description, annotations and input schema, in any order of keys.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        let [description, annotations] =
            ["description", "annotations"].map(|it| self.definition.get(it));
        let essence = serde_json::json!({
            "name": self.name, "description": description, "inputSchema": self.schema(),
            "annotations": annotations,
        });
        let text = essence.to_string();
        let hash = ToolDefinition::read(text.clone())
            .map_or_else(|| Sha256::digest(text).into(), |tool| tool.base_hash());
        let digits = hash.iter().take(6).map(|byte| format!("{byte:02x}"));
        digits.collect()
    }
}
