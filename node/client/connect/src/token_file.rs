//! Reads a client's bearer token: a grant token, or a JWT of a trusted issuer.

use std::path::Path;

use zeroize::Zeroizing;

use tollbook_tokens::files::{SecretFileError, read_value};
use tollbook_tokens::jwt;
use tollbook_tokens::token::{Token, TokenClass, TokenError};

/// Checks the form of a token. Only the gateway can tell why a JWT is not accepted.
pub fn parse(text: &str) -> Result<Zeroizing<String>, TokenError> {
    let text = text.strip_prefix("Bearer ").unwrap_or(text);
    if !jwt::has_form(text) {
        Token::parse_as(TokenClass::Grant, text)?;
    }
    Ok(Zeroizing::new(text.to_owned()))
}

/// Reads the token in a file. Symbolic links are followed each time, because Kubernetes rotates a
/// projected token by replacing one.
pub fn read(path: &Path) -> Result<Zeroizing<String>, SecretFileError> {
    parse(&read_value(path)?)
        .map_err(|source| SecretFileError::Token { path: path.to_owned(), source })
}
