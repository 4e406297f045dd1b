//! Turns requests about a group into a change. No request needs the group's present members, so its
//! cost does not depend on the group's size.

use serde_json::Value;

use tollbook_state::command::{ScimGroupChange, ScimId};

use crate::error::{ScimError, ScimResult, quoted};
use crate::filter::ScimFilter;
use crate::patch::{PatchOperation, PatchVerb};
use crate::schema::{self, ScimObject, ScimResourceKind, field, items};

/// The change that gives a group exactly these attributes.
pub(crate) fn replaced(given: &ScimObject) -> ScimResult<ScimGroupChange> {
    let mut change = ScimGroupChange::default();
    for attribute in ScimResourceKind::Group.attributes() {
        let operation = PatchOperation {
            verb: PatchVerb::Replace,
            path: schema::ScimPath::of(attribute),
            filter: None,
            value: field(given, attribute.name)?,
        };
        apply(&mut change, &operation)?;
    }
    Ok(change)
}

pub(crate) fn patched(all: &[PatchOperation<'_>]) -> ScimResult<ScimGroupChange> {
    let mut change = ScimGroupChange::default();
    for operation in all {
        apply(&mut change, operation)?;
    }
    Ok(change)
}

fn apply(change: &mut ScimGroupChange, operation: &PatchOperation<'_>) -> ScimResult<()> {
    let attribute = operation.path.attribute;
    if attribute.name == "members" {
        return change_members(change, operation);
    }
    let value = match operation.verb {
        PatchVerb::Remove => None,
        PatchVerb::Add | PatchVerb::Replace => attribute.checked(operation.value)?,
    };
    if attribute.name == "displayName" {
        change.display_name = Some(schema::required_name(attribute.name, value.as_ref())?);
    } else {
        change.external_id = Some(value.as_ref().and_then(Value::as_str).map(str::to_owned));
    }
    Ok(())
}

/// A member that is not an ID is an error, after the others have been added to the change.
pub(crate) fn change_members(
    change: &mut ScimGroupChange,
    operation: &PatchOperation<'_>,
) -> ScimResult<()> {
    let adds = operation.verb != PatchVerb::Remove;
    if operation.path.sub.is_some() || (adds && operation.filter.is_some()) {
        let detail = "a member cannot be edited; remove it and add another";
        return Err(ScimError::bad("mutability", detail));
    }
    let mut result = Ok(());
    let named = match &operation.filter {
        Some(filter) => selected(filter)?,
        None if operation.value.is_null() => Vec::new(),
        None if adds => listed(operation.value).collect::<ScimResult<_>>()?,
        None => {
            result = listed(operation.value).try_for_each(|id| id.map(drop));
            listed(operation.value).flatten().collect()
        }
    };
    // Microsoft Entra ID lists the members to remove in `value`. Without it, all are removed.
    let removes_all = !adds && operation.filter.is_none() && operation.value.is_null();
    if removes_all || operation.verb == PatchVerb::Replace {
        change.replaces_members = true;
        change.members.clear();
    }
    for text in named {
        match ScimId::parse(text) {
            Some(id) => drop(change.members.insert(id, adds)),
            None if adds => result = result.and_then(|()| Err(unknown_member(text))),
            None => {}
        }
    }
    result
}

fn selected(filter: &ScimFilter) -> ScimResult<Vec<&str>> {
    let detail = "select members by their IDs, as in `members[value eq \"ID\"]`";
    let listed = filter.listed_values();
    listed.ok_or_else(|| ScimError::bad("invalidFilter", detail))
}

fn listed(value: &Value) -> impl Iterator<Item = ScimResult<&str>> {
    items(value).iter().map(|member| {
        let wrong =
            || ScimError::value("each member must be an object with a user's ID in `value`");
        let id = field(member.as_object().ok_or_else(wrong)?, "value")?;
        id.as_str().ok_or_else(wrong)
    })
}

pub(crate) fn unknown_member(id: &str) -> ScimError {
    ScimError::value(format!(
        "the member {} is not a provisioned user; provision users first, and do not nest groups",
        quoted(id)
    ))
}
