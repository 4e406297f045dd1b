//! The operation that replaces the SSO rules.

use serde_json::Value;

use tollbook_identity::oauth::rules::Rules;
use tollbook_state::State;
use tollbook_state::command::{Command, OAuthCommand};

use crate::change::checks;
use crate::web::problem::AdminApiError;

/// Validates an SSO rules document. The caller must check that its servers and policies exist.
pub(crate) fn put(
    state: &State,
    actor: &str,
    text: &str,
) -> Result<(Command, Rules), AdminApiError> {
    let rules = Rules::parse(text)?;
    rules.check_new()?;
    checks::version(state, rules.cluster_version())?;
    // Store normalized JSON, so that a whitespace change does not invalidate users' tokens.
    let document: Value = serde_json::from_str(text).map_err(AdminApiError::Json)?;
    let put = OAuthCommand::RulesPut { actor: actor.to_owned(), text: document.to_string() };
    Ok((put.into(), rules))
}
