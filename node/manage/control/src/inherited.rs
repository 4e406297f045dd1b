//! Lists what stored objects still have from the defaults of an earlier release. `doctor`,
//! `status`, `plan`, `export` and the objects' own pages all show this list.

use tollbook_api::Diagnosis;
use tollbook_state::command::{ReachOrigin, StdioReach, TeamReach, Upstream};
use tollbook_state::{GATEWAY_ACTOR, Grant, Server, State};
use tollbook_upstream::stdio::has_separate_homes;

use crate::literal_keys;

/// The name of the check. Its findings are warnings in `status`, and errors in `doctor`.
pub(crate) const CHECK: &str = "upgrade";

/// A cluster can have very many grants.
const GRANTS_NAMED_MAX: usize = 20;

/// Something that an object may do only because it did before the upgrade.
#[derive(Debug)]
pub struct InheritedReach {
    /// The object, as in ``server `shop` ``.
    object: String,
    /// Its place in configuration files.
    path: String,
    /// The rest of a sentence that begins with the object.
    effect: &'static str,
    /// How to do without it.
    narrowing: &'static str,
    /// The same for configuration files, if it differs.
    narrowing_in_files: Option<&'static str>,
    /// The command that states it.
    command: String,
    /// The line that states it in configuration files.
    line: String,
}

impl InheritedReach {
    /// For an operator who uses commands.
    #[must_use]
    pub fn finding(&self) -> String {
        let Self { object, effect, narrowing, command, .. } = self;
        format!(
            "{object} {effect}, as before the upgrade; {narrowing}, or confirm it with `{command}`"
        )
    }

    /// For an operator who uses configuration files.
    #[must_use]
    pub fn file_warning(&self) -> String {
        let Self { object, path, effect, line, .. } = self;
        let narrowing = self.narrowing_in_files.unwrap_or(self.narrowing);
        format!(
            "{object} {effect}, as before the upgrade; {narrowing}, or add `{line}` under `{path}`"
        )
    }
}

/// What a server with this name and definition has inherited.
#[must_use]
pub fn of_server(name: &str, upstream: &Upstream) -> Vec<InheritedReach> {
    let mut all = Vec::new();
    if upstream.plain_http() == Some(ReachOrigin::Inherited) {
        all.push(InheritedReach {
            object: format!("server `{name}`"),
            path: format!("servers.{name}"),
            effect: "gets its credentials over plain HTTP",
            narrowing: "give it an `https` URL",
            narrowing_in_files: None,
            command: format!("tollbook server set {name} --plain-http"),
            line: "plain_http: true".to_owned(),
        });
    }
    let is_inherited = |reach: &StdioReach| {
        upstream.stdio().and_then(|stdio| stdio.reach(*reach)) == Some(ReachOrigin::Inherited)
            && (*reach != StdioReach::SharedHome || !has_separate_homes(upstream))
    };
    let of_sandbox = [StdioReach::AnyFile, StdioReach::AnyHost, StdioReach::SharedHome];
    all.extend(of_sandbox.into_iter().filter(is_inherited).map(|it| of_stdio_server(name, it)));
    all
}

fn of_stdio_server(name: &str, reach: StdioReach) -> InheritedReach {
    let [effect, narrowing, narrowing_in_files, flag, line] = match reach {
        StdioReach::AnyFile => [
            "can read every file of the node's Unix user",
            "limit it with `--read DIR` or `--read none`",
            "limit it with `reads: [DIR]` or `reads: none`",
            "--read any",
            "reads: any",
        ],
        StdioReach::AnyHost => [
            "can reach the whole network, with this machine's other services",
            "limit it with `--network HOST`, `none` or `observe`",
            "limit it with `network: [HOST]` or `network: none`",
            "--network any",
            "network: any",
        ],
        StdioReach::SharedHome => [
            "has one home for all users",
            "give each user an empty one with `--home-per-user`",
            "give each user an empty one with `home_per_user: true`",
            "--shared-home",
            "shared_home: true",
        ],
    };
    InheritedReach {
        object: format!("server `{name}`"),
        path: format!("servers.{name}.sandbox"),
        effect,
        narrowing,
        narrowing_in_files: Some(narrowing_in_files),
        command: format!("tollbook server set {name} {flag}"),
        line: line.to_owned(),
    }
}

/// What a grant has inherited.
#[must_use]
pub fn of_grant(grant: &Grant) -> Option<InheritedReach> {
    let name = &grant.label;
    (grant.isolation() == Some(ReachOrigin::Inherited)).then(|| InheritedReach {
        object: format!("grant `{name}`"),
        path: format!("grants.{name}"),
        effect: "has no user, and so shares its data labels with no other grant",
        narrowing: "replace it with a grant for a user",
        narrowing_in_files: None,
        command: format!("tollbook grant set {name} --isolated"),
        line: "isolated: true".to_owned(),
    })
}

/// What a team with this name and reach has inherited.
#[must_use]
pub fn of_team(name: &str, reach: TeamReach) -> Vec<InheritedReach> {
    let mut all = Vec::new();
    if reach.has_all_users {
        all.push(InheritedReach {
            object: format!("team `{name}`"),
            path: "sso.team_groups".to_owned(),
            effect: "reaches every user with its SSO rules",
            narrowing: "list its groups under `team_groups` in the central SSO rules",
            narrowing_in_files: None,
            command: format!(r#""team_groups": {{"{name}": ["*"]}}"#),
            line: format!(r#"{name}: ["*"]"#),
        });
    }
    if reach.is_capture_inherited {
        let capture = reach.capture.name();
        all.push(InheritedReach {
            object: format!("team `{name}`"),
            path: format!("teams.{name}"),
            effect: "captures less than the cluster's setting",
            narrowing: "set its `capture` to `cluster`",
            narrowing_in_files: None,
            command: format!("tollbook team add {name} --capture {capture}"),
            line: format!("capture: {capture}"),
        });
    }
    if reach.approves_guardrails == Some(ReachOrigin::Inherited) {
        all.push(InheritedReach {
            object: format!("team `{name}`"),
            path: format!("teams.{name}"),
            effect: "approves what central guardrails ask",
            narrowing: "set its `approves_guardrails` to `false`",
            narrowing_in_files: None,
            command: format!("tollbook team add {name} --approves-guardrails true"),
            line: "approves_guardrails: true".to_owned(),
        });
    }
    all
}

pub(crate) fn check(state: &State) -> Vec<Diagnosis> {
    let reach = state.servers.iter().flat_map(|server| of_server(&server.name, &server.upstream));
    let reach = reach
        .chain(state.teams.iter().flat_map(|(it, _)| of_team(it, state.access.team_reach(it))));
    let mut messages = Vec::from_iter(reach.map(|reach| reach.finding()));
    let mut of_grants = state.grants.after_label("").filter_map(of_grant);
    messages.extend(of_grants.by_ref().take(GRANTS_NAMED_MAX).map(|reach| reach.finding()));
    let more = of_grants.count();
    if more > 0 {
        messages.push(format!("{more} more grants have no user; `tollbook export` names them"));
    }
    messages.extend(state.roles_with_seen_tokens().map(|role| {
        format!(
            "the token of `{0}` is from before two-person approval covered everything, so the \
             administrator who assigned the role may have it; have `{0}` run `tollbook role rotate \
             {0}`",
            role.user
        )
    }));
    messages.extend(state.servers.iter().flat_map(unmoved_keys));
    // The gateway stores no other credentials under a name that servers can use.
    let moved =
        state.credentials.iter().filter(|it| it.actor == GATEWAY_ACTOR && !it.is_internal());
    messages.extend(moved.map(|credential| {
        format!(
            "credential `{0}` was plain text in a server's definition, so readers, earlier \
             backups and the nodes' older files have it; issue a new key, and store it with \
             `tollbook credential set {0}`",
            credential.name
        )
    }));
    messages.into_iter().map(|message| Diagnosis::warning(CHECK, message)).collect()
}

fn unmoved_keys(server: &Server) -> impl Iterator<Item = String> {
    let (_, fields) = literal_keys::hidden(&server.upstream);
    fields.into_iter().map(|field| {
        format!(
            "`{}` of server `{}` still has a key as plain text; unseal the nodes, or {}",
            field.path().join("."),
            server.name,
            field.advice()
        )
    })
}
