//! The request pipeline for `tools/list`.

use std::sync::Arc;

use crate::answer::refusal::Refusal;
use crate::answer::reply::Reply;
use crate::call::Call;
use crate::gateway::Gateway;
use crate::grants::{self, Grant};
use crate::{forward, tool_poll};

pub(super) async fn carry_out(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    call: Call,
) -> Result<Reply, Refusal> {
    gateway.health.check_writable()?;
    let grant = grants::refresh(&gateway.replica, grant)?;
    let (listed, reply, needs_survey) = Box::pin(forward::list(gateway, &grant, call)).await?;
    gateway.ledger.record_list(&grant, &listed).await?;
    if needs_survey {
        tool_poll::confirm(gateway, grant.server).await;
    }
    Ok(reply)
}
