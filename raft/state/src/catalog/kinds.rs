//! Finds the rules of each kind of object.

use tollbook_audit::actions::ObjectKind;

use super::rules::KindRules;
use super::{
    approvals, audit_log, checks, cluster, credentials, destinations, grants, issuers, locks,
    policies, reviews, roles, scim, servers, sets, settings, sso, teams, tools, users,
};

pub(crate) const fn rules_of(kind: ObjectKind) -> KindRules {
    match kind {
        ObjectKind::Capture => settings::CAPTURE,
        ObjectKind::Check => checks::CHECK,
        ObjectKind::Cluster => cluster::CLUSTER,
        ObjectKind::Configuration => approvals::CONFIGURATION,
        ObjectKind::Confirmation => approvals::CONFIRMATION,
        ObjectKind::Credential => credentials::CREDENTIAL,
        ObjectKind::Destination => destinations::DESTINATION,
        ObjectKind::Endpoint => grants::ENDPOINT,
        ObjectKind::Grant => grants::GRANT,
        ObjectKind::Guardrails => teams::GUARDRAILS,
        ObjectKind::Hold => audit_log::HOLD,
        ObjectKind::Issuer => issuers::ISSUER,
        ObjectKind::Label => users::LABEL,
        ObjectKind::Lock => locks::LOCK,
        ObjectKind::Mark => sets::MARK,
        ObjectKind::OAuth => servers::OAUTH,
        ObjectKind::Pinning => servers::PINNING,
        ObjectKind::Policy => policies::POLICY,
        ObjectKind::Process => servers::PROCESS,
        ObjectKind::Proposal => approvals::PROPOSAL,
        ObjectKind::Retention => settings::RETENTION,
        ObjectKind::Review => reviews::REVIEW,
        ObjectKind::Role => roles::ROLE,
        ObjectKind::Scim => scim::SCIM,
        ObjectKind::Server => servers::SERVER,
        ObjectKind::Set => sets::SET,
        ObjectKind::Shadow => policies::SHADOW,
        ObjectKind::SignIn => sso::SIGN_IN,
        ObjectKind::SsoRules => sso::SSO_RULES,
        ObjectKind::Suspension => scim::SUSPENSION,
        ObjectKind::Team => teams::TEAM,
        ObjectKind::TeamObject => teams::TEAM_OBJECT,
        ObjectKind::Tool => tools::TOOL,
        ObjectKind::TwoPerson => approvals::TWO_PERSON,
        ObjectKind::User => users::USER,
    }
}

/// Every kind, beginning with those whose order a release has fixed.
pub(crate) fn all_in_order(released: &[ObjectKind]) -> impl Iterator<Item = ObjectKind> {
    let others = ObjectKind::ALL.iter().filter(|kind| !released.contains(kind));
    released.iter().chain(others).copied()
}
