//! Turns requests about a user into the profile to store.

use serde_json::{Value, json};

use tollbook_state::command::ScimProfile;
use tollbook_state::limits::SCIM_USER_BYTES;

use crate::error::{ScimError, ScimResult};
use crate::patch::{PatchOperation, PatchVerb};
use crate::schema::{self, ScimObject, ScimPath, ScimResourceKind, ScimType, items};

/// Values of a list, such as `emails`.
const VALUES_MAX: usize = 32;

/// The profile with exactly these attributes. Only an explicit `active` changes the status, so that
/// leaving it out lifts no suspension.
pub(crate) fn profile(given: &ScimObject, old: Option<&ScimProfile>) -> ScimResult<ScimProfile> {
    let stored = schema::checked(ScimResourceKind::User.attributes(), given)?;
    let is_active = stored.get("active").and_then(Value::as_bool);
    let external_id = stored.get("externalId").and_then(Value::as_str);
    Ok(ScimProfile {
        user_name: schema::required_name("userName", stored.get("userName"))?,
        external_id: external_id.map(str::to_owned),
        is_active: is_active.unwrap_or_else(|| old.is_none_or(|old| old.is_active)),
        attributes: Value::Object(stored).to_string(),
    })
}

pub(crate) fn deactivated(old: &ScimProfile) -> ScimProfile {
    let mut user = attributes(old);
    user.insert("active".to_owned(), false.into());
    // A profile at its size limit may have no room for the attribute.
    let text = Value::Object(user).to_string();
    let attributes = if text.len() <= SCIM_USER_BYTES { text } else { old.attributes.clone() };
    ScimProfile { is_active: false, attributes, ..old.clone() }
}

pub(crate) fn attributes(profile: &ScimProfile) -> ScimObject {
    let mut all: ScimObject = serde_json::from_str(&profile.attributes).unwrap_or_default();
    // A restore from the archive knows the name and the status, but has older attributes or none.
    if !profile.user_name.is_empty() {
        all.insert("userName".to_owned(), profile.user_name.clone().into());
    }
    if all.get("active").and_then(Value::as_bool).unwrap_or(true) != profile.is_active {
        all.insert("active".to_owned(), profile.is_active.into());
    }
    all
}

pub(crate) fn patched(old: &ScimProfile, all: &[PatchOperation<'_>]) -> ScimResult<ScimProfile> {
    let mut user = attributes(old);
    for operation in all {
        let attribute = operation.path.attribute;
        let before = user.remove(attribute.name).unwrap_or_default();
        let after = if matches!(attribute.kind, ScimType::List(_)) {
            patched_list(&before, operation)?
        } else {
            patched_value(&before, operation)?
        };
        let after = attribute.checked(&after)?;
        user.extend(after.map(|after| (attribute.name.to_owned(), after)));
    }
    profile(&user, Some(old))
}

/// Applies an operation to a simple or complex value, or to one value of a list.
fn patched_value(old: &Value, operation: &PatchOperation<'_>) -> ScimResult<Value> {
    let ScimPath { attribute, sub } = operation.path;
    let value = match operation.verb {
        PatchVerb::Remove => &Value::Null,
        PatchVerb::Add | PatchVerb::Replace => operation.value,
    };
    let mut parts = old.as_object().cloned().unwrap_or_default();
    if let Some(sub) = sub {
        parts.insert(sub.name.to_owned(), value.clone());
    } else if let Some(given) = value.as_object()
        && !attribute.parts().is_empty()
    {
        parts.extend(schema::checked(attribute.parts(), given)?);
    } else {
        return Ok(value.clone());
    }
    Ok(parts.into())
}

fn patched_list(old: &Value, operation: &PatchOperation<'_>) -> ScimResult<Value> {
    let mut list = old.as_array().cloned().unwrap_or_default();
    let before = list.clone();
    if operation.filter.is_some() || operation.path.sub.is_some() {
        patch_selected(&mut list, operation)?;
    } else {
        let given = operation.path.attribute.checked(operation.value)?;
        let given = given.as_ref().map_or(&[][..], items);
        let is_given = |old: &Value| given.iter().any(|it| it.get("value") == old.get("value"));
        match operation.verb {
            PatchVerb::Add => list.extend(given.iter().filter(|it| !before.contains(it)).cloned()),
            PatchVerb::Replace => list = given.to_vec(),
            PatchVerb::Remove => list.retain(|old| !operation.value.is_null() && !is_given(old)),
        }
    }
    if list.len() > VALUES_MAX {
        let detail = format!("a list has at most {VALUES_MAX} values");
        return Err(ScimError::value(detail));
    }
    // A new primary value replaces the former one.
    let is_primary = |it: &Value| it.get("primary").and_then(schema::boolean) == Some(true);
    if list.iter().any(|it| is_primary(it) && !before.contains(it)) {
        let former = list.iter_mut().filter(|it| before.contains(it));
        for primary in former.filter_map(|it| it.get_mut("primary")) {
            *primary = false.into();
        }
    }
    list.retain(|it| !it.is_null());
    Ok(list.into())
}

fn patch_selected(list: &mut Vec<Value>, operation: &PatchOperation<'_>) -> ScimResult<()> {
    let filter = operation.filter.as_ref();
    let is_selected = |value: &Value| filter.is_none_or(|filter| filter.matches(value));
    if operation.verb != PatchVerb::Remove && !list.iter().any(is_selected) {
        // Microsoft Entra ID sets `emails[type eq "work"].value` whether or not that value exists.
        let new = json!({ "type": filter.and_then(|filter| filter.required("type")) });
        if !is_selected(&new) {
            return Err(ScimError::bad("noTarget", "no value matches the path's filter"));
        }
        list.push(new);
    }
    for value in list.iter_mut().filter(|value| is_selected(value)) {
        *value = patched_value(value, operation)?;
    }
    Ok(())
}
