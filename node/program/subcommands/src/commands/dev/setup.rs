//! The steps of `tollbook dev -- COMMAND`. They use the admin API, as an administrator would.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use http::Method;
use serde_json::json;

use tollbook_api::{
    CaptureChange, CaptureStatus, Grant, GrantMade, GrantStatus, HealthReport, Policy,
    PolicyApplied, Server, ServerNew, ServerRecommendation,
};
use tollbook_authoring::library::LibraryEntry;
use tollbook_base::clock::Clock;
use tollbook_verify::failure::CommandFailure;

use super::decisions::DecisionFeed;
use crate::client::{AdminClient, ClientError};
use crate::commands::policy::recommend;
use crate::commands::{Exit, Failure, NodeLocation, note, out};
use crate::dev_gateway::DevPorts;
use crate::dev_home::{LastStart, client_configuration, shell_word};

const POLL_EVERY: Duration = Duration::from_millis(250);
const POLLS_PER_NOTE: u32 = 20;
/// The gateway gives up on a list sooner, and says why.
const POLLS_MAX: u32 = 4 * 180;
/// A slower response to adding a server means that the node has stopped waiting for its tools.
const ANSWERED_WITHIN: Duration = Duration::from_secs(4);

pub(super) struct DevSetup {
    pub(super) server: ServerNew,
    pub(super) read_only: bool,
    pub(super) dir: PathBuf,
    pub(super) ports: DevPorts,
    pub(super) last: LastStart,
    pub(super) console: String,
    pub(super) how_to_stop: &'static str,
}

/// `None` if the object does not exist.
fn existing<T>(found: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match found {
        Err(ClientError::Problem(problem)) if problem.status == 404 => Ok(None),
        found => found.map(Some),
    }
}

impl DevSetup {
    /// Sets the server up, and then shows decisions until the node stops.
    pub(super) fn run(mut self) -> Result<(), Failure> {
        let place = NodeLocation { dir: Some(self.dir.clone()), ..NodeLocation::default() };
        let client = place.client(|_| None)?;
        // The advice after a permission error comes from the result.
        let capture = CaptureChange { level: Some("all".to_owned()), ..CaptureChange::default() };
        client.send::<CaptureStatus>(Method::PUT, &["audit", "capture"], &capture)?;
        self.server = super::keys::stored(&client, self.server.clone())?;
        let server = self.start_server(&client)?;
        self.apply_policy(&client)?;
        let now = LastStart {
            ports: self.ports,
            token: self.token(&client)?,
            server: server.name.clone(),
        };
        let status: HealthReport = client.get(&["status"])?;
        now.write(&self.dir)?;
        let dir = shell_word(&self.dir.to_string_lossy());
        out::text(&self.instructions(&server, &now, &dir))?;
        DecisionFeed { client, server, dir }.follow(&place.client(|_| None)?, status.records)
    }

    /// Registers the server, and waits for its tools.
    fn start_server(&self, client: &AdminClient) -> Result<Server, Failure> {
        let name = &*self.server.name;
        let path = ["servers", name];
        note(&match &self.server.stdio {
            Some(_) => format!("starting `{name}` in the sandbox"),
            None => format!("connecting to `{name}`"),
        });
        let clock = Clock::default();
        let began = clock.moment();
        let added: Server = match existing(client.get::<Server>(&path))? {
            Some(former) => client.send(Method::PUT, &path, &self.with_limits_of(former))?,
            None => client.send(Method::POST, &["servers"], &self.server)?,
        };
        let has_answered = clock.moment() < began.after(ANSWERED_WITHIN);
        for poll in 0..POLLS_MAX {
            let server: Server = client.get(&path)?;
            if let Some(why) = &server.failure {
                return Err(self.unusable(why));
            } else if server.tools > 0 {
                return Ok(server);
            } else if has_answered {
                let why = added.warnings.first().map_or("the server lists no tools", |it| it);
                return Err(self.unusable(why));
            } else if poll % POLLS_PER_NOTE == 0 {
                let seconds = clock.moment().micros_since(began) / 1_000_000;
                note(&format!("waiting for its tools, {seconds} s; it may be installing packages"));
            }
            thread::sleep(POLL_EVERY);
        }
        Err(self.unusable("the server has listed no tools within three minutes"))
    }

    /// A start without a limit's flag must not lift the limit of an earlier start.
    fn with_limits_of(&self, former: Server) -> ServerNew {
        let mut server = self.server.clone();
        if let Some(sandbox) = &mut server.sandbox {
            let given = sandbox.clone();
            sandbox.reads = given.reads.clone().or(former.sandbox.reads);
            sandbox.home_per_user |= former.sandbox.home_per_user;
            if given.network.is_none() && !given.observe {
                sandbox.network = former.sandbox.network;
                sandbox.observe = former.sandbox.observe;
                sandbox.private_networks = former.sandbox.private_networks;
            }
            if *sandbox != given {
                note("It keeps the limits of its last start. Other flags or `--dir` replace them.");
            }
        }
        server
    }

    fn unusable(&self, why: &str) -> Failure {
        let next = match &self.server.stdio {
            Some(_) => {
                "Check that the command runs an MCP server on stdio. It gets only the variables \
                 of `--env`, starts in a home of its own, and can write only there and to the \
                 directories of `--write`."
            }
            None => "Check that the server runs at this URL, and pass its token with `--header`.",
        };
        let is_limited = self.server.sandbox.as_ref().is_some_and(|it| it.network.is_some());
        let mirror = "\nWith `--network`, a package registry or mirror at a private address also \
                      needs `--private-network CIDR`.";
        let mirror = if is_limited { mirror } else { "" };
        CommandFailure::new("TB-DEV", Exit::Failed, format!("{why}\n{next}{mirror}")).into()
    }

    fn apply_policy(&self, client: &AdminClient) -> Result<(), Failure> {
        let name = &*self.server.name;
        let path = ["policies", name];
        if !self.read_only && existing(client.get::<Policy>(&path))?.is_some() {
            note(&format!("The policy `{name}` stays as it was; see `tollbook policy show`."));
            return Ok(());
        }
        let query = [("read_only", if self.read_only { "true" } else { "false" })];
        let found: ServerRecommendation =
            client.query(&["servers", name, "recommendation"], &query)?;
        client.put_text::<PolicyApplied>(&path, None, found.recommendation.policy.clone())?;
        note("\nThe recommended policy is applied. It redacts secrets from all results.\n");
        recommend::summarise(&found.recommendation);
        recommend::explain(&found);
        Ok(())
    }

    /// The token of the last start if it still works, or else that of a new grant.
    fn token(&self, client: &AdminClient) -> Result<String, Failure> {
        let name = &*self.server.name;
        let path = ["grants", name];
        let old = existing(client.get::<Grant>(&path))?;
        if let Some(old) = old.filter(|grant| grant.status != GrantStatus::Revoked) {
            if old.status == GrantStatus::Live && self.last.token.contains(&old.id) {
                let extend = ["grants", name, "extend"];
                client.send::<Grant>(Method::POST, &extend, &json!({"expires": "1d"}))?;
                return Ok(self.last.token.clone());
            }
            client.delete::<Grant>(&path)?;
        }
        // One user for all servers of this directory, so that data labels carry between them.
        let new = json!({
            "name": name, "server": name, "policy": name, "owner": "developer", "expires": "1d",
        });
        Ok(client.send::<GrantMade>(Method::POST, &["grants"], &new)?.token)
    }

    fn instructions(&self, server: &Server, now: &LastStart, dir: &str) -> String {
        let endpoint = out::server_endpoint(server);
        format!(
            "\nDEV MODE: not for production. A gateway in front of `{name}`.\n\n\
             {sandbox}\
             endpoint   {endpoint}\n\
             token      {token}\n\
             console    {console}\n\n\
             {clients}\n\
             Without a client, list the tools and call one in another terminal\n  \
             tollbook call\n  tollbook call TOOL NAME=VALUE\n\
             Other commands need `--dir {dir}`.\n\n\
             {changed}{stop} Each decision appears here.\n",
            name = server.name,
            sandbox = sandbox_lines(server),
            token = now.token,
            console = self.console,
            clients = client_configuration(&server.name, &endpoint, &now.token),
            changed = now.change_since(&self.last),
            stop = self.how_to_stop,
        )
    }
}

/// What a stdio server can read, write and reach.
fn sandbox_lines(server: &Server) -> String {
    let Some(stdio) = &server.stdio else {
        return String::new();
    };
    let listed = |first: &str, paths: &[String]| {
        let paths = paths.iter().map(|path| shell_word(path));
        Vec::from_iter([first.to_owned()].into_iter().chain(paths)).join(", ")
    };
    let reads = match &server.sandbox.reads {
        Some(paths) => listed("its code, what it writes", paths),
        None => {
            "every file that you can, except the gateway's (limit it with --read DIR)".to_owned()
        }
    };
    let needs_none = LibraryEntry::of_command(&stdio.command)
        .is_some_and(|entry| entry.hosts.as_ref().is_some_and(Vec::is_empty));
    let reaches = match server.sandbox.network.as_deref() {
        _ if server.sandbox.observe => "any host, and its connections are recorded".to_owned(),
        None if needs_none => "any host, but needs none (enforce that with --network none)".into(),
        None => "any host (limit it with --network HOST)".to_owned(),
        Some([]) => "no host".to_owned(),
        Some(hosts) => hosts.join(", "),
    };
    let command = Vec::from_iter(stdio.command.iter().map(|word| shell_word(word))).join(" ");
    let names = Vec::from_iter(stdio.environment.iter().map(|variable| variable.name.clone()));
    format!(
        "runs       {command}\nvariables  {}\nreads      {reads}\n\
         writes     {} (add to it with --write DIR)\nreaches    {reaches}\n\n",
        listed("PATH, HOME", &names),
        listed("its own home", &stdio.writes),
    )
}
