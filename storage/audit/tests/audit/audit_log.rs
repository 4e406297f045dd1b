//! An in-memory log that is written as the state machine writes it, with helpers to verify it.

use std::collections::BTreeMap;

use tollbook_audit::frame::{FRAME_CONTEXT, HASH_BYTES, HEADER_BYTES};
use tollbook_audit::note::{Checkpoint, LogKey};
use tollbook_audit::record::RecordedDenial;
use tollbook_audit::record::{
    AdminRecord, ClockRecord, ConfigRecord, GenesisRecord, IntentRecord, KeyRecord, ListRecord,
    Member, NodeRecord, OutcomeRecord, RecordVersion, RecordedDecision as Decision, Reservation,
};
use tollbook_audit::report::{Report, Strictness, VerificationResult};
use tollbook_audit::trust::{Trust, single_signer_text};
use tollbook_audit::verify::{CheckpointHolder, Depth, NoteFile, Verifier, VerifyFailure};
use tollbook_audit::{Common, Frame, FrameOrigin, Head, Micros, PendingRecords, Record, layout};

use crate::records::SERVER;

pub(crate) const ORIGIN: &str = "acme.example/tollbook/6f0c2d9e-0000-4000-8000-000000000001";
pub(crate) const SEED: [u8; 32] = [7; 32];
pub(crate) const START: u64 = 1_780_000_000_000_000;

pub(crate) fn key() -> LogKey {
    LogKey::from_seed(ORIGIN, &SEED).expect("a good name")
}

pub(crate) fn trust() -> Trust {
    Trust::parse(single_signer_text(&key().verifier()).as_bytes()).expect("our own text")
}

/// A log: its head, and the files of its directory.
#[derive(Clone, Debug)]
pub(crate) struct AuditLog {
    pub(crate) head: Head,
    pub(crate) segments: BTreeMap<u64, Vec<u8>>,
    pub(crate) notes: BTreeMap<u64, Vec<u8>>,
    pub(crate) frames: Vec<Frame>,
    pub(crate) meta: FrameOrigin,
    pub(crate) gs: u64,
    pub(crate) published: bool,
    pub(crate) version: RecordVersion,
}

impl AuditLog {
    pub(crate) fn new() -> Self {
        Self::of(ORIGIN, &key())
    }

    pub(crate) fn of(origin: &str, key: &LogKey) -> Self {
        let meta =
            FrameOrigin { term: 1, log_index: 1, config_epoch: 1, node: 1, wall_us: Micros(START) };
        let verifier = key.verifier().to_string();
        let genesis = Record::Genesis(GenesisRecord {
            origin,
            log_key: &verifier,
            members: &[(1, "n1")],
            software: "0.1.0",
            prior: None,
        });
        let record = encode(&meta, None, &genesis);
        let (head, frames) = Head::begin(origin, &meta, PendingRecords::of(&[record]));
        let (segments, notes) = (BTreeMap::new(), BTreeMap::new());
        let mut audit_log = Self {
            head,
            segments,
            notes,
            frames: Vec::new(),
            meta,
            gs: 0,
            published: false,
            version: RecordVersion::One,
        };
        audit_log.write(frames);
        audit_log
    }

    /// Records the servers, policy and grant that the tests' calls use, once.
    pub(crate) fn publish(&mut self) {
        if self.published {
            return;
        }
        self.published = true;
        let change = |action, target, revision| {
            let admin = AdminRecord {
                actor: "init",
                action,
                target,
                name: "",
                revision,
                before: None,
                after: None,
                fields: &[],
            };
            (None, Record::Admin(admin))
        };
        self.entry(&[
            change("server_put", "s", 1),
            change("server_put", SERVER, 1),
            change("policy_put", "shop", 4),
            change("grant_put", "Gr4nt0000001", 1),
        ]);
    }

    fn write(&mut self, frames: Vec<Frame>) {
        for frame in frames {
            let segment = self.segments.entry(frame.segment_first_index).or_default();
            assert_eq!(segment.len() as u64, frame.segment_offset, "offsets say where it goes");
            segment.extend_from_slice(&frame.bytes);
            self.frames.push(frame);
        }
    }

    /// The next entry, a millisecond later.
    pub(crate) fn tick(&mut self) {
        self.meta.log_index += 1;
        self.meta.wall_us.0 += 1_000;
    }

    /// One entry with these records, as (call, record).
    pub(crate) fn entry(&mut self, records: &[(Option<&str>, Record<'_>)]) {
        self.tick();
        let records: Vec<Vec<u8>> = records
            .iter()
            .map(|(call, record)| encode_as(self.version, &self.meta, *call, record))
            .collect();
        self.raw_entry(&records);
    }

    pub(crate) fn raw_entry(&mut self, records: &[Vec<u8>]) {
        let frames = self.head.append(&self.meta, PendingRecords::of(records));
        self.write(frames);
    }

    /// An allowed call and its outcome in an entry each.
    pub(crate) fn call(&mut self, number: u64) {
        let call = call_id(number);
        self.intent(&call);
        self.outcome(&call, "ok", false);
    }

    pub(crate) fn intent(&mut self, call: &str) {
        self.publish();
        self.gs += 1;
        self.entry(&[(Some(call), Record::Intent(intent(self.gs, Decision::Allow)))]);
    }

    pub(crate) fn denied(&mut self, call: &str) {
        self.publish();
        self.gs += 1;
        let deny = Decision::Deny(RecordedDenial {
            rule: "/default",
            pointer: Some("/default"),
            reason: None,
            message: Some("no"),
        });
        self.entry(&[(Some(call), Record::Intent(intent(self.gs, deny)))]);
    }

    pub(crate) fn outcome(&mut self, call: &str, status: &str, late: bool) {
        self.outcome_with_cause(call, status, None, late);
    }

    /// An allowed call that a hook announced, whose result is not yet reported.
    fn hook_call(&mut self, call: &str) {
        self.publish();
        self.gs += 1;
        let mut reported = intent(self.gs, Decision::Allow);
        reported.context.reported = Some("hook");
        self.entry(&[(Some(call), Record::Intent(reported))]);
        self.outcome_with_cause(call, "detached", Some("not_reported"), false);
    }

    /// A call under a policy that reads groups, claims and the time.
    pub(crate) fn call_with_inputs(&mut self) {
        self.version = RecordVersion::Two;
        self.publish();
        self.gs += 1;
        let mut decided = intent(self.gs, Decision::Allow);
        decided.context.inputs = Some(tollbook_audit::record::RecordedInputs {
            groups: Some(r#"["finance"]"#),
            local_time: Some("2026-05-28T22:26:40+02:00"),
            claims: Some((&[5; 32], &[6; 53])),
        });
        self.entry(&[(Some(&call_id(74)), Record::Intent(decided))]);
        self.outcome(&call_id(74), "ok", false);
        self.checkpoint();
    }

    /// A call under a team's policy and two guardrails.
    pub(crate) fn guarded_call(&mut self) {
        self.version = RecordVersion::Two;
        self.gs += 1;
        let digest = "ab".repeat(32);
        let guardrails = [("no-secrets", &*digest), ("user-rate", &*digest)];
        let mut guarded = intent(self.gs, Decision::Allow);
        (guarded.context.policy_team, guarded.context.guardrails) = (Some("payments"), &guardrails);
        guarded.context.shadow_of = Some("no-secrets");
        self.entry(&[(Some(&call_id(76)), Record::Intent(guarded))]);
        self.checkpoint();
    }

    /// A payment that leaves a mark, with the decisions of checks on the call and on its result.
    pub(crate) fn checked_call(&mut self) {
        self.version = RecordVersion::Two;
        let (key, hash) = ("1c".repeat(16), "2d".repeat(16));
        let marks = [(&*hash, 1_800_000_000_000_000)];
        let mut paid = intent(self.gs + 1, Decision::Allow);
        (paid.context.mark_key, paid.context.marks) = (Some(&*key), &marks[..]);
        paid.context.checks.decisions = &[("screening", "allow"), ("trial", "would_deny")];
        paid.context.checks.reason = Some((&[3; 32], b"ciphertext"));
        self.gs += 2;
        let mut ended =
            OutcomeRecord { gs: self.gs, late: false, refunds: &[], ..crate::records::OUTCOME };
        (ended.grant, ended.checks.decisions) = (paid.grant, &[("dlp", "allow")][..]);
        self.entry(&[(Some(&call_id(77)), Record::Intent(paid))]);
        self.entry(&[(Some(&call_id(77)), Record::Outcome(ended))]);
        self.checkpoint();
    }

    /// A pilot's first call after an outage, which is left to the client's prompt.
    pub(crate) fn prompted_call(&mut self) {
        self.version = RecordVersion::Two;
        self.publish();
        self.gs += 1;
        let mut prompted = intent(self.gs, Decision::Allow);
        let context = &mut prompted.context;
        (context.reported, context.stage) = (Some("hook"), Some("pilot"));
        (context.unreported, context.prompt) = (3, Some("client"));
        self.entry(&[(Some(&call_id(75)), Record::Intent(prompted))]);
        self.outcome_with_cause(&call_id(75), "detached", Some("not_reported"), false);
        self.checkpoint();
    }

    /// Three hook calls: the third and then the first report a result, the second never does.
    pub(crate) fn hook_calls(&mut self) {
        self.version = RecordVersion::Two;
        (71..=73).for_each(|number| self.hook_call(&call_id(number)));
        self.outcome_with_cause(&call_id(73), "tool_error", Some("hook"), true);
        self.outcome_with_cause(&call_id(71), "ok", Some("hook"), true);
        self.checkpoint();
    }

    fn outcome_with_cause(&mut self, call: &str, status: &str, cause: Option<&str>, late: bool) {
        self.gs += 1;
        let outcome = OutcomeRecord {
            inspection: Default::default(),
            checks: Default::default(),
            payload: None,
            gs: self.gs,
            grant: "Gr4nt0000001",
            status,
            cause,
            bytes: 17,
            duration_us: 900,
            refunds: &[],
            late,
            result_commitment: None,
            credentials: &[],
        };
        self.entry(&[(Some(call), Record::Outcome(outcome))]);
    }

    pub(crate) fn listed(&mut self) {
        self.publish();
        self.gs += 1;
        let list = ListRecord {
            workload: None,
            gs: self.gs,
            grant: "Gr4nt0000001",
            server: "s",
            offered: 2,
            shown: 1,
            offered_hash: "00",
            shown_hash: "01",
            policy: None,
        };
        self.entry(&[(None, Record::List(list))]);
    }

    pub(crate) fn started(&mut self) {
        let node = NodeRecord {
            event: "start",
            boot: Some(0xfeed_0000_0000_0001),
            software: Some("0.1.0"),
            start: Some(1),
            ..NodeRecord::default()
        };
        self.entry(&[(None, Record::Node(node))]);
    }

    /// A membership change: a new epoch that begins with a `config` record.
    pub(crate) fn membership(&mut self) {
        self.meta.config_epoch += 1;
        let members = &[Member { node: 1, role: "voter", key: "n1+00000000+BA==" }];
        let epoch = self.meta.config_epoch;
        self.entry(&[(None, Record::Config(ConfigRecord { epoch, members }))]);
    }

    /// Records that the current node becomes the leader.
    pub(crate) fn led(&mut self, term: u64) {
        let node = NodeRecord { event: "lead", term: Some(term), ..NodeRecord::default() };
        self.entry(&[(None, Record::Node(node))]);
    }

    /// Changes the log key, which begins a new epoch.
    pub(crate) fn rekeyed(&mut self, former: &str, log_key: &str) {
        self.rekeyed_with(former, log_key, None);
    }

    pub(crate) fn rekeyed_with(&mut self, former: &str, log_key: &str, signatures: Option<&str>) {
        self.meta.config_epoch += 1;
        let (epoch, actor) = (self.meta.config_epoch, "0perat0r0001");
        let key = KeyRecord { epoch, actor, former, log_key, signatures };
        self.entry(&[(None, Record::Key(key))]);
    }

    pub(crate) fn clamped(&mut self) {
        let clock = ClockRecord { stamp: Micros(START - 5), accepted: false };
        self.entry(&[(None, Record::Clock(clock))]);
    }

    /// Seals and signs, as an orderly stop does.
    pub(crate) fn checkpoint(&mut self) -> Checkpoint {
        let checkpoint = self.seal();
        let note = key().sign(&checkpoint);
        self.notes.insert(checkpoint.size, note.into_bytes());
        checkpoint
    }

    /// Seals without a signature, as a crash right after leaves it.
    pub(crate) fn seal(&mut self) -> Checkpoint {
        self.tick();
        let sealed =
            self.head.seal(&self.meta, self.version, None).expect("a record since the last seal");
        self.write(vec![sealed.frame]);
        sealed.checkpoint
    }

    /// About 100 records in three segments under four checkpoints.
    pub(crate) fn sample() -> Self {
        let mut audit_log = Self::new();
        for round in 0..3 {
            for number in 0..16 {
                audit_log.call(round * 100 + number);
            }
            audit_log.denied(&call_id(round * 100 + 50));
            audit_log.checkpoint();
            audit_log.membership();
        }
        audit_log.started();
        audit_log.checkpoint();
        audit_log
    }

    /// A verifier with all the notes, before the first segment.
    pub(crate) fn verifier<'b>(
        &'b self,
        trust: &'b Trust,
    ) -> Verifier<'b, impl Iterator<Item = Result<NoteFile, VerifyFailure>> + Clone + 'b> {
        let signed_to = self.notes.keys().copied().max().unwrap_or(0);
        Verifier::new(trust, Depth::Full, Vec::new(), self.note_files(), signed_to).expect("good")
    }

    fn note_files(&self) -> impl Iterator<Item = Result<NoteFile, VerifyFailure>> + Clone + '_ {
        self.notes.iter().map(|(size, bytes)| {
            let file = format!("checkpoints/{}", layout::note_name(*size));
            Ok(NoteFile { file, size: Some(*size), bytes: bytes.clone() })
        })
    }

    pub(crate) fn verify(&self) -> Report {
        self.verify_with(&trust(), None, Depth::Full)
    }

    pub(crate) fn verify_with(&self, trust: &Trust, known: Option<&[u8]>, depth: Depth) -> Report {
        if let Some(place) = crate::log_copies::next_place() {
            let folder =
                crate::files::Folder::of(place.file_name().unwrap().to_str().unwrap(), self);
            known.inspect(|note| folder.put("kept", note));
            crate::log_copies::copy(&folder.root, Some(place));
            std::fs::remove_dir_all(&folder.root).unwrap();
        }
        let mut held = Vec::new();
        if let Some(bytes) = known {
            let file = NoteFile { file: "known".to_owned(), size: None, bytes: bytes.to_vec() };
            match file.open(trust, CheckpointHolder::Auditor) {
                Ok(opened) => held.push(opened),
                Err(stop) => return Report::of_stop(depth, stop),
            }
        }
        let notes = self.note_files();
        let signed_to = self.notes.keys().copied().max().unwrap_or(0);
        let mut verifier = match Verifier::new(trust, depth, held, notes, signed_to) {
            Ok(verifier) => verifier,
            Err(stop) => return Report::of_stop(depth, stop),
        };
        match self.read(&mut verifier) {
            Ok(()) => verifier.finish(),
            Err(stop) => verifier.stopped(stop),
        }
    }

    fn read<N>(&self, verifier: &mut Verifier<'_, N>) -> Result<(), VerifyFailure>
    where
        N: Iterator<Item = Result<NoteFile, VerifyFailure>>,
    {
        for (at, (first_index, bytes)) in self.segments.iter().enumerate() {
            let file = format!("seg/{}", layout::segment_name(*first_index));
            verifier.begin_segment(&file, *first_index)?;
            let whole = verifier.feed(bytes)?;
            verifier.end_segment(&bytes[whole..], at + 1 == self.segments.len())?;
        }
        Ok(())
    }

    /// The files of the log directory, by name.
    pub(crate) fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let segments = self.segments.iter().map(|(first_index, bytes)| {
            let name = layout::segment_name(*first_index);
            (format!("seg/{name}"), bytes.clone())
        });
        let notes = self.notes.iter();
        let notes = notes.map(|(size, bytes)| {
            let name = layout::note_name(*size);
            (format!("checkpoints/{name}"), bytes.clone())
        });
        let newest = self.notes.last_key_value();
        let newest = newest.map(|(_, bytes)| (layout::CHECKPOINT.to_owned(), bytes.clone()));
        segments.chain(notes).chain(newest).collect()
    }

    /// The frames as bytes.
    pub(crate) fn raw_frames(&self) -> Vec<Vec<u8>> {
        self.frames.iter().map(|frame| frame.bytes.clone()).collect()
    }

    /// The same notes over these frames, in one segment.
    pub(crate) fn with_frames(&self, frames: &[Vec<u8>]) -> Self {
        let mut audit_log = self.clone();
        audit_log.segments = BTreeMap::from([(0, frames.concat())]);
        audit_log
    }

    /// The same checkpoints over these frames, renumbered and rechained. An attacker can always do
    /// this without the log key.
    pub(crate) fn rechained(&self, frames: &[Vec<u8>]) -> Self {
        let mut chain = [0; 32];
        let mut first_index = 0_u64;
        let mut forged = Vec::new();
        for (frame_no, old) in (0_u64..).zip(frames) {
            let mut frame = old[..old.len() - HASH_BYTES].to_vec();
            let body_len = u32::try_from(frame.len() - HEADER_BYTES).unwrap();
            frame[8..12].copy_from_slice(&body_len.to_le_bytes());
            frame[16..24].copy_from_slice(&first_index.to_le_bytes());
            frame[24..32].copy_from_slice(&frame_no.to_le_bytes());
            frame[80..112].copy_from_slice(&chain);
            chain = blake3::derive_key(FRAME_CONTEXT, &frame);
            frame.extend_from_slice(&chain);
            let count: [u8; 4] = frame[12..16].try_into().unwrap();
            first_index += u64::from(u32::from_le_bytes(count));
            forged.push(frame);
        }
        self.with_frames(&forged)
    }
}

/// Replaces text in the only record of a frame, its length with it.
pub(crate) fn with_record(frame: &[u8], from: &str, to: &str) -> Vec<u8> {
    let parsed = tollbook_audit::next_frame(frame).unwrap().unwrap();
    let record = String::from_utf8(parsed.records().next().unwrap().to_vec()).unwrap();
    assert!(record.contains(from), "{record}");
    let record = record.replace(from, to);
    let length = u16::try_from(record.len()).unwrap().to_be_bytes();
    [&frame[..HEADER_BYTES], &length, record.as_bytes(), &[0; 32]].concat()
}

pub(crate) fn call_id(number: u64) -> String {
    format!("01890a5d-ac96-774b-bcce-{number:012x}")
}

pub(crate) fn encode(meta: &FrameOrigin, call: Option<&str>, record: &Record<'_>) -> Vec<u8> {
    encode_as(RecordVersion::One, meta, call, record)
}

fn encode_as(
    version: RecordVersion,
    meta: &FrameOrigin,
    call: Option<&str>,
    record: &Record<'_>,
) -> Vec<u8> {
    let mut out = Vec::new();
    record.encode(&Common { version, call, t: meta.wall_us, node: meta.node }, &mut out);
    out
}

pub(crate) fn intent(gs: u64, verdict: Decision<'_>) -> IntentRecord<'_> {
    IntentRecord {
        request: None,
        payload: None,
        shadow: None,
        context: tollbook_audit::record::RecordedContext::default(),
        sender: None,
        gs,
        grant: "Gr4nt0000001",
        label: "ci-bot",
        owner: None,
        client: "",
        session: None,
        server: "s",
        server_name: "shop",
        method: "tools/call",
        tool: Some("refund"),
        tool_definition: None,
        verdict,
        policy: None,
        grant_revision: 1,
        server_revision: 1,
        reservations: const { &[] as &[Reservation<'_>] },
        argument_keys: &[],
        argument_keys_more: 0,
        commitments_more: 0,
        commitments: &[],
        clear: &[],
        traceparent: None,
        rpc_id: None,
        from: None,
        resumes: None,
        sign_in: None,
    }
}

/// The verification result and the failed check's name.
pub(crate) fn outcome_of(report: &Report) -> (VerificationResult, &'static str) {
    let check = report.finding.as_ref().map_or("", |finding| finding.check.name());
    (report.verdict, check)
}

#[track_caller]
pub(crate) fn assert_tampered(audit_log: &AuditLog, check: &str) {
    let report = audit_log.verify();
    assert_eq!(outcome_of(&report), (VerificationResult::Tampered, check), "{report}");
    assert_eq!(report.exit_code(Strictness::Lenient), 3);
    assert!(report.exceptions().is_empty(), "{report}");
}
