//! Commands for shadow policies, which are evaluated and recorded but not enforced.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{CallId, Label, PolicyDigest};

/// New variants go at the end: the order is part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShadowCommand {
    /// Sets the shadow of a policy. Safe to repeat.
    Put {
        /// Who sets it.
        actor: String,
        /// The name of the active policy.
        name: String,
        /// The digest of the shadow's canonical form.
        digest: PolicyDigest,
        /// The shadow's document.
        text: String,
    },
    /// Removes the shadow of a policy.
    Remove {
        /// Who removes it.
        actor: String,
        /// The name of the active policy.
        name: String,
    },
}

/// What a shadow policy says about one call, apart from its limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShadowRuling {
    /// The call.
    pub call: CallId,
    /// The shadow that was evaluated. If it has been replaced since, nothing is recorded.
    pub digest: PolicyDigest,
    /// The rules that the arguments match. Without any, the call is allowed.
    pub rules: Vec<ShadowRule>,
}

/// A rule of a shadow policy that the arguments of a call match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShadowRule {
    /// Its name, as a denial would record it.
    pub rule: String,
    /// It asks for approval, and does not deny outright.
    pub asks: bool,
    /// It applies only if the user has received at least so much under each of these labels.
    pub seen: Vec<(Label, u64)>,
    /// One of these labels is not counted for this grant, because only the shadow assigns it.
    pub has_uncounted_label: bool,
}
