//! Sign-ins that begin with an identity provider's assertion (ID-JAG) instead of a browser.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use crate::apply_helpers::{CommandStepResult, applied, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{
    AssertedGroups, AssertedSignIn, ServerId, SignInAssertion, SignedIn, SsoUser,
};
use crate::dispatch::oauth::GATEWAY_ACTOR;
use crate::effects::{CommandResult, Unauthorised};
use crate::{State, limits};

/// An assertion's time is in whole seconds.
const SECOND_US: u64 = 1_000_000;

impl State {
    /// Whether the rules and the issuers are those under which an assertion was accepted. Its
    /// client gets a new token without the user, so any change may end the old one.
    pub(super) fn is_assertion_current(&self, assertion: &SignInAssertion, rules: u64) -> bool {
        let is_current = |(name, revision): &(String, u64)| {
            self.issuers.get(name).is_some_and(|it| it.revision == *revision)
        };
        self.sso_rules.has_revision(rules)
            && is_current(&assertion.provider)
            && assertion.client.iter().all(is_current)
    }

    pub(super) fn is_assertion_intact(&self, under: SignedIn) -> bool {
        let assertion = self.senders.sign_in_assertion(&under.id);
        assertion.is_none_or(|it| self.is_assertion_current(it, under.rules))
    }

    /// `Unauthorised::Expired`: the provider has reported other groups since the assertion.
    fn asserted_user(&self, entry: &Entry, put: &AssertedSignIn) -> Result<SsoUser, CommandResult> {
        let owner = &put.code.owner;
        let known = self.directory.of_account(&put.subject);
        if known.is_some_and(|it| it.names.last().is_some_and(|it| !self.is_same_user(it, owner))) {
            return Err(CommandResult::Stale);
        }
        let mut user = self.sso_user_for(owner.clone(), put.subject.clone())?;
        self.check_code(&user, &put.code)?;
        if let Some(AssertedGroups { groups, issued }) = &put.groups {
            let is_older = issued.0.saturating_add(SECOND_US) <= user.confirmed.0;
            let differs = groups.iter().any(|it| !user.groups.contains(it))
                || user.groups.iter().any(|it| !groups.contains(it));
            if is_older && differs {
                return Err(CommandResult::Unauthorised(Unauthorised::Expired));
            }
            self.check_groups(&user, groups)?;
            user.groups.clone_from(groups);
            user.confirmed = user.confirmed.max(entry.t.min(*issued));
        }
        Ok(user)
    }

    /// `Stale`: the rules, an issuer or the user's name have changed.
    pub(crate) fn asserted_sign_in(
        &mut self,
        entry: &mut Entry,
        put: AssertedSignIn,
    ) -> CommandStepResult {
        let id = put.code.id;
        let rules = put.terms.tokens.rules;
        let key_bytes = put.key.as_ref().map_or(0, String::len);
        within("key", key_bytes, limits::NAME_BYTES)?;
        within("user", put.code.owner.len(), limits::NAME_BYTES)?;
        if !self.is_assertion_current(&put.assertion, rules) {
            return Err(CommandResult::Stale);
        }
        let user = self.asserted_user(entry, &put)?;
        let owner = user.owner.clone();
        self.register_user(entry, &owner, user.subject.as_ref());
        self.sso_users.insert(entry, user);
        if put.code.server == ServerId::ALL {
            applied(self.sso_servers(entry, &owner, rules, put.grant, put.parts)?)?;
        }
        let fields = Vec::from([
            ("issuer", put.assertion.provider.0.clone()),
            ("subject", put.subject.id),
            ("client", put.code.client_name.clone()),
        ]);
        self.begin_sign_in(entry, put.code, put.grant, put.terms)?;
        self.senders.insert_asserted(entry, id, put.key, put.assertion);
        let event = AdminEvent {
            actor: GATEWAY_ACTOR,
            action: AdminAction::SignIn,
            target: &text::sign_in(&id),
            name: &owner,
        };
        Ok(self.described_record(entry, event, &(Vec::new(), fields)))
    }
}
