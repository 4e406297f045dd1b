//! Keeps the URIs in a server's results tied to that server, so that they are never read from
//! another one.
//!
//! They get the server's prefix, which needs no memory and works at every node. Clients also fetch
//! web links themselves, so those stay as they are while no other server could be asked for them.

use std::collections::HashSet;

use serde_json::value::RawValue;

use tollbook_mcp::edit::{JsonEdits, field, quoted};
use tollbook_mcp::links::in_result;
use tollbook_mcp::names::{qualified_uri, split_uri};

use crate::gateway::Gateway;
use crate::grants::{self, Grant, GrantPart};

fn is_web_link(uri: &str) -> bool {
    uri.split_once("://").is_some_and(|(scheme, _)| {
        ["http", "https"].iter().any(|web| web.eq_ignore_ascii_case(scheme))
    })
}

fn may_offer_resources(gateway: &Gateway, GrantPart { grant, .. }: &GrantPart) -> bool {
    let known = gateway.sessions.catalog.known_to(grant.server, grant.server_revision, grant.id);
    known.list.and_then(|(list, _)| list.declares("resources")) != Some(false)
}

/// The strings of a valid JSON text, with their quotes.
fn strings_in(mut json: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let from = json.get(json.find('"')?..)?;
        let mut values = serde_json::Deserializer::from_str(from).into_iter::<&RawValue>();
        let string = values.next()?.ok()?.get();
        json = from.get(string.len()..)?;
        Some(string)
    })
}

fn uri_in(json: &str) -> String {
    serde_json::from_str(json).unwrap_or_else(|_| json.trim_matches('"').to_owned())
}

/// Replaces a JSON string by its qualified URI.
pub(super) fn qualify<'t>(edits: &mut JsonEdits<'t>, prefix: &str, json: &'t str) {
    edits.set(json, quoted(&qualified_uri(prefix, &uri_in(json))));
}

/// Edits the URIs of one result. `reads_qualified` is true if it is the response to a read by a
/// qualified URI, which the client expects to find in it.
pub(super) fn tie_to_server<'t>(
    gateway: &Gateway,
    whole: &Grant,
    prefix: &str,
    result: &'t str,
    reads_qualified: bool,
    edits: &mut JsonEdits<'t>,
) {
    let found = in_result(result);
    if !found.links.is_empty() {
        let parts = grants::parts(&gateway.replica, whole).unwrap_or_default();
        let others = || parts.iter().filter(|part| part.prefix != prefix);
        let is_alone = parts.len() == 1;
        let is_only_reader =
            !parts.is_empty() && !others().any(|part| may_offer_resources(gateway, part));
        let mut qualified = HashSet::new();
        for json in found.links {
            let uri = uri_in(json);
            let is_certain = if is_web_link(&uri) {
                is_only_reader
            } else {
                is_alone && split_uri(&uri).is_none()
            };
            if !is_certain {
                qualify(edits, prefix, json);
                qualified.insert(uri);
            }
        }
        // A result often repeats its links as structured data, perhaps with other escapes.
        let structured = [
            field(result, &["structuredContent"]),
            field(result, &["result", "structuredContent"]),
        ];
        let repeated = structured
            .into_iter()
            .flatten()
            .flat_map(strings_in)
            .filter(|json| qualified.contains(&uri_in(json)));
        repeated.for_each(|json| qualify(edits, prefix, json));
    }
    let contents = found
        .contents
        .into_iter()
        .filter(|json| reads_qualified || split_uri(&uri_in(json)).is_some());
    contents.chain(found.pages).for_each(|json| qualify(edits, prefix, json));
}
