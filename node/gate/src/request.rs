//! The request pipeline: every step of a call through the gateway, in order. Read this file first.
//! Each step consumes the previous step's result, so the compiler checks the order: only the policy
//! creates a `Permit`, only the ledger turns it into an `Admitted`, and `forward` requires that.

mod batch;
mod enter;
mod hold;
mod hook;
mod list;
mod stream;

use std::sync::Arc;

pub use self::enter::gateway;

use crate::answer::refusal::Refusal;
use crate::answer::reply::{Reply, ResponseSender};
use crate::call::{Call, CallKind};
use crate::gateway::Gateway;
use crate::grants::{self, Grant};
use crate::inbound::Inbound;
use crate::read::{self, Received};
use crate::record::ledger::{AdmissionError, Admitted, Reserved};
use crate::{forward, session_routing::pass_on, session_routing::whose};

/// Handles one request. Every exit path sends a response that gives its reason.
pub(crate) async fn handle(
    gateway: &Arc<Gateway>,
    mut inbound: Inbound,
    mut answer: ResponseSender,
) {
    let (grant, _share) = match enter::identify(gateway, &mut inbound, &mut answer).await {
        Ok(identified) => identified,
        Err(rejection) => return answer.finish(rejection).await,
    };
    if let Some(client) = inbound.hook {
        return Box::pin(hook::handle(gateway, &grant, client, inbound, answer)).await;
    }
    if let Some(other) = whose(gateway, &grant, &inbound).await {
        return Box::pin(pass_on(gateway, (&grant, other), inbound, answer)).await;
    }
    let reply = match read::read(gateway, &grant, &mut inbound).await {
        Ok(received) if inbound.aggregate.is_some() => {
            enter::rewrite(gateway, grant, received, &mut inbound, &mut answer).await
        }
        Ok(Received::Call(call)) => enter::respond(gateway, &grant, *call, &mut answer).await,
        Ok(Received::Batch(calls)) => batch::respond(gateway, &grant, calls, &mut answer).await,
        Err(unread) => Box::pin(unread.reply(gateway, &grant, &mut inbound)).await,
    };
    // The timeout frees the slot of a stalled client. The call's outcome is already recorded.
    drop(tokio::time::timeout(gateway.deadlines().body, answer.finish(reply)).await);
}

async fn carry_out(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    call: Call,
    answer: &mut ResponseSender,
) -> Result<Reply, Refusal> {
    let _share = gateway.share_for(grant, &call)?;
    match call.kind() {
        CallKind::Evaluated | CallKind::Listen => match admit(gateway, grant, &[&call]).await {
            Ok((grant, all)) => run(gateway, &grant, enter::only(all)?, call, answer).await,
            Err(error) if !hold::applies(&error, &call) => Err(error.into()),
            Err(error) => Box::pin(hold::carry_out(gateway, grant, call, error, answer)).await,
        },
        CallKind::List => Box::pin(list::carry_out(gateway, grant, call)).await,
        CallKind::Passing => Box::pin(enter::pass(gateway, grant, call, answer)).await,
        CallKind::Dropped => Ok(Reply::empty(http::StatusCode::ACCEPTED)),
    }
}

/// Runs all checks that must pass before any of the calls is sent. Returns one proof for each.
async fn admit(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    calls: &[&Call],
) -> Result<(Grant, Vec<Admitted>), AdmissionError> {
    gateway.health.check_writable()?;
    gateway.ledger.check_lock_budget(grant, calls)?;
    let mut admit_by = gateway.clock.moment().after(gateway.deadlines().admit);
    // Evaluate again if the grant, policy or server has changed meanwhile.
    for _ in 0..gateway.limits.decisions {
        let grant = grants::refresh(&gateway.replica, grant)?;
        let mut decided = gateway.policies.decide(&grant, calls).await?;
        if decided.allows_all() && !grant.upstream.is_hooks() {
            // Waiting for a token to be renewed does not count against the deadline.
            admit_by = admit_by.after(forward::credentials_for(gateway, &grant, calls).await?);
        }
        let (ledger, policies) = (&gateway.ledger, &gateway.policies);
        let owned = ledger.check_handle_ownership(&grant, calls, &decided);
        owned.await?;
        policies.find_tasks(&grant, calls, &mut decided).await?;
        policies.look_up_values(&grant, calls, &mut decided)?;
        if policies.any_learns_values() && decided.allows_all() {
            let left = admit_by.left(gateway.clock.moment());
            Box::pin(policies.note_supplied(&grant, calls, &mut decided, left)).await?;
        }
        policies.prepare_approvals(&grant, calls, &mut decided)?;
        let _turn = gateway.turn_to_record(&grant, admit_by).await?;
        // One Raft entry reads `seen`, uses an approval, takes the quota and appends the intents.
        let reserved = ledger.reserve_and_record(&grant, calls, decided, admit_by);
        if let Reserved::Admitted(admitted) = reserved.await? {
            return Ok((grant, admitted));
        }
    }
    Err(Refusal::Stale.into())
}

/// Forwards an admitted call, and releases its result only once its outcome is on a quorum.
async fn run(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    admitted: Admitted,
    call: Call,
    answer: &mut ResponseSender,
) -> Result<Reply, Refusal> {
    let ledger = &gateway.ledger;
    if let Some(identity) = &call.hook {
        return Box::pin(hook::release(gateway, grant, admitted, &call, identity)).await;
    }
    if call.kind() == CallKind::Listen {
        return Box::pin(stream::run(gateway, grant, admitted, call, answer)).await;
    }
    let mut ended = forward::forward(gateway, grant, &admitted, call, answer).await;
    ended.inspect(gateway, &admitted, answer).await;
    let recorded = ledger.record_outcome(grant, admitted, &mut ended.outcome);
    let recorded = recorded.await;
    ended.release(recorded)
}
