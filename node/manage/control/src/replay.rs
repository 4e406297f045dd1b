//! Policy replay (a dry run on past calls). Reads the audit log, decrypts each call's captured
//! arguments, and evaluates the call again with the gateway's code. No value leaves this module.
//! Rate limits depend on all calls in order, so one node runs the whole replay.

pub mod arguments;
mod evaluate;
mod files;
mod report;
pub mod shadow;
mod subject;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::replay::evaluate::Replayer;
use tollbook_api::ReplayReport;
use tollbook_audit::commitment::{ARGUMENTS, Openings, commit};
use tollbook_audit::dir::Records;
use tollbook_audit::payload::PayloadFiles;
use tollbook_audit::read::IntentView;
use tollbook_audit::record::PayloadRef;
use tollbook_audit::{Head, Micros, hex, unhex};
use tollbook_gate::commitments::day_of;
use tollbook_policy::Policy;
use tollbook_state::command::{CallId, CaptureLevel, GrantId};

use self::arguments::LegacyArgumentStore;
pub use self::subject::ReplaySubject;
use crate::audit_log::AuditLog;
use crate::background;
use crate::cluster::rpc::marked;
use crate::counts::is_of_call;
use crate::payload::{Decryptor, PayloadOf};

const CALLS_MAX: u64 = 1_000_000;
/// Shorter than the CLI's timeout for the response.
const REPLAY_DONE_WITHIN: Duration = Duration::from_secs(45);
const PEER_WITHIN: Duration = Duration::from_secs(3);
/// The number of records whose arguments are fetched in one batch.
const TURN_RECORDS: usize = 1024;

/// One policy replay. It runs on a thread that may block.
#[expect(missing_debug_implementations, reason = "it holds keys")]
pub struct ReplayJob {
    pub audit_log: Arc<AuditLog>,
    pub kept: Arc<LegacyArgumentStore>,
    pub decryptor: Decryptor,
    pub runtime: Handle,
    /// Cancelled when the result is no longer needed.
    pub abandoned: CancellationToken,
}

impl ReplayJob {
    pub fn run(
        &self,
        subject: &ReplaySubject,
        draft: &Policy,
        since: Micros,
    ) -> io::Result<ReplayReport> {
        let replica = &self.audit_log.gateway.replica;
        let identity = &self.audit_log.identity;
        let mut replayer =
            Replayer::new(subject, draft, self.audit_log.gateway.value_keys().clone());
        let size = replica.read(|state| state.head().map_or(0, Head::size));
        let end = identity.clock.moment().after(REPLAY_DONE_WITHIN);
        let mut report = ReplayReport {
            since: since.0,
            until: since.0,
            keeps_arguments: self.captures(),
            ..ReplayReport::default()
        };
        let log = self.audit_log.whole_log();
        let mut files = PayloadFiles::open(&log);
        let records = Records::since(&log, replayer.begins(since))?;
        let mut records = records
            .take_while(|record| !matches!(record, Ok((index, _)) if *index >= size))
            .peekable();
        while records.peek().is_some() {
            if self.abandoned.is_cancelled() || end <= identity.clock.moment() {
                return Ok(report);
            }
            let mut turn = Vec::new();
            for record in records.by_ref().take(TURN_RECORDS) {
                let (index, bytes) = record.map_err(io::Error::other)?;
                background::give_way(index);
                if is_of_call(&bytes) {
                    turn.push((index, bytes));
                }
            }
            let calls = Vec::from_iter(turn.iter().map(|(index, bytes)| {
                let call =
                    IntentView::parse(bytes).ok().filter(|call| subject.evaluated_tool(call));
                (*index, bytes, call)
            }));
            let uncaptured = calls.iter().filter_map(|(index, _, call)| {
                let call = call.as_ref()?;
                let is_uncaptured = call.payload.stored.is_none() && !call.commitments.is_empty();
                is_uncaptured.then_some((*index, call.node))
            });
            let sealed = self.collect(uncaptured, &mut report.silent_nodes);
            for (index, bytes, call) in calls {
                background::give_way(index);
                let Some(call) = call else {
                    replayer.observe(bytes).map_err(io::Error::other)?;
                    continue;
                };
                if report.calls() == CALLS_MAX {
                    return Ok(report);
                }
                let arguments = match call.payload.stored {
                    Some(payload) => self.captured(&mut files, index, &call, payload),
                    None => sealed.get(&index).and_then(|it| self.open(&call, it)),
                };
                let verdict = replayer.evaluate(&call, arguments);
                if call.t >= since.0 {
                    report::add(&mut report, index, &call, verdict);
                }
            }
        }
        Ok(ReplayReport { is_complete: true, ..report })
    }

    /// Whether this node captures arguments where a policy does not say otherwise.
    fn captures(&self) -> bool {
        let level = self.audit_log.cluster.read(|state| state.capture().level);
        level > CaptureLevel::None || self.audit_log.identity.config.replay.keep.is_some()
    }

    /// A damaged payload is repaired in the background, so a later replay has it.
    fn captured(
        &self,
        files: &mut PayloadFiles,
        index: u64,
        call: &IntentView<'_>,
        payload: PayloadRef,
    ) -> Option<String> {
        let read = files.read(index, &payload).inspect_err(|fault| {
            if fault.is_damage() {
                self.audit_log.cluster.payloads().recheck(index);
            }
        });

        let of = PayloadOf {
            grant: &call.grant,
            call: &call.call,
            path: ARGUMENTS,
            commitment: unhex(&call.commitment_to(ARGUMENTS)?)?,
        };
        let plaintext = self.decryptor.decrypt(&of, read.ok()?.to_vec()).ok()?;
        String::from_utf8(plaintext.value).ok()
    }

    /// Fetches the arguments of these calls (index and node) from the nodes' legacy stores, keyed
    /// by index. A node that does not respond is not asked again.
    fn collect(
        &self,
        calls: impl Iterator<Item = (u64, u32)>,
        silent: &mut Vec<u32>,
    ) -> HashMap<u64, Vec<u8>> {
        let mut by_node = BTreeMap::<u32, Vec<u64>>::new();
        let mut sealed = HashMap::new();
        calls.for_each(|(index, node)| by_node.entry(node).or_default().push(index));
        for (node, mut wanted) in by_node {
            while !wanted.is_empty() && !silent.contains(&node) {
                let before = wanted.len();
                sealed.extend(files::read_rows(&*self.ask(node, &wanted)));
                wanted.retain(|index| !sealed.contains_key(index));
                if wanted.len() == before {
                    silent.push(node);
                }
            }
        }
        sealed
    }

    fn ask(&self, node: u32, wanted: &[u64]) -> Vec<u8> {
        if node == self.audit_log.identity.config.node.id {
            return self.kept.find(wanted);
        }
        let question: Vec<u8> = wanted.iter().flat_map(|index| index.to_le_bytes()).collect();
        let asked = async {
            self.audit_log
                .cluster
                .ask(node.into(), marked(arguments::ASK, &question), PEER_WITHIN)
                .await
        };
        self.runtime.block_on(asked).unwrap_or_default().into()
    }

    /// Decrypts stored arguments. They are used only if they match the commitment in the audit log.
    fn open(&self, call: &IntentView<'_>, sealed: &[u8]) -> Option<String> {
        let grant = GrantId(call.grant.as_bytes().try_into().ok()?);
        let id = CallId(Uuid::try_parse(&call.call).ok()?.into_bytes());
        let key = self.decryptor.day_key(grant, day_of(&id)).ok()?;
        let arguments = arguments::unseal(&key, id, sealed)?;
        let commitment =
            hex(&commit(&Openings::new(&key.0, &call.call).of(ARGUMENTS), arguments.as_bytes()));
        (*call.commitment_to(ARGUMENTS)? == *commitment).then_some(arguments)
    }
}
