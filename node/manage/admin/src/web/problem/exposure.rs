//! Why a server's definition would expose a secret.

use tollbook_control::literal_keys::KeyField;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SecretExposure {
    /// Never quotes a value.
    #[error("{}", KeyField::refusal(.0))]
    Keys(Vec<KeyField>),
    #[error(
        "the server would get its credentials unencrypted, because it is on another machine and \
         its URL begins with `http://`; use `https`, or on a network that you trust, allow it with \
         `--plain-http` or `plain_http: true`"
    )]
    PlainHttp,
}
