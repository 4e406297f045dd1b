//! JSON-RPC batches, which exist only in MCP 2025-03-26. All calls of a batch are admitted by one
//! Raft entry, or none of its messages is forwarded. They then run independently, and their
//! responses are streamed in order of completion.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use http_body_util::BodyExt as _;

use tollbook_mcp::{MalformedKind, sse};
use tollbook_upstream::headers::is_event_stream;

use crate::answer::refusal::{Refusal, RequesterInfo};
use crate::answer::reply::{Reply, ResponseSender};
use crate::call::{Call, CallKind};
use crate::gateway::Gateway;
use crate::grants::Grant;
use crate::outage_check;
use crate::record::ledger::{AdmissionError, Admitted};
use crate::trace::OpenTrace;

/// Runs the messages of a batch, and returns the end of the response.
pub(super) async fn respond(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    mut calls: Vec<Call>,
    answer: &mut ResponseSender,
) -> Reply {
    let refuse = |refusal: Refusal| {
        gateway.note_refusal(grant, &refusal);
        outage_check::note_rejected(gateway, grant, &refusal);
        refusal.reply(&RequesterInfo::UNREAD)
    };
    if !is_sound(&calls) {
        return refuse(Refusal::Malformed(MalformedKind::Batch.at(0)));
    }
    if let Some(first) = calls.iter_mut().find(|call| is_evaluated(call)) {
        super::prepare_session(gateway, grant, first).await;
    }
    let evaluated: Vec<&Call> = calls.iter().filter(|call| is_evaluated(call)).collect();
    let share = evaluated.first().map(|call| gateway.share_for(grant, call));
    let _share = match share.transpose() {
        Ok(share) => share,
        Err(refusal) => return refuse(refusal),
    };
    let (grant, admitted) = if evaluated.is_empty() {
        (grant.clone(), Vec::new())
    } else {
        match super::admit(gateway, grant, &evaluated).await {
            Ok(admitted) => admitted,
            Err(AdmissionError::All(refusal)) => return refuse(refusal),
            Err(AdmissionError::Pending(denied)) => return refuse(denied.refusal()),
            Err(AdmissionError::Each(refusals)) => return denied(gateway, grant, &calls, refusals),
        }
    };
    if calls.iter().any(|call| call.asker().id.is_some()) {
        let kind = HeaderValue::from_static("text/event-stream");
        let fresh = HeaderValue::from_static("no-cache");
        let head = Reply::empty(StatusCode::OK).with(CONTENT_TYPE, kind);
        answer.begin(head.with(CACHE_CONTROL, fresh));
    }
    let mut admitted = admitted.into_iter();
    let answer = &*answer;
    let all: FuturesUnordered<_> = calls
        .into_iter()
        .map(|call| {
            let proof = is_evaluated(&call).then(|| admitted.next()).flatten();
            one(gateway, &grant, call, proof, answer)
        })
        .collect();
    all.collect::<()>().await;
    Reply::empty(StatusCode::ACCEPTED)
}

fn is_evaluated(call: &Call) -> bool {
    call.kind() == CallKind::Evaluated
}

/// Whether the messages may form a batch: none begins a session or a stream, and all IDs differ.
fn is_sound(calls: &[Call]) -> bool {
    let mut ids = BTreeSet::new();
    calls.iter().all(|call| {
        let own_id = call.asker().id.is_none_or(|id| ids.insert(id.meaning()));
        own_id && call.kind() != CallKind::Listen && call.method() != "initialize"
    })
}

/// The response to a batch in which some calls are denied, so that none ran.
fn denied(gateway: &Gateway, grant: &Grant, calls: &[Call], refusals: Vec<Refusal>) -> Reply {
    let mut refusals = refusals.into_iter();
    let mut told = Vec::new();
    for call in calls {
        let refusal = is_evaluated(call).then(|| refusals.next()).flatten();
        let refusal = refusal.unwrap_or(Refusal::NotRun);
        let asker = call.asker();
        if asker.id.is_none() {
            continue;
        }
        if let Some(trace) = OpenTrace::begin(gateway, grant, call) {
            trace.end(gateway, None, Some(&refusal));
        }
        gateway.note_refusal(grant, &refusal);
        told.push(refusal.reply(&asker).body.into_bytes());
    }
    let body = [b"[", &told.join(&b","[..])[..], b"]"].concat();
    Reply::json(StatusCode::OK, body)
}

/// Runs one message, and relays its response to the batch's stream.
async fn one(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    call: Call,
    admitted: Option<Admitted>,
    answer: &ResponseSender,
) {
    let (mut own, pending) = ResponseSender::pair();
    let asker = call.asker();
    let carried_out = async {
        let reply = match admitted {
            Some(admitted) => {
                let trace = OpenTrace::begin(gateway, grant, &call);
                let ran = super::run(gateway, grant, admitted, call, &mut own).await;
                super::conclude(gateway, grant, &asker, trace, ran, &mut own)
            }
            None => super::respond(gateway, grant, call, &mut own).await,
        };
        own.finish(reply).await;
    };
    let passed_on = async {
        let Some(response) = pending.response().await else {
            return;
        };
        let kind = response.headers().get(CONTENT_TYPE);
        let events = kind.is_some_and(is_event_stream);
        let mut body = response.into_body();
        // Each frame has one or more complete events.
        while let Some(Ok(frame)) = body.frame().await {
            let Ok(data) = frame.into_data() else {
                continue;
            };
            let event = if events { data } else { sse::frame(&data).into() };
            pass(gateway, answer, event).await;
        }
    };
    tokio::join!(carried_out, passed_on);
}

/// Sends an event. A stalled client misses it, but the call's outcome is recorded.
async fn pass(gateway: &Gateway, answer: &ResponseSender, event: Bytes) {
    if answer.begun() {
        drop(tokio::time::timeout(gateway.deadlines().body, answer.chunk(event)).await);
    }
}
