//! Upstream OAuth connections, and the lease that lets one node at a time refresh their tokens.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use crate::apply_helpers::{CommandStepResult, DONE, applied, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{
    Connector, CredentialId, CredentialPut, CredentialVersion, Micros, RELEASE_2_0, ServerId,
    SignInEnd,
};
use crate::dispatch::oauth::{GATEWAY_ACTOR, OAuthTables};
use crate::effects::{CommandResult, Rejection};
use crate::rows::oauth::{OAuthRow, PROVIDER_TOKENS, RenewalLease, client_secret, server_tokens};
use crate::rows::{Credential, Row};
use crate::{State, limits};

impl OAuthTables {
    pub(crate) fn insert_connector(&mut self, connector: Connector) -> OAuthRow {
        let server = connector.server;
        self.connectors.insert(server, connector);
        OAuthRow::Connector(server)
    }

    pub(crate) fn insert_lease(&mut self, lease: RenewalLease) -> OAuthRow {
        self.leases.insert(lease.credential, lease);
        OAuthRow::Lease(lease.credential)
    }
}

impl State {
    /// A server's upstream OAuth configuration, if it has one.
    #[must_use]
    pub fn connector(&self, server: &ServerId) -> Option<&Connector> {
        self.oauth.connectors.get(server)
    }

    pub fn connectors(&self) -> impl Iterator<Item = &Connector> {
        self.oauth.connectors.values()
    }

    /// The lease of the latest attempt to renew a credential's current tokens.
    #[must_use]
    pub fn lease(&self, credential: &CredentialId) -> Option<&RenewalLease> {
        self.oauth.leases.get(credential)
    }

    /// The credential, if it is still at this version.
    #[must_use]
    pub fn credential_at(&self, of: CredentialVersion) -> Option<&Credential> {
        self.credentials.get(&of.id).filter(|one| one.version == of.version)
    }

    pub(crate) fn connector_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        connector: Connector,
        credentials: Vec<CredentialPut>,
    ) -> CommandStepResult {
        within("url", connector.url.len(), limits::URL_BYTES)?;
        within("settings", connector.settings.len(), limits::OAUTH_TEXT_BYTES)?;
        let server = connector.server;
        let stored = self.server(&server).ok_or(CommandResult::NotFound)?;
        let name = stored.name.clone();
        // Validate everything first, so that a rejected command leaves the old connection intact.
        let is_exposed = stored.upstream.url() == Some(&connector.url)
            && stored.upstream.exposes_credentials(true)
            && stored.upstream.plain_http().is_none();
        if is_exposed && self.version() >= RELEASE_2_0 {
            return Err(Rejection::PlainHttp.into());
        }
        credentials.iter().try_for_each(|put| self.check_sealed(put))?;
        let bytes = credentials.iter().map(|put| put.sealed.len()).sum();
        self.check_credential_room(&server_tokens(&server), credentials.len(), bytes)?;
        let old = self.connector_fields(&server);
        let is_same = self.connector(&server).is_some_and(|old| old.id == connector.id);
        self.forget_tokens(entry, server, |one| !is_same || one.owner.is_none());
        entry.touch(Row::OAuth(self.oauth.insert_connector(connector)));
        self.void_requests_at(entry, server, None);
        for put in credentials {
            self.credential_put(entry, put);
        }
        let target = text::server(&server);
        let fields = (old, self.connector_fields(&server));
        let event =
            AdminEvent { actor, action: AdminAction::OAuthConnect, target: &target, name: &name };
        Ok(self.described_record(entry, event, &fields))
    }

    pub(crate) fn connector_remove(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        server: ServerId,
    ) -> CommandResult {
        let fields = (self.connector_fields(&server), Vec::new());
        if self.oauth.connectors.remove(&server).is_none() {
            return CommandResult::NotFound;
        }
        entry.touch(Row::OAuth(OAuthRow::Connector(server)));
        self.forget_tokens(entry, server, |_| true);
        let name = self.server(&server).map(|server| server.name.clone()).unwrap_or_default();
        let event = AdminEvent {
            actor,
            action: AdminAction::OAuthDisconnect,
            target: &text::server(&server),
            name: &name,
        };
        self.described_record(entry, event, &fields)
    }

    /// Removes a server's tokens and client secret. The connector's audit record covers all of
    /// them.
    fn forget_tokens(
        &mut self,
        entry: &mut Entry,
        server: ServerId,
        goes: impl Fn(&Credential) -> bool,
    ) {
        let names = [server_tokens(&server), client_secret(&server)];
        let gone =
            names.iter().flat_map(|name| self.credentials_named(name)).filter(|one| goes(one));
        for id in gone.map(|one| one.id).collect::<Vec<_>>() {
            self.credentials.remove(&id);
            self.forget_lease(entry, id);
            entry.touch(Row::Credential(id));
        }
    }

    pub(crate) fn connect(
        &mut self,
        entry: &mut Entry,
        server: ServerId,
        connector: [u8; 16],
        tokens: CredentialPut,
    ) -> CommandStepResult {
        if self.connector(&server).is_none_or(|now| now.id != connector) {
            return Err(CommandResult::NotFound);
        }
        let sso_user = tokens.owner.as_ref().and_then(|owner| self.sso_user(owner));
        self.check_unbarred(sso_user.ok_or(CommandResult::NotFound)?, &server)?;
        self.void_requests_at(entry, server, tokens.owner.as_deref());
        Ok(self.credential_put(entry, tokens))
    }

    /// The result's revision is the lease's number.
    pub(crate) fn lease_put(
        &mut self,
        entry: &mut Entry,
        of: CredentialVersion,
    ) -> CommandStepResult {
        self.credential_at(of).ok_or(CommandResult::NotFound)?;
        let old = self.lease(&of.id);
        let revision = old.map_or(0, |old| old.number);
        if old.is_some_and(|old| entry.t < old.until) {
            return Err(CommandResult::Conflict { revision });
        }
        let lease = RenewalLease {
            credential: of.id,
            number: revision.saturating_add(1),
            until: Micros(entry.t.0.saturating_add(limits::LEASE_US)),
            failed: false,
        };
        entry.touch(Row::OAuth(self.oauth.insert_lease(lease)));
        Ok(CommandResult::Put { revision: lease.number, changed: true })
    }

    pub(crate) fn forget_lease(&mut self, entry: &mut Entry, credential: CredentialId) {
        if self.oauth.leases.remove(&credential).is_some() {
            entry.touch(Row::OAuth(OAuthRow::Lease(credential)));
        }
    }

    pub(crate) fn renewed(
        &mut self,
        entry: &mut Entry,
        tokens: CredentialPut,
        groups: Option<Vec<String>>,
    ) -> CommandStepResult {
        let owner = tokens.owner.clone();
        let stored = applied(self.credential_put(entry, tokens))?;
        if let Some((owner, groups)) = owner.zip(groups) {
            self.sso_user_confirm(entry, &owner, groups);
        }
        Ok(stored)
    }

    pub(crate) fn renewal_failed(
        &mut self,
        entry: &mut Entry,
        of: CredentialVersion,
        number: u64,
        unanswered: bool,
    ) -> CommandStepResult {
        // A node that reports late must not end the lease of the next one.
        let lease = self.credential_at(of).and_then(|_| self.lease(&of.id));
        let lease = lease.filter(|lease| lease.number == number && !lease.failed);
        let mut lease = *lease.ok_or(CommandResult::NotFound)?;
        let doublings = u32::try_from(number.saturating_sub(1)).unwrap_or(u32::MAX);
        let pause = limits::RENEWAL_PAUSE_US.saturating_mul(2_u64.saturating_pow(doublings));
        let until = Micros(entry.t.0.saturating_add(pause.min(limits::RENEWAL_PAUSE_US_MAX)));
        lease.until = if unanswered { until.max(lease.until) } else { until };
        lease.failed = true;
        entry.touch(Row::OAuth(self.oauth.insert_lease(lease)));
        Ok(DONE)
    }

    /// Removes tokens that their issuer no longer accepts. If they are the identity provider's, all
    /// sign-ins of the user end too.
    pub(crate) fn signed_out(
        &mut self,
        entry: &mut Entry,
        of: CredentialVersion,
    ) -> CommandStepResult {
        let Credential { name, owner, .. } =
            self.credential_at(of).ok_or(CommandResult::NotFound)?.clone();
        let sso_user = owner.as_ref().and_then(|owner| self.sso_user(owner));
        if let Some(sso_user) = sso_user
            && name == PROVIDER_TOKENS
        {
            for grant in sso_user.grants.clone().into_values() {
                self.end_sign_ins(entry, GATEWAY_ACTOR, grant, SignInEnd::Closed);
            }
        }
        Ok(self.credential_remove(entry, GATEWAY_ACTOR, &name, owner.as_deref()))
    }
}
