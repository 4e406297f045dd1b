//! Reads a user's name and groups from the identity provider's claims.
//!
//! Unreadable groups are never treated as no groups, because the rule for one of them may be
//! stricter than the rule for all users.

use std::time::Duration;

use serde::Deserialize as _;
use serde_json::Value;

use super::id_token::Claims;
use tollbook_oauth::error::OAuthError;

/// The claims of the ID token, then those of the userinfo endpoint if it was asked.
#[derive(Debug)]
pub(super) struct UserClaims(pub(super) Vec<Claims>);

impl UserClaims {
    /// The claim from the first source that has it. `null` counts as missing.
    pub(super) fn find(&self, name: &str) -> Option<&Value> {
        self.0.iter().find_map(|claims| nested(claims, name).ok()?)
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.find(name)?.as_str().filter(|text| !text.is_empty())
    }

    /// A time claim in whole seconds. JWTs allow fractions.
    pub(super) fn seconds(&self, name: &str) -> Option<u64> {
        let time = Duration::try_from_secs_f64(self.find(name)?.as_f64()?);
        time.ok().map(|time| time.as_secs())
    }

    /// The groups in the claim `name`; `None` if no source has that claim.
    pub(super) fn groups(&self, name: &str) -> Result<Option<Vec<String>>, OAuthError> {
        let unreadable = |why| OAuthError::Groups { claim: name.to_owned(), why };
        let no_list = || unreadable("it is not a list of strings; correct `provider.groups`");
        // Entra uses either of these two markers when the groups do not fit into a token.
        let is_elsewhere = |claims: &Claims| {
            let names = claims.get("_claim_names").and_then(Value::as_object);
            names.is_some_and(|names| {
                names.keys().any(|key| name == key || name.starts_with(&format!("{key}.")))
            }) || (name == "groups" && claims.get("hasgroups").is_some_and(is_true))
        };
        match self.find(name) {
            Some(Value::String(one)) => Ok(Some(vec![one.clone()])),
            Some(all) => Vec::deserialize(all).map(Some).map_err(|_| no_list()),
            None if self.0.iter().any(is_elsewhere) => Err(unreadable(
                "the user has too many groups for a token; have the provider send only the \
                 application's groups, or use roles",
            )),
            None if self.0.iter().any(|claims| nested(claims, name).is_err()) => Err(no_list()),
            None => Ok(None),
        }
    }

    /// Whether this claim is an e-mail address that a source calls unverified. Providers copy the
    /// address into other claims, such as `preferred_username`.
    pub(super) fn is_unverified_email(&self, name: &str) -> bool {
        let value = self.text(name).unwrap_or_default();
        let is_email = name == "email"
            || (value.contains('@')
                && self
                    .text("email")
                    .is_none_or(|email| email.to_lowercase() == value.to_lowercase()));
        // Entra has only the optional claim `xms_edov`, for the owner of the address's domain.
        let said =
            self.0.iter().flat_map(|claims| [claims.get("email_verified"), claims.get("xms_edov")]);
        is_email && said.flatten().any(|said| !said.is_null() && !is_true(said))
    }
}

fn is_true(value: &Value) -> bool {
    *value == true
        || *value == 1
        || value.as_str().is_some_and(|text| text.eq_ignore_ascii_case("true"))
}

/// The claim with exactly this name, or else the one at this path, such as `realm_access.roles`. A
/// key may itself contain dots. The error is a value on the path that is not an object.
fn nested<'a>(claims: &'a Claims, name: &str) -> Result<Option<&'a Value>, &'a Value> {
    let present = |key| claims.get(key).filter(|value| !value.is_null());
    if let Some(value) = present(name) {
        return Ok(Some(value));
    }
    for (at, _) in name.match_indices('.') {
        let (key, rest) = name.split_at(at);
        if let Some(outer) = present(key)
            && let Some(value) =
                nested(outer.as_object().ok_or(outer)?, rest.trim_start_matches('.'))?
        {
            return Ok(Some(value));
        }
    }
    Ok(None)
}
