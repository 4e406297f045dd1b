//! A server's configured headers, whose values are secret references: `stored:NAME`, `own:NAME`,
//! `file:PATH`, `env:VAR`, `cred:NAME`. Values are resolved when used, and never displayed.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
#[cfg(feature = "stdio")]
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::header::{HeaderName, HeaderValue};
use parking_lot::{Mutex, MutexGuard};
use zeroize::Zeroizing;

use tollbook_audit::platform::UnixStatus;
use tollbook_base::clock::{Clock, Moment};
use tollbook_commands::command::GrantId;

use crate::reserved::is_ours;
use crate::{ConnectFailure, ProxyCredentials};

mod certificates;
mod error;
mod template;
#[cfg(test)]
mod tests;
mod value;

pub use self::error::SecretError;
pub use self::template::{Template, TemplatePart};
pub use self::value::SecretValue;

/// The size limit for one secret.
const SECRET_BYTES_MAX: usize = 16 << 10;
/// The size limit for a secret's file, which may be UTF-16 and have blank lines around the value.
const SECRET_FILE_BYTES_MAX: u64 = 64 << 10;
/// How long a file's contents are cached. The file is then read again regardless of its size and
/// timestamps, which cannot reveal two changes within one tick.
const FILE_REREAD_AFTER: Duration = Duration::from_secs(1);
/// The timeout for reading a file.
const READ_WITHIN: Duration = Duration::from_secs(3);
/// The most files that are cached. Further files are read at each use.
const FILES_MAX: usize = 1024;
/// Where systemd puts a unit's credentials.
const CREDENTIALS_DIRECTORY: &str = "CREDENTIALS_DIRECTORY";

/// A reference to a secret. It is not secret itself, and can be shown.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reference {
    /// `cred:NAME`: a systemd credential.
    Credential(String),
    /// `env:VAR`: an environment variable.
    Environment(String),
    /// `exchange:AUDIENCE`: a token from the identity provider for the grant's owner.
    Exchange(String),
    /// `file:PATH`, absolute.
    File(PathBuf),
    /// `own:NAME`: a stored credential of the grant's owner.
    Own(String),
    /// `stored:NAME`: a stored credential that all users share.
    Stored(String),
}

/// Stores credentials by name.
pub trait CredentialStore: fmt::Debug + Send + Sync {
    /// The value of a credential for a grant's calls.
    fn value(
        &self,
        grant: &GrantId,
        reference: &Reference,
    ) -> Result<StoredCredential<SecretValue>, SecretError>;
}

/// A credential from the credential store.
#[derive(Clone, Debug)]
pub struct StoredCredential<V = HeaderValue> {
    /// Marked sensitive.
    pub value: V,
    /// Counts from 1.
    pub version: u64,
}

/// The name and version of each stored credential that was sent with a request.
pub type SentCredentials = Vec<(String, u64)>;

/// A header that is sent to a server with each request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FixedHeader {
    name: HeaderName,
    value: Template,
}

/// Why a header's definition is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// `exchange:` with an empty or invalid audience.
    #[error(
        "`exchange:` needs an audience of 1 to 128 characters without spaces, such as `api://shop`"
    )]
    Audience,
    /// `cred:` with a path or nothing.
    #[error("`cred:{name}` is not a valid credential name; give the name without a path")]
    Credential { name: String },
    /// An unmatched brace, or braces without a reference.
    #[error("each pair of braces must contain one reference, such as `{{stored:NAME}}`")]
    Braces,
    /// `stored:` or `own:` with an empty or invalid name.
    #[error("`{name}` is not a valid credential name; use 1 to 64 letters, digits, `.`, `-`, `_`")]
    Stored { name: String },
    /// `env:` with nothing, `=` or NUL.
    #[error("`env:{name}` is not a valid environment variable name")]
    Environment { name: String },
    /// A client header that is never forwarded to a server.
    #[error(
        "header `{name}` is reserved for use between clients and Tollbook, and is never forwarded"
    )]
    Kept { name: HeaderName },
    /// Not a valid header name.
    #[error("`{name}` is not a valid header name")]
    Name { name: String },
    /// A header that Tollbook or the protocol sets.
    #[error("header `{name}` is set by Tollbook itself; choose another one")]
    Ours { name: HeaderName },
    /// A relative path: it would depend on where the node was started.
    #[error("`file:{}` is not an absolute path", path.display())]
    Relative { path: PathBuf },
    /// No colon in `Name: reference`.
    #[error("write a header as `Name: stored:NAME`, `Name: file:PATH` or `Name: env:VAR`")]
    Shape,
    /// Not a reference, so most likely the secret itself. The error does not include it.
    #[error(
        "give a reference instead of the value: `stored:NAME`, `own:NAME`, `file:PATH`, `env:VAR` \
         or `cred:NAME`; for a value that is not secret, use `text:VALUE`"
    )]
    Unreferenced,
}

impl Reference {
    /// Parses a reference such as `file:PATH` or `env:VAR`. Does not check whether its target
    /// exists.
    pub fn parse(text: &str) -> Result<Self, HeaderError> {
        if let Some(path) = text.strip_prefix("file:") {
            let path = PathBuf::from(path);
            return if path.is_absolute() {
                Ok(Self::File(path))
            } else {
                Err(HeaderError::Relative { path })
            };
        }
        if let Some(name) = text.strip_prefix("env:") {
            let name = name.to_owned();
            return if name.is_empty() || name.contains(['=', '\0']) {
                Err(HeaderError::Environment { name })
            } else {
                Ok(Self::Environment(name))
            };
        }
        if let Some(name) = text.strip_prefix("cred:") {
            let name = name.to_owned();
            let mut parts = Path::new(&name).components();
            let plain = matches!(parts.next(), Some(Component::Normal(part)) if part == &*name);
            return if plain && parts.next().is_none() {
                Ok(Self::Credential(name))
            } else {
                Err(HeaderError::Credential { name })
            };
        }
        if let Some(audience) = text.strip_prefix("exchange:") {
            let is_plain = audience.bytes().all(|byte| byte.is_ascii_graphic());
            if !is_plain || !(1..=128).contains(&audience.len()) {
                return Err(HeaderError::Audience);
            }
            return Ok(Self::Exchange(audience.to_owned()));
        }
        for (scheme, of) in [("own:", Self::Own as fn(_) -> _), ("stored:", Self::Stored)] {
            if let Some(name) = text.strip_prefix(scheme) {
                return if is_name(name) {
                    Ok(of(name.to_owned()))
                } else {
                    let name = name.chars().filter(|c| !c.is_control()).take(64).collect();
                    Err(HeaderError::Stored { name })
                };
            }
        }
        Err(HeaderError::Unreferenced)
    }

    /// The name of a stored credential, and otherwise an empty string.
    pub fn name(&self) -> &str {
        match self {
            Self::Exchange(name) | Self::Own(name) | Self::Stored(name) => name,
            Self::Credential(_) | Self::Environment(_) | Self::File(_) => "",
        }
    }

    /// Whether the value comes from the gateway's credential store.
    pub const fn is_kept(&self) -> bool {
        match self {
            Self::Exchange(_) | Self::Own(_) | Self::Stored(_) => true,
            Self::Credential(_) | Self::Environment(_) | Self::File(_) => false,
        }
    }

    /// The file that holds the value, if it is in a file whose path is known.
    pub fn path(&self) -> Option<PathBuf> {
        match self {
            Self::Credential(name) => Some(credentials_directory()?.join(name)),
            Self::Environment(_) | Self::Exchange(_) | Self::Own(_) | Self::Stored(_) => None,
            Self::File(path) => Some(path.clone()),
        }
    }
}

/// The folder with this process's systemd credentials, if it has any.
pub fn credentials_directory() -> Option<PathBuf> {
    std::env::var_os(CREDENTIALS_DIRECTORY).map(PathBuf::from)
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Credential(name) => write!(f, "`cred:{name}`"),
            Self::Environment(name) => write!(f, "`env:{name}`"),
            Self::Exchange(audience) => write!(f, "`exchange:{audience}`"),
            Self::File(path) => write!(f, "`file:{}`", path.display()),
            Self::Own(name) => write!(f, "`own:{name}`"),
            Self::Stored(name) => write!(f, "`stored:{name}`"),
        }
    }
}

impl FixedHeader {
    /// Builds a header from its name and its reference, as the replicated state stores them.
    pub fn new(name: &str, reference: &str) -> Result<Self, HeaderError> {
        let name = HeaderName::from_bytes(name.as_bytes())
            .map_err(|_invalid| HeaderError::Name { name: name.to_owned() })?;
        if is_ours(&name) {
            return Err(HeaderError::Ours { name });
        }
        Ok(Self { name, value: Template::parse(reference)? })
    }

    /// A header as the command line gives it: `Authorization: file:/etc/tollbook/stripe.token`.
    pub fn parse(text: &str) -> Result<Self, HeaderError> {
        let (name, reference) = text.split_once(':').ok_or(HeaderError::Shape)?;
        Self::new(name.trim(), reference.trim())
    }

    pub fn name(&self) -> &HeaderName {
        &self.name
    }

    /// The template of the header's value.
    pub fn value(&self) -> &Template {
        &self.value
    }
}

/// Reads values by reference. A changed file is seen within a second. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Secrets {
    clock: Clock,
    /// The canonical path of the data directory. Its keys must never be sent as credentials,
    /// whatever a server's definition says.
    private: PathBuf,
    files: Arc<Mutex<HashMap<PathBuf, CachedValue>>>,
    identities: Arc<certificates::ParsedIdentities>,
    /// The gateway's credential store.
    keeper: Option<Arc<dyn CredentialStore>>,
}

/// The cached contents of a file.
#[derive(Clone, Debug)]
struct CachedValue {
    value: SecretValue,
    believed_until: Moment,
}

impl ProxyCredentials for (Secrets, Reference) {
    fn read(&self) -> BoxFuture<'_, Result<HeaderValue, ConnectFailure>> {
        Box::pin(async {
            let value = self.0.fetch(&self.1).await;
            value.map_err(|error| ConnectFailure::ProxyCredentials(Some(error.into())))
        })
    }
}

impl Secrets {
    /// Starts with an empty cache. Files below `private` are rejected.
    pub fn new(clock: Clock, private: &Path) -> Self {
        let private = private.canonicalize().unwrap_or_else(|_| private.to_owned());
        Self { clock, private, files: Arc::default(), identities: Arc::default(), keeper: None }
    }

    /// Adds a credential store.
    #[must_use]
    pub fn with_credential_store(self, keeper: Arc<dyn CredentialStore>) -> Self {
        let keeper = Some(keeper);
        Self { keeper, ..self }
    }

    /// The current value of a stored credential.
    pub fn kept(
        &self,
        grant: &GrantId,
        reference: &Reference,
    ) -> Result<StoredCredential<SecretValue>, SecretError> {
        let missing = || SecretError::Missing { reference: reference.clone() };
        let keeper = self.keeper.as_ref().ok_or_else(missing)?;
        keeper.value(grant, reference)
    }

    /// A header's value for a call of this grant, marked sensitive. Its stored credentials are
    /// added to `carried`, and all its secrets to `used`.
    ///
    /// # Panics
    /// Never, because a concatenation of valid header values is valid.
    pub async fn fill(
        &self,
        template: &Template,
        grant: &GrantId,
        carried: &mut SentCredentials,
        used: &mut Vec<SecretValue>,
    ) -> Result<HeaderValue, SecretError> {
        let mut parts = Vec::new();
        for part in template.parts() {
            let reference = match part {
                TemplatePart::Text(text) if template.is_whole() => return Ok(text.clone()),
                TemplatePart::Text(text) => {
                    parts.push(text.clone());
                    continue;
                }
                TemplatePart::From(reference) => reference,
            };
            let value = self.resolve(reference, grant, carried).await?;
            used.push(value.clone());
            let value = value.into_line(reference)?;
            if template.is_whole() {
                return Ok(value);
            }
            parts.push(value);
        }
        let text: Vec<&[u8]> = parts.iter().map(HeaderValue::as_bytes).collect();
        let text = Zeroizing::new(text.concat());
        let mut value = HeaderValue::from_bytes(&text).expect("made of parts of such values");
        value.set_sensitive(true);
        Ok(value)
    }

    /// The value of a stdio server's environment variable, which may have several lines. The
    /// secrets in it are added to `used`.
    #[cfg(feature = "stdio")]
    pub async fn variable(
        &self,
        template: &Template,
        grant: &GrantId,
        used: &mut Vec<SecretValue>,
    ) -> Result<OsString, SecretError> {
        let mut text = OsString::new();
        for part in template.parts() {
            match part {
                TemplatePart::Text(plain) => text.push(OsStr::from_bytes(plain.as_bytes())),
                TemplatePart::From(reference) => {
                    let value = self.resolve(reference, grant, &mut Vec::new()).await?;
                    text.push(OsStr::from_bytes(value.as_bytes()));
                    used.push(value);
                }
            }
        }
        Ok(text)
    }

    /// The value of any reference. A stored credential is noted in `carried`.
    async fn resolve(
        &self,
        reference: &Reference,
        grant: &GrantId,
        carried: &mut SentCredentials,
    ) -> Result<SecretValue, SecretError> {
        if !reference.is_kept() {
            return self.read(reference).await;
        }
        let kept = self.kept(grant, reference)?;
        carried.push((reference.name().to_owned(), kept.version));
        Ok(kept.value)
    }

    /// The one line of a file or a variable, marked sensitive.
    pub async fn fetch(&self, reference: &Reference) -> Result<HeaderValue, SecretError> {
        self.read(reference).await?.into_line(reference)
    }

    /// Reads files on another thread, because a slow or remote disk would block all other calls.
    async fn read(&self, reference: &Reference) -> Result<SecretValue, SecretError> {
        if let Reference::Environment(_) = reference {
            return self.value(reference);
        }
        if let Some(value) = reference.path().and_then(|path| self.known(&path)) {
            return Ok(value);
        }
        let secrets = self.clone();
        let asked = reference.clone();
        let read = tokio::task::spawn_blocking(move || secrets.value(&asked));
        let source = match tokio::time::timeout(READ_WITHIN, read).await {
            Ok(Ok(value)) => return value,
            Ok(Err(ended)) => ended.into(),
            Err(late) => late.into(),
        };
        let reference = reference.clone();
        Err(SecretError::Unreadable { reference, source })
    }

    /// The value of a file or a variable. Blocks when it has to read the file.
    pub fn value(&self, reference: &Reference) -> Result<SecretValue, SecretError> {
        if let Some(path) = reference.path() {
            return self.file(&path, reference);
        }
        if let Reference::Environment(name) = reference
            && let Some(text) = std::env::var_os(name)
        {
            return SecretValue::parse(text.as_encoded_bytes(), reference);
        }
        Err(SecretError::NotSet { reference: reference.clone() })
    }

    fn file(&self, path: &Path, reference: &Reference) -> Result<SecretValue, SecretError> {
        let unreadable = |source| SecretError::Unreadable { reference: reference.clone(), source };
        if let Some(value) = self.known(path) {
            return Ok(value);
        }
        let now = self.clock.moment();
        let real = path.canonicalize().map_err(unreadable)?;
        if real.starts_with(&self.private) {
            return Err(SecretError::Private { reference: reference.clone() });
        }
        let file = File::open(real).map_err(unreadable)?;
        let metadata = file.metadata().map_err(unreadable)?;
        if !metadata.is_file() {
            return Err(unreadable(io::ErrorKind::InvalidInput.into()));
        }
        if UnixStatus::of(&metadata).is_none_or(|file| file.mode & 0o007 != 0) {
            return Err(SecretError::Open { reference: reference.clone() });
        }
        let mut bytes = Zeroizing::new(Vec::new());
        let mut file = file.take(SECRET_FILE_BYTES_MAX);
        file.read_to_end(&mut bytes).map_err(unreadable)?;
        if file.limit() == 0 {
            return Err(SecretError::TooLong { reference: reference.clone() });
        }
        let value = SecretValue::parse(&bytes, reference)?;
        let mut files = self.lock();
        if files.len() < FILES_MAX || files.contains_key(path) {
            let believed_until = now.after(FILE_REREAD_AFTER);
            files.insert(path.to_owned(), CachedValue { value: value.clone(), believed_until });
        }
        Ok(value)
    }

    /// The cached contents of a file, unless they have expired.
    fn known(&self, path: &Path) -> Option<SecretValue> {
        let files = self.lock();
        let kept = files.get(path)?;
        (self.clock.moment() < kept.believed_until).then(|| kept.value.clone())
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<PathBuf, CachedValue>> {
        self.files.lock()
    }
}

/// A value of one line that a user gives to be stored, without what editors put around it.
pub fn given(bytes: &[u8], reference: &Reference) -> Result<HeaderValue, SecretError> {
    SecretValue::parse(bytes, reference)?.into_line(reference)
}

fn is_name(name: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    (1..=64).contains(&name.len()) && name.bytes().all(plain)
}
