//! Entry points to the pipeline in `request.rs`, and the response when a step rejects a request.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::{admit, carry_out};
use crate::aggregate::{self, AggregateClient, Rewritten};
use crate::answer::receipt::{RECEIPT, ReceiptDraft};
use crate::answer::refusal::{Asker, Refusal};
use crate::answer::reply::{Answer, Reply};
use crate::call::{Call, CallKind};
use crate::forward::opens_notices;
use crate::gate::{Gate, GateParts};
use crate::grants::{self, Grant};
use crate::inbound::Inbound;
use crate::outage_check;
use crate::read::Received;
use crate::record::ledger::{Admitted, Unadmitted};
use crate::trace::OpenTrace;

/// Creates a gateway that uses this pipeline.
pub fn gate(parts: GateParts) -> Arc<Gate> {
    Arc::new(Gate::new(parts, admit_boxed))
}

/// Admission for messages that are evaluated while another call is in flight.
fn admit_boxed<'a>(
    gate: &'a Arc<Gate>,
    grant: &'a Grant,
    calls: Vec<&'a Call>,
) -> BoxFuture<'a, Result<(Grant, Vec<Admitted>), Unadmitted>> {
    Box::pin(async move { admit(gate, grant, &calls).await })
}

/// Finds the request's grant, uses up its proof of possession, and begins its receipt.
pub(super) async fn authenticate(
    gate: &Gate,
    inbound: &mut Inbound,
    answer: &mut Answer,
) -> Result<Grant, Refusal> {
    let grant = grants::authenticate(&gate.replica, inbound)?;
    if let Ok(Some(proof)) = inbound.proof {
        Box::pin(gate.ledger.use_proof(&grant, proof)).await?;
    }
    if inbound
        .header(&RECEIPT)
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        let signer = gate.signer();
        let key = Box::pin(signer.active())
            .await
            .ok_or(Refusal::NoSigningKey)?;
        let draft = ReceiptDraft::new(key, Arc::clone(&signer.issuer), signer.seconds());
        inbound.receipt = Some(Arc::new(draft));
        answer.receipt.clone_from(&inbound.receipt);
    }
    Ok(grant)
}

/// Turns a request at `/mcp/` into the one that its server's own endpoint would have received.
pub(super) async fn rewrite(
    gate: &Arc<Gate>,
    whole: Grant,
    received: Received,
    inbound: &mut Inbound,
    answer: &mut Answer,
) -> Reply {
    let client = AggregateClient::new(gate, whole, inbound, respond_boxed);
    match Box::pin(aggregate::rewrite(client, received, answer)).await {
        Rewritten::Call(part, call) => respond(gate, &part, *call, answer).await,
        Rewritten::Reply(reply) => reply,
    }
}

/// The pipeline for requests that the aggregate endpoint makes on a client's behalf.
fn respond_boxed<'a>(
    gate: &'a Arc<Gate>,
    grant: &'a Grant,
    call: Call,
    answer: &'a mut Answer,
) -> BoxFuture<'a, Reply> {
    Box::pin(respond(gate, grant, call, answer))
}

/// Rejects an unauthenticated request.
pub(super) async fn turn_away(gate: &Gate, inbound: &Inbound, refusal: &Refusal, answer: Answer) {
    gate.note_stranger(inbound.from().or(inbound.source), refusal);
    answer.finish(refusal.reply(&Asker::UNREAD)).await;
}

/// Runs a call, and returns its response, or the end of it if a stream has begun.
pub(super) async fn respond(
    gate: &Arc<Gate>,
    grant: &Grant,
    mut call: Call,
    answer: &mut Answer,
) -> Reply {
    let asker = call.asker();
    if call.kind() == CallKind::Listen && Box::pin(opens_notices(gate, grant, &call)).await {
        call.pass_unrecorded();
    }
    let is_judged = call.kind() == CallKind::Judged;
    call.receipt = answer
        .receipt
        .clone()
        .filter(|draft| is_judged && draft.take());
    let trace = OpenTrace::begin(gate, grant, &call);
    // Boxed, because the future of the whole pipeline is large.
    let reply = Box::pin(carry_out(gate, grant, call, answer)).await;
    conclude(gate, grant, (&asker, trace), reply, answer)
}

/// Ends a call's trace, counts a rejection, and turns it into the client's error.
pub(super) fn conclude(
    gate: &Gate,
    grant: &Grant,
    (asker, trace): (&Asker, Option<Box<OpenTrace>>),
    reply: Result<Reply, Refusal>,
    answer: &mut Answer,
) -> Reply {
    if let Some(trace) = trace {
        trace.end(gate, answer.upstream, reply.as_ref().err());
    }
    reply.unwrap_or_else(|refusal| {
        gate.note_refusal(grant, &refusal);
        if answer.upstream.is_none() {
            outage_check::note_rejected(gate, grant, &refusal);
        }
        answer.shape(refusal.reply(asker))
    })
}

/// The proof for a call that was admitted alone.
pub(super) fn only(admitted: Vec<Admitted>) -> Result<Admitted, Refusal> {
    let admitted = admitted.into_iter().next();
    admitted.ok_or_else(|| {
        tracing::error!(
            "a call was admitted without proof that its intent is recorded; it is not sent"
        );
        Refusal::PastAdmit
    })
}
