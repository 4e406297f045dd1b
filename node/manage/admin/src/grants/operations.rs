//! Operations on grants.

use std::time::Duration;

use tollbook_api::GrantBinding;
use tollbook_gate::sender::{canonical_identity, parse_network};
use tollbook_gate::token::{Token, TokenClass};
use tollbook_identity::tickets::TicketPurpose;
use tollbook_state::command::{AccessCommand, GrantOption, TokenHash};
use tollbook_state::command::{
    Command, ConsoleCommand, GrantId, GrantPut, Micros, SenderBinding, SenderCommand, ServerId,
    TicketHolder,
};
use tollbook_state::{Grant, State, limits};

use crate::change::checks;
use crate::issuers::operations::placeholder;
use crate::web::problem::{AccessRefusal, AdminApiError};

const LINK_FOR: Duration = Duration::from_hours(72);

/// The settings of a new grant. Its server and policy may be added by the same change set.
pub(crate) struct GrantTerms<'a> {
    pub(crate) name: &'a str,
    pub(crate) server: ServerId,
    pub(crate) policy: Option<&'a str>,
    pub(crate) owner: Option<&'a str>,
    pub(crate) expires: Micros,
    pub(crate) issuer: Option<&'a str>,
}

/// Builds the command that creates a grant, and generates the grant's token. Of the token of a
/// grant for an issuer, only the ID is used.
pub(crate) fn create(
    state: &State,
    actor: &str,
    terms: &GrantTerms<'_>,
) -> Result<(Command, Token), AdminApiError> {
    checks::name("grant", terms.name)?;
    checks::user(state, terms.owner)?;
    terms.owner.map_or(Ok(()), |owner| checks::not_offboarded(state, owner))?;
    let token = Token::generate(TokenClass::Grant).map_err(|_| AdminApiError::Random)?;
    let placeholder = terms.issuer.map(placeholder);
    let put = GrantPut {
        actor: actor.to_owned(),
        grant: GrantId(token.id()),
        label: terms.name.to_owned(),
        owner: terms.owner.map(str::to_owned),
        server: terms.server,
        policy: terms.policy.map(str::to_owned),
        token: placeholder.transpose()?.unwrap_or_else(|| token.hash()),
        not_before: None,
        expires: Some(terms.expires),
        expected: 0,
    };
    let command = match terms.issuer {
        Some(issuer) => {
            let put = GrantPut { token: TokenHash::NONE_FOR_ISSUER, ..put };
            Command::GrantPutWith(Box::new(put), vec![GrantOption::Issuer(issuer.to_owned())])
        }
        None => Command::GrantPut(put),
    };
    Ok((command, token))
}

/// A token acts with its owner's credentials and groups, so a team never sees it. Returns how the
/// owner gets it instead; `None` if the caller may see it.
pub(crate) fn collection(
    team: Option<&str>,
    owner: Option<&str>,
    sso_url: Option<&str>,
) -> Result<Option<String>, AdminApiError> {
    let Some(owner) = team.and(owner) else {
        return Ok(None);
    };
    let url = sso_url.ok_or(AdminApiError::TeamNeedsSso)?.trim_end_matches('/');
    Ok(Some(format!("only `{owner}` can get the token, by signing in at {url}/me/")))
}

/// Changes a grant and keeps its tokens.
pub(crate) fn update(actor: &str, grant: &Grant, change: impl FnOnce(&mut GrantPut)) -> Command {
    let mut put = GrantPut {
        actor: actor.to_owned(),
        grant: grant.id,
        label: grant.label.clone(),
        owner: grant.owner.clone(),
        server: grant.server,
        policy: grant.policy.clone(),
        token: grant.token,
        not_before: grant.not_before,
        expires: grant.expires,
        expected: grant.revision,
    };
    change(&mut put);
    Command::GrantPut(put)
}

/// Builds the command that states or withdraws that a grant, given with its user, stands alone.
pub(crate) fn isolate(
    actor: &str,
    holder: (GrantId, Option<&str>),
    is_isolated: bool,
) -> Result<Command, AdminApiError> {
    let (grant, owner) = holder;
    if is_isolated && owner.is_some() {
        return Err(AccessRefusal::IsolatedWithUser.into());
    }
    Ok(AccessCommand::Isolate { actor: actor.to_owned(), grant, is_isolated }.into())
}

/// Rejects a binding without conditions, whose grant would work from anywhere.
pub(crate) fn check_binds(binding: Option<&GrantBinding>) -> Result<(), AdminApiError> {
    if binding == Some(&GrantBinding::default()) {
        return Err(AdminApiError::BindingEmpty);
    }
    Ok(())
}

/// Builds the command that sets a grant's binding; `None` if the binding is unchanged.
pub(crate) fn bind(
    state: &State,
    actor: &str,
    grant: GrantId,
    wanted: Option<&GrantBinding>,
) -> Result<Option<Command>, AdminApiError> {
    let wanted = wanted.cloned().unwrap_or_default();
    let certificate = wanted.certificate.map(|text| {
        let identity = canonical_identity(&text).filter(|it| it.len() <= limits::SUBJECT_BYTES);
        identity.ok_or_else(|| AdminApiError::BindingCertificate(checks::shortened(&text)))
    });
    let networks = wanted.networks.iter().map(|text| {
        let network = parse_network(text).map(|network| network.to_string());
        network.ok_or_else(|| AdminApiError::BindingNetwork(checks::shortened(text)))
    });
    let binding = SenderBinding {
        certificate: certificate.transpose()?,
        networks: networks.collect::<Result<_, _>>()?,
    };
    if state.senders.binding(&grant).cloned().unwrap_or_default() == binding {
        return Ok(None);
    }
    let actor = actor.to_owned();
    Ok(Some(SenderCommand::Bind { actor, grant, binding }.into()))
}

/// A one-time link for collecting a grant's token: its command, and its path on the SSO listener.
pub(crate) fn link(grant: GrantId, now: Micros) -> (Command, String) {
    let (code, ticket) = TicketPurpose::Access("").draw(TicketHolder::Grant(grant), now, LINK_FOR);
    let command = ConsoleCommand::TicketPut(ticket).into();
    (command, format!("/me/#code={code}"))
}

/// Finds a grant by ID, or else the active grant with that name, or else the newest that had it.
pub(crate) fn find<'s>(state: &'s State, text: &str) -> Result<&'s Grant, AdminApiError> {
    let id = text.as_bytes().try_into().ok().map(GrantId);
    let newest = || state.grants.labelled(text).max_by_key(|grant| grant.created);
    let found = id.and_then(|id| state.grants.get(&id));
    let found = found.or_else(|| state.grants.by_label(text)).or_else(newest);
    found.ok_or_else(|| unknown(text.to_owned()))
}

/// A grant whose token and servers can still be changed, and its revision.
pub(crate) fn with_token(state: &State, name: &str) -> Result<(Grant, u64), AdminApiError> {
    let (grant, revision) = unrevoked(state, name)?;
    if grant.is_part() {
        return Err(AdminApiError::GrantIsPart(grant.label));
    }
    Ok((grant, revision))
}

/// Rejects giving a token to a grant for an issuer.
pub(crate) fn check_gets_token(issuer: Option<&str>) -> Result<(), AdminApiError> {
    let why = "a grant for a trusted issuer has no token to rotate or collect; its callers send \
               the issuer's JWTs";
    issuer.map_or(Ok(()), |_| Err(AdminApiError::Issuer(why.to_owned())))
}

/// A grant, or a part of one, that can still be changed, and its revision.
pub(crate) fn unrevoked(state: &State, name: &str) -> Result<(Grant, u64), AdminApiError> {
    let grant = find(state, name)?;
    if grant.revoked_at.is_some() {
        let name = name.to_owned();
        return Err(AdminApiError::GrantRevoked { name });
    }
    // An SSO grant must not get a token of its own, which would outlast the user's account.
    if grant.is_of_sign_ins() {
        return Err(AdminApiError::GrantOfSignIns);
    }
    Ok((grant.clone(), grant.revision))
}

pub(crate) fn unknown(name: String) -> AdminApiError {
    AdminApiError::GrantUnknown { name }
}
