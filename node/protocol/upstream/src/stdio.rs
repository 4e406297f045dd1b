//! Stdio servers. Each session is a local process that exchanges one message per line over stdin
//! and stdout. The request path sees it as an HTTP server, so both share one pipeline and one way
//! of handling responses.
//!
//! Only an administrator can define a stdio server, only the node's own configuration can enable
//! them, and `tollbook confine` runs them with fewer privileges than the node.
//!
//! Servers that use the HTTP+SSE transport of 2024-11-05 are managed here too (`legacy_sse.rs`),
//! because they also send all responses on one stream.

mod advice;
mod child;
mod children;
mod egress;
mod envelope;
mod exits;
mod folders;
mod forgotten;
mod install;
mod launch;
mod legacy_sse;
mod lifecycle;
mod output;
mod process;
mod request;
mod request_ids;
mod routing;
mod sandbox;
mod settings;
mod table;
mod transport;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tollbook_commands::command::{
    GrantId, ServerId, StdioDefinition, StdioOption, Upstream, UserId,
};

pub use self::advice::SandboxRefusal;
pub(crate) use self::children::{Backend, Children, Handled};
pub use self::children::{IDLE_CHECK_EVERY, SessionRequest, UpstreamResources};
pub use self::egress::{ConnectionCounts, HostListError};
pub use self::exits::ChildExit;
pub use self::folders::{FolderPurpose, ServerFolder, StdioFolders, package_folder_name};
pub use self::install::InstallError;
pub use self::launch::{SecretFiles, can_limit_network};
pub use self::legacy_sse::Events;
pub use self::request::SentMessage;
pub use self::sandbox::{
    LimitExceeded, NetworkSpec, SandboxError, SandboxSpec, SandboxTask, check_landlock, is_code,
    sandbox, sandbox_gap,
};
pub use self::settings::{StdioMode, StdioSettings};
pub use self::table::SessionGuard;

use self::egress::HostList;
use self::install::{PackageCommand, is_runner};
use crate::secret::{HeaderError, Reference, SecretError, Template};

/// The grant ID for the gateway's own requests to a server. No token has it.
pub const GATEWAY_GRANT: GrantId = GrantId([0; 12]);

/// An administrator's definition of a stdio server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StdioServer {
    /// The executable and its arguments. Never empty.
    command: Vec<String>,
    environment: Vec<(String, Template)>,
    writes: Vec<PathBuf>,
    /// The folders that it may read, if that is limited.
    reads: Option<Vec<PathBuf>>,
    /// The hosts that it may reach, if that is limited.
    network: Option<HostList>,
    home_per_user: bool,
    /// Where it starts, if not in its home.
    directory: Option<PathBuf>,
    has_unix_sockets: bool,
}

type Allows = dyn Fn(&str) -> bool + Send + Sync;

/// Decides which requests a server may make of its client. The caller supplies the policy's rules.
#[derive(Clone)]
pub struct ServerRequestFilter(Option<Arc<Allows>>);

impl std::fmt::Debug for ServerRequestFilter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MayAsk(..)")
    }
}

impl ServerRequestFilter {
    /// Decides by the request's method.
    pub fn allowing(allows: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(allows)))
    }

    /// Allows no server requests.
    pub fn nothing() -> Self {
        Self(None)
    }

    fn allows(&self, method: &str) -> bool {
        self.0.as_ref().is_some_and(|allows| allows(method))
    }
}

/// The grant and server that a process runs for. No other owner's messages reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessOwner {
    pub grant: GrantId,
    pub server: ServerId,
    /// The revision of the server's definition. A changed definition needs a new process.
    pub revision: u64,
    /// The grant's owner, for a stdio server. Another owner needs a new process in another home.
    pub user: Option<UserId>,
}

impl ProcessOwner {
    /// `None` if the process runs for the gateway itself.
    fn client_grant(self) -> Option<GrantId> {
        Some(self.grant).filter(|grant| *grant != GATEWAY_GRANT)
    }

    /// The ID of the client's grant.
    pub fn grant_text(self) -> Option<String> {
        self.client_grant().map(|grant| String::from_utf8_lossy(&grant.0).into_owned())
    }

    /// The gateway itself, at the same server.
    const fn of_gateway(self) -> Self {
        Self { grant: GATEWAY_GRANT, user: None, ..self }
    }
}

/// Why a stdio server's definition is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StdioError {
    /// A variable's reference to a credential is invalid.
    #[error("environment variable `{name}` cannot be used")]
    Credential { name: String, source: HeaderError },
    /// A folder is not an absolute path.
    #[error("`{}` is not an absolute path", path.display())]
    Folder { path: PathBuf },
    /// The network limit is invalid.
    #[error(transparent)]
    Network(#[from] HostListError),
    /// The command is empty.
    #[error("no command was given; put it after `--`")]
    Nothing,
    /// The command or a path contains a NUL byte.
    #[error("the command contains a NUL byte")]
    Nul,
    /// Not a valid variable name.
    #[error("`{name}` is not a valid environment variable name")]
    Variable { name: String },
}

/// A limit that is reached, with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProcessLimit {
    #[error(
        "all {0} stdio processes of this node are in use (`stdio.processes`); an administrator can \
         raise that limit, or mark the servers that keep no state with `tollbook server set NAME \
         --stateless`"
    )]
    Node(usize),
    #[error(
        "this grant has reached its limit of {0} sessions in use at one server; close a client"
    )]
    Grant(usize),
    #[error(
        "all {0} event streams to the server are in use (half of `limits.upstream_connections`); \
         an administrator can raise that limit"
    )]
    Streams(usize),
    #[error("this session has reached its limit of {0} open requests; wait for their responses")]
    Requests(usize),
}

/// Why a stdio server cannot accept a message.
#[derive(Debug, thiserror::Error)]
pub enum StdioFailure {
    /// A credential that the server needs is not available.
    #[error("a credential for the stdio server is missing")]
    Credential(#[source] SecretError),
    /// The server has repeatedly exited before it responded to anything.
    #[error(
        "the stdio server exited before responding (failed starts: {times}); retrying in {} s",
        left.as_secs()
    )]
    Fails {
        /// The number of consecutive failures.
        times: u32,
        /// The time until the next attempt.
        left: Duration,
    },
    /// The session has no process, so it must be reopened.
    #[error("the session's process has ended")]
    Ended,
    /// No process can be spared.
    #[error(transparent)]
    Full(ProcessLimit),
    /// The call may rely on the state of a process that has ended.
    #[error("the server was restarted, and has lost its state")]
    StateLost,
    /// The request presents a task ID or a request state that no running process has issued.
    #[error("the process that issued this task or request state has ended")]
    HandleGone { is_call: bool },
    /// The node's configuration disables stdio servers.
    #[error("stdio servers are disabled on this node; see `[stdio] mode`")]
    Off,
    /// The node's configuration requires limits that the server lacks.
    #[error("this node requires limits for all stdio servers (`stdio.strict`); use {missing}")]
    Strict { missing: String },
    /// The server has limits, and the node has no sandbox.
    #[error(
        "this node cannot enforce the server's limits, because it runs stdio servers without a \
         sandbox; set `stdio.mode = \"confined\"`, or give the server `--read any --network any`"
    )]
    Unconfined,
    /// The operating system failed to start the process.
    #[error("cannot start the stdio server")]
    Start(#[source] std::io::Error),
}

impl StdioServer {
    /// The environment variables and the templates of their values.
    pub(crate) fn environment(&self) -> &[(String, Template)] {
        &self.environment
    }

    /// Whether each user has a home of their own. A server with personal credentials may save them
    /// there, so it always has.
    fn has_home_per_user(&self) -> bool {
        self.home_per_user || self.environment.iter().any(|(_, value)| is_personal(value))
    }

    fn is_limited(&self) -> bool {
        self.reads.is_some() || self.network.is_some()
    }

    /// Whether `npx` or `uvx` would download a package for each user, or could not download it.
    fn needs_shared_package(&self) -> bool {
        is_runner(&self.command) && (self.has_home_per_user() || self.is_limited())
    }

    /// The package that the node installs for all users, if there is one.
    fn shared_package(&self) -> Option<PackageCommand> {
        let mut variables = self.environment.iter();
        let differs =
            variables.any(|(name, value)| is_installer_setting(name) && is_personal(value));
        let found = PackageCommand::parse(&self.command)?;
        (self.needs_shared_package() && !differs).then_some(found)
    }

    /// Validates a definition as it is stored.
    pub fn new(definition: StdioDefinition<'_>) -> Result<Self, StdioError> {
        let command = definition.command;
        let reads = definition.reads();
        if command.first().is_none_or(String::is_empty) {
            return Err(StdioError::Nothing);
        }
        let paths = definition.writes.iter().chain(reads.unwrap_or_default());
        let words = command.iter().chain(paths).map(String::as_str);
        if words.chain(definition.directory()).any(|word| word.contains('\0')) {
            return Err(StdioError::Nul);
        }
        let variable = |(name, reference): &(String, String)| {
            let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
            if name.is_empty() || !name.bytes().all(plain) {
                return Err(StdioError::Variable { name: name.clone() });
            }
            let value = Template::parse(reference);
            let value =
                value.map_err(|source| StdioError::Credential { name: name.clone(), source })?;
            Ok((name.clone(), value))
        };
        let folder = |path: &str| {
            let path = PathBuf::from(path);
            if path.is_absolute() { Ok(path) } else { Err(StdioError::Folder { path }) }
        };
        let folders = |paths: &[String]| paths.iter().map(|path| folder(path)).collect();
        let environment = definition.environment.iter().map(variable);
        Ok(Self {
            command: command.to_vec(),
            environment: environment.collect::<Result<_, _>>()?,
            writes: folders(definition.writes)?,
            reads: reads.map(folders).transpose()?,
            network: definition.network().map(HostList::parse).transpose()?,
            home_per_user: definition.home_per_user(),
            directory: definition.directory().map(folder).transpose()?,
            has_unix_sockets: definition.options.contains(&StdioOption::UnixSockets),
        })
    }
}

/// Whether it is a stdio server with a home for each user, by option or by personal credentials.
pub fn has_separate_homes(upstream: &Upstream) -> bool {
    let stdio = upstream.stdio().and_then(|definition| StdioServer::new(definition).ok());
    stdio.is_some_and(|stdio| stdio.has_home_per_user())
}

/// Warns if a server's package cannot be shared, or if it will not be updated.
pub fn install_warning(stdio: &StdioServer) -> Option<String> {
    let warning = match stdio.shared_package() {
        Some(package) if !package.is_pinned() => {
            "each node installs the server's package once and does not update it; name an exact \
             version in the command, and change it to update"
        }
        None if stdio.needs_shared_package() => {
            "the server's package cannot be installed once for all users, so the command runs as \
             it is in each home; install the package on every node, and name its executable"
        }
        Some(_) | None => return None,
    };
    Some(warning.to_owned())
}

fn is_personal(value: &Template) -> bool {
    let mut references = value.references();
    references.any(|it| matches!(it, Reference::Own(_) | Reference::Exchange(_)))
}

/// Whether `npm` or `uv` reads this variable to find its registry or to connect to it.
fn is_installer_setting(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let prefixes = ["NPM_CONFIG_", "UV_", "SSL_CERT_"];
    let names = ["PATH", "NODE_EXTRA_CA_CERTS", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"];
    // The installer can write only to its own home.
    let is_folder = ["UV_CACHE_DIR", "UV_PYTHON_INSTALL_DIR", "UV_TOOL_DIR"].contains(&&*name);
    !is_folder && (prefixes.iter().any(|it| name.starts_with(it)) || names.contains(&&*name))
}
