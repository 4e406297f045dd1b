//! The operation that replaces the SSO rules.

use serde_json::Value;

use tollbook_state::State;
use tollbook_state::command::{Command, OAuthCommand};

use super::checks;
use crate::admin::problem::AdminRefusal;
use crate::oauth::rules::Rules;

/// Checks a document. Whether its servers and policies exist is the caller's to check.
pub(in crate::admin) fn put(
    state: &State,
    actor: &str,
    text: &str,
) -> Result<(Command, Rules), AdminRefusal> {
    let rules = Rules::parse(text)?;
    rules.check_new()?;
    checks::version(state, rules.cluster_version())?;
    // Stored in one layout, so that a change of white space ends nobody's tokens.
    let document: Value = serde_json::from_str(text).map_err(AdminRefusal::Json)?;
    let put = OAuthCommand::RulesPut {
        actor: actor.to_owned(),
        text: document.to_string(),
    };
    Ok((put.into(), rules))
}
