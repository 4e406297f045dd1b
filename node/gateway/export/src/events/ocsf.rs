//! The Open Cybersecurity Schema Framework, version 1.8.0, with the profile `security_control`.

use std::net::IpAddr;

use serde_json::{Map, Value, json};

use tollbook_audit::execution::Execution;

use super::flat::FlatEvent;
use crate::VERSION;

const SCHEMA_VERSION: &str = "1.8.0";
const OTHER: u64 = 99;

/// An event's fields that have not been mapped to the schema yet. The rest go into `unmapped`.
struct UnmappedFields(Map<String, Value>);

impl UnmappedFields {
    /// Removes and returns a field, or null if the event does not have it.
    fn take(&mut self, name: &str) -> Value {
        self.0.remove(name).unwrap_or_default()
    }
}

pub(super) fn of(event: &FlatEvent<'_>) -> Value {
    let fields = event
        .fields
        .iter()
        .filter_map(|(name, json)| Some(((*name).to_owned(), serde_json::from_str(json).ok()?)));
    let mut fields = UnmappedFields(fields.collect());
    let log = fields.take("log");
    let call = fields.take("call_id");
    let ((class, class_name), (activity, activity_name), mut object) = match event.name {
        "call" | "call_result" | "rejected_request" | "tool_list" => {
            api_activity(event, &mut fields)
        }
        "authentication_failure" => authentication(&mut fields),
        "connection" => network_activity(event, &mut fields),
        "approval" | "audit_access" | "change" | "erase" | "owner_confirmation" | "prune"
        | "tool_change" | "values_remembered" | "version_change" => {
            entity_management(event, &mut fields)
        }
        _ => application_lifecycle(event, &mut fields),
    };
    let (severity, severity_name) =
        if event.is_warning() { (3, "Medium") } else { (1, "Informational") };
    let common = json!({
        "time": event.time.0 / 1000,
        "category_uid": class / 1000,
        "class_uid": class,
        "class_name": class_name,
        "activity_id": activity,
        "activity_name": activity_name,
        "type_uid": class * 100 + activity,
        "severity_id": severity,
        "severity": severity_name,
        "count": fields.take("count"),
        "metadata": {
            "version": SCHEMA_VERSION,
            "profiles": ["security_control"],
            "product": product(),
            "uid": format!("{}/{}", log.as_str().unwrap_or_default(), event.index),
            "log_name": log,
            "sequence": event.index,
            "event_code": event.name,
            "correlation_uid": call,
        },
        "unmapped": fields.0,
    });
    if let (Value::Object(all), Value::Object(common)) = (&mut object, common) {
        all.extend(common);
    }
    drop_empty(&mut object);
    object
}

/// The class, the activity, and the attributes of that class.
type OcsfParts<'a> = ((u64, &'static str), (u64, &'a str), Value);

fn product() -> Value {
    json!({"name": "Tollbook", "vendor_name": "Tollbook", "version": VERSION})
}

fn api_activity<'a>(event: &FlatEvent<'a>, fields: &mut UnmappedFields) -> OcsfParts<'a> {
    let (activity, method) = match event.name {
        "tool_list" => ((2, "Read"), "tools/list"),
        _ => ((OTHER, "Invoke"), "unknown"),
    };
    let operation = [fields.take("method"), fields.take("tool")];
    let operation: Vec<&str> = operation.iter().filter_map(Value::as_str).collect();
    let operation = if operation.is_empty() { method.to_owned() } else { operation.join(" ") };
    let is_denied = event.is_warning();
    let grant = fields.take("grant_id");
    let (status, status_name) = match event.text("outcome") {
        Some("ok") => (1, "Success"),
        None if !is_denied => (1, "Success"),
        Some(_) if event.execution() == Some(Execution::MayHaveRun) => (0, "Unknown"),
        Some(_) | None => (2, "Failure"),
    };
    let address = event.text("client_address");
    let is_ip = address.is_some_and(|it| it.parse::<IpAddr>().is_ok());
    let millis = event.text("duration_ms").and_then(|it| it.split('.').next()?.parse::<u64>().ok());
    let detail = ["cause", "rule"].into_iter().find_map(|name| fields.0.remove(name));
    let attributes = json!({
        "actor": {
            "user": {"name": fields.take("user")},
            "session": {"uid": grant},
            "app_name": fields.take("client"),
        },
        "api": {
            "operation": operation,
            "service": {"name": fields.take("server"), "uid": fields.take("server_id")},
        },
        "src_endpoint": {
            "uid": grant,
            "name": fields.take("grant"),
            "ip": is_ip.then(|| fields.take("client_address")),
        },
        "policy": {
            "name": fields.take("policy"),
            "version": fields.take("policy_revision").as_u64().map(|it| it.to_string()),
        },
        "action_id": if is_denied { 2 } else { 1 },
        "action": if is_denied { "Denied" } else { "Allowed" },
        "disposition_id": if is_denied { 2 } else { 1 },
        "disposition": if is_denied { "Blocked" } else { "Allowed" },
        "status_id": status,
        "status": status_name,
        "status_code": fields.take("outcome"),
        "status_detail": detail,
        "message": fields.take("message"),
        "duration": millis,
    });
    ((6003, "API Activity"), activity, attributes)
}

fn authentication(fields: &mut UnmappedFields) -> OcsfParts<'static> {
    let attributes = json!({
        "user": {"name": "unknown", "uid": fields.take("grant_id")},
        "service": {"name": "Tollbook"},
        "src_endpoint": {"name": fields.take("client_address")},
        "status_id": 2,
        "status": "Failure",
        "status_detail": fields.take("reason"),
    });
    ((3002, "Authentication"), (1, "Logon"), attributes)
}

fn network_activity(event: &FlatEvent<'_>, fields: &mut UnmappedFields) -> OcsfParts<'static> {
    let is_denied = event.is_warning();
    let host = fields.0.remove("host");
    let attributes = json!({
        "src_endpoint": {
            "name": fields.take("server"),
            "uid": fields.take("server_id"),
            "owner": {"name": fields.take("user")},
        },
        "dst_endpoint": {
            "name": host.unwrap_or_else(|| "unknown".into()),
            "port": fields.take("port"),
        },
        "action_id": if is_denied { 2 } else { 1 },
        "action": if is_denied { "Denied" } else { "Allowed" },
        "disposition_id": if is_denied { 2 } else { 1 },
        "disposition": if is_denied { "Blocked" } else { "Allowed" },
        "status_detail": fields.take("reason"),
    });
    let activity = if is_denied { (5, "Refuse") } else { (1, "Open") };
    ((4001, "Network Activity"), activity, attributes)
}

fn entity_management<'e>(event: &'e FlatEvent<'_>, fields: &mut UnmappedFields) -> OcsfParts<'e> {
    let action = event.text("action").unwrap_or(event.name);
    let (object, verb) = action.split_once('_').unwrap_or((action, action));
    let activity = match (event.name, verb) {
        ("audit_access", _) => (2, "Read"),
        (_, "clear" | "erase" | "prune" | "remove" | "revoke") => (4, "Delete"),
        (_, "add") if matches!(object, "lock" | "set") => (1, "Create"),
        (_, "put") if event.text("revision") == Some("1") => (1, "Create"),
        (_, "change" | "put" | "rotate" | "set") => (3, "Update"),
        _ => (OTHER, action),
    };
    let first = |fields: &UnmappedFields, names: &[&str]| {
        let values = names.iter().filter_map(|name| fields.0.get(*name));
        values.into_iter().find(|value| *value != "").cloned()
    };
    let names: &[&str] = match event.name {
        "version_change" => &["server"],
        _ => &["name", "tool"],
    };
    let name = first(fields, names).unwrap_or_else(|| object.into());
    let attributes = json!({
        "actor": {"user": {"name": fields.take("actor")}},
        "entity": {
            "name": name,
            "uid": first(fields, &["target", "approval_request"]),
            "type": if event.name == "change" { object } else { event.name },
        },
        "message": fields.take("changes"),
        "status_id": 1,
        "status": "Success",
    });
    ((3004, "Entity Management"), activity, attributes)
}

fn application_lifecycle<'a>(event: &FlatEvent<'a>, fields: &mut UnmappedFields) -> OcsfParts<'a> {
    let activity = match event.text("action") {
        Some("start") => (3, "Start"),
        Some("stop") => (4, "Stop"),
        Some(_) | None => (OTHER, event.name),
    };
    let attributes = json!({"app": product(), "message": fields.take("software")});
    ((6002, "Application Lifecycle"), activity, attributes)
}

/// The schema allows no null, and no object without its identifying attributes.
fn drop_empty(value: &mut Value) {
    if let Value::Object(members) = value {
        members.values_mut().for_each(drop_empty);
        members.retain(|_, one| !one.is_null() && one.as_object().is_none_or(|it| !it.is_empty()));
    }
}
