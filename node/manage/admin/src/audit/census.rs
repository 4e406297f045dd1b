//! `POST /api/v1/audit/census`: records how many audit records some grants have. A partial export
//! includes that record as proof that none of their newest records is left out.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{CensusRequest, CensusTaken};
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, GrantId};

use crate::AdminContext;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody};

pub(crate) async fn take(
    State(context): State<Arc<AdminContext>>,
    JsonBody(CensusRequest { grants }): JsonBody<CensusRequest>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    // A malformed ID has no records, like the ID of a removed grant.
    let ids = grants.iter().map(|id| id.as_bytes().try_into().map(GrantId));
    let grants = ids.flatten().collect();
    let counted = context.replica.commit(&Command::CensusOf { grants }).await?;
    let CommandResult::Recorded { first, count } = counted else {
        return problem::recorded(counted).and(Err(AdminApiError::Internal));
    };
    let records = (first..first.saturating_add(count)).collect();
    respond::object(StatusCode::OK, &CensusTaken { records }, None)
}
