//! Shows each decision of `tollbook dev` as the audit log records it, with the next step.

use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread;

use tollbook_api::{AskedCallInFull, Server};
use tollbook_base::text::{shown, spelled_out};
use tollbook_base::times::time;
use tollbook_evidence::calls::{CallLine, CallQuery, CallRow};
use tollbook_evidence::fields::RecordFields;
use tollbook_state::Micros;
use tollbook_upstream::stdio::SandboxRefusal;

use super::advice::ClosedFolders;
use crate::client::AdminClient;
use crate::commands::{Failure, out};

const LINE_CHARS: usize = 400;
/// A longer result is content, whatever words it has.
const ERROR_BYTES_MAX: usize = 1024;
const HTTPS: u64 = 443;
const RECORDS_QUEUED: usize = 64;

pub(super) struct DecisionFeed {
    pub(super) client: AdminClient,
    pub(super) servers: Vec<Server>,
    /// As a shell needs it.
    pub(super) dir: String,
    /// Most errors have other causes, so `--write` is suggested without evidence only once.
    pub(super) has_guessed: Cell<bool>,
}

/// One word for what has happened, what it is about, and further lines.
type DecisionLines = (&'static str, String, Vec<String>);

impl DecisionFeed {
    /// Prints the records from index `from` on, until the node stops. They need a client of their
    /// own, because a client makes one request at a time.
    pub(super) fn follow(&self, records: &AdminClient, from: u64) -> Result<(), Failure> {
        let query = [("from", from.to_string()), ("follow", "true".to_owned())];
        let (sender, lines) = mpsc::sync_channel(RECORDS_QUEUED);
        thread::scope(|scope| {
            let reader = scope.spawn(move || {
                let queue = |line: &[u8]| sender.send(line.to_vec()).map_err(|_| Failure::Closed);
                records.lines(&["audit", "records"], &query, queue)
            });
            lines.into_iter().try_for_each(|line| self.show(&line))?;
            reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn show(&self, line: &[u8]) -> Result<(), Failure> {
        let mut copy = Vec::new();
        let Some(record) = RecordFields::read(line, &mut copy) else {
            return Ok(());
        };
        let Some((word, text, next)) = self.describe(&record) else {
            return Ok(());
        };
        let time = time(Micros(record.t));
        let time = time.get(11..19).unwrap_or_default();
        out::line(&shown(&format!("{time}Z  {word:8}  {text}"), LINE_CHARS))?;
        next.iter().try_for_each(|next| out::line(&format!("{:21}{next}", "")))
    }

    fn describe(&self, record: &RecordFields<'_>) -> Option<DecisionLines> {
        let fields = [&record.verdict, &record.status, &record.decision];
        let result = fields.into_iter().find_map(|field| field.as_deref())?;
        match (&*record.k, result) {
            ("intent", "allow") => {
                let tool = self.tool(record.server_name.as_deref(), record.tool.as_deref()?);
                Some(("allowed", tool, Vec::new()))
            }
            ("intent", _) => self.stopped_call(record),
            ("outcome", "ok") => self.refusal_in_result(record.call.as_deref()?),
            ("outcome", status) => {
                let call = self.call(record.call.as_deref()?, 0, true)?;
                let result = call.result.as_ref().map_or("", |result| result.get());
                let may_have_run = call.execution.as_deref() == Some("may_have_run");
                let cause = call.cause.as_deref().unwrap_or(status).replace('_', " ");
                let text =
                    format!("{}: {cause}", self.tool(Some(&call.server), call.tool.as_ref()?));
                let word = if may_have_run { "unknown" } else { "error" };
                Some((word, text, Vec::from_iter(self.advice(&call.server, result, status))))
            }
            ("connection", "deny") => {
                // A refused name lookup has no port.
                let host = format!("{}:{}", record.host.as_deref()?, record.port.unwrap_or(HTTPS));
                let is_literal =
                    host.starts_with("localhost:") || host.parse::<SocketAddr>().is_ok();
                let is_private = record.reason.as_deref() == Some("private_address") && !is_literal;
                let private = if is_private { " --private-network CIDR" } else { "" };
                let next = format!("to allow it, start again with `--network {host}{private}`");
                Some(("blocked", format!("a connection to {host}"), vec![next]))
            }
            (_, _) => None,
        }
    }

    /// A tool's name, after that of its server if there are several.
    fn tool(&self, server: Option<&str>, tool: &str) -> String {
        match server {
            Some(server) if self.servers.len() > 1 => format!("{server} {tool}"),
            Some(_) | None => tool.to_owned(),
        }
    }

    /// A call that was denied or needs approval, with its arguments.
    fn stopped_call(&self, record: &RecordFields<'_>) -> Option<DecisionLines> {
        let tool = record.tool.as_deref().or(record.method.as_deref())?;
        let tool = self.tool(record.server_name.as_deref(), tool);
        let call = self.call(record.call.as_deref()?, record.index, false);
        let message =
            call.as_ref().and_then(|call| call.message.as_deref()).filter(|it| !it.is_empty());
        let text = format!("{tool}: {}", message.or(record.rule.as_deref())?);
        let arguments = call.as_ref().and_then(|call| call.arguments.as_ref()).map(|it| it.get());
        let mut next = Vec::from_iter(
            arguments.map(|json| format!("arguments: {}", shown(&spelled_out(json), LINE_CHARS))),
        );
        let (Some("ask"), Some(id)) = (record.reason.as_deref(), record.request.as_deref()) else {
            return Some(("denied", text, next));
        };
        let dir = &self.dir;
        // Nobody should approve what they have seen only the start of.
        if arguments.is_none_or(|json| spelled_out(json).chars().count() > LINE_CHARS) {
            next.push(format!("to see all of it: tollbook approval show {id} --dir {dir}"));
        }
        let approve = format!("tollbook approval approve {id} --dir {dir}");
        next.push(format!("to allow it once: {approve}"));
        let request = self.client.get::<AskedCallInFull>(&["approvals", id]);
        let new_values = request.map(|request| request.new_values).unwrap_or_default();
        if new_values.iter().any(|value| value.remembered_as.is_some()) {
            next.push(format!("to stop asking about its values: {approve} --remember"));
        }
        Some(("asks", text, next))
    }

    /// Some servers report a refused write as a successful result.
    fn refusal_in_result(&self, id: &str) -> Option<DecisionLines> {
        self.servers.iter().find(|server| server.stdio.is_some())?;
        let call = self.call(id, 0, true)?;
        let result = call.result.as_ref()?.get();
        let is_refusal = matches!(SandboxRefusal::guess(result), Some(SandboxRefusal::File(_)));
        if !is_refusal || result.len() > ERROR_BYTES_MAX {
            return None;
        }
        self.stdio_server(&call.server)?;
        let tool = self.tool(Some(&call.server), call.tool.as_ref()?);
        let advice = self.advice(&call.server, result, "ok");
        Some((
            "note",
            format!("{tool}: its result mentions a refused file"),
            Vec::from_iter(advice),
        ))
    }

    fn stdio_server(&self, name: &str) -> Option<&Server> {
        self.servers.iter().find(|server| server.name == name && server.stdio.is_some())
    }

    fn advice(&self, name: &str, result: &str, status: &str) -> Option<String> {
        let folders = ClosedFolders::of(self.stdio_server(name)?);
        if status == "upstream_down" {
            let see = format!("see `tollbook server show {name} --stderr --dir {}`", self.dir);
            let advice = folders.advice_for_named().map(|it| format!("; {it}"));
            return Some(format!("{see}{}", shown(&advice.unwrap_or_default(), LINE_CHARS)));
        }
        // The result is JSON, in which a line break is escaped.
        let result = result.replace("\\n", "\n");
        let refusal = SandboxRefusal::guess(&result);
        if refusal.is_none() && self.has_guessed.replace(true) {
            return None;
        }
        let advice = folders.advice(refusal).or_else(|| refusal.map(|it| it.to_string()))?;
        Some(shown(&format!("{advice}, and start again"), LINE_CHARS))
    }

    /// The call with this ID, whose intent is not before the record `from`. It has its result if
    /// `results` is set, and otherwise its arguments.
    fn call(&self, id: &str, from: u64, results: bool) -> Option<Box<CallRow>> {
        let mut query = CallQuery {
            results,
            arguments: !results,
            limit: Some(1),
            newest_first: results,
            ..Default::default()
        };
        query.filter.call = Some(id.to_owned());
        query.filter.from_index = Some(from);
        let mut found = None;
        let searched = self.client.post_lines(&["audit", "calls"], &query, |line| {
            if let Ok(CallLine::Call(call)) = serde_json::from_slice(line) {
                found = Some(call);
            }
            Ok::<_, Failure>(())
        });
        searched.ok()?;
        found
    }
}
