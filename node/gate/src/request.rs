//! The request pipeline: every step of a call through the gateway, in order. Read this file first.
//! Each step consumes the previous step's result, so the compiler checks the order: only the policy
//! creates a `Permit`, only the ledger turns it into an `Admitted`, and `forward` requires that.

mod batch;
mod enter;
mod list;

use std::sync::Arc;

use http::StatusCode;

pub use self::enter::gate;

use crate::answer::refusal::Refusal;
use crate::answer::reply::{Answer, Reply};
use crate::call::{Call, CallKind};
use crate::gate::Gate;
use crate::grants::{self, Grant};
use crate::inbound::Inbound;
use crate::read::{self, Received};
use crate::record::ledger::{Admitted, Reserved, Unadmitted};
use crate::{forward, session_routing};

/// Handles one request. Every exit path sends a response that gives its reason.
pub(crate) async fn handle(gate: &Arc<Gate>, mut inbound: Inbound, mut answer: Answer) {
    let grant = match enter::authenticate(gate, &mut inbound, &mut answer).await {
        Ok(grant) => grant,
        Err(refusal) => return enter::turn_away(gate, &inbound, &refusal, answer).await,
    };
    if let Some(other) = session_routing::whose(gate, &grant, &inbound).await {
        return Box::pin(session_routing::pass_on(gate, other, inbound, answer)).await;
    }
    let reply = match read::read(gate, &grant, &mut inbound).await {
        Ok(received) if inbound.aggregate.is_some() => {
            enter::rewrite(gate, grant, received, &mut inbound, &mut answer).await
        }
        Ok(Received::Call(call)) => enter::respond(gate, &grant, *call, &mut answer).await,
        Ok(Received::Batch(calls)) => batch::respond(gate, &grant, calls, &mut answer).await,
        Err(unread) => Box::pin(unread.reply(gate, &grant, &mut inbound)).await,
    };
    // The timeout frees the slot of a stalled client. The call's outcome is already recorded.
    drop(tokio::time::timeout(gate.deadlines().body, answer.finish(reply)).await);
}

async fn carry_out(
    gate: &Arc<Gate>,
    grant: &Grant,
    call: Call,
    answer: &mut Answer,
) -> Result<Reply, Refusal> {
    match call.kind() {
        CallKind::Judged | CallKind::Listen => {
            let (grant, admitted) = admit(gate, grant, &[&call]).await?;
            run(gate, &grant, enter::only(admitted)?, call, answer).await
        }
        CallKind::List => Box::pin(list::carry_out(gate, grant, call)).await,
        CallKind::Passing => {
            // Reading the body took time, so reload the grant and its server.
            let grant = grants::refresh(&gate.replica, grant)?;
            gate.health.check_quorum()?;
            Box::pin(forward::pass(gate, &grant, call, answer)).await
        }
        CallKind::Dropped => Ok(Reply::empty(StatusCode::ACCEPTED)),
    }
}

/// Runs all checks that must pass before any of the calls is sent. Returns one proof for each.
async fn admit(
    gate: &Arc<Gate>,
    grant: &Grant,
    calls: &[&Call],
) -> Result<(Grant, Vec<Admitted>), Unadmitted> {
    gate.health.check_writable()?;
    let mut admit_by = gate.clock.moment().after(gate.deadlines().admit);
    // Evaluate again if the grant, policy or server has changed meanwhile.
    for _ in 0..gate.limits.decisions {
        let grant = grants::refresh(&gate.replica, grant)?;
        let mut decided = gate.policies.decide(&grant, calls).await?;
        if decided.allows_all() {
            // Waiting for a token to be renewed does not count against the deadline.
            admit_by = admit_by.after(forward::get_credentials(gate, &grant).await?);
        }
        let (ledger, policies) = (&gate.ledger, &gate.policies);
        ledger.check_handed(&grant, calls, &decided).await?;
        policies.find_tasks(&grant, calls, &mut decided).await?;
        policies.prepare_approvals(&grant, calls, &mut decided)?;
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
    gate: &Arc<Gate>,
    grant: &Grant,
    admitted: Admitted,
    call: Call,
    answer: &mut Answer,
) -> Result<Reply, Refusal> {
    let ledger = &gate.ledger;
    if call.kind() == CallKind::Listen {
        let opened = forward::open(gate, grant, admitted.send_by(), call, answer);
        let mut opened = Box::pin(opened).await;
        // A stream may last for days, so its outcome is that it opened.
        let recorded = ledger.record_outcome(grant, admitted, &mut opened.outcome);
        recorded.await?;
        return Box::pin(opened.follow(answer)).await;
    }
    let mut ended = forward::forward(gate, grant, &admitted, call, answer).await;
    ended.inspect(gate, &admitted, answer).await;
    let recorded = ledger.record_outcome(grant, admitted, &mut ended.outcome);
    let recorded = recorded.await;
    ended.release(recorded)
}
