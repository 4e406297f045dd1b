//! The planned import action for one entry of a client's configuration file.

use std::collections::{HashMap, HashSet};

use crate::secret::Secret;

/// One server in a client's file.
#[derive(Clone, Debug)]
pub struct ServerEntry {
    /// The names that lead to it, such as `mcpServers` and `github`.
    pub at: Vec<String>,
    /// The line that it begins in.
    pub line: usize,
    /// What becomes of it.
    pub does: Does,
    /// What lies open in it. Tell people where, and never print the values.
    pub secrets: Vec<OpenSecret>,
}

/// What becomes of an entry.
#[derive(Clone, Debug)]
pub enum Does {
    /// It stays as it is, and people are told why.
    List(SkipReason),
    /// Its server goes behind the gate, and the entry then leads there.
    Move(Move),
}

/// Why an entry is not moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipReason {
    /// It leads to the gate already.
    BehindGate,
    /// The client does not use the entry as it is written.
    Ignored,
    /// It needs no secret: a public server, or one where the client signs in itself.
    NoCredential,
    /// Nobody has put the secret in yet.
    Placeholder,
    /// It starts a program on the person's machine.
    Program,
    /// The server runs on this machine, where the gate cannot reach it.
    ThisMachine,
    /// Name and password stand in the address, where no client sends them from.
    UserInAddress,
    /// The secret, or a part of the address, is in a variable or asked for.
    Variable,
}

/// A secret that whoever reads the file can read.
#[derive(Clone, Debug)]
pub struct OpenSecret {
    /// Where in the entry: `headers.Authorization`, `query.apiKey`, `args.2`.
    pub at: String,
    /// The secret, as the file has it.
    pub value: Secret,
    /// Whether an import takes it out of the file. Those of programs stay there.
    pub moves: bool,
}

/// How a server answers over HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryTransport {
    /// By a stream of events that the client opens first: the older way.
    Sse,
    /// In the reply to each request.
    Streamable,
}

/// A server that goes behind the gate, as the gate is to know it.
#[derive(Clone, Debug)]
pub struct Move {
    name: String,
    transport: EntryTransport,
    url: EntryTemplate,
    headers: Vec<(String, EntryTemplate)>,
    credentials: Vec<(String, Secret)>,
    /// How often each place has been asked for.
    places: HashMap<String, usize>,
    taken: HashSet<String>,
}

/// A text in which secrets are named and do not stand.
pub(crate) type EntryTemplate = Vec<TemplatePiece>;

/// A part of a [`EntryTemplate`].
#[derive(Clone, Debug)]
pub(crate) enum TemplatePiece {
    /// What everybody may read.
    Plain(String),
    /// A credential, by its name after the server's.
    Stored(String),
}

impl SkipReason {
    /// The word that commands print: `no_credential`.
    pub fn word(self) -> &'static str {
        match self {
            Self::BehindGate => "behind_gate",
            Self::Ignored => "ignored",
            Self::NoCredential => "no_credential",
            Self::Placeholder => "placeholder",
            Self::Program => "program",
            Self::ThisMachine => "this_machine",
            Self::UserInAddress => "user_in_address",
            Self::Variable => "variable",
        }
    }
}

impl EntryTransport {
    /// The word that the gate's commands take.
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

    /// The server's name on the gate, made of the name that the file has.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Gives the server another name, with its credentials: for when the gate has another server
    /// of this one.
    pub fn rename(&mut self, name: impl Into<String>) {
        self.name = name.into();
    }

    /// How the server answers.
    pub fn transport(&self) -> EntryTransport {
        self.transport
    }

    /// The server's address. Secrets in it are named, as in `?key={stored:github.query.key}`.
    pub fn url(&self) -> String {
        self.said(&self.url)
    }

    /// The headers that the gate adds, one a line: `X-Region: text:eu`, or with the credential's
    /// name, `Authorization: Bearer {stored:github.authorization}`.
    pub fn headers(&self) -> Vec<String> {
        let line = |(name, value): &(String, EntryTemplate)| {
            let has_secret = value
                .iter()
                .any(|piece| matches!(piece, TemplatePiece::Stored(_)));
            let form = if has_secret { "" } else { "text:" };
            format!("{name}: {form}{}", self.said(value))
        };
        self.headers.iter().map(line).collect()
    }

    /// What the gate is to store, by name: `github.authorization` and the secret.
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

    /// Keeps a secret under its place in the entry, and names it there. An address may have two
    /// secrets in its path: the second gets a number.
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
