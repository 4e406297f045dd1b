//! A standard OAuth client for the gateway, for `connect` and for hooks. Tokens are stored in
//! `~/.tollbook`, in one file per URL, which processes change under a lock.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, Method};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use tollbook_audit::platform::create_private_folder;
use tollbook_base::clock::Clock;
use tollbook_oauth::client::{AuthorizationAttempt, ClientSettings, IssuerClient, Tokens};
use tollbook_oauth::connector::{ConnectOptions, KnownClients, discover};
use tollbook_oauth::dpop;
use tollbook_oauth::error::OAuthError;
use tollbook_oauth::fetch::Fetcher;
use tollbook_oauth::form::Parameters;
use tollbook_tokens::files::{SecretFileError, write_atomically};
use tollbook_upstream::headers::DPOP;
use tollbook_upstream::jws::JwsKey;
use tollbook_upstream::{ConnectRules, ServerTrust, Target};

use crate::browser::{self, BrowserError, Callback};
use crate::token_file;

/// Why no token could be obtained.
#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    #[error(transparent)]
    Browser(#[from] BrowserError),
    #[error("cannot store the tokens in `~/.tollbook`")]
    Folder(#[from] io::Error),
    #[error(transparent)]
    Gateway(#[from] OAuthError),
    #[error(transparent)]
    Write(#[from] SecretFileError),
}

impl SignInError {
    /// Whether the gateway knows the user and refuses them, as after a suspension.
    pub fn is_denial(&self) -> bool {
        matches!(self, Self::Gateway(OAuthError::Refused { code, .. }) if code == "access_denied")
    }
}

/// The contents of the token file.
#[derive(Serialize, Deserialize)]
struct SavedSignIn {
    client: ClientSettings,
    tokens: Tokens,
    /// The private key that the tokens are bound to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
}

/// The credentials that authorize a request.
#[derive(Clone, Debug)]
pub struct GatewayAccess {
    /// Empty if requests have no token.
    pub authorization: HeaderValue,
    pub proof_key: Option<Arc<JwsKey>>,
    /// The file that the token came from, and that may get a new one.
    file: Option<Arc<Path>>,
}

impl SavedSignIn {
    /// `None` if the access token is the rejected one, or is about to expire.
    fn usable(&self, refused: Option<&HeaderValue>) -> Option<GatewayAccess> {
        let is_fresh = !self.tokens.is_due(Clock::default().wall());
        Some(self.access()).filter(|access| is_fresh && refused != Some(&access.authorization))
    }

    fn access(&self) -> GatewayAccess {
        let key = if self.tokens.is_bound { self.key.as_deref() } else { None };
        let proof_key = key.and_then(JwsKey::parse).map(Arc::new);
        let scheme = proof_key.as_ref().map_or("Bearer ", |_| "DPoP ");
        GatewayAccess { authorization: self.tokens.header(scheme), proof_key, file: None }
    }
}

impl GatewayAccess {
    /// A token as [`token_file`] has accepted it.
    ///
    /// # Panics
    /// Never: a token has only characters that a header may have.
    pub fn from_token(token: &str) -> Self {
        let bearer = HeaderValue::try_from(format!("Bearer {token}"));
        let mut authorization = bearer.expect("a token has only visible ASCII characters");
        authorization.set_sensitive(true);
        Self { authorization, proof_key: None, file: None }
    }

    /// For an endpoint that needs no token.
    pub const fn anonymous() -> Self {
        Self { authorization: HeaderValue::from_static(""), proof_key: None, file: None }
    }

    /// The token in a file.
    pub fn from_file(path: &Path) -> Result<Self, SecretFileError> {
        Ok(Self { file: Some(path.into()), ..Self::from_token(&token_file::read(path)?) })
    }

    /// The credentials for the next request. The token's file is read again, unless it is a pipe.
    /// While the file is being replaced, the previous token is used.
    pub(super) fn current(&mut self) -> Self {
        let file = self.file.as_deref().filter(|file| file.is_file());
        if let Some(Ok(rotated)) = file.map(Self::from_file) {
            *self = rotated;
        }
        self.clone()
    }

    /// Adds the token to a request, with a new proof of possession if it needs one.
    pub fn add_to(&self, headers: &mut HeaderMap, method: &Method, target: &Target) {
        if self.authorization.is_empty() {
            return;
        }
        headers.insert(AUTHORIZATION, self.authorization.clone());
        let proof = self.proof_key.as_ref().and_then(|key| {
            let (_, token) = self.authorization.to_str().ok()?.split_once(' ')?;
            dpop::prove(key, method, &target.to_string(), Some(token), Clock::default().wall())
        });
        match proof {
            Some(proof) => headers.insert(DPOP, proof),
            None => headers.remove(DPOP),
        };
    }
}

/// Obtains a user's tokens for one URL.
#[derive(Debug)]
pub struct SignInClient {
    target: Target,
    fetcher: Fetcher,
    file: PathBuf,
    /// Prints a message to the user.
    tell: fn(&str),
}

/// The path `~/.tollbook/KIND-HASH`, for a file about this URL. `None` without a home directory.
pub fn user_file(kind: &str, url: &str) -> Option<PathBuf> {
    let name = format!("{kind}-{:.32}", tollbook_audit::hex(&Sha256::digest(url)));
    Some(std::env::home_dir()?.join(".tollbook").join(name))
}

impl SignInClient {
    pub fn open(target: Target, trust: &ServerTrust, tell: fn(&str)) -> Result<Self, SignInError> {
        let file = user_file("sign-in", &target.to_string());
        let file = file.ok_or_else(|| io::Error::other("`HOME` is not set"))?;
        file.parent().map(create_private_folder).transpose()?;
        let fetcher = Fetcher::new(trust, ConnectRules::default(), Clock::default());
        Ok(Self {
            fetcher: fetcher.for_server(Some(target.clone())),
            file: file.with_extension("json"),
            target,
            tell,
        })
    }

    /// Returns an `Authorization` other than the rejected one: from the file, by a refresh, or
    /// through the browser.
    pub async fn bearer(
        &self,
        refused: Option<&HeaderValue>,
    ) -> Result<GatewayAccess, SignInError> {
        let _alone = self.lock().await?;
        match self.read_or_refresh(refused).await? {
            Some(access) => Ok(access),
            None => self.save(&Box::pin(self.by_browser()).await?),
        }
    }

    /// Like [`Self::bearer`], but opens no browser. `None` if the user must sign in.
    pub async fn saved(
        &self,
        refused: Option<&HeaderValue>,
    ) -> Result<Option<GatewayAccess>, SignInError> {
        // The file is replaced whole, so reading needs no lock.
        if let Some(access) = self.read().and_then(|saved| saved.usable(refused)) {
            return Ok(Some(access));
        }
        let _alone = self.lock().await?;
        self.read_or_refresh(refused).await
    }

    /// Signs in through the browser. Other processes can use the former tokens meanwhile.
    pub async fn sign_in(&self) -> Result<(), SignInError> {
        let saved = Box::pin(self.by_browser()).await?;
        let _alone = self.lock().await?;
        self.save(&saved).map(drop)
    }

    async fn lock(&self) -> io::Result<File> {
        let lock = File::create(self.file.with_extension("lock"))?;
        tokio::task::spawn_blocking(move || lock.lock().map(|()| lock)).await?
    }

    fn read(&self) -> Option<SavedSignIn> {
        serde_json::from_slice(&fs::read(&self.file).ok()?).ok()
    }

    /// Needs the lock, because a refresh token that is used twice ends its sign-in.
    async fn read_or_refresh(
        &self,
        refused: Option<&HeaderValue>,
    ) -> Result<Option<GatewayAccess>, SignInError> {
        let Some(saved) = self.read() else {
            return Ok(None);
        };
        if let Some(access) = saved.usable(refused) {
            return Ok(Some(access));
        }
        let proof_key = saved.access().proof_key;
        let mut client = IssuerClient::new(&self.fetcher, saved.client, None);
        client.proof_key = proof_key;
        match client.refresh(&saved.tokens).await {
            Err(error) if error.is_invalid_grant() || error.is_invalid_client() => {
                fs::remove_file(&self.file)?;
                Ok(None)
            }
            tokens => {
                let saved = SavedSignIn { client: client.settings, tokens: tokens?, ..saved };
                self.save(&saved).map(Some)
            }
        }
    }

    async fn by_browser(&self) -> Result<SavedSignIn, SignInError> {
        let callback = Callback::listen(0).await?;
        // The gateway is its own issuer. The user chose its address, so any network is allowed.
        let address = self.target.to_string();
        let base = address.rsplit_once("/mcp/").map(|(base, _)| base);
        let issuer = base.or_else(|| address.strip_suffix("/hooks/")).map(str::to_owned);
        let origin = self.target.beside("/").map(|root| root.to_string());
        let options = ConnectOptions {
            redirect: callback.url.clone(),
            issuer: issuer.or(origin),
            networks: ["0.0.0.0/0", "::/0"].map(str::to_owned).into(),
            ..ConnectOptions::default()
        };
        let mut client =
            Box::pin(discover(&self.fetcher, &self.target, options, KnownClients::default()))
                .await?;
        let key =
            if client.offers_dpop() { JwsKey::generate().map(|key| key.to_string()) } else { None };
        client.proof_key = key.as_deref().and_then(JwsKey::parse).map(Arc::new);
        let attempt = AuthorizationAttempt::draw();
        let address = client.address(&attempt)?;
        (self.tell)(&format!("open this URL in a browser to sign in:\n{address}"));
        browser::open(&address);
        let answer = Parameters::parse(callback.answer(&attempt.state).await?.as_bytes());
        let answer = answer.expect("the callback has read it so");
        if let Some(why) = answer.get("error_description") {
            (self.tell)(&why.replace(char::is_control, " "));
        }
        let tokens = client.redeem(&attempt, &answer).await?;
        Ok(SavedSignIn { client: client.settings, tokens, key })
    }

    fn save(&self, saved: &SavedSignIn) -> Result<GatewayAccess, SignInError> {
        let json = serde_json::to_vec(saved).map_err(io::Error::from)?;
        write_atomically(&self.file, &json, 0o600)?;
        Ok(saved.access())
    }
}
