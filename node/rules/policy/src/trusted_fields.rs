//! Reads the trusted fields of a result, which a tool's `remember` names.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::ControlFlow;

use crate::compile::Policy;
use crate::decide::{for_each_value, holds_throughout};
use crate::inputs::CallInputs;
use crate::json::{Value, parse_any_numbers};
use crate::known::SetDefinition;
use crate::limits::{RESULT_PROFILE, TRUSTED_VALUES};
use crate::model::TrustedField;
use crate::path::{Found, Path, read, root};
use crate::results::reader::parse_for_inspection;

impl TrustedField {
    fn trusts(&self, row: Option<Value<'_>>, owner: Option<&str>) -> bool {
        let is_owner = |path: &Path| match (read(row, &path.steps), owner) {
            (Found::Value(name), Some(owner)) => {
                name.as_str().is_some_and(|it| it.eq_ignore_ascii_case(owner))
            }
            _ => false,
        };
        self.filter.iter().all(|condition| holds_throughout(condition, row, CallInputs::UNKNOWN))
            && self.owner_fields.iter().all(is_owner)
    }

    fn values(&self, data: Value<'_>, owner: Option<&str>) -> BTreeSet<String> {
        let mut values = BTreeSet::new();
        let mut add = |field: Option<Value<'_>>| {
            let object = if self.takes_keys { field } else { None };
            let keys = object.into_iter().flat_map(Value::entries);
            let field = if self.takes_keys { None } else { field };
            let all = keys.map(|(key, _)| key).chain(field);
            let room = TRUSTED_VALUES.saturating_sub(values.len());
            values.extend(all.filter_map(|value| self.set.kind.read(value)).take(room));
            ControlFlow::Continue(())
        };
        for_each_value(root(Some(data)), &self.rows.steps, &mut |row| {
            if self.trusts(row, owner) {
                for_each_value(root(row), &self.path.steps, &mut add);
            }
            ControlFlow::Continue(())
        });
        values
    }
}

impl Policy {
    /// The sets that results of this tool can add to.
    pub fn sets_filled_by(&self, tool: &str) -> impl Iterator<Item = &SetDefinition> {
        self.plan(tool).into_iter().flat_map(|plan| &plan.remember).map(|field| &field.set)
    }

    /// The normal forms of the values in each trusted field of a JSON-RPC response.
    pub fn trusted_values(
        &self,
        tool: &str,
        response: &[u8],
        owner: Option<&str>,
    ) -> Vec<(SetDefinition, BTreeSet<String>)> {
        let fields = self.plan(tool).into_iter().flat_map(|plan| &plan.remember);
        with_result_data(response, |data| {
            fields.map(|it| (it.set.clone(), it.values(data, owner))).collect()
        })
        .unwrap_or_default()
    }
}

/// Reads a successful result's `structuredContent`, or else its text if that is JSON. Of several
/// blocks none is read, because one could be an outsider's text that only looks like JSON.
pub fn with_result_data<T>(response: &[u8], read: impl FnOnce(Value<'_>) -> T) -> Option<T> {
    let parsed = parse_for_inspection(response);
    let result = parsed.as_ref()?.root().get("result")?;
    // A finished task holds the result of its call.
    let result = result.get("taskId").and_then(|_| result.get("result")).unwrap_or(result);
    let field = |name| result.get(name).filter(|it| !it.is_null());
    if field("isError").is_some_and(|it| it.as_bool() != Some(false)) {
        return None;
    }
    if let Some(data) = field("structuredContent") {
        return Some(read(data));
    }
    let block = field("content").filter(|blocks| blocks.len() == 1)?.element(0)?;
    let json =
        parse_any_numbers(block.get("text")?.as_str()?.into_owned(), &RESULT_PROFILE).ok()?;
    Some(read(json.root()))
}
