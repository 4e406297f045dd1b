//! The commands that recreate each kind of object in a new cluster.

use std::borrow::Cow;
use std::collections::BTreeSet;

use tollbook_state::command::{
    AdminCommand, Command, ConsoleCommand, ExportCommand, GrantId, GrantPut, GrantRotate,
    LockCommand, Micros, NewPart, OAuthCommand, PartCommand, PolicyPut, ScopedRole, ServerPut,
    ShadowCommand, ToolCommand, UserCommand,
};
use tollbook_state::command::{GrantOption, TokenHash};
use tollbook_state::{Counter, Grant, State, limits};

use super::ACTOR;

pub(super) fn server(server: &tollbook_state::Server) -> Command {
    Command::ServerPut(ServerPut {
        actor: ACTOR.to_owned(),
        server: server.id,
        name: server.name.clone(),
        upstream: server.upstream.clone(),
        expected: 0,
    })
}

pub(super) fn software(state: &State) -> Vec<Command> {
    let histories = state.software.histories().cloned().map(Box::new);
    histories.map(Command::SoftwareRestore).collect()
}

pub(super) fn policy(policy: &tollbook_state::Policy) -> Command {
    Command::PolicyPut(PolicyPut {
        actor: ACTOR.to_owned(),
        name: policy.name.clone(),
        digest: policy.digest,
        text: policy.text.clone(),
        rules: policy.rules.clone(),
        limits: policy.limits.clone(),
        expected: Some(0),
    })
}

pub(super) fn shadow(shadow: &tollbook_state::ShadowPolicy) -> Command {
    Command::from(ShadowCommand::Put {
        actor: ACTOR.to_owned(),
        name: shadow.name.clone(),
        digest: shadow.digest,
        text: shadow.text.clone(),
    })
}

/// Restores a grant. If two tokens are valid, this uses the older one, and [`turn`] adds the newer.
pub(super) fn grant(grant: &Grant, now: Micros) -> Command {
    let put = GrantPut {
        actor: ACTOR.to_owned(),
        grant: grant.id,
        label: grant.label.clone(),
        owner: grant.owner.clone(),
        server: grant.server,
        policy: grant.policy.clone(),
        token: grant.former_at(now).unwrap_or(grant.token),
        not_before: grant.not_before,
        expires: grant.expires,
        expected: 0,
    };
    match grant.issuer() {
        Some(issuer) => {
            let put = GrantPut { token: TokenHash::NONE_FOR_ISSUER, ..put };
            let mut options = vec![GrantOption::Issuer(issuer.to_owned())];
            options.extend(grant.isolation().map(GrantOption::Isolated));
            Command::GrantPutWith(Box::new(put), options)
        }
        None => Command::GrantPutWith(Box::new(put), grant.options.clone()),
    }
}

/// A grant's own server comes first, so that its default prefix is free for another.
pub(super) fn parts(state: &State, grant: &Grant) -> Vec<Command> {
    let mut parts: Vec<_> = state.parts_of(grant).collect();
    parts.sort_by_key(|(_, part)| part.is_part());
    let add = |(prefix, part): (Cow<'_, str>, &Grant)| PartCommand::Add {
        actor: ACTOR.to_owned(),
        grant: grant.id,
        owner: grant.owner.clone(),
        part: NewPart { id: part.id, server: part.server, policy: part.policy.clone() },
        prefix: prefix.into(),
    };
    parts.into_iter().map(add).map(Command::from).collect()
}

/// Repeats a grant's last rotation, if the previous token is still valid.
pub(super) fn turn(grant: &Grant, now: Micros) -> Option<Command> {
    let former = grant.former.filter(|former| now < former.until)?;
    Some(Command::GrantRotate(GrantRotate {
        actor: ACTOR.to_owned(),
        grant: grant.id,
        token: grant.token,
        overlap_until: former.until,
        expected: None,
    }))
}

pub(super) fn quotas(counters: &[Counter]) -> Vec<Command> {
    let puts = counters.chunks(limits::COUNTERS_PUT);
    let puts = puts.map(|counters| Command::CountersPut {
        actor: ACTOR.to_owned(),
        counters: counters.to_vec(),
    });
    puts.collect()
}

pub(super) fn connectors(state: &State) -> Vec<Command> {
    let puts = state.connectors.iter().map(|connector| OAuthCommand::ConnectorPut {
        actor: ACTOR.to_owned(),
        connector: connector.clone(),
        credentials: Vec::new(),
    });
    puts.map(Command::from).collect()
}

pub(super) fn sign_in_rules(state: &State) -> Vec<Command> {
    let put = state
        .sso_rules
        .get()
        .map(|rules| OAuthCommand::RulesPut { actor: ACTOR.to_owned(), text: rules.text.clone() });
    put.into_iter().map(Command::from).collect()
}

pub(super) fn users(state: &State) -> Vec<Command> {
    let users: Vec<_> = state.directory.iter().cloned().collect();
    let imports = users
        .chunks(limits::IMPORTED)
        .map(|users| UserCommand::Import { users: users.to_vec(), grants: Vec::new() });
    imports.map(Command::from).collect()
}

/// Restores SSO users, including their removal and their revoked grants. `kept` holds the restored
/// grants.
pub(super) fn sso_users(state: &State, kept: &BTreeSet<GrantId>) -> Vec<Command> {
    let sso_users = state.sso_users.iter().cloned().map(|mut sso_user| {
        sso_user.grants.retain(|_, id| kept.contains(id) || state.grants.is_revoked(id));
        OAuthCommand::SsoUserRestore(sso_user)
    });
    sso_users.map(Command::from).collect()
}

pub(super) fn inventories(state: &State) -> Vec<Command> {
    let inventories = state.servers.iter().map(|server| {
        ToolCommand::InventoryRestore(
            state.tools.inventory(server.id),
            state.tools.pins_of(server.id).cloned().collect(),
        )
    });
    let tools = state.servers.iter().flat_map(|server| state.tools.pins_of(server.id));
    let variants = tools.filter_map(|tool| state.tools.variants(tool.server, &tool.name));
    let variants = variants.cloned().map(ToolCommand::VariantsRestore);
    let pins = state.servers.iter().filter(|server| state.tools.pinned_hashes(server.id).is_some());
    let pins = pins.map(|server| AdminCommand::ToolsPin {
        actor: ACTOR.to_owned(),
        server: server.id,
        hashes: state.tools.accepted_hashes(server.id),
    });
    let commands = inventories.chain(variants).map(Command::from);
    commands.chain(pins.map(Command::from)).collect()
}

pub(super) fn sums(state: &State) -> Vec<Command> {
    let sums = state
        .labels
        .stored()
        .map(|(account, sums)| ToolCommand::SumsRestore(account.clone(), sums.to_vec()));
    sums.map(Command::from).collect()
}

/// A role from SSO comes back when its user signs in.
pub(super) fn roles(state: &State) -> Vec<Command> {
    let assigned = state.roles.iter().filter(|staff| !state.is_sso_role(&staff.user));
    let roles = assigned.map(|staff| AdminCommand::RolesAssign {
        further: state.further_roles(&staff.user).to_vec(),
        actor: ACTOR.to_owned(),
        role: ScopedRole {
            staff: staff.clone(),
            servers: state.role_servers(&staff.user).to_vec(),
        },
        replaces: None,
    });
    roles.map(Command::from).collect()
}

pub(super) fn two_person(state: &State) -> Command {
    let force = ConsoleCommand::Force {
        actor: ACTOR.to_owned(),
        setting: state.changes.two_person_mode(),
        reason: None,
    };
    force.into()
}

/// Exports begin again, with the first record of the new log.
pub(super) fn destinations(state: &State) -> Vec<Command> {
    let puts = state.destinations.iter().map(|one| ExportCommand::DestinationPut {
        actor: ACTOR.to_owned(),
        name: one.name.clone(),
        settings: one.settings.clone(),
        skips_existing: false,
    });
    puts.map(Command::from).collect()
}

pub(super) fn legal_holds(state: &State) -> Vec<Command> {
    let holds = state
        .legal_holds
        .iter()
        .map(|hold| ExportCommand::HoldPut { actor: ACTOR.to_owned(), hold: hold.clone() });
    holds.map(Command::from).collect()
}

pub(super) fn locks(state: &State, now: Micros) -> Vec<Command> {
    let locks = state.locks.active(now).map(|lock| LockCommand::Restore {
        actor: ACTOR.to_owned(),
        terms: lock.terms.clone(),
        placed: lock.placed,
    });
    locks.map(Command::from).collect()
}
