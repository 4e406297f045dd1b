//! The text that `tollbook cluster token` prints: a join token and the fingerprint of the cluster
//! CA, separated by a dot. The token admits one node. The fingerprint lets that node authenticate
//! the cluster before it sends the token.

use thiserror::Error;

use tollbook_audit::{hex, unhex};
use tollbook_gate::token::{Token, TokenClass, TokenError};
use tollbook_raft::Fingerprint;

/// A join token together with the fingerprint of the cluster CA.
#[derive(Clone, Debug)]
pub struct Invitation {
    /// Admits one node.
    pub token: Token,
    /// The fingerprint of the cluster CA.
    pub authority: Fingerprint,
}

/// Why a text is not a valid invitation. The errors never quote the text.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum InvitationError {
    /// The fingerprint after the token is missing or malformed.
    #[error(
        "the join token has no fingerprint; copy the whole line that `tollbook cluster token` \
         printed"
    )]
    Fingerprint,
    /// The token part is invalid.
    #[error(transparent)]
    Token(#[from] TokenError),
}

impl Invitation {
    /// Parses an invitation. A trailing newline is allowed.
    pub fn parse(text: &str) -> Result<Self, InvitationError> {
        let text = text.trim_end_matches(['\r', '\n']);
        let (token, fingerprint) = text.split_once('.').ok_or(InvitationError::Fingerprint)?;
        let token = Token::parse_as(TokenClass::Join, token)?;
        let fingerprint = unhex(fingerprint).ok_or(InvitationError::Fingerprint)?;
        Ok(Self { token, authority: Fingerprint(fingerprint) })
    }

    /// Returns the invitation as text, which is a secret.
    pub fn expose(&self) -> zeroize::Zeroizing<String> {
        let fingerprint = hex(&self.authority.0);
        zeroize::Zeroizing::new(format!("{}.{fingerprint}", self.token.expose()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invitation_reads_back_and_a_changed_one_is_refused() {
        let invitation = Invitation {
            token: Token::generate(TokenClass::Join).unwrap(),
            authority: Fingerprint([7; 32]),
        };
        let text = invitation.expose();
        let read = Invitation::parse(&format!("{}\n", *text)).unwrap();
        assert_eq!(read.token.hash(), invitation.token.hash());
        assert_eq!(read.authority, invitation.authority);
        let (token, _) = text.split_once('.').unwrap();
        let cut = Invitation::parse(token).unwrap_err();
        assert_eq!(cut, InvitationError::Fingerprint);
        let short = text.get(..text.len() - 1).unwrap();
        let short = Invitation::parse(short).unwrap_err();
        assert_eq!(short, InvitationError::Fingerprint);
        let grant = Token::generate(TokenClass::Grant).unwrap();
        let other = format!("{}.{}", grant.expose(), "00".repeat(32));
        assert!(matches!(Invitation::parse(&other), Err(InvitationError::Token(_))));
    }
}
