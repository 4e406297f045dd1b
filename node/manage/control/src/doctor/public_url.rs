//! Tests whether `http.public_url` leads to this cluster.

use std::io::ErrorKind;

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};

use tollbook_export::delivery::{ReceiverClient, receiver_target};
use tollbook_gate::health::CLUSTER_HEADER;
use tollbook_upstream::{ConnectFailure, NotSent, Outgoing, with_causes};

use super::probes::{PROBE_WITHIN, ProbeResult};

/// A firewall, DNS or a private CA can keep a node from an address that clients do reach. So a
/// failure without an answer counts only if the `previous` probe has shown that this node can test.
pub(super) async fn probe(
    client: &ReceiverClient,
    url: &str,
    own_mark: &str,
    previous: &ProbeResult,
) -> ProbeResult {
    let failed = |why: &str| {
        ProbeResult::Fails(format!(
            "the public URL {url} does not lead to this cluster: {why}; check the load balancer"
        ))
    };
    let unanswered = |why: &str| match previous {
        ProbeResult::Works | ProbeResult::Fails(_) => failed(why),
        ProbeResult::NotTried | ProbeResult::Unknown(_) => {
            ProbeResult::Unknown(format!("this node cannot test {url}: {why}"))
        }
    };
    let target = match receiver_target(&format!("{}/readyz", url.trim_end_matches('/')), None) {
        Ok(target) => target,
        Err(error) => return unanswered(&error.to_string()),
    };
    let request = Outgoing { method: Method::GET, headers: HeaderMap::new(), body: Bytes::new() };
    let deadline = client.clock.moment().after(PROBE_WITHIN);
    let sent = match Box::pin(client.pool.send(&target, request, deadline)).await {
        Ok(sent) => sent,
        // The pool did not try, because of the previous failures.
        Err(NotSent::Connect(ConnectFailure::Resting { .. })) => return previous.clone(),
        Err(NotSent::Connect(ConnectFailure::Unreachable(error)))
            if error.kind() == ErrorKind::ConnectionRefused =>
        {
            return failed("nothing listens there");
        }
        Err(error) => return unanswered(&with_causes(&error)),
    };
    let response = match sent.response(deadline).await {
        Ok(response) => response,
        Err(error) => return unanswered(&with_causes(&error)),
    };
    let status = response.status();
    match response.headers().get(CLUSTER_HEADER) {
        Some(mark) if mark == own_mark => ProbeResult::Works,
        Some(_) => failed("another cluster responds"),
        None if status.is_server_error() => failed(&format!("it responds with {status}")),
        // A proxy may respond by itself, or remove the header.
        None if status == StatusCode::OK => {
            ProbeResult::Unknown(format!("{url}/readyz responds, but does not name its cluster"))
        }
        None => unanswered(&format!("`/readyz` responds with {status}")),
    }
}
