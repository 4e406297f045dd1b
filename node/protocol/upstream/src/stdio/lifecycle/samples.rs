//! Sample inputs of the lifecycle, for tests.

use std::time::Duration;

use tollbook_base::clock::Moment;
use tollbook_commands::command::{GrantId, ServerId};

use super::{Demand, LifecycleLimits, RequestPurpose, SessionName, Tenant};
use crate::stdio::ProcessOwner;

pub(in crate::stdio) const LIMITS: LifecycleLimits =
    LifecycleLimits { processes: 4, streams: 4, idle: Duration::from_secs(600) };
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(in crate::stdio) fn tenant(user: u8, session: Option<&str>) -> Tenant {
    let grant = GrantId([b'a' + user; 12]);
    let owner = ProcessOwner { grant, server: ServerId([1; 16]), revision: 1, user: None };
    Tenant {
        owner,
        session: SessionName::new(owner, session),
        credentials: vec![("key".to_owned(), 1)],
        is_stream: false,
    }
}

pub(in crate::stdio) fn demand(purpose: RequestPurpose, now: Moment) -> Demand {
    Demand {
        purpose,
        is_stateless: false,
        handle: None,
        received: now,
        deadline: now.after(CALL_TIMEOUT),
        may_wait: false,
    }
}
