//! Verifies JWTs against the trusted issuers in the replicated state.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use parking_lot::{Mutex, RwLock};

use tollbook_base::clock::Clock;
use tollbook_raft::Replica;
use tollbook_state::command::{GrantId, IssuerKeys, IssuerProof, IssuerUse};
use tollbook_state::{Micros, State, TrustedIssuer};

use tollbook_tokens::fault::JwtFault;
use tollbook_tokens::jwt::{Claims, UnverifiedJwt};
use tollbook_tokens::keys::{KeyCache, KeyFetcher, KeyStatus};

/// The most bearer tokens whose verification is remembered.
const CACHED_TOKENS_MAX: usize = 4096;
/// A token is verified again after this time, in case its issuer has withdrawn the key.
const CACHED_FOR_US: u64 = 60_000_000;
/// How often a node looks for issuers whose keys are due.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// The most issuers whose keys are refreshed at once.
const REFRESHES_AT_ONCE: usize = 16;

/// A JWT that a trusted issuer has signed, and that is valid now.
#[derive(Debug)]
pub struct VerifiedJwt {
    pub proof: IssuerProof,
    /// The grant of the first rule that matches. `None` for an ID-JAG, or a client without rules.
    pub grant: Option<GrantId>,
    pub claims: Arc<Claims>,
}

/// Why a JWT is rejected, and whose it is if its issuer has signed it.
#[derive(Clone, Debug)]
pub struct JwtRejection {
    pub fault: JwtFault,
    /// The issuer's name, and the subject.
    pub(crate) caller: Option<(String, String)>,
}

impl From<JwtFault> for JwtRejection {
    fn from(fault: JwtFault) -> Self {
        Self { fault, caller: None }
    }
}

/// Verifies the JWTs of all trusted issuers on one node.
pub struct IssuerVerifier {
    replica: Replica,
    clock: Clock,
    fetcher: Box<dyn KeyFetcher>,
    /// By the issuer's name.
    keys: Mutex<BTreeMap<String, Arc<KeyCache>>>,
    /// By the end of the token's signature, which only its holder knows. Comparing the rest
    /// therefore needs no constant time.
    verified: RwLock<HashMap<[u8; 32], CachedJwt>>,
}

struct CachedJwt {
    token: Box<[u8]>,
    verified: Arc<VerifiedJwt>,
    until: Micros,
}

impl fmt::Debug for IssuerVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuerVerifier").finish_non_exhaustive()
    }
}

impl IssuerVerifier {
    pub fn new(replica: Replica, clock: Clock, fetcher: Box<dyn KeyFetcher>) -> Self {
        Self { replica, clock, fetcher, keys: Mutex::default(), verified: RwLock::default() }
    }

    /// Verifies a JWT of an issuer with this use: its type, audience, signature, times and rule.
    /// Does not detect a replay, and does not check the grant's expiry or binding. Waits for the
    /// issuer's keys if the token's key is unknown.
    pub async fn verify(
        &self,
        token: &[u8],
        usage: IssuerUse,
    ) -> Result<VerifiedJwt, JwtRejection> {
        let jwt = UnverifiedJwt::of_issuer(token)?;
        jwt.check_type(usage)?;
        let issuer = self.replica.read(|state| issuer_of(state, &jwt, usage))?;
        let settings = &issuer.settings;
        if let IssuerKeys::Inline(keys) = &settings.keys {
            let keys = keys.iter().filter_map(|key| serde_json::from_str(key).ok());
            jwt.check_signature(&Vec::from_iter(keys))?;
        } else {
            let keys = self.keys_of(&issuer);
            keys.check_signature(&jwt, &*self.fetcher).await?;
        }
        let subject = jwt.text("sub").map(str::to_owned);
        self.check_claims(jwt, &issuer).map_err(|fault| {
            let name = &issuer.name;
            // A workload's subject goes into the audit log.
            if usage != IssuerUse::Workload {
                tracing::warn!(
                    issuer = name,
                    subject,
                    reason = fault.reason(),
                    "a correctly signed JWT was rejected"
                );
            }
            JwtRejection { fault, caller: subject.map(|subject| (name.clone(), subject)) }
        })
    }

    fn check_claims(
        &self,
        jwt: UnverifiedJwt<'_>,
        issuer: &TrustedIssuer,
    ) -> Result<VerifiedJwt, JwtFault> {
        let settings = &issuer.settings;
        let usage = settings.usage;
        let now = self.replica.now().max(self.replica.read(State::now));
        let until = jwt.check_times(settings, now)?;
        let subject = jwt.text("sub").filter(|subject| !subject.is_empty());
        let subject = subject.ok_or(JwtFault::Claims)?;
        // A client without rules can still present ID-JAGs.
        let needs_no_grant = usage == IssuerUse::Client && settings.rules.is_empty();
        let grant = if usage == IssuerUse::IdJag || needs_no_grant {
            None
        } else {
            let rule = settings.rules_of(subject).find(|rule| jwt.satisfies(rule));
            let name = &rule.ok_or(JwtFault::NoRule)?.grant;
            let find = |state: &State| Some(state.issuer_grant(&issuer.name, name)?.id);
            Some(self.replica.read(find).ok_or(JwtFault::Grant)?)
        };
        let proof = IssuerProof {
            issuer: issuer.name.clone(),
            revision: issuer.revision,
            subject: subject.to_owned(),
            until,
        };
        let claims = Arc::new(jwt.claims);
        Ok(VerifiedJwt { proof, grant, claims })
    }

    /// The result of a recent [`Self::verify_bearer`], if its issuer and grant are unchanged.
    pub fn cached(&self, token: &[u8]) -> Option<Arc<VerifiedJwt>> {
        let now = self.replica.now();
        let verified = {
            let all = self.verified.read();
            let cached = all.get(token.last_chunk::<32>()?)?;
            (now < cached.until && *cached.token == *token).then(|| Arc::clone(&cached.verified))?
        };
        let is_current = self.replica.read(|state| {
            let issuer = state.issuers.get(&verified.proof.issuer);
            issuer.is_some_and(|issuer| issuer.revision == verified.proof.revision)
                && verified.grant.is_some_and(|id| !state.grants.is_revoked(&id))
        });
        is_current.then_some(verified)
    }

    /// Verifies a workload's bearer token, and remembers the result.
    pub async fn verify_bearer(&self, token: &[u8]) -> Result<Arc<VerifiedJwt>, JwtRejection> {
        let verified = Arc::new(self.verify(token, IssuerUse::Workload).await?);
        let now = self.replica.now();
        let mut all = self.verified.write();
        if all.len() >= CACHED_TOKENS_MAX {
            all.retain(|_, cached| now < cached.until);
            // Leave room for many more, so that the next tokens cause no scan each.
            if all.len() >= CACHED_TOKENS_MAX / 2 {
                all.clear();
            }
        }
        let cached = CachedJwt {
            token: token.into(),
            until: Micros(now.0.saturating_add(CACHED_FOR_US)).min(verified.proof.until),
            verified: Arc::clone(&verified),
        };
        all.extend(token.last_chunk().map(|end| (*end, cached)));
        Ok(verified)
    }

    fn keys_of(&self, issuer: &Arc<TrustedIssuer>) -> Arc<KeyCache> {
        let mut all = self.keys.lock();
        let known = all.get(&issuer.name);
        if let Some(keys) = known.filter(|keys| keys.has_source_of(&issuer.settings)) {
            return Arc::clone(keys);
        }
        let keys = Arc::new(KeyCache::new(&issuer.name, issuer.settings.clone(), self.clock));
        all.insert(issuer.name.clone(), Arc::clone(&keys));
        keys
    }

    /// The state of an issuer's keys on this node.
    pub fn status(&self, issuer: &Arc<TrustedIssuer>) -> KeyStatus {
        if let IssuerKeys::Inline(keys) = &issuer.settings.keys {
            let keys = keys.len();
            let error = None;
            return KeyStatus { keys, error };
        }
        self.keys_of(issuer).status()
    }

    /// Fetches an issuer's published keys if that is due.
    pub async fn refresh(&self, issuer: &Arc<TrustedIssuer>) {
        if !matches!(issuer.settings.keys, IssuerKeys::Inline(_)) {
            let keys = self.keys_of(issuer);
            if keys.is_due() {
                keys.refresh(&*self.fetcher).await;
            }
        }
    }

    /// Keeps the keys of all issuers fresh. Never returns.
    pub async fn keep_fresh(&self) {
        loop {
            let issuers = self.replica.read(|state| Vec::from_iter(state.issuers.iter().cloned()));
            let exists = |name: &String| issuers.iter().any(|issuer| issuer.name == *name);
            self.keys.lock().retain(|name, _| exists(name));
            let refresh = |issuer: Arc<TrustedIssuer>| async move { self.refresh(&issuer).await };
            stream::iter(issuers).for_each_concurrent(REFRESHES_AT_ONCE, refresh).await;
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

/// The first issuer with this use whose `iss` and audience the token has.
fn issuer_of(
    state: &State,
    jwt: &UnverifiedJwt<'_>,
    usage: IssuerUse,
) -> Result<Arc<TrustedIssuer>, JwtFault> {
    let named = if usage == IssuerUse::Workload { jwt.issuer() } else { jwt.text("iss") };
    let named = named.ok_or(JwtFault::Issuer)?;
    let issuers = state.issuers.iter();
    let mut issuers = issuers
        .filter(|one| one.settings.usage == usage && one.settings.issuer == named)
        .peekable();
    issuers.peek().ok_or(JwtFault::Issuer)?;
    let found = issuers.find(|one| jwt.is_for(&one.settings.audience));
    found.cloned().ok_or(JwtFault::Audience)
}
