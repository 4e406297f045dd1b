//! Plans servers and policies, and the removal of those that the files do not have.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_api::{Finding, HeaderReference, PolicyConfig, ServerConfig, ServerNew, StdioOptions};
use tollbook_audit::unhex;
use tollbook_state::command::{
    AdminCommand, ChangeKind, Command, ConsoleCommand, OnChange, ProposedChange, ServerId,
    ToolHashes, Upstream,
};
use tollbook_state::limits;
use tollbook_upstream::routes::{Route, RouteError};
use tollbook_upstream::secret::{Reference, Template};

use super::{operations, secrets};
use crate::declarative::export;
use crate::declarative::plan::{Planner, pointer};
use crate::policies;
use crate::web::problem::AdminApiError;

impl Planner<'_> {
    pub(crate) fn servers(&mut self) {
        for (name, wanted) in &self.wanted.servers {
            let stored = self.state.server_by_name(name);
            let id = stored.map_or_else(operations::new_id, |server| server.id);
            self.server_ids.insert(name, id);
            if self.has_only_references(name, wanted) {
                self.definition(name, id, wanted);
            }
            self.tools(name, id, wanted);
        }
    }

    /// Checks that a server has no literal secrets. Errors never quote a value, which may be a
    /// secret.
    fn has_only_references(&mut self, name: &str, wanted: &ServerConfig) -> bool {
        let (errors, fields) = (self.errors.len(), secrets::hide(&mut wanted.clone()));
        for field in &fields {
            let path = ["servers", name]
                .into_iter()
                .chain(field.iter().map(String::as_str));
            let message = "this value contains a secret, or one was left out by `export`; store it \
                           with `tollbook credential set`, and write `{stored:NAME}` in its place";
            self.error(&path.collect::<Vec<_>>(), message.to_owned());
        }
        for (section, values) in [("headers", &wanted.headers), ("env", &wanted.env)] {
            for (key, value) in values.iter().filter(|_| fields.is_empty()) {
                if let Err(error) = Template::parse(value) {
                    self.error(&["servers", name, section, key], error.to_string());
                }
            }
        }
        self.errors.len() == errors
    }

    fn definition(&mut self, name: &str, id: ServerId, wanted: &ServerConfig) {
        let mode = wanted.on_change.unwrap_or(OnChange::Hold);
        let (actor, stdio) = (&self.context.actor, self.context.stdio);
        let put = server_new(name, wanted, mode)
            .and_then(|new| operations::put(self.state, actor, id, new, stdio));
        let field = match &put {
            Err(AdminApiError::ServerInvalid(RouteError::Target(_))) => Some("url"),
            Err(AdminApiError::ServerInvalid(RouteError::Network { .. })) => Some("networks"),
            Err(AdminApiError::ServerInvalid(RouteError::Ca(_))) => Some("ca"),
            Ok(_) | Err(_) => None,
        };
        let path: Vec<&str> = ["servers", name].into_iter().chain(field).collect();
        let Some(planned) = self.at(&path, put) else {
            return;
        };
        self.warn_of_credentials(name, &planned.upstream);
        let old = self.state.server(&id);
        let old = old.map(|old| export::server(&old.upstream, self.state.inventory(id).on_change));
        if old != Some(export::server(&planned.upstream, mode)) {
            self.planned
                .plan
                .warnings
                .extend(operations::warnings(&planned.upstream));
            self.push(planned.command);
        }
    }

    /// Only warns about a missing credential, which may be stored before or after the files are
    /// applied.
    fn warn_of_credentials(&mut self, server: &str, upstream: &Upstream) {
        let route = Route::new(upstream).ok();
        for reference in route.iter().flat_map(Route::references) {
            if let Reference::Stored(name) = reference
                && self.state.credential(None, name).is_none()
            {
                self.warn(format!(
                    "calls to server `{server}` fail until its credential is stored; run `tollbook \
                     credential set {name} --from file:PATH`"
                ));
            }
        }
    }

    fn tools(&mut self, name: &str, server: ServerId, wanted: &ServerConfig) {
        let Some(tools) = &wanted.tools else {
            return;
        };
        if wanted.on_change == Some(OnChange::Note) {
            let message = "`on_change: note` accepts every tool, so `tools` would have no effect; \
                           remove one of them";
            return self.error(&["servers", name, "tools"], message.to_owned());
        }
        let mut hashes = ToolHashes::new();
        for (tool, texts) in tools.iter().filter(|(_, texts)| !texts.is_empty()) {
            match texts.iter().map(|text| unhex(text)).collect() {
                Some(all) if texts.len() <= limits::TOOL_HASHES => {
                    hashes.insert(tool.clone(), all);
                }
                Some(_) | None => {
                    let message = format!(
                        "a tool has up to {} hashes of 64 hex digits; copy them from `tollbook \
                         server tools {name} --output json`",
                        limits::TOOL_HASHES
                    );
                    self.error(&["servers", name, "tools", tool], message);
                }
            }
        }
        let is_first = hashes.is_empty() && self.state.pinned_hashes(server).is_none();
        if is_first || hashes != self.state.accepted_hashes(server) {
            let actor = self.actor();
            self.push(AdminCommand::ToolsPin {
                actor,
                server,
                hashes,
            });
        }
    }

    /// Returns the data labels that the stored and the wanted policies assign.
    pub(crate) fn policies(&mut self) -> BTreeSet<String> {
        let (mut labels, mut changed) = (self.context.labels.clone(), Vec::new());
        for (name, wanted) in &self.wanted.policies {
            let Some(text) = self.policy_text("policies", name, wanted) else {
                continue;
            };
            let stored = self.state.policy(name);
            if stored.is_some_and(|old| old.text.trim() == text.trim()) {
                continue;
            }
            match policies::operations::compile(&self.context.actor, name, &text, &|_| true) {
                Ok((put, _)) if stored.is_some_and(|old| old.digest == put.digest) => {}
                Ok((put, policy)) => {
                    labels.extend(policy.labels().map(str::to_owned));
                    changed.push((put, policy));
                }
                Err(refusal) => self.policy_errors("policies", name, refusal),
            }
        }
        for (put, mut policy) in changed {
            // Compile again, because the full set of assigned labels is known only now.
            if put.text.contains("seen.") {
                match policies::operations::compile(&put.actor, &put.name, &put.text, &|l| {
                    labels.contains(l)
                }) {
                    Ok((_, again)) => policy = again,
                    Err(refusal) => self.policy_errors("policies", &put.name, refusal),
                }
            }
            for warning in policies::operations::findings(policy.warnings()) {
                let (name, Finding { line, message, .. }) = (&put.name, warning);
                self.warn(format!("policy `{name}`, line {line}: {message}"));
            }
            let keys = self.at(
                &["policies", &put.name],
                policies::operations::admit(self.state, &policy),
            );
            self.planned.keys.add(keys.unwrap_or_default());
            let kind = match policies::operations::active(self.state, &put.name) {
                active @ Some(_) => policies::operations::compare(active, &put.text).1,
                None => ChangeKind::Change,
            };
            let change = ProposedChange::Policy(put);
            self.push(ConsoleCommand::Propose(String::new(), change, kind));
        }
        labels
    }

    pub(crate) fn policy_text(
        &mut self,
        section: &str,
        name: &str,
        wanted: &PolicyConfig,
    ) -> Option<String> {
        match (&wanted.file, &wanted.text, &wanted.document) {
            (None, Some(text), None) => Some(text.clone()),
            (None, None, Some(document)) => Some(format!("{document:#}")),
            _ => {
                let message = "a policy needs exactly one of `file`, `text` and `document`, and \
                               the admin API takes no `file`";
                self.error(&[section, name], message.to_owned());
                None
            }
        }
    }

    /// A policy's errors keep their lines, which count from the start of its text.
    pub(crate) fn policy_errors(&mut self, section: &str, name: &str, refusal: AdminApiError) {
        let AdminApiError::Findings(findings) = refusal else {
            return self
                .at::<()>(&[section, name], Err(refusal))
                .unwrap_or_default();
        };
        let before = pointer(&[section, name, "document"]);
        self.errors.extend(findings.into_iter().map(|one| Finding {
            pointer: before.clone() + &one.pointer,
            ..one
        }));
    }

    pub(crate) fn unlisted_objects(&mut self) {
        for policy in self.state.policies() {
            if !self.wanted.policies.contains_key(&policy.name) {
                let remove = Command::PolicyRemove {
                    actor: self.actor(),
                    name: policy.name.clone(),
                    expected: Some(policy.revision),
                };
                self.unlisted("policy", &policy.name, remove);
            }
        }
        for server in self.state.servers() {
            if !self.wanted.servers.contains_key(&server.name) {
                let remove = Command::ServerRemove {
                    actor: self.actor(),
                    server: server.id,
                    expected: Some(server.revision),
                };
                self.unlisted("server", &server.name, remove);
            }
        }
    }

    /// An object that the files do not have is removed only with `prune`.
    pub(crate) fn unlisted(&mut self, kind: &str, name: &str, remove: Command) {
        if self.request.prune {
            self.push(remove);
        } else {
            self.planned.plan.unmanaged.push(format!("{kind} {name}"));
        }
    }
}

fn server_new(
    name: &str,
    wanted: &ServerConfig,
    mode: OnChange,
) -> Result<ServerNew, AdminApiError> {
    let references = |values: &BTreeMap<String, String>| {
        let all = values.clone().into_iter();
        all.map(|(name, from)| HeaderReference { name, from })
            .collect()
    };
    let stdio = StdioOptions {
        command: wanted.command.clone(),
        environment: references(&wanted.env),
        writes: wanted.writes.clone(),
    };
    let stdio = Some(stdio).filter(|stdio| *stdio != StdioOptions::default());
    if stdio.is_some() == wanted.url.is_some() {
        return Err(AdminApiError::ServerConfigShape);
    }
    Ok(ServerNew {
        name: name.to_owned(),
        url: wanted.url.clone(),
        stdio,
        headers: references(&wanted.headers),
        transport: wanted.transport,
        networks: wanted.networks.clone(),
        pass_headers: wanted.pass_headers.clone(),
        // An empty value removes the stored CA.
        ca: Some(wanted.ca.clone().unwrap_or_default()),
        sign_requests: Some(wanted.sign_requests),
        client_certificate: Some(wanted.client_certificate.clone().unwrap_or_default()),
        on_change: Some(mode),
    })
}
