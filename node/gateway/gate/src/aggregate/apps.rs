//! MCP Apps at the aggregate endpoint: who may call a tool, and under which name.
//!
//! Both follow from the accepted definition, which a server cannot change by itself.

use tollbook_mcp::links::{is_visible_to, pages_of};

use super::client::{AggregateClient, invalid};
use super::tool_lists;
use crate::answer::refusal::Refusal;
use crate::decide::pages::app_tools;
use crate::grants::GrantPart;
use crate::sessions::catalog::{FIRST_LIST_WAIT, LIST_FRESH_FOR};

/// Whether a host needs this definition in order to show a page, or to let the page call the tool.
pub(super) fn is_of_app(definition: &str) -> bool {
    !pages_of(definition).is_empty() || !is_for_model(definition)
}

/// False for a tool that only a page may call, after its user's click.
pub(super) fn is_for_model(definition: &str) -> bool {
    is_visible_to(definition, "model")
}

fn accepted(client: &AggregateClient, part: &GrantPart, tool: &str) -> Option<String> {
    client
        .gateway
        .replica
        .read(|state| state.pin_for(part.grant.server, tool, &part.grant.id).1?.text.clone())
}

/// Whether the model may run a tool through `tools_call`, which the host cannot check.
pub(super) async fn model_may_call(client: &AggregateClient, part: &GrantPart, tool: &str) -> bool {
    if let Some(definition) = accepted(client, part, tool) {
        return is_for_model(&definition);
    }
    // The server may not have listed its tools yet.
    tool_lists::refresh(client, std::slice::from_ref(part), LIST_FRESH_FOR, FIRST_LIST_WAIT).await;
    accepted(client, part, tool).is_none_or(|definition| is_for_model(&definition))
}

/// A page calls tools by their server's own names. Finds the only server that has a page and a tool
/// with this `name`. `prefixed` is the server and tool that the name stands for in the merged list.
pub(super) fn called_by_page(
    client: &AggregateClient,
    name: &str,
    prefixed: Option<&(GrantPart, &str)>,
) -> Result<Option<GrantPart>, Refusal> {
    let replica = &client.gateway.replica;
    let is_listed =
        prefixed.is_some_and(|(part, tool)| part.grant.pin(replica, tool).is_in_inventory);
    if is_listed && !client.capabilities().has_apps() {
        return Ok(None);
    }
    let mut parts = client.check_active()?;
    parts.retain(|part| {
        accepted(client, part, name).is_some_and(|definition| is_visible_to(&definition, "app"))
            && !app_tools(replica, &part.grant).is_empty()
    });
    if parts.len() + usize::from(is_listed) > 1 {
        return Err(invalid(format!(
            "Two tools are named {name}, so the call was not sent. Use their servers' own endpoints"
        )));
    }
    Ok(parts.pop())
}
