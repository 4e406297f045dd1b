//! Runs an admitted notification stream. It may last for days, so its outcome is that it opened.

use std::sync::Arc;

use crate::answer::refusal::Refusal;
use crate::answer::reply::{Reply, ResponseSender};
use crate::call::Call;
use crate::forward;
use crate::gateway::Gateway;
use crate::grants::Grant;
use crate::record::ledger::Admitted;

pub(super) async fn run(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    admitted: Admitted,
    call: Call,
    answer: &mut ResponseSender,
) -> Result<Reply, Refusal> {
    let opened = forward::open(gateway, grant, admitted.send_by(), call, answer);
    let mut opened = Box::pin(opened).await;
    gateway.ledger.record_outcome(grant, admitted, &mut opened.outcome).await?;
    Box::pin(opened.follow(answer)).await
}
