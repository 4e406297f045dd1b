//! Adds the server on the command line of `tollbook dev`, signs in if it asks for that, and applies
//! its policy. The steps use the admin API, as an administrator would.

use std::path::Path;
use std::thread;
use std::time::Duration;

use http::Method;

use tollbook_api::{
    Disconnected, Policy, PolicyApplied, Server, ServerNew, ServerRecommendation, StdioOptions,
};
use tollbook_base::clock::Clock;
use tollbook_oauth::connector::ConnectOptions;
use tollbook_upstream::Target;
use tollbook_upstream::stdio::{SandboxRefusal, can_limit_network};
use tollbook_verify::failure::CommandFailure;

use super::advice::ClosedFolders;
use super::instructions::sandbox_lines;
use super::server::GivenServer;
use crate::client::{AdminClient, ClientError};
use crate::commands::policy::recommend;
use crate::commands::{Exit, Failure, note, warn};

const POLL_EVERY: Duration = Duration::from_millis(250);
const POLLS_PER_NOTE: u32 = 20;
/// The gateway gives up on a list sooner, and says why.
const POLLS_MAX: u32 = 4 * 180;
/// A slower response to adding a server means that the node has stopped waiting for its tools.
const ANSWERED_WITHIN: Duration = Duration::from_secs(4);
/// Of the node's warnings, only those that name one of these flags matter for a first try.
const RIGHTS: [&str; 2] = ["--unix-sockets", "--write"];
/// How the node says that a server wants credentials.
const UNAUTHORIZED: &str = "with status 401";

pub(super) struct ServerStart<'s> {
    pub(super) client: &'s AdminClient,
    pub(super) given: GivenServer,
    pub(super) dir: &'s Path,
    /// Makes the node ask the server with this name for its tools, and waits for that.
    pub(super) list_tools: &'s dyn Fn(&str),
}

/// `None` if the object does not exist.
pub(super) fn existing<T>(found: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match found {
        Err(ClientError::Problem(problem)) if problem.status == 404 => Ok(None),
        found => found.map(Some),
    }
}

impl ServerStart<'_> {
    pub(super) fn run(mut self) -> Result<(), Failure> {
        self.given.request = super::keys::stored(self.client, self.given.request.clone())?;
        let former = existing(self.client.get::<Server>(&["servers", self.name()]))?;
        let clock = Clock::default();
        let began = clock.moment();
        let added = self.register(former.as_ref())?;
        let mut has_answered = clock.moment() < began.after(ANSWERED_WITHIN);
        let mut may_sign_in = self.given.request.headers.is_empty();
        for poll in 0..POLLS_MAX {
            let server: Server = self.client.get(&["servers", self.name()])?;
            let wants_token = server.failure.as_ref().is_some_and(|why| why.contains(UNAUTHORIZED));
            if wants_token && std::mem::take(&mut may_sign_in) {
                self.sign_in()?;
                has_answered = true;
                continue;
            } else if let Some(why) = &server.failure {
                return Err(self.unusable(&server, why));
            } else if server.tools > 0 {
                let names_a_right = |text: &&String| RIGHTS.iter().any(|it| text.contains(it));
                added.warnings.iter().filter(names_a_right).for_each(|it| warn(it));
                return self.apply_policy();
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

    fn name(&self) -> &str {
        &self.given.request.name
    }

    fn register(&self, former: Option<&Server>) -> Result<Server, Failure> {
        let name = self.name();
        let request = self.request(former)?;
        note(&match &request.stdio {
            Some(_) => format!("starting `{name}` in the sandbox"),
            None => format!("connecting to `{name}`"),
        });
        let Some(former) = former else {
            return Ok(self.client.send(Method::POST, &["servers"], &request)?);
        };
        let command = |stdio: Option<&StdioOptions>| stdio.map(|it| it.command.clone());
        if former.url != request.url
            || command(former.stdio.as_ref()) != command(request.stdio.as_ref())
        {
            note(&format!("It replaces this directory's `{name}`. `--server NAME` would add it."));
        }
        // The tokens of a sign-in are only for the URL that they were issued for.
        if former.oauth.is_some() && former.url != request.url {
            self.client.delete::<Disconnected>(&["servers", name, "oauth"])?;
        }
        let replaced: Server = self.client.send(Method::PUT, &["servers", name], &request)?;
        // The node does not ask a server again whose definition is unchanged.
        if replaced.stdio.is_none() {
            (self.list_tools)(name);
        }
        Ok(replaced)
    }

    fn sign_in(&self) -> Result<(), Failure> {
        let name = self.name();
        note(&format!("`{name}` needs a sign-in. If it takes a token, pass that with `--header`."));
        let mut sign_in = self.given.sign_in.clone();
        // A server elsewhere must not send the node to this machine's services.
        let target = self.given.request.url.as_deref().map(Target::parse);
        if matches!(target, Some(Ok(target)) if target.is_loopback()) {
            sign_in.allow_loopback();
        }
        sign_in.connect(self.client, name, ConnectOptions::default(), None)?;
        (self.list_tools)(name);
        Ok(())
    }

    /// The flags of this start decide the sandbox, but their absence lifts no earlier limit.
    fn request(&self, former: Option<&Server>) -> Result<ServerNew, Failure> {
        let mut server = self.given.request.clone();
        let Some(sandbox) = &mut server.sandbox else {
            return Ok(server);
        };
        if sandbox.network.is_some() || sandbox.observe {
            return Ok(server);
        }
        let limit = former.map(|former| &former.sandbox);
        if let Some(limit) = limit.filter(|it| it.host_limit().is_some() && !it.observe) {
            sandbox.network.clone_from(&limit.network);
            if sandbox.private_networks.is_empty() {
                sandbox.private_networks.clone_from(&limit.private_networks);
            }
            note("It keeps the hosts of its last start. `--network` or `--dir` replaces them.");
        } else if !can_limit_network(self.dir) {
            let text = "cannot limit the server's network, because this system forbids namespaces; \
                        allow them with a profile from `share/doc/tollbook/examples`, or pass \
                        `--network any` to let the server reach every host and this machine's \
                        services";
            return Err(CommandFailure::new("TB-DEV", Exit::Failed, text.to_owned()).into());
        }
        Ok(server)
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
        let folders = ClosedFolders::of(server);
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

    fn apply_policy(&self) -> Result<(), Failure> {
        let name = self.name();
        let client = self.client;
        let path = ["policies", name];
        if !self.given.read_only && existing(client.get::<Policy>(&path))?.is_some() {
            note(&format!(
                "The policy `{name}` stays as it was, and may deny tools that are new. \
                 `tollbook policy recommend {name}` prints one for today's tools."
            ));
            return Ok(());
        }
        let query = [("read_only", if self.given.read_only { "true" } else { "false" })];
        let found: ServerRecommendation =
            client.query(&["servers", name, "recommendation"], &query)?;
        client.put_text::<PolicyApplied>(&path, None, found.recommendation.policy.clone())?;
        note("\nThe recommended policy is applied. It redacts secrets from all results.\n");
        recommend::summarise(&found.recommendation);
        recommend::explain(&found);
        Ok(())
    }
}
