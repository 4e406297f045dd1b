//! Exports servers to configuration files.

use std::collections::BTreeMap;

use tollbook_api::ServerConfig;
use tollbook_audit::hex;
use tollbook_control::{inherited, literal_keys};
use tollbook_state::State;
use tollbook_state::command::{OnChange, ToolHashes};

use super::convert;

/// Adds a warning for whatever is left out.
pub(crate) fn servers(
    state: &State,
    team: Option<&str>,
    warnings: &mut Vec<String>,
) -> BTreeMap<String, ServerConfig> {
    let servers =
        state.servers.iter().filter(|one| state.teams.team_of_server(one.id) == team).map(|one| {
            let name = &one.name;
            let on_change = state.tools.inventory(one.id).on_change;
            let mut config = convert::config(&one.upstream, on_change);
            let hashes = state.tools.accepted_hashes(one.id);
            let has_hashes = !hashes.is_empty() || state.tools.pinned_hashes(one.id).is_some();
            config.tools = (has_hashes && on_change != OnChange::Note).then(|| tools(&hashes));
            warnings.extend(
                inherited::of_server(name, &one.upstream).iter().map(|it| it.file_warning()),
            );
            for field in literal_keys::hidden(&one.upstream).1 {
                warnings.push(format!(
                    "`{}` of server `{name}` contains a secret, which is left out; {}",
                    field.path().join("."),
                    field.advice()
                ));
            }
            if config.headers.len() < one.upstream.headers().len() {
                warnings.push(format!(
                    "server `{name}` sends a header twice, and only the last value is exported"
                ));
            }
            if state.connectors.get(&one.id).is_some() {
                warnings.push(format!(
                    "the upstream OAuth connection of server `{name}` is not exported; in another \
                 cluster, run `tollbook server connect-oauth {name}`"
                ));
            }
            (name.clone(), config)
        });
    servers.collect()
}

fn tools(hashes: &ToolHashes) -> BTreeMap<String, Vec<String>> {
    let all = hashes.iter();
    all.map(|(name, of_tool)| (name.clone(), of_tool.iter().map(|one| hex(one)).collect()))
        .collect()
}
