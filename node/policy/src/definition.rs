//! Tool definitions as servers list them: hashing, comparison, and detection of suspicious content.

mod meaning;
mod names;
mod steering;

use alloc::borrow::Cow;
use alloc::string::String;

use self::steering::KnownNames;
use crate::detect::Detector;
use crate::digest::{DocumentPart, digest_of};
use crate::json::{Json, ProfileLimits, Value, parse_any_numbers};

/// One entry of a `tools/list`.
#[derive(Debug)]
pub struct ToolDefinition(Json);

impl ToolDefinition {
    /// None: it has no name, or cannot be read in one way.
    pub fn read(text: String) -> Option<Self> {
        let limits = ProfileLimits {
            document_bytes: usize::MAX,
            ..ProfileLimits::CALL
        };
        let json = parse_any_numbers(text, &limits).ok()?;
        json.root().get("name")?.chars()?;
        Some(Self(json))
    }

    /// The tool's name.
    pub fn name(&self) -> Cow<'_, str> {
        let name = self.0.root().get("name");
        name.and_then(Value::as_str).unwrap_or_default()
    }

    /// The entry as it was written.
    pub fn text(&self) -> &str {
        self.0.text()
    }

    /// Its `inputSchema`.
    pub fn input_schema(&self) -> Option<Value<'_>> {
        self.0.root().get("inputSchema")
    }

    /// A digest of all but `icons` and `_meta`, in any order of keys.
    pub fn hash(&self) -> [u8; 32] {
        digest_of(DocumentPart::Definition, self.0.root())
    }

    /// The same without `title` and `description`, here and in its schemas.
    pub fn shape(&self) -> [u8; 32] {
        digest_of(DocumentPart::Shape, self.0.root())
    }

    /// Equal for definitions that differ only in ways without meaning, such as the order of
    /// `required`. Unlike [`Self::hash`] it may differ between releases, so it is never stored.
    pub fn meaning(&self) -> [u8; 32] {
        meaning::meaning(self.0.root(), true)
    }

    /// The same without titles and descriptions.
    pub fn meaning_of_shape(&self) -> [u8; 32] {
        meaning::meaning(self.0.root(), false)
    }

    /// Whether it has a character that nobody sees. A `pattern` may name ASCII control characters.
    pub fn has_hidden(&self) -> bool {
        has_hidden(self.0.root())
    }

    /// Two names can be taken for one another if either of their keys is equal.
    pub fn lookalike_keys(name: &str) -> [String; 2] {
        names::lookalike_keys(name)
    }

    /// Whether its name passes for an ASCII one, by letters of another script or invisible ones.
    pub fn has_disguised_name(&self) -> bool {
        names::is_disguised(&self.name())
    }

    /// The first tool of another server whose use its texts try to steer. The two functions say
    /// whether a word names a tool of another server, and one of this server.
    pub fn steered_tool(
        &self,
        is_foreign: &dyn Fn(&str) -> bool,
        is_own: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        steering::steered(self.0.root(), &KnownNames { is_foreign, is_own })
    }
}

/// The depth of the document bounds the recursion.
fn has_hidden(value: Value<'_>) -> bool {
    let in_field = |(key, member): (Value<'_>, Value<'_>)| {
        let is_plain_pattern =
            key.is_str("pattern") && member.as_str().is_some_and(|pattern| pattern.is_ascii());
        !is_plain_pattern && (Detector::Hidden.is_in(key) || has_hidden(member))
    };
    (value.as_str().is_some() && Detector::Hidden.is_in(value))
        || value.elements().any(has_hidden)
        || value.entries().any(in_field)
}
