//! Lets other modules enter the pipeline. They get it as a function, because it depends on them.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::{admit, respond};
use crate::aggregate::{self, AggregateClient, Rewritten};
use crate::answer::reply::{Reply, ResponseSender};
use crate::call::Call;
use crate::gateway::{Gateway, GatewayParts};
use crate::grants::Grant;
use crate::inbound::Inbound;
use crate::read::Received;
use crate::record::ledger::{AdmissionError, Admitted};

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
