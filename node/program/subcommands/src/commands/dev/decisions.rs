//! Shows each decision of `tollbook dev` as the audit log records it, with the next step.

use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread;

use tollbook_api::Server;
use tollbook_base::text::shown;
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
    pub(super) server: Server,
    pub(super) folders: ClosedFolders,
    /// As a shell needs it.
    pub(super) dir: String,
    /// Most errors have other causes, so `--write` is suggested without evidence only once.
    pub(super) has_guessed: Cell<bool>,
}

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
        next.map_or(Ok(()), |next| out::line(&format!("{:21}{next}", "")))
    }

    /// One word, what it is about, and what the user can do.
    fn describe(&self, record: &RecordFields<'_>) -> Option<(&str, String, Option<String>)> {
        let fields = [&record.verdict, &record.status, &record.decision];
        let result = fields.into_iter().find_map(|field| field.as_deref())?;
        match (&*record.k, result) {
            ("intent", "allow") => Some(("allowed", record.tool.as_deref()?.to_owned(), None)),
            ("intent", _) => {
                let tool = record.tool.as_deref().or(record.method.as_deref())?;
                let call = self.call(record.call.as_deref()?, record.index, false);
                let message = call.and_then(|call| call.message).filter(|it| !it.is_empty());
                let text = format!("{tool}: {}", message.as_deref().or(record.rule.as_deref())?);
                let request = record.request.as_deref();
                let request = if record.reason.as_deref() == Some("ask") { request } else { None };
                let next = request.map(|id| {
                    format!("to allow it once: tollbook approval approve {id} --dir {}", self.dir)
                });
                Some((if next.is_some() { "asks" } else { "denied" }, text, next))
            }
            ("outcome", "ok") => self.refusal_in_result(record.call.as_deref()?),
            ("outcome", status) => {
                let call = self.call(record.call.as_deref()?, 0, true)?;
                let result = call.result.as_ref().map_or("", |result| result.get());
                let may_have_run = call.execution.as_deref() == Some("may_have_run");
                let cause = call.cause.as_deref().unwrap_or(status).replace('_', " ");
                let text = format!("{}: {cause}", call.tool.as_ref()?);
                let word = if may_have_run { "unknown" } else { "error" };
                Some((word, text, self.advice(result, status)))
            }
            ("connection", "deny") => {
                // A refused name lookup has no port.
                let host = format!("{}:{}", record.host.as_deref()?, record.port.unwrap_or(HTTPS));
                let is_literal =
                    host.starts_with("localhost:") || host.parse::<SocketAddr>().is_ok();
                let is_private = record.reason.as_deref() == Some("private_address") && !is_literal;
                let private = if is_private { " --private-network CIDR" } else { "" };
                let next = format!("to allow it, start again with `--network {host}{private}`");
                Some(("blocked", format!("a connection to {host}"), Some(next)))
            }
            (_, _) => None,
        }
    }

    /// Some servers report a refused write as a successful result.
    fn refusal_in_result(&self, id: &str) -> Option<(&str, String, Option<String>)> {
        self.server.stdio.as_ref()?;
        let call = self.call(id, 0, true)?;
        let result = call.result.as_ref()?.get();
        let is_refusal = matches!(SandboxRefusal::guess(result), Some(SandboxRefusal::File(_)));
        if !is_refusal || result.len() > ERROR_BYTES_MAX {
            return None;
        }
        let text = format!("{}: its result mentions a refused file", call.tool.as_ref()?);
        Some(("note", text, self.advice(result, "ok")))
    }

    fn advice(&self, result: &str, status: &str) -> Option<String> {
        self.server.stdio.as_ref()?;
        if status == "upstream_down" {
            let name = &self.server.name;
            let see = format!("see `tollbook server show {name} --stderr --dir {}`", self.dir);
            let advice = self.folders.advice_for_named().map(|it| format!("; {it}"));
            return Some(format!("{see}{}", shown(&advice.unwrap_or_default(), LINE_CHARS)));
        }
        // The result is JSON, in which a line break is escaped.
        let result = result.replace("\\n", "\n");
        let refusal = SandboxRefusal::guess(&result);
        if refusal.is_none() && self.has_guessed.replace(true) {
            return None;
        }
        let advice = self.folders.advice(refusal).or_else(|| refusal.map(|it| it.to_string()))?;
        Some(shown(&format!("{advice}, and start again"), LINE_CHARS))
    }

    /// The call with this ID, whose intent is not before the record `from`.
    fn call(&self, id: &str, from: u64, results: bool) -> Option<Box<CallRow>> {
        let mut query =
            CallQuery { results, limit: Some(1), newest_first: results, ..Default::default() };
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
