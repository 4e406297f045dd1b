//! Replicated settings. Each has one module, with its routes, its checks, its plan and its
//! description. The two-person setting is in `approvals`.

mod capture;
mod retention;
pub(crate) mod scim;

use tollbook_api::{PlanItem, SettingsConfig};
use tollbook_state::State;
use tollbook_state::command::{Command, ExportCommand};

use crate::declarative::plan::Planner;
use crate::web::route::AdminRoute;

pub(crate) fn routes() -> Vec<AdminRoute> {
    let groups = [capture::routes(), retention::routes(), scim::routes()];
    groups.into_iter().flatten().collect()
}

pub(crate) fn export(state: &State) -> SettingsConfig {
    SettingsConfig {
        two_person: Some(state.two_person()),
        capture: Some(capture::config(state.capture())),
        retention: state.retention_us().map(|us| retention::written(Some(us))),
    }
}

/// Plans the settings that the files name.
pub(crate) fn plan(planner: &mut Planner<'_>) {
    scim::plan(planner);
    // The planner changes the two-person setting first or last.
    let Some(SettingsConfig { two_person: _, capture, retention }) = &planner.wanted.settings
    else {
        return;
    };
    if let Some(wanted) = capture {
        capture::plan(planner, wanted);
    }
    if let Some(wanted) = retention {
        retention::plan(planner, wanted);
    }
}

/// Describes a command, if it changes a setting.
pub(crate) fn describe(state: &State, command: &Command) -> Option<PlanItem> {
    if let Command::CapturePut { setting, .. } = command {
        Some(capture::describe(state, *setting))
    } else if let Command::Export(inner) = command
        && let ExportCommand::RetentionPut { retention_us, .. } = &**inner
    {
        Some(retention::describe(state, *retention_us))
    } else {
        None
    }
}
