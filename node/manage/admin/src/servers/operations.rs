//! Operations on upstream servers.

use http::header::AUTHORIZATION;
use url::Url;
use uuid::Uuid;

use tollbook_api as api;
use tollbook_authoring::library::LibraryEntry;
use tollbook_control::config::StdioSettings;
use tollbook_control::literal_keys;
use tollbook_policy::placeholders;
use tollbook_state::catalog::StateChange;
use tollbook_state::command::{
    Command, OnChange, ServerId, ServerPut, StdioOption, ToolCommand, Upstream, is_plain_remote,
};
use tollbook_state::{Server, State};
use tollbook_upstream::Target;
use tollbook_upstream::routes::Route;
use tollbook_upstream::stdio::install_warning;

use super::{convert, plain_http};
use crate::change::checks;
use crate::web::problem::{AdminApiError, SecretExposure};

/// A server's new definition, and the command that stores it.
pub(crate) struct PlannedServer {
    pub(crate) command: Command,
    pub(crate) upstream: Upstream,
}

/// Adds the server with this ID, or replaces its definition. `stdio` is this node's settings.
pub(crate) fn put(
    state: &State,
    actor: &str,
    id: ServerId,
    new: api::ServerNew,
    stdio: &StdioSettings,
) -> Result<PlannedServer, AdminApiError> {
    checks::name("server", &new.name)?;
    let old = state.servers.get(&id);
    let name = new.name.clone();
    let on_change = new.on_change;
    if state.servers.by_name(&name).is_some_and(|one| one.id != id) {
        return Err(AdminApiError::ServerNameTaken { name });
    }
    let wants_plain_http = new.plain_http;
    let upstream = convert::upstream(new, old.map(|old| &old.upstream), stdio.mode)?;
    // First, because other errors may quote a part of the definition.
    let (_, fields) = literal_keys::hidden(&upstream);
    if !fields.is_empty() {
        return Err(SecretExposure::Keys(fields).into());
    }
    check_usable(state, id, &upstream, stdio)?;
    let upstream = plain_http::permitted(state, id, upstream, wants_plain_http)?;
    let put = ServerPut {
        actor: actor.to_owned(),
        server: id,
        name,
        upstream: upstream.clone(),
        expected: old.map_or(0, |old| old.revision),
    };
    let command = match on_change {
        Some(mode) => ToolCommand::ServerPut(put, mode).into(),
        None if old.is_none() && !upstream.is_hooks() => {
            ToolCommand::ServerPut(put, OnChange::Hold).into()
        }
        None => Command::ServerPut(put),
    };
    Ok(PlannedServer { command, upstream })
}

/// Rejects a definition that the gateway could not use.
fn check_usable(
    state: &State,
    id: ServerId,
    upstream: &Upstream,
    stdio: &StdioSettings,
) -> Result<(), AdminApiError> {
    if upstream.is_hooks() {
        return checks::version(state, upstream.version());
    }
    let route = Route::new(upstream).map_err(AdminApiError::ServerInvalid)?;
    if !upstream.options().is_empty() || upstream.stdio().is_some_and(|it| !it.options.is_empty()) {
        checks::version(state, upstream.version())?;
    }
    if let Route::Stdio(server) = &route {
        stdio.check(server).map_err(AdminApiError::StdioRefused)?;
    }
    if state.connectors.get(&id).is_some() {
        oauth_target(route)?;
    }
    Ok(())
}

/// The server that a command adds or changes.
pub(crate) fn put_by(command: &Command) -> Option<&ServerPut> {
    StateChange::of(command).server_put()
}

pub(crate) fn new_id() -> ServerId {
    ServerId(Uuid::new_v4().into_bytes())
}

/// Finds a server by ID, or else by name.
pub(crate) fn find<'b>(state: &'b State, text: &str) -> Result<&'b Server, AdminApiError> {
    let by_id =
        Uuid::try_parse(text).ok().and_then(|id| state.servers.get(&ServerId(id.into_bytes())));
    by_id.or_else(|| state.servers.by_name(text)).ok_or_else(|| unknown(text.to_owned()))
}

/// The server's address, if the gateway can use upstream OAuth with this server.
pub(crate) fn oauth_target(route: Route) -> Result<Target, AdminApiError> {
    let Route::Http { target, fixed, .. } = route else {
        return Err(AdminApiError::OAuthServer);
    };
    let has_key = !target.references().is_empty()
        || fixed.iter().any(|header| header.name() == AUTHORIZATION);
    if has_key { Err(AdminApiError::OAuthServer) } else { Ok(target) }
}

pub(crate) fn unknown(name: String) -> AdminApiError {
    AdminApiError::ServerUnknown { name }
}

pub(crate) fn warnings(upstream: &Upstream) -> Vec<String> {
    let variables = unexpanded(upstream).into_iter().map(|place| {
        format!(
            "{place} has a variable or reference that is not expanded there; write the value \
             itself, or for a secret, use `{{stored:NAME}}` in a URL, header or environment \
             variable, and `{{env:VARIABLE}}` for that variable in a command"
        )
    });
    let install = if let Ok(Route::Stdio(server)) = Route::new(upstream) {
        install_warning(&server)
    } else {
        None
    };
    variables.chain(unencrypted(upstream)).chain(install).chain(missing_rights(upstream)).collect()
}

/// What the library knows a server to need, and its sandbox does not allow.
fn missing_rights(upstream: &Upstream) -> Option<String> {
    let stdio = upstream.stdio()?;
    let entry = LibraryEntry::of_command(stdio.command)?;
    let package = &entry.package;
    let is_limited = stdio.network().is_some() || stdio.reads().is_some();
    if entry.unix_sockets && is_limited && !stdio.options.contains(&StdioOption::UnixSockets) {
        return Some(format!("{package} needs Unix sockets; allow them with `--unix-sockets`"));
    }
    let variable = entry.data_file_variable.as_ref()?;
    stdio.environment.iter().all(|(name, _)| name != variable).then(|| {
        format!(
            "{package} would save its data among its code, which is read-only; give it a file \
             with `--write DIR --env '{variable}: text:DIR/data'`"
        )
    })
}

/// The parts of a definition that would reach the server with a variable's name in place of its
/// value. Their text is not repeated, because it may be a secret.
fn unexpanded(upstream: &Upstream) -> Vec<String> {
    let has_local = |text: &str| ["{env:", "{file:", "{cred:"].iter().any(|it| text.contains(it));
    let has_stored = |text: &str| text.contains("{stored:") || text.contains("{own:");
    let has_variable = |text: &str| placeholders(text).next().is_some() || has_local(text);
    let mut places = Vec::new();
    let mut values = upstream.headers();
    if upstream.url().is_some_and(has_variable) {
        places.push("the server's URL".to_owned());
    }
    if let Some(stdio) = upstream.stdio() {
        let command = stdio.command;
        let environment = stdio.environment;
        values = environment;
        // A shell expands variables itself, and some servers expand those that they are given.
        let is_script = command.windows(2).any(
            |pair| matches!(pair, [shell, flags] if shell.ends_with("sh") && flags.ends_with('c')),
        );
        let is_unset = |name: &str| !is_script && environment.iter().all(|it| it.0 != name);
        if command
            .iter()
            .map(|word| without_own_variables(word, environment))
            .any(|it| placeholders(&it).any(is_unset) || has_local(&it) || has_stored(&it))
        {
            places.push("the server's command".to_owned());
        }
        if stdio.writes.iter().any(|it| has_variable(it)) {
            places.push("a writable directory of the server".to_owned());
        }
        if stdio.reads().unwrap_or_default().iter().any(|it| has_variable(it)) {
            places.push("a readable directory of the server".to_owned());
        }
    }
    for (name, value) in values {
        let is_literal = value.starts_with("text:") || value.starts_with("file:");
        if is_literal && (has_variable(value) || has_stored(value)) {
            places.push(format!("the server's `{name}`"));
        }
    }
    places
}

/// A word of a command without its references to the server's own variables, which are expanded.
fn without_own_variables(word: &str, environment: &[(String, String)]) -> String {
    let references = environment.iter().map(|(name, _)| format!("{{env:{name}}}"));
    references.fold(word.to_owned(), |rest, reference| rest.replace(&reference, ""))
}

/// A server with `plain_http` has said so itself.
fn unencrypted(upstream: &Upstream) -> Option<String> {
    let url =
        upstream.url().filter(|url| is_plain_remote(url) && upstream.plain_http().is_none())?;
    let origin = Url::parse(url).ok()?.origin().ascii_serialization();
    Some(format!(
        "calls to {origin} leave this machine unencrypted; use https, or a network that you trust"
    ))
}
