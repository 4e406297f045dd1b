//! `connect --sign-in`: a standard OAuth client for the gateway. Tokens are stored in
//! `~/.tollbook`, in one file per URL, which all processes share under a lock.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, Method};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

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
use tollbook_upstream::{ConnectRules, Target, trust};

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
    pub authorization: HeaderValue,
    pub proof_key: Option<Arc<JwsKey>>,
    /// The file that the token came from, and that may get a new one.
    file: Option<Arc<Path>>,
}

impl SavedSignIn {
    fn access(&self) -> GatewayAccess {
        let key = self.key.as_deref().filter(|_| self.tokens.is_bound);
        let proof_key = key.and_then(JwsKey::parse).map(Arc::new);
        let scheme = proof_key.as_ref().map_or("Bearer ", |_| "DPoP ");
        GatewayAccess { authorization: self.tokens.header(scheme), proof_key, file: None }
    }
}

impl GatewayAccess {
    /// The token in a file.
    ///
    /// # Panics
    /// Never: a token has only characters that a header may have.
    pub fn from_file(path: &Path) -> Result<Self, SecretFileError> {
        let bearer = HeaderValue::try_from(format!("Bearer {}", *token_file::read(path)?));
        let mut authorization = bearer.expect("a token has only visible ASCII characters");
        authorization.set_sensitive(true);
        Ok(Self { authorization, proof_key: None, file: Some(path.into()) })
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

impl SignInClient {
    pub fn open(target: Target, tell: fn(&str)) -> Result<Self, SignInError> {
        let home = std::env::home_dir().ok_or_else(|| io::Error::other("`HOME` is not set"))?;
        let folder = home.join(".tollbook");
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        let name = tollbook_audit::hex(&Sha256::digest(target.to_string()));
        let fetcher = Fetcher::new(&trust(), ConnectRules::default(), Clock::default());
        Ok(Self {
            fetcher: fetcher.for_server(Some(target.clone())),
            target,
            file: folder.join(format!("sign-in-{name:.32}.json")),
            tell,
        })
    }

    /// Returns an `Authorization` other than the rejected one: from the file, by a refresh, or
    /// through the browser.
    pub async fn bearer(
        &self,
        refused: Option<&HeaderValue>,
    ) -> Result<GatewayAccess, SignInError> {
        let lock = File::create(self.file.with_extension("lock"))?;
        let lock = tokio::task::spawn_blocking(move || lock.lock().map(|()| lock));
        let _alone = lock.await.map_err(io::Error::from)??;
        let saved =
            std::fs::read(&self.file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        if let Some(saved) = saved {
            let (access, SavedSignIn { client, tokens, key }) =
                (SavedSignIn::access(&saved), saved);
            if refused != Some(&access.authorization) && !tokens.is_due(Clock::default().wall()) {
                return Ok(access);
            }
            let mut client = IssuerClient::new(&self.fetcher, client, None);
            client.proof_key = access.proof_key;
            match client.refresh(&tokens).await {
                Err(error) if error.is_invalid_grant() || error.is_invalid_client() => {}
                tokens => return self.save(client.settings, tokens?, key),
            }
        }
        Box::pin(self.by_browser()).await
    }

    async fn by_browser(&self) -> Result<GatewayAccess, SignInError> {
        let callback = Callback::listen(0).await?;
        // The gateway is its own issuer. The user chose its address, so any network is allowed.
        let address = self.target.to_string();
        let issuer = address.rsplit_once("/mcp/").map(|(base, _)| base.to_owned());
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
        let key = JwsKey::generate().filter(|_| client.offers_dpop()).map(|key| key.to_string());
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
        self.save(client.settings, tokens, key)
    }

    fn save(
        &self,
        client: ClientSettings,
        tokens: Tokens,
        key: Option<String>,
    ) -> Result<GatewayAccess, SignInError> {
        let saved = SavedSignIn { client, tokens, key };
        let json = serde_json::to_vec(&saved).map_err(io::Error::from)?;
        write_atomically(&self.file, &json, 0o600)?;
        Ok(saved.access())
    }
}
