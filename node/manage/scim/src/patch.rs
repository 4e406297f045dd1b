//! Reads the operations of a PATCH request (RFC 7644 section 3.5.2).

use serde_json::Value;

use crate::error::{ScimError, ScimResult};
use crate::filter::{ScimFilter, parse_path};
use crate::schema::{ScimObject, ScimPath, ScimResourceKind, field};

/// Microsoft Entra ID can send one operation for each member of a group.
const OPERATIONS_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PatchVerb {
    Add,
    Remove,
    Replace,
}

/// An operation on one stored attribute.
#[derive(Debug)]
pub(crate) struct PatchOperation<'a> {
    pub(crate) verb: PatchVerb,
    pub(crate) path: ScimPath,
    /// Selects values of a list.
    pub(crate) filter: Option<ScimFilter>,
    /// Null if there is none.
    pub(crate) value: &'a Value,
}

/// The request's operations in order, without those on attributes that are not stored. An operation
/// without a path becomes one for each attribute in its value.
pub(crate) fn operations(
    kind: ScimResourceKind,
    request: &ScimObject,
) -> ScimResult<Vec<PatchOperation<'_>>> {
    let shape = || ScimError::syntax("`Operations` must be a list of one or more objects");
    let given = field(request, "Operations")?.as_array();
    let mut all = Vec::new();
    for operation in given.filter(|it| !it.is_empty()).ok_or_else(shape)? {
        for part in parts(kind, operation.as_object().ok_or_else(shape)?)? {
            all.push(part?);
        }
        if all.len() > OPERATIONS_MAX {
            let detail = format!("a request has at most {OPERATIONS_MAX} operations");
            return Err(ScimError::bad("tooMany", detail));
        }
    }
    Ok(all)
}

/// One operation of the request, for each stored attribute that it changes.
pub(crate) fn parts(
    kind: ScimResourceKind,
    operation: &ScimObject,
) -> ScimResult<Vec<ScimResult<PatchOperation<'_>>>> {
    let verb = verb(field(operation, "op")?)?;
    let has_value = operation.keys().any(|it| it.eq_ignore_ascii_case("value"));
    if verb != PatchVerb::Remove && !has_value {
        return Err(ScimError::value("`add` and `replace` need a `value`"));
    }
    let targets = targets(kind, verb, field(operation, "path")?, field(operation, "value")?)?;
    let parts = targets.into_iter().map(|(path, value)| on_attribute(kind, verb, path, value));
    Ok(parts.filter_map(Result::transpose).collect())
}

fn verb(op: &Value) -> ScimResult<PatchVerb> {
    match &*op.as_str().unwrap_or_default().to_ascii_lowercase() {
        "add" => Ok(PatchVerb::Add),
        "remove" => Ok(PatchVerb::Remove),
        "replace" => Ok(PatchVerb::Replace),
        _ => Err(ScimError::syntax("`op` must be `add`, `remove` or `replace`")),
    }
}

fn targets<'a>(
    kind: ScimResourceKind,
    verb: PatchVerb,
    path: &'a Value,
    value: &'a Value,
) -> ScimResult<Vec<(&'a str, &'a Value)>> {
    let is_resource = |path: &str| path.is_empty() || path.eq_ignore_ascii_case(kind.urn());
    if let Some(path) = path.as_str().filter(|path| !is_resource(path)) {
        return Ok(vec![(path, value)]);
    } else if !path.is_null() && !path.is_string() {
        return Err(ScimError::bad("invalidPath", "`path` must be a string"));
    } else if verb == PatchVerb::Remove {
        return Err(ScimError::bad("noTarget", "`remove` needs a `path`"));
    }
    let no_object = || ScimError::value("without a `path`, `value` must be an object");
    let attributes = value.as_object().ok_or_else(no_object)?.iter();
    // Okta repeats the resource's `id` here.
    let is_echo = |name: &str| matches!(name, "id" | "meta" | "schemas" | "groups");
    let attributes = attributes.filter(|(name, _)| !is_echo(name));
    Ok(attributes.map(|(name, value)| (&**name, value)).collect())
}

fn on_attribute<'a>(
    kind: ScimResourceKind,
    verb: PatchVerb,
    path: &str,
    value: &'a Value,
) -> ScimResult<Option<PatchOperation<'a>>> {
    let Some((path, filter)) = parse_path(kind, path)? else {
        return Ok(None);
    };
    let is_required = kind.attributes().first() == Some(path.attribute);
    if path.is_read_only() || (is_required && verb == PatchVerb::Remove) {
        let detail = format!("`{}` is read-only or required", path.attribute.name);
        return Err(ScimError::bad("mutability", detail));
    }
    Ok(Some(PatchOperation { verb, path, filter, value }))
}
