//! The routes for the audit log, its destinations and backups.

use http::StatusCode;

use tollbook_evidence::calls::{CallLine, PayloadLine};
use tollbook_state::command::Permission::{
    Administer, Approve, Backup, CopyLog, Read, ReadPayloads,
};

use crate::admin::route::{AdminRoute, BYTES, LINES, TEXT, delete, get, post, put, schema_of};
use crate::admin::{
    api, audit, audit_files, backup, calls, capture, census, counts, destinations, evidence,
    retention,
};

pub(super) fn search_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "counts",
            Read,
            counts::counts,
            "Count the calls of the last `since` (`1h`), as in `by=rule,grant&step=1m`",
        )
        .returns::<api::CallCounts>(),
        get(
            "audit/capture",
            Read,
            capture::show,
            "Get the payload capture setting",
        )
        .returns::<api::CaptureStatus>(),
        put(
            "audit/capture",
            Administer,
            capture::change,
            "Change the payload capture setting; absent fields keep their values",
        )
        .returns::<api::CaptureStatus>()
        .may_wait(),
        post(
            "audit/census",
            Read,
            census::take,
            "Record how many audit records some grants have, for a partial export",
        )
        .returns::<api::CensusTaken>(),
        get(
            "audit/records",
            Read,
            audit::records,
            "List audit records, oldest first",
        )
        .sends(LINES),
        post(
            "audit/calls",
            Read,
            calls::search,
            "Search calls; payloads need the role `auditor`",
        )
        .output(StatusCode::OK, LINES, Some(schema_of::<CallLine>)),
        post(
            "audit/payloads",
            ReadPayloads,
            calls::payloads,
            "Decrypt the arguments and results of calls",
        )
        .output(StatusCode::OK, LINES, Some(schema_of::<PayloadLine>)),
        get(
            "audit/pages",
            Read,
            audit::page,
            "List audit records, newest first",
        )
        .returns::<api::RecordPage>(),
        get(
            "audit/live",
            Read,
            counts::live,
            "Stream one line of `LiveCalls` each second",
        )
        .sends(LINES),
    ]
}

pub(super) fn evidence_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "audit/log",
            Read,
            audit_files::list,
            "List the audit log's files",
        )
        .returns::<api::AuditLogFiles>(),
        get(
            "audit/log/{*path}",
            Read,
            audit_files::part,
            "Get a `Range` of an audit log file, at most 4 MiB",
        )
        .reads_header("Range")
        .output(StatusCode::PARTIAL_CONTENT, BYTES, None),
        get(
            "audit/proofs/{index}",
            Read,
            audit_files::proof,
            "Get a record's inclusion proof",
        )
        .sends(TEXT),
        get(
            "audit/report",
            Read,
            audit_files::report,
            "Get the report that `tollbook audit report` produces",
        )
        .sends(BYTES),
        post(
            "audit/openings",
            Approve,
            evidence::open,
            "Get the key of one commitment (keyed hash)",
        )
        .returns::<api::CommitmentOpening>(),
        post(
            "audit/erasures",
            Administer,
            evidence::erase,
            "Erase the day keys of a grant or user (crypto-shredding)",
        )
        .returns::<api::Erased>()
        .may_wait(),
        post(
            "audit/prunings",
            Administer,
            evidence::prune,
            "Prune old audit records",
        )
        .returns::<api::Prunable>()
        .may_wait(),
    ]
}

pub(super) fn retention_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "audit/retention",
            Read,
            retention::show,
            "Get how long audit records are retained",
        )
        .returns::<api::RetentionSetting>(),
        put(
            "audit/retention",
            Administer,
            retention::change,
            "Set how long audit records are retained",
        )
        .returns::<api::RetentionSetting>()
        .may_wait(),
        get("audit/holds", Read, retention::holds, "List legal holds")
            .returns::<Vec<api::HoldConfig>>(),
        post(
            "audit/holds",
            Administer,
            retention::place_hold,
            "Place a legal hold",
        )
        .creates::<api::HoldConfig>()
        .may_wait(),
        delete(
            "audit/holds/{name}",
            Administer,
            retention::release_hold,
            "Release a legal hold",
        )
        .returns::<api::ObjectName>()
        .may_wait(),
    ]
}

pub(super) fn destination_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "destinations",
            Read,
            destinations::list,
            "List destinations, with their backlogs and errors",
        )
        .returns::<Vec<api::DestinationStatus>>(),
        put(
            "destinations/{name}",
            Administer,
            destinations::put,
            "Add a destination, or replace its settings",
        )
        .returns::<api::DestinationStatus>()
        .may_wait(),
        delete(
            "destinations/{name}",
            Administer,
            destinations::remove,
            "Remove a destination",
        )
        .returns::<api::ObjectName>()
        .may_wait(),
        post(
            "destinations/{name}/test",
            Administer,
            destinations::test,
            "Send a test notification to a webhook",
        )
        .returns::<api::ObjectName>(),
    ]
}

pub(super) fn backup_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "backup",
            CopyLog,
            backup::parts,
            "List the parts of a backup",
        )
        .returns::<api::BackupParts>(),
        get(
            "backup/state",
            Backup,
            backup::state,
            "Download the replicated state for a backup",
        )
        .sends(BYTES),
        get(
            "backup/payloads/{file}/{at}/{bytes}",
            Backup,
            backup::payloads,
            "Download a range of a payload file, still encrypted, for a backup",
        )
        .sends(BYTES),
        get(
            "backup/segments/{first_index}",
            CopyLog,
            backup::segment,
            "Download an audit log segment for a backup",
        )
        .sends(BYTES),
    ]
}
