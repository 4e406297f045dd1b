//! The limits on pending approval requests. An agent abandons many of its requests, so a new one
//! displaces its grant's oldest that nobody has voted on.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{GrantId, RELEASE_1_1, RELEASE_1_2};
use crate::effects::Bound;
use crate::rows::tools::{ApprovalRequest, ApprovalStatus};
use crate::{GATEWAY_ACTOR, State, limits};

/// The largest part of a request that needs no more room than a credential.
const SMALL_PART_BYTES: usize = limits::SEALED_BYTES - limits::SEAL_OVERHEAD_BYTES;

impl State {
    /// The most bytes of arguments that can be approved.
    #[must_use]
    pub fn approval_bytes_max(&self) -> usize {
        let captured = self.capture().limit_under(limits::APPROVAL_BYTES);
        let wanted = if self.version() >= RELEASE_1_1 { captured } else { 0 };
        wanted.clamp(SMALL_PART_BYTES, limits::APPROVAL_BYTES)
    }

    /// The total size of all requests at which large ones are refused, so that small ones still
    /// find room.
    #[must_use]
    pub fn large_requests_bytes_max(&self) -> usize {
        let room = self.limit(Bound::RequestsBytes).max;
        // An eighth lets the warning come before a refusal.
        let reserved = if self.version() >= RELEASE_1_2 { room / 8 } else { room / 4 };
        room.saturating_sub(reserved)
    }

    /// The most approval requests that one grant can have pending.
    #[must_use]
    pub fn waiting_per_grant(&self) -> usize {
        match self.version() >= RELEASE_1_2 {
            true => limits::WAITING_PER_GRANT,
            false => limits::EARLIER_WAITING_PER_GRANT,
        }
    }

    /// The IDs of the requests that must go to make room for a new one with these encrypted parts.
    /// `None` if no room can be made.
    pub(crate) fn displaced_by(&self, grant: GrantId, parts: &[Vec<u8>]) -> Option<Vec<String>> {
        let waits =
            |it: &&ApprovalRequest| it.status == ApprovalStatus::Waiting && self.now() < it.until;
        let mut waiting = Vec::from_iter(self.requests.of_grant(grant).filter(waits));
        waiting.sort_by_key(|request| request.asked);
        let sizes = waiting.iter().map(|request| request.bytes());
        let mut bytes: usize = sizes.chain(parts.iter().map(Vec::len)).sum();
        let mut count = waiting.len();
        let mut total = self.requests.total_bytes();
        let mut displaced = Vec::new();
        waiting.retain(|request| request.approvers.is_empty() && self.version() >= RELEASE_1_1);
        let mut oldest = waiting.into_iter();
        while count >= self.waiting_per_grant() || bytes > limits::GRANT_REQUESTS_BYTES {
            let request = oldest.next()?;
            count = count.saturating_sub(1);
            bytes = bytes.saturating_sub(request.bytes());
            total = total.saturating_sub(request.bytes());
            displaced.push(request.id.clone());
        }
        let is_large = parts.iter().any(|part| part.len() > limits::SEALED_BYTES);
        let room = self.limit(Bound::RequestsBytes).max;
        let most = if is_large { self.large_requests_bytes_max() } else { room };
        (total < most && !self.is_full(Bound::Requests)).then_some(displaced)
    }

    /// Stores a new request, for which [`Self::displaced_by`] has found room.
    pub(crate) fn request_add(&mut self, entry: &mut Entry, request: ApprovalRequest) {
        let displaced = self.displaced_by(request.grant, &request.parts).unwrap_or_default();
        if !displaced.is_empty() {
            // A void request tells a held call why it ended. But a flood must not fill the table.
            let is_void = |it: &&ApprovalRequest| it.status == ApprovalStatus::Void;
            let void = self.requests.of_grant(request.grant).filter(is_void);
            let mut void = Vec::from_iter(void.map(|it| (it.asked, it.id.clone())));
            void.sort_unstable();
            for (_, id) in void.into_iter().rev().skip(self.waiting_per_grant()) {
                self.requests.remove(entry, &id);
            }
            let displaced =
                Vec::from_iter(displaced.iter().filter_map(|id| self.requests.get(id)).cloned());
            if self.version() >= RELEASE_1_2 {
                for old in displaced.iter() {
                    self.record_displacement(entry, old, &request.id);
                }
            }
            self.void(entry, displaced, "newer requests have displaced it");
        }
        self.requests.put(entry, request);
    }

    /// An approver may know of the request, and an auditor must see why it had no decision.
    fn record_displacement(&self, entry: &mut Entry, old: &ApprovalRequest, new: &str) {
        let side = |status: &str| {
            let grant = text::grant(&old.grant);
            let call = text::call(&old.call);
            Vec::from([("status", String::from(status)), ("grant", grant), ("call", call)])
        };
        let mut fields = (side("pending"), side("void"));
        fields.1.push(("displaced_by", new.into()));
        let event = AdminEvent {
            actor: GATEWAY_ACTOR,
            action: AdminAction::ApprovalDisplace,
            target: &old.id,
            name: &old.tool,
        };
        self.described_record(entry, event, &fields);
    }
}
