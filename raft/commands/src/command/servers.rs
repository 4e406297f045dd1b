//! Commands for upstream servers.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::{
    ENDPOINTS, GARBAGE_COLLECTION, HOOKS, RELEASE_1_2, RELEASE_2_0, ReachOrigin, SANDBOX, SENDERS,
    SERVER_OPTIONS, STDIO_SERVERS, ServerId, is_plain_remote,
};

/// Creates or updates a server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServerPut {
    pub actor: String,
    pub server: ServerId,
    /// Unique among servers.
    pub name: String,
    pub upstream: Upstream,
    /// The expected current revision, which guards against lost updates; 0 for a new server.
    pub expected: u64,
}

/// How a server is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Upstream {
    /// Streamable HTTP.
    Http {
        url: String,
        /// (header name, reference such as `file:PATH` or `env:VAR`); never a secret itself.
        headers: Vec<(String, String)>,
    },
    /// A stdio server, which each node runs as a child process.
    Stdio {
        /// The executable and its arguments. No shell interprets them.
        command: Vec<String>,
        /// (environment variable, reference); never a secret itself.
        environment: Vec<(String, String)>,
        /// Directories that the server may write to, in addition to its own.
        writes: Vec<String>,
    },
    /// Like `Http`, with a transport and allowed networks.
    Endpoint {
        url: String,
        /// As in `Http`.
        headers: Vec<(String, String)>,
        transport: Transport,
        /// The networks that the server's address must be in, such as `10.0.0.0/8`; empty for any.
        networks: Vec<String>,
    },
    /// Like `Endpoint`, and forwards some of the client's headers.
    Passing {
        url: String,
        /// As in `Http`.
        headers: Vec<(String, String)>,
        transport: Transport,
        /// As in `Endpoint`.
        networks: Vec<String>,
        /// The names of the client headers to forward.
        passed: Vec<String>,
    },
    /// Like `Passing`, with options. A new setting is a new [`ServerOption`], not a new variant
    /// here.
    Extended {
        url: String,
        /// As in `Http`.
        headers: Vec<(String, String)>,
        transport: Transport,
        /// As in `Endpoint`.
        networks: Vec<String>,
        /// As in `Passing`.
        passed: Vec<String>,
        /// At most one of each kind.
        options: Vec<ServerOption>,
    },
    /// No upstream. AI clients ask through their hooks, and run the allowed calls themselves.
    Hooks,
    /// Like `Stdio`, with options for its sandbox.
    Sandboxed {
        command: Vec<String>,
        environment: Vec<(String, String)>,
        writes: Vec<String>,
        /// At most one of each kind.
        options: Vec<StdioOption>,
    },
}

/// An optional setting of a stdio server. Variants are only appended, each with a cluster version.
/// A limit that is absent does not apply, so the admin API stores the defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StdioOption {
    /// Each user has a home of their own, even without personal credentials.
    HomePerUser,
    Network(NetworkLimit),
    /// The only directories that the server may read, besides those that it may write to, its own
    /// code and the system's libraries.
    Reads(Vec<String>),
    State(Statefulness),
    /// An administrator has asked that this limit be absent.
    Opened(StdioReach),
    /// The directory in which the server starts, and which it may read. Otherwise that is its home.
    Directory(String),
    /// The server may use Unix sockets and namespaces, as browsers and Docker's client do.
    UnixSockets,
    /// In seconds. It replaces the node's timeout for a call.
    CallTimeout(u32),
}

/// What a stdio server has if one of its limits is absent. Append variants, never reorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StdioReach {
    AnyHost,
    AnyFile,
    SharedHome,
}

/// Whether a stdio server's process remembers anything from one call to the next. Without this
/// option, it is assumed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Statefulness {
    Stateless,
    Stateful,
}

/// The hosts that a stdio server can reach.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkLimit {
    /// Each is `HOST` or `HOST:PORT`, and may start with `*.`. Empty for no network.
    pub hosts: Vec<String>,
    /// The networks in which a host may have a private address, such as `10.0.0.0/8`.
    pub private_networks: Vec<String>,
    /// Whether other hosts are reachable too, and every host that is used is recorded.
    pub observe: bool,
}

/// A stdio server's definition, whichever variant of [`Upstream`] stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StdioDefinition<'a> {
    pub command: &'a [String],
    pub environment: &'a [(String, String)],
    pub writes: &'a [String],
    pub options: &'a [StdioOption],
}

impl<'a> StdioDefinition<'a> {
    /// Whether the definition asks for a home for each user.
    #[must_use]
    pub fn home_per_user(self) -> bool {
        self.options.contains(&StdioOption::HomePerUser)
    }

    /// `None` if the server can use the whole network.
    #[must_use]
    pub fn network(self) -> Option<&'a NetworkLimit> {
        let mut options = self.options.iter();
        options.find_map(|it| if let StdioOption::Network(limit) = it { Some(limit) } else { None })
    }

    /// `None` if the server can read everything except the node's own files.
    #[must_use]
    pub fn reads(self) -> Option<&'a [String]> {
        let mut options = self.options.iter();
        options.find_map(|it| if let StdioOption::Reads(all) = it { Some(&**all) } else { None })
    }

    /// `None` if the server starts in its home.
    #[must_use]
    pub fn directory(self) -> Option<&'a str> {
        let mut options = self.options.iter();
        options.find_map(|it| if let StdioOption::Directory(at) = it { Some(&**at) } else { None })
    }

    /// Why a limit is absent, if it is. Until 2.0.0, that needed no option.
    #[must_use]
    pub fn reach(self, reach: StdioReach) -> Option<ReachOrigin> {
        let is_limited = match reach {
            StdioReach::AnyHost => self.network().is_some(),
            StdioReach::AnyFile => self.reads().is_some(),
            StdioReach::SharedHome => self.home_per_user(),
        };
        if is_limited {
            None
        } else if self.options.contains(&StdioOption::Opened(reach)) {
            Some(ReachOrigin::Stated)
        } else {
            Some(ReachOrigin::Inherited)
        }
    }
}

impl StdioOption {
    const fn version(&self) -> u16 {
        match self {
            Self::HomePerUser | Self::Network(_) | Self::Reads(_) => SANDBOX,
            Self::State(_) => RELEASE_1_2,
            Self::Opened(_) | Self::Directory(_) | Self::UnixSockets | Self::CallTimeout(_) => {
                RELEASE_2_0
            }
        }
    }
}

/// An optional setting of an HTTP server. Variants are only appended, each with a cluster version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerOption {
    /// PEM certificates of the only CAs that are trusted for this server. Each call clones the
    /// server's definition, which this type does without copying the text.
    Ca(SmolStr),
    /// Each request carries a signed assertion.
    SignRequests,
    /// A reference to the stored credential with the client certificate and its key.
    ClientCertificate(SmolStr),
    /// The server gets its credentials although it is on another machine and has no TLS.
    PlainHttp(ReachOrigin),
    /// The server's sessions remember nothing from one call to the next.
    Stateless,
    /// In seconds. It replaces the node's timeout for a call.
    CallTimeout(u32),
}

impl ServerOption {
    const fn version(&self) -> u16 {
        match self {
            Self::Ca(_) => SERVER_OPTIONS,
            Self::SignRequests | Self::ClientCertificate(_) => SENDERS,
            Self::PlainHttp(_) | Self::Stateless | Self::CallTimeout(_) => RELEASE_2_0,
        }
    }
}

impl Upstream {
    /// The lowest cluster version in which all members can decode this definition.
    #[must_use]
    pub fn version(&self) -> u16 {
        match self {
            Self::Http { .. } => 1,
            Self::Stdio { .. } => STDIO_SERVERS,
            Self::Endpoint { .. } => ENDPOINTS,
            Self::Passing { .. } => GARBAGE_COLLECTION,
            Self::Extended { options, .. } => {
                options.iter().map(ServerOption::version).fold(SERVER_OPTIONS, u16::max)
            }
            Self::Hooks => HOOKS,
            Self::Sandboxed { options, .. } => {
                options.iter().map(StdioOption::version).fold(SANDBOX, u16::max)
            }
        }
    }

    /// `None` for an HTTP server or a hooks server.
    #[must_use]
    pub fn stdio(&self) -> Option<StdioDefinition<'_>> {
        let (command, environment, writes, options) = match self {
            Self::Stdio { command, environment, writes } => (command, environment, writes, &[][..]),
            Self::Sandboxed { command, environment, writes, options } => {
                (command, environment, writes, options.as_slice())
            }
            Self::Endpoint { .. }
            | Self::Extended { .. }
            | Self::Hooks
            | Self::Http { .. }
            | Self::Passing { .. } => return None,
        };
        Some(StdioDefinition { command, environment, writes, options })
    }

    #[must_use]
    pub const fn is_hooks(&self) -> bool {
        matches!(self, Self::Hooks)
    }

    /// The headers to add to every request, each with the reference to its value.
    #[must_use]
    pub fn headers(&self) -> &[(String, String)] {
        match self {
            Self::Endpoint { headers, .. }
            | Self::Extended { headers, .. }
            | Self::Http { headers, .. }
            | Self::Passing { headers, .. } => headers,
            Self::Stdio { .. } | Self::Sandboxed { .. } | Self::Hooks => &[],
        }
    }

    /// The HTTP transport; `Streamable` for variants that have no such setting.
    #[must_use]
    pub const fn transport(&self) -> Transport {
        match self {
            Self::Endpoint { transport, .. }
            | Self::Extended { transport, .. }
            | Self::Passing { transport, .. } => *transport,
            Self::Http { .. } | Self::Stdio { .. } | Self::Sandboxed { .. } | Self::Hooks => {
                Transport::Streamable
            }
        }
    }

    /// The networks that the server's address must be in; empty for any.
    #[must_use]
    pub fn networks(&self) -> &[String] {
        match self {
            Self::Endpoint { networks, .. }
            | Self::Extended { networks, .. }
            | Self::Passing { networks, .. } => networks,
            Self::Http { .. } | Self::Stdio { .. } | Self::Sandboxed { .. } | Self::Hooks => &[],
        }
    }

    #[must_use]
    pub fn options(&self) -> &[ServerOption] {
        if let Self::Extended { options, .. } = self { options } else { &[] }
    }

    /// The PEM certificates of the server's private CA.
    #[must_use]
    pub fn ca(&self) -> Option<&str> {
        let mut options = self.options().iter();
        options.find_map(|it| if let ServerOption::Ca(pem) = it { Some(&**pem) } else { None })
    }

    /// Whether each request to the server carries a signed assertion.
    #[must_use]
    pub fn signs_requests(&self) -> bool {
        self.options().contains(&ServerOption::SignRequests)
    }

    /// The reference to the client certificate that the gateway presents to the server.
    #[must_use]
    pub fn client_certificate(&self) -> Option<&str> {
        self.options().iter().find_map(|it| {
            if let ServerOption::ClientCertificate(name) = it { Some(&**name) } else { None }
        })
    }

    /// Why the server may get credentials over plain HTTP, if it may.
    #[must_use]
    pub fn plain_http(&self) -> Option<ReachOrigin> {
        let mut options = self.options().iter();
        options.find_map(|it| if let ServerOption::PlainHttp(why) = it { Some(*why) } else { None })
    }

    /// Whether any process or session of the server does as well as the one that a caller had.
    #[must_use]
    pub fn is_stateless(&self) -> bool {
        match self.stdio() {
            Some(stdio) => stdio.options.contains(&StdioOption::State(Statefulness::Stateless)),
            None => self.options().contains(&ServerOption::Stateless),
        }
    }

    /// The server's own timeout for a call, if it has one.
    #[must_use]
    pub fn call_timeout(&self) -> Option<Duration> {
        let seconds = match self.stdio() {
            Some(stdio) => stdio.options.iter().find_map(|it| {
                if let StdioOption::CallTimeout(seconds) = it { Some(*seconds) } else { None }
            }),
            None => self.options().iter().find_map(|it| {
                if let ServerOption::CallTimeout(seconds) = it { Some(*seconds) } else { None }
            }),
        };
        seconds.map(|seconds| Duration::from_secs(seconds.into()))
    }

    /// Whether a credential or a user's token would cross the network unencrypted. `has_oauth`
    /// says whether the gateway adds OAuth tokens to the server's requests.
    #[must_use]
    pub fn exposes_credentials(&self, has_oauth: bool) -> bool {
        let Some(url) = self.url().filter(|url| is_plain_remote(url)) else {
            return false;
        };
        let in_url = url.contains("{stored:") || url.contains("{own:");
        let in_header = self.headers().iter().any(|(_, value)| !value.starts_with("text:"));
        has_oauth || in_url || in_header || !self.passed().is_empty() || self.signs_requests()
    }

    /// The same HTTP server with one more option.
    #[must_use]
    pub fn with_option(&self, option: ServerOption) -> Self {
        let Some(url) = self.url() else {
            return self.clone();
        };
        Self::Extended {
            url: url.into(),
            headers: self.headers().to_vec(),
            transport: self.transport(),
            networks: self.networks().to_vec(),
            passed: self.passed().to_vec(),
            options: self.options().iter().cloned().chain([option]).collect(),
        }
    }

    /// `None` for a stdio server or a hooks server.
    #[must_use]
    pub fn url(&self) -> Option<&str> {
        match self {
            Self::Endpoint { url, .. }
            | Self::Extended { url, .. }
            | Self::Http { url, .. }
            | Self::Passing { url, .. } => Some(url),
            Self::Stdio { .. } | Self::Sandboxed { .. } | Self::Hooks => None,
        }
    }

    /// The names of the client headers to forward.
    #[must_use]
    pub fn passed(&self) -> &[String] {
        match self {
            Self::Extended { passed, .. } | Self::Passing { passed, .. } => passed,
            Self::Endpoint { .. }
            | Self::Http { .. }
            | Self::Stdio { .. }
            | Self::Sandboxed { .. }
            | Self::Hooks => &[],
        }
    }
}

/// The MCP transport of an HTTP server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transport {
    /// Streamable HTTP: the reply to each message is in the response to its request.
    Streamable,
    /// HTTP with SSE (MCP 2024-11-05): all replies arrive on one event stream.
    Events,
}
