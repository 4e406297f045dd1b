//! Replicated settings. Each has one module, with its routes, its checks, its plan and its
//! description. The two-person setting is in `approvals`.

mod capture;
mod retention;
pub(crate) mod scim;

use tollbook_api::{PlanItem, SettingsConfig};
use tollbook_state::State;
use tollbook_state::catalog::SettingChange;

use crate::declarative::plan::Planner;
use crate::web::route::AdminRoute;

pub(crate) fn routes() -> Vec<AdminRoute> {
    let groups = [capture::routes(), retention::routes(), scim::routes()];
    groups.into_iter().flatten().collect()
}

pub(crate) fn export(state: &State) -> SettingsConfig {
    SettingsConfig {
        two_person: Some(state.changes.two_person_mode()),
        capture: Some(capture::config(state.capture())),
        retention: state.settings.retention_us().map(|us| retention::written(Some(us))),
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

pub(crate) fn describe(state: &State, change: SettingChange) -> PlanItem {
    match change {
        SettingChange::Capture(setting) => capture::describe(state, setting),
        SettingChange::Retention(retention_us) => retention::describe(state, retention_us),
    }
}
