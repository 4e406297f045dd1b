//! Reads audit records from a running node.

use crate::client::AdminClient;
use crate::commands::Failure;

pub(super) type RecordSink<'a> = &'a mut dyn FnMut(u64, &[u8]) -> Result<(), Failure>;

/// Streams records from a node. The node adds `index` as the first field of each record except a
/// `seal`; this splits it off again.
pub(super) fn from_node(
    client: &AdminClient,
    query: &[(&str, String)],
    each: RecordSink<'_>,
) -> Result<(), Failure> {
    from_route(client, "records", query, each)
}

pub(super) fn from_route(
    client: &AdminClient,
    route: &str,
    query: &[(&str, String)],
    each: RecordSink<'_>,
) -> Result<(), Failure> {
    client.lines(&["audit", route], query, |line| {
        let text = String::from_utf8_lossy(line);
        let parts = text.strip_prefix("{\"index\":").and_then(|rest| rest.split_once(','));
        match parts.and_then(|(index, rest)| Some((index.parse().ok()?, rest))) {
            Some((index, rest)) => each(index, format!("{{{rest}").as_bytes()),
            None => each(0, line),
        }
    })
}
