//! The definitions of one tool, and how listing and accepting change them.
//!
//! A server may list a tool differently for different callers. Each caller is checked against the
//! definition last listed for it. Only callers whose definition differs from the common one are
//! stored.

use alloc::vec::Vec;

use sha2::{Digest, Sha256};

use crate::codec::encode;
use crate::command::{Account, Definition, ListCaller, Tool, ToolVariants};
use crate::limits;

/// The placeholder hash of an evicted definition. The tool is quarantined for its callers until
/// they list it again.
pub(crate) const DROPPED: [u8; 32] = [0; 32];

/// A short digest that identifies a caller. A collision only checks the caller against another of
/// the tool's definitions.
pub(crate) fn caller_digest(account: &Account) -> u64 {
    let digest = Sha256::digest(encode(account));
    u64::from_be_bytes(digest.first_chunk().copied().unwrap_or_default())
}

/// Whether a listed definition is accepted without a review, and why.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListTrust {
    /// The definition needs a review, unless it was accepted before.
    AsStored,
    /// Accepted as part of a first list.
    First,
    /// Accepted because its hash was set in advance.
    Pinned,
    /// Accepted because this server's tool changes are only recorded.
    Always,
}

/// A tool's two rows while they are changed. Each definition is in exactly one place.
pub(crate) struct ToolPins {
    pub(crate) tool: Tool,
    pub(crate) variants: ToolVariants,
}

fn take_from(list: &mut Vec<Definition>, hash: &[u8; 32]) -> Option<Definition> {
    let at = list.iter().position(|one| one.hash == *hash)?;
    Some(list.remove(at))
}

impl ToolPins {
    /// The server has listed this definition to a client or, without a caller, to the gateway.
    pub(crate) fn listed(
        &mut self,
        listed: Definition,
        caller: Option<&ListCaller>,
        trust: ListTrust,
    ) {
        let Self { tool, variants } = &mut *self;
        let hash = listed.hash;
        let digest = caller.map(|caller| caller_digest(&caller.account));
        let previous = digest.and_then(|digest| variants.listed_to(digest).copied());
        let previous = previous.or_else(|| Some(tool.offered.as_ref()?.hash));
        let is_listed = |one: &mut Definition| one.hash == hash;
        let main = tool.accepted.take_if(is_listed);
        let offered = tool.offered.take_if(is_listed);
        let is_main = tool.accepted.is_none();
        let is_common = offered.is_some() || caller.is_none_or(|one| !one.is_known_to_server);
        let accepted = main.or_else(|| take_from(&mut variants.accepted, &hash));
        let is_accepted = accepted.is_some()
            || matches!(trust, ListTrust::Always | ListTrust::Pinned)
            || trust == ListTrust::First && is_main;
        let waiting = offered.or_else(|| take_from(&mut variants.waiting, &hash));
        let stored = accepted.or_else(|| if trust == ListTrust::Always { None } else { waiting });
        let definition = stored.unwrap_or(listed);
        self.forget_caller(digest);
        if caller.is_none() && !(is_main && is_accepted) {
            self.forget_callers_outdated_by(&hash);
        }
        let Self { tool, variants } = &mut *self;
        if is_accepted && (is_main || caller.is_none() || is_common && trust == ListTrust::Always) {
            let former = tool.accepted.replace(definition);
            let offered = tool.offered.take();
            if trust != ListTrust::Always {
                variants.accepted.extend(former);
                variants.waiting.extend(offered);
            }
            return;
        }
        if is_accepted {
            variants.accepted.push(definition);
        } else if is_common || is_main {
            variants.waiting.extend(tool.offered.replace(definition));
        } else {
            variants.waiting.push(definition);
        }
        if let Some(digest) = digest {
            variants.callers.entry(hash).or_default().push(digest);
        }
        // A pending definition that is superseded before its review no longer needs one.
        if let Some(previous) = previous.filter(|previous| !is_accepted && *previous != hash)
            && !variants.callers.contains_key(&previous)
        {
            take_from(&mut variants.waiting, &previous);
        }
    }

    /// Replaces a definition that was stored without its text.
    pub(crate) fn complete(&mut self, listed: &Definition) {
        let Self { tool, variants } = self;
        let common = tool.accepted.iter_mut().chain(&mut tool.offered);
        let all = common.chain(&mut variants.accepted).chain(&mut variants.waiting);
        for stored in all.filter(|one| one.hash == listed.hash) {
            stored.clone_from(listed);
        }
    }

    fn forget_caller(&mut self, digest: Option<u64>) {
        self.variants.callers.retain(|_, callers| {
            callers.retain(|one| Some(*one) != digest);
            !callers.is_empty()
        });
    }

    /// Called when the gateway's own list has changed to this definition, which means that the
    /// server has changed for all callers. Only callers with another pending definition are
    /// retained.
    fn forget_callers_outdated_by(&mut self, hash: &[u8; 32]) {
        let Self { tool, variants } = self;
        let waiting = || tool.offered.iter().chain(&variants.waiting);
        let waits = |own: &[u8; 32]| own != hash && waiting().any(|one| one.hash == *own);
        variants.callers.retain(|own, _| waits(own));
    }

    /// Accepts a pending definition. Definitions that were accepted before stay accepted.
    pub(crate) fn accept(&mut self, hash: &[u8; 32]) {
        let Self { tool, variants } = self;
        if let Some(offered) = tool.offered.take_if(|one| one.hash == *hash) {
            variants.accepted.extend(tool.accepted.replace(offered));
            variants.callers.remove(hash);
        } else if tool.accepted.is_none() {
            tool.accepted = take_from(&mut variants.waiting, hash);
        } else {
            let definition = take_from(&mut variants.waiting, hash);
            variants.accepted.extend(definition);
        }
    }

    /// Makes an accepted definition wait for review again.
    pub(crate) fn withdraw(&mut self, hash: &[u8; 32]) {
        let Self { tool, variants } = self;
        let Some(main) = tool.accepted.take_if(|one| one.hash == *hash) else {
            let definition = take_from(&mut variants.accepted, hash);
            return variants.waiting.extend(definition);
        };
        tool.accepted = variants.accepted.pop();
        match tool.offered {
            Some(_) => variants.waiting.push(main),
            None => tool.offered = Some(main),
        }
    }

    /// Drops the definitions that wait although no caller is known to get them.
    pub(crate) fn end_review(&mut self) {
        let ToolVariants { waiting, callers, .. } = &mut self.variants;
        waiting.retain(|one| callers.contains_key(&one.hash));
    }

    /// Evicts the oldest definitions and callers that are over a limit, unused definitions first.
    pub(crate) fn trim(&mut self) {
        let Self { tool, variants } = self;
        let callers = &mut variants.callers;
        for (list, unused_max) in [
            (&mut variants.accepted, limits::UNUSED_TOOL_VARIANTS),
            (&mut variants.waiting, limits::TOOL_VARIANTS),
        ] {
            let is_unused = |one: &Definition| !callers.contains_key(&one.hash);
            while list.len() > limits::TOOL_VARIANTS
                || list.iter().filter(|one| is_unused(one)).count() > unused_max
            {
                list.remove(list.iter().position(is_unused).unwrap_or(0));
            }
        }
        let common = tool.accepted.iter().chain(&tool.offered);
        let all = common.chain(&variants.accepted).chain(&variants.waiting);
        let dropped = callers.extract_if(.., |hash, _| all.clone().all(|one| one.hash != *hash));
        let held: Vec<u64> = dropped.flat_map(|(_, callers)| callers).collect();
        callers.extend((!held.is_empty()).then_some((DROPPED, held)));
        for callers in callers.values_mut() {
            callers.drain(..callers.len().saturating_sub(limits::VARIANT_CALLERS));
        }
    }
}
