//! Why a request for a change or for access can no longer be approved.

use thiserror::Error;

#[derive(Debug, Error)]
pub(crate) enum ClosedRequest {
    #[error(
        "the request is void, because these have changed since it was proposed: {0}; propose it \
         again"
    )]
    Outdated(String),
    #[error("the change was already {0}, so nothing was done; see `tollbook approval show`")]
    Decided(&'static str),
    #[error(
        "the request is for {asked}, but the SSO rules now offer this access for at most `{max}`; \
         reject it, and have the user ask again"
    )]
    AccessTooLong { asked: String, max: String },
}
