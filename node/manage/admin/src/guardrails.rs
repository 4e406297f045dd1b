//! Guardrails: policies that apply to the calls of servers in addition to each grant's own.

mod handlers;
pub(crate) mod operations;
pub(crate) mod plan;

use tollbook_api::AttachedGuardrail;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, delete, get, post, put};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("guardrails", Read, handlers::list, "List guardrails")
            .returns::<Vec<AttachedGuardrail>>()
            .for_teams(),
        put("guardrails/{name}", Administer, handlers::put, "Set where a policy is a guardrail")
            .returns::<AttachedGuardrail>()
            .may_wait(),
        post(
            "guardrails/{name}/attach",
            Administer,
            handlers::attach,
            "Let a guardrail apply in further places",
        )
        .returns::<AttachedGuardrail>()
        .may_wait(),
        delete("guardrails/{name}", Administer, handlers::remove, "Detach a guardrail everywhere")
            .returns::<AttachedGuardrail>()
            .may_wait(),
    ]
}
