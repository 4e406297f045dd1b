//! Says why arguments do not fit a schema: in full for the agent, and without the call's data for
//! the audit log.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{KeywordCheck, Schema, SchemaViolation};
use crate::finding::{masked_pointer_of, pointer_of, shortened};
use crate::json::Value;

/// The most characters of an argument's location in a denial message.
const PLACE_CHARS_MAX: usize = 200;
/// The most missing properties that a denial lists.
const MISSING_MAX: usize = 16;

impl SchemaViolation {
    /// The message for the agent: location, keyword and missing properties. The location includes
    /// keys from the call.
    pub(crate) fn message(self, schema: Option<&Schema>, arguments: Value<'_>) -> String {
        let place = pointer_of(arguments, self.at as usize);
        let sentence = self.sentence(&place);
        let is_missing =
            !self.indeterminate && matches!(self.keyword, "required" | "dependentRequired");
        let (true, Some(schema), Some(object)) = (is_missing, schema, arguments.pointed(&place))
        else {
            return sentence;
        };
        let required = schema.last_required(arguments).iter();
        let missing = required.filter(|name| object.get(&name.exact).is_none());
        let missing = missing.map(|name| format!("`{}`", shortened(&name.exact)));
        let missing: Vec<_> = missing.take(MISSING_MAX).collect();
        format!("{sentence} Missing: {}.", missing.join(", "))
    }

    /// The location and the keyword, for an audit record that cannot be erased. A key that the
    /// schema does not declare is data, such as an email address in a map, and becomes `*`.
    pub fn recorded_message(self, schema: Option<&Schema>, arguments: Option<Value<'_>>) -> String {
        let is_declared = |key: &str| schema.is_some_and(|schema| schema.declares(key));
        let place = arguments.map(|all| masked_pointer_of(all, self.at as usize, is_declared));
        self.sentence(&place.unwrap_or_default())
    }

    fn sentence(self, place: &str) -> String {
        let place: String = place.chars().take(PLACE_CHARS_MAX).collect();
        let verb = if self.indeterminate { "cannot be judged by" } else { "does not fit" };
        format!("`arguments{place}` {verb} the tool's schema (`{}`).", self.keyword)
    }
}

impl Schema {
    /// Whether any `properties` in the schema has this name.
    fn declares(&self, key: &str) -> bool {
        self.nodes.iter().flatten().any(|(_, check)| {
            matches!(check, KeywordCheck::Properties(all)
                if all.named.iter().any(|(name, _)| *name.exact == *key))
        })
    }
}
