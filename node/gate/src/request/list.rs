//! The request pipeline for `tools/list`.

use std::sync::Arc;

use crate::answer::refusal::Refusal;
use crate::answer::reply::Reply;
use crate::call::Call;
use crate::gate::Gate;
use crate::grants::{self, Grant};
use crate::{forward, tool_poll};

pub(super) async fn carry_out(
    gate: &Arc<Gate>,
    grant: &Grant,
    call: Call,
) -> Result<Reply, Refusal> {
    gate.health.check_writable()?;
    let grant = grants::refresh(&gate.replica, grant)?;
    let (listed, reply, needs_survey) = Box::pin(forward::list(gate, &grant, call)).await?;
    gate.ledger.record_list(&grant, &listed).await?;
    if needs_survey {
        tool_poll::confirm(gate, grant.server).await;
    }
    Ok(reply)
}
