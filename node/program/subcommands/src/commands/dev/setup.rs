//! The steps of `tollbook dev -- COMMAND`. They use the admin API, as an administrator would.

use std::cell::Cell;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use http::Method;
use serde_json::json;

use tollbook_api::{
    CaptureChange, CaptureStatus, Grant, GrantMade, GrantStatus, HealthReport, Policy,
    PolicyApplied, Server, ServerNew, ServerRecommendation, StdioSandbox,
};
use tollbook_base::clock::Clock;
use tollbook_upstream::stdio::{SandboxRefusal, can_limit_network};
use tollbook_verify::failure::CommandFailure;

use super::advice::ClosedFolders;
use super::decisions::DecisionFeed;
use crate::client::{AdminClient, ClientError};
use crate::commands::policy::recommend;
use crate::commands::{Exit, Failure, NodeLocation, note, out, warn};
use crate::dev_gateway::DevPorts;
use crate::dev_home::{LastStart, client_configuration, shell_word};

const POLL_EVERY: Duration = Duration::from_millis(250);
const POLLS_PER_NOTE: u32 = 20;
/// The gateway gives up on a list sooner, and says why.
const POLLS_MAX: u32 = 4 * 180;
/// A slower response to adding a server means that the node has stopped waiting for its tools.
const ANSWERED_WITHIN: Duration = Duration::from_secs(4);
/// Of the node's warnings, only those that name one of these flags matter for a first try.
const RIGHTS: [&str; 2] = ["--unix-sockets", "--write"];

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
        let folders = ClosedFolders::of(&self.server, &server);
        let feed = DecisionFeed { client, server, folders, dir, has_guessed: Cell::new(false) };
        feed.follow(&place.client(|_| None)?, status.records)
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
        let former = existing(client.get::<Server>(&path))?;
        let request = self.request(former.as_ref());
        let added: Server = match former {
            Some(_) => client.send(Method::PUT, &path, &request)?,
            None => client.send(Method::POST, &["servers"], &request)?,
        };
        let has_answered = clock.moment() < began.after(ANSWERED_WITHIN);
        for poll in 0..POLLS_MAX {
            let server: Server = client.get(&path)?;
            if let Some(why) = &server.failure {
                return Err(self.unusable(&server, why));
            } else if server.tools > 0 {
                let names_a_right = |text: &&String| RIGHTS.iter().any(|it| text.contains(it));
                added.warnings.iter().filter(names_a_right).for_each(|it| warn(it));
                return Ok(server);
            } else if has_answered {
                let why = added.warnings.first().map_or("the server lists no tools", |it| it);
                return Err(self.unusable(&server, why));
            } else if poll % POLLS_PER_NOTE == 0 {
                let seconds = clock.moment().micros_since(began) / 1_000_000;
                note(&format!("waiting for its tools, {seconds} s; it may be installing packages"));
            }
            thread::sleep(POLL_EVERY);
        }
        Err(self.unusable(&added, "the server has listed no tools within three minutes"))
    }

    /// The flags of this start decide the sandbox, but their absence lifts no earlier limit.
    fn request(&self, former: Option<&Server>) -> ServerNew {
        let mut server = self.server.clone();
        let Some(sandbox) = &mut server.sandbox else {
            return server;
        };
        if sandbox.network.is_some() || sandbox.observe {
            return server;
        }
        let limit = former.map(|former| &former.sandbox);
        if let Some(limit) = limit.filter(|it| it.host_limit().is_some() && !it.observe) {
            sandbox.network.clone_from(&limit.network);
            if sandbox.private_networks.is_empty() {
                sandbox.private_networks.clone_from(&limit.private_networks);
            }
            note("It keeps the hosts of its last start. `--network` or `--dir` replaces them.");
        } else if !can_limit_network(&self.dir) {
            warn("this system forbids namespaces, so the server can reach the whole network");
            sandbox.network = Some(StdioSandbox::any());
            sandbox.private_networks.clear();
        }
        server
    }

    fn unusable(&self, server: &Server, why: &str) -> Failure {
        let next = match &server.stdio {
            Some(_) => {
                "Check that the command runs an MCP server on stdio, with only these rights:"
            }
            None => "Check that the server runs at this URL, and pass its token with `--header`.",
        };
        // The node joins the lines of the server's stderr.
        let why = why.replace(" | ", "\n  | ");
        let folders = ClosedFolders::of(&self.server, server);
        // The node's own advice follows a semicolon, and must not be taken for the server's words.
        let clauses = why.replace("; ", "\n");
        let advice = match SandboxRefusal::guess(&clauses) {
            None => folders.advice_for_named(),
            refusal => folders.advice(refusal),
        };
        let advice = advice.map(|it| format!("hint: {it}\n")).unwrap_or_default();
        let text = format!("{why}\n{advice}{next}\n{}", sandbox_lines(server));
        CommandFailure::new("TB-DEV", Exit::Failed, text.trim_end().to_owned()).into()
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
    let sandbox = &server.sandbox;
    let reads = match sandbox.read_limit() {
        Some(paths) => {
            let paths = Vec::from_iter(sandbox.directory.iter().chain(paths).cloned());
            format!("{} (add to it with --read DIR)", listed("its code, what it writes", &paths))
        }
        None => "every file that you can, except the gateway's".to_owned(),
    };
    let public = "public hosts, which are recorded";
    let mut reaches = match sandbox.host_limit() {
        None => "any host, and this machine's services".to_owned(),
        Some([]) if sandbox.observe => public.to_owned(),
        Some([]) => "no host".to_owned(),
        Some(hosts) if sandbox.observe => format!("{}, {public}", hosts.join(", ")),
        Some(hosts) => hosts.join(", "),
    };
    if sandbox.unix_sockets {
        reaches.push_str(", and Unix sockets");
    }
    if sandbox.host_limit().is_some() {
        reaches.push_str(" (change it with --network HOST)");
    }
    let command = Vec::from_iter(stdio.command.iter().map(|word| shell_word(word))).join(" ");
    let names = Vec::from_iter(stdio.environment.iter().map(|variable| variable.name.clone()));
    format!(
        "runs       {command}\nvariables  {}\nreads      {reads}\n\
         writes     {} (add to it with --write DIR)\nreaches    {reaches}\n\n",
        listed("PATH, HOME", &names),
        listed("its own home", &stdio.writes),
    )
}
