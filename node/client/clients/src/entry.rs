//! The planned import action for one entry of a client's configuration file.

use std::collections::{HashMap, HashSet};

use crate::secret::Secret;

/// One server in a client's file.
#[derive(Clone, Debug)]
pub struct ServerEntry {
    /// The path to the entry, such as `mcpServers` and `github`.
    pub at: Vec<String>,
    /// The line on which it begins.
    pub line: usize,
    /// The planned action.
    pub does: ImportAction,
    /// Its plaintext secrets. Report their locations, and never print the values.
    pub secrets: Vec<PlaintextSecret>,
}

/// The action that an import takes for an entry.
#[derive(Clone, Debug)]
pub enum ImportAction {
    /// The entry is left unchanged, and listed with the reason.
    List(SkipReason),
    /// The server is added to the gateway, and the entry is rewritten to point there.
    Move(Move),
}

/// Why an entry is not moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipReason {
    /// It already points to the gateway.
    BehindGateway,
    /// It has the form of a gateway's entry, but not one of the gateway's addresses.
    UnknownGateway,
    /// The client does not use the entry as it is written.
    Ignored,
    /// It needs no secret: a public server, or one where the client signs in itself.
    NoCredential,
    /// The secret is still a placeholder.
    Placeholder,
    /// It is a stdio server, which runs on the user's machine.
    Executable,
    /// The server runs on this machine, where the gateway cannot reach it.
    ThisMachine,
    /// The URL has a user name and password, which no client sends.
    UserInAddress,
    /// The secret, or a part of the URL, comes from a variable or a prompt.
    Variable,
}

/// A plaintext secret in a client's file.
#[derive(Clone, Debug)]
pub struct PlaintextSecret {
    /// Where in the entry: `headers.Authorization`, `query.apiKey`, `args.2`.
    pub at: String,
    /// The secret, as the file has it.
    pub value: Secret,
    /// Whether an import removes it from the file. The secrets of stdio servers remain.
    pub moves: bool,
}

/// The HTTP transport of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryTransport {
    /// The older HTTP+SSE transport, in which the client first opens an event stream.
    Sse,
    /// Streamable HTTP.
    Streamable,
}

/// The definition of a server that an import adds to the gateway.
#[derive(Clone, Debug)]
pub struct Move {
    name: String,
    transport: EntryTransport,
    url: EntryTemplate,
    headers: Vec<(String, EntryTemplate)>,
    credentials: Vec<(String, Secret)>,
    /// The last number used for each secret location, to make credential names unique.
    places: HashMap<String, usize>,
    taken: HashSet<String>,
}

/// A text with references to credentials in place of secrets.
pub(crate) type EntryTemplate = Vec<TemplatePiece>;

/// A part of an [`EntryTemplate`].
#[derive(Clone, Debug)]
pub(crate) enum TemplatePiece {
    /// Literal text that is not secret.
    Plain(String),
    /// A credential, by the part of its name after the server's name.
    Stored(String),
}

impl SkipReason {
    /// The word that commands print: `no_credential`.
    pub fn word(self) -> &'static str {
        match self {
            Self::BehindGateway => "behind_gate",
            Self::UnknownGateway => "unknown_gateway",
            Self::Ignored => "ignored",
            Self::NoCredential => "no_credential",
            Self::Placeholder => "placeholder",
            Self::Executable => "program",
            Self::ThisMachine => "this_machine",
            Self::UserInAddress => "user_in_address",
            Self::Variable => "variable",
        }
    }
}

impl EntryTransport {
    /// The transport's name for output.
    pub fn word(self) -> &'static str {
        match self {
            Self::Sse => "sse",
            Self::Streamable => "streamable",
        }
    }
}

impl Move {
    pub(crate) fn new(name: String, transport: EntryTransport) -> Self {
        Self {
            name,
            transport,
            url: EntryTemplate::new(),
            headers: Vec::new(),
            credentials: Vec::new(),
            places: HashMap::new(),
            taken: HashSet::new(),
        }
    }

    /// The server's name on the gateway, derived from its name in the file.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Renames the server and its credentials, for when the gateway already has a server of this
    /// name.
    pub fn rename(&mut self, name: impl Into<String>) {
        self.name = name.into();
    }

    pub fn transport(&self) -> EntryTransport {
        self.transport
    }

    /// The server's URL, with references in place of secrets, as in
    /// `?key={stored:github.query.key}`.
    pub fn url(&self) -> String {
        self.said(&self.url)
    }

    /// The headers that the gateway adds, such as `X-Region: text:eu` or `Authorization: Bearer
    /// {stored:github.authorization}`.
    pub fn headers(&self) -> Vec<String> {
        let line = |(name, value): &(String, EntryTemplate)| {
            let has_secret = value.iter().any(|piece| matches!(piece, TemplatePiece::Stored(_)));
            let form = if has_secret { "" } else { "text:" };
            format!("{name}: {form}{}", self.said(value))
        };
        self.headers.iter().map(line).collect()
    }

    /// The credentials for the gateway to store: a name such as `github.authorization`, and the
    /// secret.
    pub fn credentials(&self) -> impl Iterator<Item = (String, &Secret)> {
        let credentials = self.credentials.iter();
        credentials.map(|(at, secret)| (format!("{}.{at}", self.name), secret))
    }

    fn said(&self, template: &EntryTemplate) -> String {
        let piece = |piece: &TemplatePiece| match piece {
            TemplatePiece::Plain(text) => text.clone(),
            TemplatePiece::Stored(at) => format!("{{stored:{}.{at}}}", self.name),
        };
        template.iter().map(piece).collect()
    }

    /// Stores a secret as a credential named after its location in the entry, and returns a
    /// reference to it. A URL may have two secrets in its path; the second gets a number.
    pub(crate) fn store(&mut self, at: &str, value: &str) -> TemplatePiece {
        let count = self.places.entry(at.to_owned()).or_insert(1);
        let mut name = at.to_owned();
        while !self.taken.insert(name.clone()) {
            *count += 1;
            name = format!("{at}.{count}");
        }
        self.credentials.push((name.clone(), Secret::new(value)));
        TemplatePiece::Stored(name)
    }

    pub(crate) fn set_url(&mut self, url: EntryTemplate) {
        self.url = url;
    }

    pub(crate) fn add_header(&mut self, name: &str, value: EntryTemplate) {
        self.headers.push((name.to_owned(), value));
    }
}
