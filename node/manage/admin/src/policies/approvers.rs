//! Warns of the names in a policy's `approved_by` that cannot approve in this cluster, and of
//! checks that it does not have.

use tollbook_api::{Finding, Severity};
use tollbook_policy::WARN_NO_CHECK;
use tollbook_policy::{Policy, WARN_NO_APPROVER};
use tollbook_state::{State, UserKey};

use super::operations::findings;
use crate::AdminContext;

/// Like [`warnings`]. A team gets only the policy's own, because the others are about central
/// objects and other teams' users.
pub(crate) fn warnings_for(context: &AdminContext, policy: &Policy, text: &str) -> Vec<Finding> {
    match context.replica.team() {
        Some(_) => findings(policy.warnings()),
        None => context.replica.read(|state| warnings(state, policy, text)),
    }
}

/// The policy's own warnings, and those that depend on the cluster. `text` is its source.
pub(crate) fn warnings(state: &State, policy: &Policy, text: &str) -> Vec<Finding> {
    let mut all = findings(policy.warnings());
    for name in policy.checks().into_iter().filter(|name| state.checks.get(name).is_none()) {
        let message = format!("no check is named `{name}`, so the calls that need it are denied");
        let found = finding(text, name, message, "see `tollbook check add`");
        all.push(Finding { code: WARN_NO_CHECK.to_owned(), ..found });
    }
    if policy.approver_lists().is_empty() {
        return all;
    }
    let active = state.roles.iter().filter(|it| state.now() < it.expires);
    let approvers = active.filter(|it| state.is_any_approver(&it.user)).map(|it| &*it.user);
    let approvers = Vec::from_iter(approvers.filter(|user| !state.is_shut_out(user, state.now())));
    let groups = Vec::from_iter(approvers.iter().filter_map(|it| state.groups_of(it)).flatten());
    let mut warn = |name: &str, message: String, help: &str| {
        if all.iter().all(|known| known.message != message) {
            all.push(finding(text, name, message, help));
        }
    };
    for list in policy.approver_lists() {
        for user in &list.users {
            if !approvers.iter().any(|approver| UserKey::matches(approver, user)) {
                let message = format!("`{}` has no role that can approve", user.escape_debug());
                warn(user, message, "check the name, or run `tollbook role add`");
            }
        }
        for group in list.groups.iter().filter(|group| !groups.contains(group)) {
            let name = group.escape_debug();
            let message = format!("the group `{name}` is unknown or has no approver");
            warn(group, message, "members need the role, and a sign-in or a mapped SCIM group");
        }
        let is_webhook = |name: &&String| {
            state.destinations.iter().any(|it| it.name == **name && it.settings.kind.is_webhook())
        };
        if let Some(name) = list.notify.as_ref().filter(|name| !is_webhook(name)) {
            let message = format!("no destination `{}` takes notifications", name.escape_debug());
            warn(name, message, "see `tollbook destination add`");
        }
    }
    all
}

/// A warning at the first line that has `name`.
fn finding(text: &str, name: &str, message: String, help: &str) -> Finding {
    let quoted = serde_json::Value::from(name).to_string();
    let mut lines = (1..).zip(text.lines());
    let place = lines.find_map(|(line, it)| Some((line, it.split_once(&quoted)?.0)));
    let (line, before) = place.unwrap_or((1, ""));
    let column_after = |text: &str| u32::try_from(text.chars().count() + 1).unwrap_or(1);
    Finding {
        code: WARN_NO_APPROVER.to_owned(),
        severity: Severity::Warning,
        line,
        column: column_after(before),
        end_line: line,
        end_column: column_after(&[before, &quoted].concat()),
        pointer: String::new(),
        message,
        help: Some(help.to_owned()),
    }
}
