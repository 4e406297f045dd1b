//! Entry points to the pipeline in `request.rs`, and the response when a step rejects a request.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use http::Method;

use super::{admit, carry_out};
use crate::aggregate::{self, AggregateClient, Rewritten};
use crate::answer::receipt::{RECEIPT, ReceiptDraft};
use crate::answer::refusal::{Refusal, RequesterInfo, Unauthenticated};
use crate::answer::reply::{Reply, ResponseSender};
use crate::call::{Call, CallKind};
use crate::client_tokens;
use crate::forward::{self, opens_notices, reopen};
use crate::gateway::{Gateway, GatewayParts};
use crate::grants::{self, Grant};
use crate::inbound::Inbound;
use crate::limits::Share;
use crate::read::{Received, RejectedMessage};
use crate::record::ledger::{AdmissionError, Admitted};
use crate::trace::OpenTrace;
use crate::{outage_check, session_routing};

/// Creates a gateway that uses this pipeline.
pub fn gateway(parts: GatewayParts) -> Arc<Gateway> {
    Arc::new(Gateway::new(parts, admit_boxed))
}

/// Admission for messages that are evaluated while another call is in flight.
fn admit_boxed<'a>(
    gateway: &'a Arc<Gateway>,
    grant: &'a Grant,
    calls: Vec<&'a Call>,
) -> BoxFuture<'a, Result<(Grant, Vec<Admitted>), AdmissionError>> {
    Box::pin(async move { admit(gateway, grant, &calls).await })
}

/// Authenticates a request, and counts it in its user's share of the node.
pub(super) async fn identify(
    gateway: &Gateway,
    inbound: &mut Inbound,
    answer: &mut ResponseSender,
) -> Result<(Grant, Share), Reply> {
    let authenticated = authenticate(gateway, inbound, answer).await;
    let grant = authenticated.map_err(|refusal| {
        gateway.note_unauthenticated(inbound.from().or(inbound.source), &refusal);
        refusal.reply(&RequesterInfo::UNREAD)
    })?;
    let (capacity, user) = (&gateway.places.capacity, grant.party);
    let share = capacity.count(user);
    // A stream at `/mcp/` keeps its slot without a call.
    let has_room = match inbound.method {
        Method::GET => capacity.has_room_for(user),
        _ => capacity.may_read(user),
    };
    // A hook may report a call that has run.
    if has_room && (inbound.hook.is_some() || !capacity.is_flooding(user)) {
        return Ok((grant, share));
    }
    let rejected = RejectedMessage::from(Refusal::Busy);
    Err(Box::pin(rejected.reply(gateway, &grant, inbound)).await)
}

/// Finds the request's grant, uses up its proof of possession, and begins its receipt.
async fn authenticate(
    gateway: &Gateway,
    inbound: &mut Inbound,
    answer: &mut ResponseSender,
) -> Result<Grant, Refusal> {
    let mut verified = None;
    if let Some(jwt) = grants::bearer_jwt(inbound) {
        let rejected = |fault| Refusal::Unauthenticated(Unauthenticated::Jwt(fault));
        verified = Some(match gateway.issuers.cached(jwt) {
            Some(cached) => cached,
            None => Box::pin(gateway.issuers.verify_bearer(jwt)).await.map_err(rejected)?,
        });
    } else if let Some(token) = client_tokens::presented(inbound) {
        let key = gateway.sessions.key.for_client_tokens();
        let client = client_tokens::verify((&gateway.replica, key), inbound, token);
        verified = Some(client.map_err(Refusal::Unauthenticated)?);
    }
    let grant = grants::authenticate(&gateway.replica, inbound, verified)?;
    if let Ok(Some(proof)) = inbound.proof {
        Box::pin(gateway.ledger.use_proof(&grant, proof)).await?;
    }
    if inbound.header(&RECEIPT).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        let signer = gateway.signer();
        let key = Box::pin(signer.active()).await.ok_or(Refusal::NoSigningKey)?;
        let draft = ReceiptDraft::new(key, Arc::clone(&signer.issuer), signer.seconds());
        inbound.receipt = Some(Arc::new(draft));
        answer.receipt.clone_from(&inbound.receipt);
    }
    Ok(grant)
}

/// Turns a request at `/mcp/` into the one that its server's own endpoint would have received.
pub(super) async fn rewrite(
    gateway: &Arc<Gateway>,
    whole: Grant,
    received: Received,
    inbound: &mut Inbound,
    answer: &mut ResponseSender,
) -> Reply {
    let client = AggregateClient::new(gateway, whole, inbound, respond_boxed);
    match Box::pin(aggregate::rewrite(client, received, answer)).await {
        Rewritten::Call(part, call) => respond(gateway, &part, *call, answer).await,
        Rewritten::Reply(reply) => reply,
    }
}

/// The pipeline for requests that the aggregate endpoint makes on a client's behalf.
fn respond_boxed<'a>(
    gateway: &'a Arc<Gateway>,
    grant: &'a Grant,
    call: Call,
    answer: &'a mut ResponseSender,
) -> BoxFuture<'a, Reply> {
    Box::pin(respond(gateway, grant, call, answer))
}

/// Runs a call, and returns its response, or the end of it if a stream has begun.
pub(super) async fn respond(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    mut call: Call,
    answer: &mut ResponseSender,
) -> Reply {
    let asker = call.asker();
    if call.kind() == CallKind::Listen && Box::pin(opens_notices(gateway, grant, &call)).await {
        call.pass_unrecorded();
    }
    prepare_session(gateway, grant, &mut call).await;
    let is_evaluated = call.kind() == CallKind::Evaluated;
    call.receipt = answer.receipt.clone().filter(|draft| is_evaluated && draft.take());
    let trace = OpenTrace::begin(gateway, grant, &call);
    // Boxed, because the future of the whole pipeline is large.
    let reply = Box::pin(carry_out(gateway, grant, call, answer)).await;
    conclude(gateway, grant, (&asker, trace), reply, answer)
}

/// Starts the server of a session again if it runs on this node, and has ended.
pub(super) async fn prepare_session(gateway: &Arc<Gateway>, grant: &Grant, call: &mut Call) {
    if call.session().is_some_and(|session| session.owner.is_some())
        && call.kind() != CallKind::Dropped
        && call.method() != "initialize"
        && let Err(refusal) = Box::pin(reopen(gateway, grant, call)).await
    {
        call.unsendable = Some(Box::new(refusal));
    }
}

/// Ends a call's trace, counts a rejection, and turns it into the client's error.
pub(super) fn conclude(
    gateway: &Gateway,
    grant: &Grant,
    (asker, trace): (&RequesterInfo, Option<Box<OpenTrace>>),
    reply: Result<Reply, Refusal>,
    answer: &mut ResponseSender,
) -> Reply {
    if let Some(mut trace) = trace {
        if let Some(attempt) = &answer.attempt {
            trace.restart(**attempt);
        }
        trace.end(gateway, answer.upstream, reply.as_ref().err());
    }
    reply.unwrap_or_else(|refusal| {
        gateway.note_refusal(grant, &refusal);
        if answer.upstream.is_none() {
            outage_check::note_rejected(gateway, grant, &refusal);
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

/// Forwards a message that needs no decision and no record.
pub(super) async fn pass(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    call: Call,
    answer: &mut ResponseSender,
) -> Result<Reply, Refusal> {
    let cancelled = session_routing::cancel_waiting(gateway, grant, &call);
    let passed = async {
        // Reading the body took time, so reload the grant and its server.
        let grant = grants::refresh(&gateway.replica, grant)?;
        gateway.health.check_quorum()?;
        Box::pin(forward::pass(gateway, &grant, call, answer)).await
    };
    tokio::join!(passed, cancelled).0
}
