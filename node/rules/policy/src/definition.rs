//! Tool definitions as servers list them: hashing, comparison, and detection of suspicious content.

mod meaning;
mod names;
mod steering;

use alloc::borrow::Cow;
use alloc::string::String;

use sha2::{Digest as _, Sha256};

use self::steering::KnownNames;
use crate::detect::Detector;
use crate::digest::{DocumentPart, digest_of, is_directive};
use crate::edition::ConditionEdition;
use crate::json::{Json, ProfileLimits, Value, parse_any_numbers};

/// One entry of a `tools/list`.
#[derive(Clone, Debug)]
pub struct ToolDefinition(Json);

impl ToolDefinition {
    /// Parses a definition. Returns `None` if it has no name, or is malformed or ambiguous.
    pub fn read(text: String) -> Option<Self> {
        let limits = ProfileLimits { document_bytes: usize::MAX, ..ProfileLimits::CALL };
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

    pub fn input_schema(&self) -> Option<Value<'_>> {
        self.0.root().get("inputSchema")
    }

    /// A digest of everything except `icons` and `_meta`, independent of key order.
    pub fn base_hash(&self) -> [u8; 32] {
        digest_of(DocumentPart::Definition, self.0.root())
    }

    /// Like [`Self::base_hash`], but its first 24 bytes also cover the client directives, if there
    /// are any. The last 8 bytes stay, which shows that two definitions differ in nothing else.
    pub fn hash(&self) -> [u8; 32] {
        let mut hash = self.base_hash();
        if let Some(directives) = self.directives() {
            let both = Sha256::new_with_prefix(hash).chain_update(directives).finalize();
            hash.iter_mut().zip(both).take(24).for_each(|(byte, new)| *byte = new);
        }
        hash
    }

    /// The hashes by which a pin or a record can refer to this definition.
    pub fn hashes(&self) -> [[u8; 32]; 2] {
        [self.hash(), self.base_hash()]
    }

    /// A digest of the client directives: the fields of `_meta` that change what a client does,
    /// such as a page to show, or whether the model may call the tool.
    pub fn directives(&self) -> Option<[u8; 32]> {
        let meta = self.0.root().get("_meta").filter(|meta| {
            meta.entries().any(|(key, _)| key.as_str().is_some_and(|key| is_directive(&key)))
        })?;
        Some(digest_of(DocumentPart::Directives, meta))
    }

    /// Like [`Self::hash`], but ignores `title` and `description`, also in the schemas.
    pub fn shape(&self) -> [u8; 32] {
        digest_of(DocumentPart::Shape, self.0.root())
    }

    /// A digest that ignores insignificant differences, such as the order of `required`. Unlike
    /// [`Self::hash`] it may differ between releases, so it is never stored.
    pub fn meaning(&self) -> [u8; 32] {
        meaning::meaning(self.0.root(), true)
    }

    /// Like [`Self::meaning`], but ignores titles and descriptions.
    pub fn meaning_of_shape(&self) -> [u8; 32] {
        meaning::meaning(self.0.root(), false)
    }

    /// Whether the definition has an invisible character. ASCII control characters are allowed in a
    /// `pattern`.
    pub fn has_hidden(&self) -> bool {
        has_hidden(self.0.root())
    }

    /// Two names are confusable if their first keys or their second keys are equal.
    pub fn lookalike_keys(name: &str) -> [String; 2] {
        names::lookalike_keys(name)
    }

    /// Whether the name imitates an ASCII one, using letters of another script or invisible ones.
    pub fn has_disguised_name(&self) -> bool {
        names::is_disguised(&self.name())
    }

    /// The first tool of another server whose use this definition's texts try to influence.
    /// `is_foreign` and `is_own` say whether a word names a tool of another server or of this one.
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
    let is_in = |text: Value<'_>| Detector::Hidden.is_in("", text, ConditionEdition::default());
    let in_field = |(key, member): (Value<'_>, Value<'_>)| {
        let is_plain_pattern =
            key.is_str("pattern") && member.as_str().is_some_and(|pattern| pattern.is_ascii());
        !is_plain_pattern && (is_in(key) || has_hidden(member))
    };
    (value.as_str().is_some() && is_in(value))
        || value.elements().any(has_hidden)
        || value.entries().any(in_field)
}
