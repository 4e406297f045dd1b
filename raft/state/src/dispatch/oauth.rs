//! Command dispatch for single sign-on and upstream OAuth.

use crate::State;
use crate::audit::entry::Entry;
use crate::command::OAuthCommand;
use crate::effects::CommandResult;

/// The actor name in records of the gateway's own actions.
pub const GATEWAY_ACTOR: &str = "tollbook";

impl State {
    pub(crate) fn oauth_command(
        &mut self,
        entry: &mut Entry,
        command: OAuthCommand,
    ) -> CommandResult {
        // `Err` is the result of a command that changed nothing. The proposer gets either one.
        let (Ok(result) | Err(result)) = match command {
            OAuthCommand::RulesPut { actor, text } => self.rules_put(entry, &actor, text),
            OAuthCommand::SsoUserPut(put) => self.sso_user_put(entry, put),
            OAuthCommand::SsoUserRestore(sso_user) => self.sso_user_restore(entry, &sso_user),
            OAuthCommand::OwnerAllow { actor, owner } => self.owner_allow(entry, &actor, &owner),
            OAuthCommand::CodePut(code) => self.code_put(entry, code),
            OAuthCommand::Redeem { id, proof, grant, terms } => {
                self.redeem(entry, id, proof, grant, terms)
            }
            OAuthCommand::Refresh { id, presented, terms } => {
                self.refresh(entry, id, presented, terms)
            }
            OAuthCommand::End { actor, id, why } => Ok(self.end_sign_in(entry, &actor, id, why)),
            OAuthCommand::ConnectorPut { actor, connector, credentials } => {
                self.connector_put(entry, &actor, connector, credentials)
            }
            OAuthCommand::ConnectorRemove { actor, server } => {
                Ok(self.connector_remove(entry, &actor, server))
            }
            OAuthCommand::Connect { server, connector, tokens } => {
                self.store_user_tokens(entry, server, connector, tokens)
            }
            OAuthCommand::Lease(of) => self.lease_put(entry, of),
            OAuthCommand::Renewed { tokens, groups } => {
                self.store_renewed_tokens(entry, tokens, groups)
            }
            OAuthCommand::RenewalFailed { of, lease, unanswered } => {
                self.renewal_failed(entry, of, lease, unanswered)
            }
            OAuthCommand::SignedOut(of) => self.remove_rejected_tokens(entry, of),
            OAuthCommand::Asserted(put) => self.asserted_sign_in(entry, *put),
        };
        result
    }
}
