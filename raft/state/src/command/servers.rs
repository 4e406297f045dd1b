//! Commands for upstream servers.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::{ENDPOINTS, LASTING, PROGRAMS, SENDERS, SERVER_OPTIONS, ServerId};

/// Makes or changes a server. `expected` guards against lost updates: the revision that the
/// change was made on, 0 for a new one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServerPut {
    /// Who: the public id of the admin token.
    pub actor: String,
    /// Which server.
    pub server: ServerId,
    /// What people call it; no two servers share one.
    pub name: String,
    /// How it is reached.
    pub upstream: Upstream,
    /// The revision that the change was made on.
    pub expected: u64,
}

/// How a server is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Upstream {
    /// Streamable HTTP.
    Http {
        /// Its address.
        url: String,
        /// (header name, reference such as `file:PATH` or `env:VAR`); never a secret itself.
        headers: Vec<(String, String)>,
    },
    /// A program that each node runs itself, and speaks with over its stdin and stdout.
    Program {
        /// The program and its arguments. No shell reads them.
        command: Vec<String>,
        /// (environment variable, reference); never a secret itself.
        environment: Vec<(String, String)>,
        /// Folders that it may write to, beside its own.
        writes: Vec<String>,
    },
    /// As `Http`, with more to say of it.
    Endpoint {
        /// Its address.
        url: String,
        /// As above.
        headers: Vec<(String, String)>,
        /// How messages travel.
        transport: Transport,
        /// Networks that its address must be in, as `10.0.0.0/8`; none: it may be anywhere.
        networks: Vec<String>,
    },
    /// As `Endpoint`, and headers of the clients' go along.
    Passing {
        /// Its address.
        url: String,
        /// As above.
        headers: Vec<(String, String)>,
        /// How messages travel.
        transport: Transport,
        /// As above.
        networks: Vec<String>,
        /// Names of the clients' headers that it gets too.
        passed: Vec<String>,
    },
    /// As `Passing`, with options. A new setting is a new [`ServerOption`], not a new variant here.
    Extended {
        /// Its address.
        url: String,
        /// As above.
        headers: Vec<(String, String)>,
        /// How messages travel.
        transport: Transport,
        /// As above.
        networks: Vec<String>,
        /// As above.
        passed: Vec<String>,
        /// At most one of each kind.
        options: Vec<ServerOption>,
    },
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
}

impl Upstream {
    /// The cluster version from which all members can read it.
    #[must_use]
    pub fn version(&self) -> u16 {
        match self {
            Self::Http { .. } => 1,
            Self::Program { .. } => PROGRAMS,
            Self::Endpoint { .. } => ENDPOINTS,
            Self::Passing { .. } => LASTING,
            Self::Extended { .. }
                if self.signs_requests() || self.client_certificate().is_some() =>
            {
                SENDERS
            }
            Self::Extended { .. } => SERVER_OPTIONS,
        }
    }

    /// The headers that every request to it has, each with the reference to its value.
    #[must_use]
    pub fn headers(&self) -> &[(String, String)] {
        match self {
            Self::Endpoint { headers, .. }
            | Self::Extended { headers, .. }
            | Self::Http { headers, .. }
            | Self::Passing { headers, .. } => headers,
            Self::Program { .. } => &[],
        }
    }

    /// How messages travel to its URL.
    #[must_use]
    pub const fn transport(&self) -> Transport {
        match self {
            Self::Endpoint { transport, .. }
            | Self::Extended { transport, .. }
            | Self::Passing { transport, .. } => *transport,
            Self::Http { .. } | Self::Program { .. } => Transport::Streamable,
        }
    }

    /// The networks that its address must be in; empty: any.
    #[must_use]
    pub fn networks(&self) -> &[String] {
        match self {
            Self::Endpoint { networks, .. }
            | Self::Extended { networks, .. }
            | Self::Passing { networks, .. } => networks,
            Self::Http { .. } | Self::Program { .. } => &[],
        }
    }

    /// Its options.
    #[must_use]
    pub fn options(&self) -> &[ServerOption] {
        if let Self::Extended { options, .. } = self {
            options
        } else {
            &[]
        }
    }

    /// The PEM certificates of its private CA.
    #[must_use]
    pub fn ca(&self) -> Option<&str> {
        self.options().iter().find_map(|option| match option {
            ServerOption::Ca(pem) => Some(pem.as_str()),
            ServerOption::SignRequests | ServerOption::ClientCertificate(_) => None,
        })
    }

    /// Whether each request to it carries a signed assertion.
    #[must_use]
    pub fn signs_requests(&self) -> bool {
        self.options().contains(&ServerOption::SignRequests)
    }

    /// The reference to the certificate that the gateway presents to it.
    #[must_use]
    pub fn client_certificate(&self) -> Option<&str> {
        self.options().iter().find_map(|option| match option {
            ServerOption::ClientCertificate(reference) => Some(reference.as_str()),
            ServerOption::Ca(_) | ServerOption::SignRequests => None,
        })
    }

    /// Its address; none: it is a program.
    #[must_use]
    pub fn url(&self) -> Option<&str> {
        match self {
            Self::Endpoint { url, .. }
            | Self::Extended { url, .. }
            | Self::Http { url, .. }
            | Self::Passing { url, .. } => Some(url),
            Self::Program { .. } => None,
        }
    }

    /// Names of the clients' headers that it gets too.
    #[must_use]
    pub fn passed(&self) -> &[String] {
        match self {
            Self::Extended { passed, .. } | Self::Passing { passed, .. } => passed,
            Self::Endpoint { .. } | Self::Http { .. } | Self::Program { .. } => &[],
        }
    }
}

/// How messages travel to a server behind HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transport {
    /// Each by a request, whose answer holds its own.
    Streamable,
    /// As 2024-11-05 had it: by requests, and all answers on one stream of events.
    Events,
}
