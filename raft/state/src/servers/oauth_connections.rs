//! Upstream OAuth connections, and the lease that lets one node at a time refresh their tokens.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use crate::apply_helpers::{CommandStepResult, DONE, applied, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe::{DescribedFields, redact};
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{
    Connector, CredentialId, CredentialPut, CredentialVersion, Micros, RELEASE_2_0, ServerId,
    SignInEnd,
};
use crate::dispatch::oauth::GATEWAY_ACTOR;
use crate::effects::{CommandResult, Rejection};
use crate::rows::encoding::raw_key;
use crate::rows::oauth::{PROVIDER_TOKENS, RenewalLease, client_secret, server_tokens};
use crate::rows::{Credential, Rows, row, table};
use crate::servers::credentials::CredentialTables;
use crate::topics::Topic;
use crate::{State, limits};

/// How the gateway gets OAuth tokens for servers, and who is renewing them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConnectorTables {
    rows: Rows<row::Connector>,
    leases: Rows<row::Lease>,
}

table! {
    Connector: ServerId => Connector, in connectors.rows;
    key: b"N" + raw_key;
    codec: value(|connector| connector.server);
    kind: Connector;
    archive: Private(|_| None);
    topics: |_, id, changed| changed.insert(Topic::Server(*id));
}

table! {
    Lease: CredentialId => RenewalLease, in connectors.leases;
    key: b"L" + raw_key;
    codec: value(|lease| lease.credential);
    kind: Session;
    archive: Elsewhere;
}

impl ConnectorTables {
    pub(crate) fn share(&mut self, from: &Self, server: ServerId) {
        self.rows.share(&from.rows, &server);
    }

    pub(crate) fn fields(&self, server: &ServerId) -> DescribedFields {
        self.get(server).map_or_else(DescribedFields::new, |connector| {
            let accounts = if connector.each_owner { "per_user" } else { "shared" };
            Vec::from([
                ("url", redact::url(&connector.url)),
                ("accounts", accounts.into()),
                ("settings", redact::oauth_settings(&connector.settings)),
            ])
        })
    }

    /// A server's upstream OAuth configuration, if it has one.
    #[must_use]
    pub fn get(&self, server: &ServerId) -> Option<&Connector> {
        self.rows.get(server)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Connector> {
        self.rows.values()
    }

    /// The lease of the latest attempt to renew a credential's current tokens.
    #[must_use]
    pub fn lease(&self, credential: &CredentialId) -> Option<&RenewalLease> {
        self.leases.get(credential)
    }

    pub(crate) fn forget_lease(&mut self, entry: &mut Entry, credential: CredentialId) {
        self.leases.remove(entry, &credential);
    }
}

impl CredentialTables {
    /// The credential, if it is still at this version.
    #[must_use]
    pub fn at_version(&self, of: CredentialVersion) -> Option<&Credential> {
        self.get(&of.id).filter(|one| one.version == of.version)
    }
}

impl State {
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
        let stored = self.servers.get(&server).ok_or(CommandResult::NotFound)?;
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
        let old = self.connectors.fields(&server);
        let is_same = self.connectors.get(&server).is_some_and(|old| old.id == connector.id);
        self.forget_tokens(entry, server, |one| !is_same || one.owner.is_none());
        self.connectors.rows.insert(entry, server, connector);
        self.void_requests_at(entry, server, None);
        for put in credentials {
            self.credential_put(entry, put);
        }
        let target = text::server(&server);
        let fields = (old, self.connectors.fields(&server));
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
        let fields = (self.connectors.fields(&server), Vec::new());
        if self.connectors.rows.remove(entry, &server).is_none() {
            return CommandResult::NotFound;
        }
        self.forget_tokens(entry, server, |_| true);
        let name = self.servers.get(&server).map(|server| server.name.clone()).unwrap_or_default();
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
            names.iter().flat_map(|name| self.credentials.named(name)).filter(|one| goes(one));
        for id in gone.map(|one| one.id).collect::<Vec<_>>() {
            self.credentials.remove(entry, &id);
            self.connectors.forget_lease(entry, id);
        }
    }

    pub(crate) fn store_user_tokens(
        &mut self,
        entry: &mut Entry,
        server: ServerId,
        connector: [u8; 16],
        tokens: CredentialPut,
    ) -> CommandStepResult {
        if self.connectors.get(&server).is_none_or(|now| now.id != connector) {
            return Err(CommandResult::NotFound);
        }
        let sso_user = tokens.owner.as_ref().and_then(|owner| self.sso_user(owner));
        self.check_not_blocked(sso_user.ok_or(CommandResult::NotFound)?, &server)?;
        self.void_requests_at(entry, server, tokens.owner.as_deref());
        Ok(self.credential_put(entry, tokens))
    }

    /// The result's revision is the lease's number.
    pub(crate) fn lease_put(
        &mut self,
        entry: &mut Entry,
        of: CredentialVersion,
    ) -> CommandStepResult {
        self.credentials.at_version(of).ok_or(CommandResult::NotFound)?;
        let old = self.connectors.lease(&of.id);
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
        self.connectors.leases.insert(entry, of.id, lease);
        Ok(CommandResult::Put { revision: lease.number, changed: true })
    }

    pub(crate) fn store_renewed_tokens(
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
        let lease = self.credentials.at_version(of).and_then(|_| self.connectors.lease(&of.id));
        let lease = lease.filter(|lease| lease.number == number && !lease.failed);
        let mut lease = *lease.ok_or(CommandResult::NotFound)?;
        let doublings = u32::try_from(number.saturating_sub(1)).unwrap_or(u32::MAX);
        let pause = limits::RENEWAL_PAUSE_US.saturating_mul(2_u64.saturating_pow(doublings));
        let until = Micros(entry.t.0.saturating_add(pause.min(limits::RENEWAL_PAUSE_US_MAX)));
        lease.until = if unanswered { until.max(lease.until) } else { until };
        lease.failed = true;
        self.connectors.leases.insert(entry, of.id, lease);
        Ok(DONE)
    }

    /// Removes tokens that their issuer no longer accepts. If they are the identity provider's, all
    /// sign-ins of the user end too.
    pub(crate) fn remove_rejected_tokens(
        &mut self,
        entry: &mut Entry,
        of: CredentialVersion,
    ) -> CommandStepResult {
        let Credential { name, owner, .. } =
            self.credentials.at_version(of).ok_or(CommandResult::NotFound)?.clone();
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
