//! Tables and command dispatch for single sign-on and upstream OAuth.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::State;
use crate::audit::entry::Entry;
use crate::codec::{CodecError, decode, encode};
use crate::command::{
    AuthorizationCode, Connector, CredentialId, GrantId, Micros, OAuthCommand, ServerId, SignInId,
    SsoUser,
};
use crate::effects::CommandResult;
use crate::index::NameIndex;
use crate::rows::oauth::{self as rows, OAuthRow, RenewalLease, SignIn, SignInRules};
use crate::table::{KeyTable, StateTable};
use crate::users::names::UserKey;
use crate::users::token_access::AccessRules;

/// The actor name in records of the gateway's own actions.
pub const GATEWAY_ACTOR: &str = "tollbook";

/// The stored rows and their indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct OAuthTables {
    pub(crate) rules: Option<Arc<SignInRules>>,
    /// Parsed from `rules`.
    pub(crate) access: Option<Arc<AccessRules>>,
    /// The oldest revision of the rules whose tokens may still work.
    pub(crate) tokens_since: Option<u64>,
    /// By key, then by the name as spelled.
    pub(crate) sso_users: StateTable<(UserKey, String), SsoUser>,
    /// The names of SSO users by the claim `sub`.
    pub(crate) by_subject: NameIndex<String>,
    pub(crate) groups_bytes: usize,
    pub(crate) codes: StateTable<SignInId, AuthorizationCode>,
    pub(crate) sign_ins: StateTable<SignInId, SignIn>,
    pub(crate) by_grant: KeyTable<(GrantId, SignInId)>,
    /// Authorization codes and sign-ins, ordered by expiry.
    pub(crate) by_end: KeyTable<(Micros, SignInId)>,
    pub(crate) connectors: StateTable<ServerId, Connector>,
    pub(crate) leases: StateTable<CredentialId, RenewalLease>,
}

impl OAuthTables {
    pub(crate) fn set_rules(&mut self, rules: SignInRules) {
        self.access = AccessRules::parse(&rules.text).map(Arc::new);
        self.rules = Some(Arc::new(rules));
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = OAuthRow> {
        // Sort the names bytewise, because the state's digest depends on the order of rows.
        let sso_users: BTreeSet<&String> = self.sso_users.keys().map(|(_, name)| name).collect();
        self.rules
            .iter()
            .map(|_| OAuthRow::Rules)
            .chain(sso_users.into_iter().cloned().map(OAuthRow::SsoUser))
            .chain(self.codes.keys().copied().map(OAuthRow::Code))
            .chain(self.sign_ins.keys().copied().map(OAuthRow::SignIn))
            .chain(self.connectors.keys().copied().map(OAuthRow::Connector))
            .chain(self.leases.keys().copied().map(OAuthRow::Lease))
    }

    pub(crate) fn value(&self, row: &OAuthRow) -> Option<Vec<u8>> {
        match row {
            OAuthRow::Code(id) => self.codes.get(id).map(encode),
            OAuthRow::Connector(server) => self.connectors.get(server).map(encode),
            OAuthRow::Lease(id) => self.leases.get(id).map(encode),
            OAuthRow::SsoUser(owner) => self.sso_users.get(&sso_user_key(owner)).map(encode),
            OAuthRow::Rules => self.rules.as_deref().map(encode),
            OAuthRow::SignIn(id) => self.sign_ins.get(id).map(encode),
        }
    }

    /// Loads one row and returns its identity; `None` if the key belongs to none of these tables.
    pub(crate) fn load(
        &mut self,
        key: &[u8],
        value: &[u8],
    ) -> Result<Option<OAuthRow>, CodecError> {
        Ok(Some(match key.first().copied() {
            Some(rows::CODE) => self.insert_code(decode(value)?),
            Some(rows::CONNECTOR) => self.insert_connector(decode(value)?),
            Some(rows::LEASE) => self.insert_lease(decode(value)?),
            Some(rows::SSO_USER) => self.insert_sso_user(decode(value)?),
            Some(rows::RULES) => {
                self.set_rules(decode(value)?);
                OAuthRow::Rules
            }
            Some(rows::SIGN_IN) => self.insert_sign_in(decode(value)?),
            Some(_) | None => return Ok(None),
        }))
    }
}

impl State {
    pub(crate) fn oauth_command(
        &mut self,
        entry: &mut Entry,
        command: OAuthCommand,
    ) -> CommandResult {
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
                self.connect(entry, server, connector, tokens)
            }
            OAuthCommand::Lease(of) => self.lease_put(entry, of),
            OAuthCommand::Renewed { tokens, groups } => self.renewed(entry, tokens, groups),
            OAuthCommand::RenewalFailed { of, lease, unanswered } => {
                self.renewal_failed(entry, of, lease, unanswered)
            }
            OAuthCommand::SignedOut(of) => self.signed_out(entry, of),
            OAuthCommand::Asserted(put) => self.asserted_sign_in(entry, *put),
        };
        result
    }
}

pub(crate) fn sso_user_key(name: &str) -> (UserKey, String) {
    (UserKey::of(name), name.into())
}
