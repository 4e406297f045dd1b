//! Commands for single sign-on and upstream OAuth.
//!
//! The gateway's own tokens appear only as hashes. Tokens from other issuers are encrypted
//! credentials whose names contain a colon, which user-chosen names cannot.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{CredentialId, CredentialPut, GrantId, Micros, ServerId, TokenHash};
use crate::times::micros;

/// Public handle of a sign-in: the 12 base62 characters of its tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SignInId(pub [u8; 12]);

/// The sign-in that a call was made under.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedIn {
    /// Which one.
    pub id: SignInId,
    /// Revision of the rules under which the call's token was issued.
    pub rules: u64,
}

/// An account at the company's provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    /// The claim `iss`.
    pub issuer: String,
    /// The claim `sub`.
    pub id: String,
}

/// Somebody who has signed in, or who was removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    /// The name that grants and credentials have as their owner.
    pub owner: String,
    /// The account that the first sign-in bound the name to.
    pub subject: Option<Subject>,
    /// As the provider last named them.
    pub groups: Vec<String>,
    /// When the provider last confirmed the account.
    #[serde(with = "micros")]
    pub confirmed: Micros,
    /// The one grant for each server. One that was revoked stays here, and bars a new one.
    pub grants: BTreeMap<ServerId, GrantId>,
    /// An administrator has removed the person.
    pub removed: bool,
}

/// An authorization code that waits for its client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthorizationCode {
    /// The sign-in that it becomes.
    pub id: SignInId,
    /// Hash of the code together with its client and its PKCE challenge.
    pub proof: TokenHash,
    /// Hash of the address that it was sent to.
    pub redirect: [u8; 32],
    /// Hash of the client's id.
    pub client: [u8; 32],
    /// What the client calls itself; a label, never believed.
    pub client_name: String,
    /// Who has signed in.
    pub owner: String,
    /// For which server.
    pub server: ServerId,
    /// Not valid from this on.
    #[serde(with = "micros")]
    pub until: Micros,
}

/// An access token, and the refresh token that came with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenPair {
    /// Hash of the access token.
    pub access: TokenHash,
    /// Hash of the refresh token.
    pub refresh: TokenHash,
    /// When they were issued.
    #[serde(with = "micros")]
    pub issued: Micros,
    /// The access token is not valid from this on.
    #[serde(with = "micros")]
    pub until: Micros,
    /// Revision of the rules that were applied. The access token ends with them.
    pub rules: u64,
}

/// What a sign-in is given when it begins, and at each refresh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// The policy that the rules name for the person.
    pub policy: String,
    /// The new tokens.
    pub tokens: TokenPair,
    /// When the sign-in ends, unless it is refreshed before.
    #[serde(with = "micros")]
    pub ends: Micros,
}

/// Why a sign-in ends. Append variants, never reorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInEnd {
    /// An administrator or its client asked for it, or its grant was revoked.
    Asked,
    /// The provider no longer confirms the account.
    Closed,
    /// No rule admits the person any more.
    Denied,
    /// Its time is over, or a newer one needed its place.
    Expired,
    /// Its code or an old refresh token was used again, so there is a second copy.
    Reused,
}

/// How the gate signs in at a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connector {
    /// Which server.
    pub server: ServerId,
    /// Random. Tokens stay for as long as it does: another issuer or client has another.
    pub id: [u8; 16],
    /// Each person has tokens of their own.
    pub each_owner: bool,
    /// The server's address, for which alone the tokens are.
    pub url: String,
    /// Issuer, client and scopes, as JSON that the state does not read. It holds no secret.
    pub settings: String,
}

/// One value of a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CredentialVersion {
    /// Which credential.
    pub id: CredentialId,
    /// Which of its values.
    pub version: u64,
}

/// The provider has confirmed a person in the browser.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersonPut {
    /// The account.
    pub subject: Subject,
    /// The groups that it is in.
    pub groups: Vec<String>,
    /// The provider's tokens. Their owner is the person.
    pub tokens: CredentialPut,
    /// For the client that waits, if one does.
    pub code: Option<AuthorizationCode>,
}

/// What changes sign-ins and connections. Append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OAuthCommand {
    /// Puts the rules of signing in in force. The same text again changes nothing.
    RulesPut {
        /// Who: the public id of the admin token.
        actor: String,
        /// The document, which the state does not read.
        text: String,
    },
    /// Stores a person who has signed in.
    PersonPut(PersonPut),
    /// Takes over a person from the log that this one continues.
    PersonRestore(Person),
    /// Lets a person sign in again who was removed, or whose grant was revoked.
    OwnerAllow {
        /// Who: the public id of the admin token.
        actor: String,
        /// The person.
        owner: String,
    },
    /// Stores a code for a person who is known.
    CodePut(AuthorizationCode),
    /// Uses a code up, makes or updates the grant, and begins the sign-in.
    Redeem {
        /// Which code.
        id: SignInId,
        /// What the code must have as its proof.
        proof: TokenHash,
        /// The id of the grant, if there is none yet.
        grant: GrantId,
        /// What it is given.
        terms: Terms,
    },
    /// Gives a sign-in new tokens.
    Refresh {
        /// Which one.
        id: SignInId,
        /// Hash of the refresh token, which must be the newest.
        presented: TokenHash,
        /// What it is given.
        terms: Terms,
    },
    /// Ends a sign-in.
    End {
        /// Who: the public id of the admin token, or `tollbook`.
        actor: String,
        /// Which one.
        id: SignInId,
        /// Why.
        why: SignInEnd,
    },
    /// Connects a server, in place of how it was connected.
    ConnectorPut {
        /// Who: the public id of the admin token.
        actor: String,
        /// How.
        connector: Connector,
        /// The client's secret and everybody's tokens, where there are any; all are new.
        credentials: Vec<CredentialPut>,
    },
    /// Removes a server's connector with all its tokens.
    ConnectorRemove {
        /// Who: the public id of the admin token.
        actor: String,
        /// Which server.
        server: ServerId,
    },
    /// Stores a person's own tokens for a server.
    Connect {
        /// Which server.
        server: ServerId,
        /// The id of the connector by which they were obtained.
        connector: [u8; 16],
        /// The tokens.
        tokens: CredentialPut,
    },
    /// Asks for the sole right to renew these tokens, for `limits::LEASE_US`.
    Lease(CredentialVersion),
    /// Stores renewed tokens, if the ones before still stand.
    Renewed {
        /// The tokens.
        tokens: CredentialPut,
        /// The owner's groups, where the provider has confirmed the account.
        groups: Option<Vec<String>>,
    },
    /// A renewal has failed: nobody tries again for a while.
    RenewalFailed {
        /// Of which tokens.
        of: CredentialVersion,
        /// The number of the lease, as its result gave it.
        lease: u64,
        /// The issuer may still be at work on the request, so the lease runs to its end.
        unanswered: bool,
    },
    /// The issuer takes these tokens no more.
    SignedOut(CredentialVersion),
}
