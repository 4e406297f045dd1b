//! Finds what a refused request takes away. That part applies anyway, because a provider may never
//! repeat the request.

use serde_json::{Value, json};

use tollbook_state::command::{ScimGroupChange, ScimId};

use crate::groups;
use crate::patch::{self, PatchOperation, PatchVerb};
use crate::schema::{ScimObject, ScimResourceKind, boolean, field, items};

/// Whether a `PUT` or `PATCH` of a user ends with `active` being false.
pub(crate) fn deactivates(method: &str, body: &ScimObject) -> bool {
    let mut is_active = None;
    for_each_change(ScimResourceKind::User, method, body, "active", |operation| {
        if operation.verb != PatchVerb::Remove {
            is_active = boolean(operation.value).or(is_active);
        }
    });
    is_active == Some(false)
}

/// The change that removes the members whom a `PUT` or `PATCH` of a group removes, and adds none.
pub(crate) fn of_members(
    method: &str,
    body: &ScimObject,
    is_member: impl Fn(ScimId) -> bool,
) -> Option<ScimGroupChange> {
    let mut change = ScimGroupChange::default();
    for_each_change(ScimResourceKind::Group, method, body, "members", |operation| {
        // The provider gets the request's first error.
        drop(groups::change_members(&mut change, operation));
    });
    change.members.retain(|user, is_added| !*is_added || is_member(*user));
    let removes = change.replaces_members || change.members.values().any(|is_added| !is_added);
    removes.then_some(change)
}

/// Visits the readable operations on one attribute, whatever is wrong with the others.
fn for_each_change(
    kind: ScimResourceKind,
    method: &str,
    body: &ScimObject,
    attribute: &str,
    mut visit: impl FnMut(&PatchOperation<'_>),
) {
    // A `PUT` replaces each attribute that it has.
    let whole = (method == "PUT").then(|| json!({"op": "replace", "value": body}));
    let listed = field(body, "Operations").map_or(&[][..], items);
    let given = whole.as_ref().map_or(listed, std::slice::from_ref);
    for operation in given.iter().filter_map(Value::as_object) {
        for part in patch::parts(kind, operation).into_iter().flatten().flatten() {
            if part.path.attribute.name == attribute {
                visit(&part);
            }
        }
    }
}
