//! `/api/v1/audit/report`: the auditor's report on this node's audit log.

use std::sync::Arc;

use axum::extract::{Extension, RawQuery, State};
use axum::response::{IntoResponse as _, Response};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::runtime::Handle;

use tollbook_audit::dir::{LogFolder, VerifyOptions};
use tollbook_control::background;
use tollbook_evidence::calls::CallsError;
use tollbook_evidence::recheck::{self, RecheckSurvey};
use tollbook_report::{Evidence, EvidenceQuery, Format};

use super::records::record_read_access;
use super::streaming::{self, Heartbeat};
use crate::AdminContext;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::QueryParams;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ReportWanted")]
pub(crate) struct ReportParams {
    grant: Option<String>,
    from: Option<String>,
    to: Option<String>,
    /// Lists only these calls: `ran`, `did_not_run` or `may_have_run`.
    execution: Option<String>,
    format: Option<String>,
}

/// Verifies the whole audit log, then streams the report as it is generated.
pub(crate) async fn report(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    RawQuery(query): RawQuery,
    QueryParams(asked): QueryParams<ReportParams>,
) -> Result<Response, AdminApiError> {
    let wrong = |reason: &dyn ToString| AdminApiError::Query { reason: reason.to_string() };
    let wanted =
        EvidenceQuery::new(asked.grant.as_deref(), asked.from.as_deref(), asked.to.as_deref())
            .and_then(|wanted| wanted.of_execution(asked.execution.as_deref()))
            .map_err(|error| wrong(&error))?;
    let format = Format::parse(asked.format.as_deref().unwrap_or("html"))
        .ok_or_else(|| wrong(&"`format` must be html, csv, json or text"))?;
    let read = context.readers.open(&admin.0)?;
    record_read_access(&context, &admin, format!("report&{}", query.unwrap_or_default())).await;
    // The first line of the other formats has a meaning.
    let heartbeat = match format {
        Format::Html | Format::Json => Heartbeat::LeadingSpace,
        Format::Csv | Format::Text => Heartbeat::None,
    };
    let log = context.audit_log.whole_log();
    let only_report = Arc::clone(&context.readers.report);
    let body = streaming::body(&context, read, heartbeat, move |out| {
        let _permit = out.flush_and_wait(only_report.acquire()).map_err(CallsError::Output)?;
        let log = log.until(out.abandoned());
        let prepared = background::run("report", move || prepare(&log, &wanted));
        let written =
            Handle::current().block_on(prepared).and_then(|found| found.write(format, out));
        written.map_err(CallsError::Output)
    });
    let saved_as = format!("attachment; filename=report.{}", format.name());
    let headers = [(CONTENT_TYPE, "application/octet-stream"), (CONTENT_DISPOSITION, &saved_as)];
    Ok((headers, body).into_response())
}

fn prepare(log: &LogFolder, wanted: &EvidenceQuery) -> Evidence {
    let mut survey = RecheckSurvey::default();
    let mut found =
        tollbook_report::report_with(log, wanted, &VerifyOptions::default(), &mut survey);
    // After a failure, the report says that the decisions were not rechecked.
    let summary = recheck::summary(log, found.verification(), survey, None, 1, &mut |_| ());
    found.recheck = summary.unwrap_or_default();
    found
}
