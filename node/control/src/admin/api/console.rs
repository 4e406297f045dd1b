//! Admin API types for console sessions, policy drafts, two-person approval and a user's view of
//! their own grants.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Finding, Grant, SecondPerson, StaffRole};

/// Asks for a session, by a token or by a code.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SessionNew {
    /// An admin token.
    pub token: Option<String>,
    /// The code of a link, or of the authorization server.
    pub code: Option<String>,
    /// With the latter, its PKCE verifier.
    pub verifier: Option<String>,
}

impl std::fmt::Debug for SessionNew {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SessionNew(..)")
    }
}

/// How people can sign in.
#[derive(Debug, Serialize, Deserialize)]
pub struct SignInWays {
    /// The address of the people's listener, if the node has one.
    pub people: Option<String>,
    /// Whether company accounts work there.
    pub has_provider: bool,
}

/// A link that opens the console once, within 10 minutes.
#[derive(Serialize, Deserialize)]
pub struct ConsoleLink {
    /// What follows the address of the admin listener.
    pub path: String,
}

impl std::fmt::Debug for ConsoleLink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ConsoleLink(..)")
    }
}

/// Who asks.
#[derive(Debug, Serialize, Deserialize)]
pub struct Me {
    /// As records name them.
    pub name: String,
    /// What they may do.
    pub role: StaffRole,
    /// False for a directory's token, which cannot approve.
    pub is_person: bool,
}

/// One revision of a policy.
#[derive(Debug, Serialize, Deserialize)]
pub struct PolicyText {
    /// Hex digest of its canonical form.
    pub digest: String,
    /// The document as it was applied.
    pub text: String,
}

/// A draft that loads.
#[derive(Debug, Serialize, Deserialize)]
pub struct DraftChecked {
    /// What someone should look at.
    pub warnings: Vec<Finding>,
    /// How it differs from the policy in force.
    pub differences: Vec<PolicyDifference>,
    /// Whether it would need a second person.
    pub waits: bool,
}

/// One thing that a draft changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PolicyDifference {
    /// `loosens`, `tightens`, `changes` or `neutral`.
    pub direction: String,
    /// The tool that it is about.
    pub tool: Option<String>,
    /// Its place in the draft, RFC 6901; none if the draft drops it.
    pub pointer: Option<String>,
    /// What changes, in words.
    pub text: String,
}

/// Says which changes of policies need a second person.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SecondPersonNew {
    /// The new setting.
    pub setting: SecondPerson,
    /// The reason to set it without anybody's approval; only with a directory's token.
    pub break_glass: Option<String>,
}

/// Which changes of policies need a second person.
#[derive(Debug, Serialize, Deserialize)]
pub struct SecondPersonSetting {
    /// The setting in force.
    pub setting: SecondPerson,
    /// How many people may approve.
    pub approvers: usize,
    /// When it was last set by force.
    pub glass_broken: Option<String>,
    /// Why.
    pub reason: Option<String>,
    /// The id under which the setting that was asked for waits.
    pub request: Option<String>,
}

/// Up to 100 grants that are not revoked, by name.
#[derive(Debug, Serialize, Deserialize)]
pub struct UsagePage {
    /// The grants.
    pub grants: Vec<GrantUsage>,
    /// Where the next page begins; none after the last.
    pub after: Option<String>,
}

/// A grant, and how it is used.
#[derive(Debug, Serialize, Deserialize)]
pub struct GrantUsage {
    /// The grant.
    pub grant: Grant,
    /// Whether its clients sign in, so that it has no token.
    pub is_of_sign_ins: bool,
    /// Its last call within 30 days, in microseconds since the Unix epoch.
    pub last_used: Option<u64>,
    /// The limits of its policy.
    pub limits: Vec<LimitUsage>,
}

/// A limit in its present window.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LimitUsage {
    /// What is counted.
    pub counter: String,
    /// `minute`, `hour`, `day` or `month`.
    pub window: String,
    /// The most that it allows.
    pub max: u64,
    /// What is used.
    pub used: u64,
}

/// A grant, as its owner sees it.
#[derive(Debug, Serialize, Deserialize)]
pub struct OwnGrant {
    /// The grant and its limits.
    pub usage: GrantUsage,
    /// What its policy says of each tool that is not hidden.
    pub tools: BTreeMap<String, Value>,
    /// Whether other tools may be called.
    pub allows_others: bool,
    /// The keys that the server needs of its owner, and whether each is stored.
    pub keys: BTreeMap<String, bool>,
    /// What each client is configured with.
    pub clients: Vec<ClientLines>,
}

/// What one AI client is configured with.
#[derive(Debug, Serialize, Deserialize)]
pub struct ClientLines {
    /// Its name.
    pub client: String,
    /// The lines, without the token.
    pub text: String,
    /// Where they go.
    pub place: String,
    /// Where the token goes.
    pub token: String,
}
