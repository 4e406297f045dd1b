//! The steps of `tollbook dev` with the user's own servers: it adds the given one to those that its
//! directory remembers, and keeps one grant for them all.

use std::cell::Cell;
use std::path::PathBuf;
use std::sync::Arc;

use http::Method;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use tollbook_api::{
    CaptureChange, CaptureStatus, Grant, GrantMade, GrantServerNew, GrantStatus, HealthReport,
    Server,
};
use tollbook_daemon::node::Node;
use tollbook_gate::tool_poll::survey;
use tollbook_verify::failure::CommandFailure;

use super::decisions::DecisionFeed;
use super::instructions::{DevAccess, instructions};
use super::server::GivenServer;
use super::start::{ServerStart, existing};
use crate::client::AdminClient;
use crate::commands::run::of_trial;
use crate::commands::{Failure, NodeLocation, out};
use crate::dev::SAMPLE_POLICY_NAME;
use crate::dev_gateway::{DevPorts, remove_expiry};
use crate::dev_home::{GRANT, LastStart, SAMPLE, shell_word};

/// One user has all servers of a directory, so that data labels carry between them.
const OWNER: &str = "developer";

pub(super) struct DevSetup {
    pub(super) given: Option<GivenServer>,
    pub(super) node: Arc<Node>,
    pub(super) runtime: Handle,
    pub(super) dir: PathBuf,
    pub(super) ports: DevPorts,
    pub(super) last: LastStart,
    pub(super) console: String,
    pub(super) how_to_stop: &'static str,
}

impl DevSetup {
    /// Sets the servers up, and then shows decisions until the node stops.
    pub(super) fn run(mut self) -> Result<(), Failure> {
        let place = NodeLocation { dir: Some(self.dir.clone()), ..NodeLocation::default() };
        let client = place.client(|_| None)?;
        // The advice after a permission error comes from the result.
        let capture = CaptureChange { level: Some("all".to_owned()), ..CaptureChange::default() };
        client.send::<CaptureStatus>(Method::PUT, &["audit", "capture"], &capture)?;
        let added = self.given.as_ref().map(|given| given.request.name.clone());
        if let Some(given) = self.given.take() {
            let list_tools = &|name: &str| self.list_tools(name);
            ServerStart { client: &client, given, dir: &self.dir, list_tools }.run()?;
        }
        let servers = self.servers(&client, added.as_deref())?;
        let now = LastStart {
            ports: self.ports,
            token: self.token(&client, &servers, added.as_deref())?,
            servers: servers.iter().map(|server| server.name.clone()).collect(),
            is_http_only: servers.iter().all(|server| server.stdio.is_none()),
            ..LastStart::default()
        };
        let status: HealthReport = client.get(&["status"])?;
        now.write(&self.dir)?;
        let was_sample = self.last.servers.is_empty() && !self.last.token.is_empty();
        if was_sample && added.as_deref() != Some(SAMPLE) {
            // The sample no longer runs. These fail if the user has built on it, and it then stays.
            drop(client.delete::<Value>(&["servers", SAMPLE]));
            drop(client.delete::<Value>(&["policies", SAMPLE_POLICY_NAME]));
        }

        let base_url = self.node.base_url();
        let access = DevAccess { token: &now.token, base_url, console: &self.console };
        out::text(&instructions(&servers, &access))?;
        let changed = now.change_since(&self.last);
        out::text(&format!("{changed}{} Each decision appears here.\n", self.how_to_stop))?;
        let dir = shell_word(&self.dir.to_string_lossy());
        let feed = DecisionFeed { client, servers, dir, has_guessed: Cell::new(false) };
        feed.follow(&place.client(|_| None)?, status.records)
    }

    /// A failure is stored with the server, where the caller reads it.
    fn list_tools(&self, name: &str) {
        if let Some(id) = self.node.cluster.read(|state| Some(state.servers.by_name(name)?.id)) {
            self.runtime.block_on(survey(&self.node.gateway, id)).unwrap_or_default();
        }
    }

    /// The remembered servers that the user has not removed since, and the added one.
    fn servers(&self, client: &AdminClient, added: Option<&str>) -> Result<Vec<Server>, Failure> {
        let remembered = self.last.servers.iter().map(String::as_str);
        let new = added.filter(|added| remembered.clone().all(|name| name != *added));
        let mut servers = Vec::new();
        for name in remembered.chain(new) {
            servers.extend(existing(client.get::<Server>(&["servers", name]))?);
        }
        if servers.is_empty() {
            let text = "this directory's servers were removed; give a URL, or a command after `--`";
            return Err(CommandFailure::usage(text).into());
        }
        Ok(servers)
    }

    /// The token of the last start if it still works, or else that of a new grant.
    fn token(
        &self,
        client: &AdminClient,
        servers: &[Server],
        added: Option<&str>,
    ) -> Result<String, Failure> {
        let lasting =
            |token| self.runtime.block_on(remove_expiry(&self.node, token)).map_err(of_trial);
        let part = |name: &str| GrantServerNew {
            server: name.to_owned(),
            policy: Some(name.to_owned()),
            prefix: None,
        };
        // The sample's grant has no user, whom the labels of a recommended policy need.
        if !self.last.servers.is_empty()
            && let Some(name) = lasting(&self.last.token)?
        {
            let grant: Grant = client.get(&["grants", &name])?;
            let is_missing = |added: &&str| {
                grant.server != *added && grant.servers.iter().all(|part| part.server != *added)
            };
            if let Some(added) = added.filter(is_missing) {
                client.send::<Grant>(Method::POST, &["grants", &name, "servers"], &part(added))?;
            }
            return Ok(self.last.token.clone());
        }
        let old = existing(client.get::<Grant>(&["grants", GRANT]))?;
        if old.is_some_and(|grant| grant.status != GrantStatus::Revoked) {
            client.delete::<Grant>(&["grants", GRANT])?;
        }
        let first = servers.first().map(|server| &server.name);
        let more = Vec::from_iter(servers.iter().skip(1).map(|server| part(&server.name)));
        let new = json!({
            "name": GRANT, "owner": OWNER, "server": first, "policy": first, "more_servers": more,
        });
        let token = client.send::<GrantMade>(Method::POST, &["grants"], &new)?.token;
        lasting(&token)?;
        Ok(token)
    }
}
