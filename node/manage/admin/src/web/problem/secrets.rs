//! Adds new tokens to the response about a change that is pending or was not confirmed. The change
//! may still take effect, and the state stores only the tokens' hashes.

use tollbook_api::{IssuedGrant, IssuedSecrets};
use tollbook_raft::CommitError;

use super::AdminApiError;

impl AdminApiError {
    /// Adds the change's token or link, unless the change has certainly failed.
    pub(crate) fn with_secrets(mut self, token: Option<&str>, link: Option<&str>) -> Self {
        let token = token.map(str::to_owned);
        let link = link.map(str::to_owned);
        if let Self::Pending(pending) = &mut self {
            pending.token = token;
            pending.link = link;
        } else if matches!(self, Self::Commit(CommitError::Unknown)) {
            return self.unconfirmed(IssuedSecrets { token, link, grants: Vec::new() });
        }
        self
    }

    /// The error as `tollbook apply` reports it.
    pub(crate) fn of_apply(self, grants: &[IssuedGrant]) -> Self {
        if !matches!(self, Self::Commit(CommitError::Unknown)) {
            return self;
        }
        let issued = IssuedSecrets { grants: grants.to_vec(), ..IssuedSecrets::default() };
        Self::ApplyUnknown.unconfirmed(issued)
    }

    fn unconfirmed(self, issued: IssuedSecrets) -> Self {
        if issued == IssuedSecrets::default() {
            return self;
        }
        Self::Unconfirmed(Box::new(self), Box::new(issued))
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use axum::response::IntoResponse as _;
    use futures_util::FutureExt as _;
    use serde_json::{Value, json};

    use super::*;

    fn sent(error: AdminApiError) -> Value {
        let body = to_bytes(error.into_response().into_body(), usize::MAX).now_or_never();
        serde_json::from_slice(&body.unwrap().unwrap()).unwrap()
    }

    #[test]
    fn only_a_change_that_may_have_been_applied_returns_its_tokens() {
        let unknown = || AdminApiError::Commit(CommitError::Unknown);
        let grants = json!([{"name": "g", "endpoint": "e", "token": "t"}]);
        let issued: Vec<IssuedGrant> = serde_json::from_value(grants.clone()).unwrap();
        let of_apply = sent(unknown().of_apply(&issued));
        assert_eq!(of_apply["code"], "TB-ADMIN-UNKNOWN");
        assert_eq!(of_apply["issued"], json!({"grants": grants}));
        assert_eq!(sent(unknown().with_secrets(Some("t"), None))["issued"], json!({"token": "t"}));
        assert_eq!(sent(unknown().of_apply(&[])).get("issued"), None);
        let failed = AdminApiError::Commit(CommitError::NoLeader).with_secrets(Some("t"), None);
        assert_eq!(sent(failed).get("issued"), None);
    }
}
