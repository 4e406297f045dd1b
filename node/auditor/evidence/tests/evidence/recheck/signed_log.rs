//! Writes a validly signed audit log with any decisions in it, and exports it with its payloads.
//! The tests plant enforcement bugs with it, and the benchmark writes a long honest log.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use tollbook_audit::commitment::{Openings, commit};
use tollbook_audit::dir::VerifyOptions;
use tollbook_audit::layout::{CHECKPOINT, CHECKPOINTS, SEGMENTS, TRUST, note_name, segment_name};
use tollbook_audit::note::LogKey;
use tollbook_audit::record::RecordedDenial;
use tollbook_audit::record::{
    AdminRecord, GenesisRecord, IntentRecord, Manifest, ManifestTool, OutcomeRecord, PayloadRef,
    PolicyRef, RecordVersion, RecordedContext, RecordedDecision, RecordedInputs, RecordedPayload,
    ReplyInspection, Reservation, TextRecord,
};
use tollbook_audit::trust::single_signer_text;
use tollbook_audit::{
    Common, Frame, FrameOrigin, Head, Micros, PendingRecords, Record, hex, text_chunks,
};
use tollbook_evidence::package::{Identities, PackageError, Recipients, attach_payloads};
use tollbook_evidence::recheck::{LogToTest, PayloadAccess};
use tollbook_policy::ToolDefinition;
use tollbook_report::{EvidenceQuery, stage_export};

const ORIGIN: &str = "test.example/tollbook/00000000-0000-0000-0000-000000000000";
pub(crate) const SERVER: &str = "018f3a1e-0000-7000-8000-000000000001";
/// 2026-05-28T00:00:00Z
pub(crate) const START: u64 = 1_779_926_400_000_000;
const RECORDS_PER_ENTRY: usize = 64;

/// What an intent says about its arguments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TestPayload {
    #[default]
    Stored,
    /// Stored, and exported as expired.
    Expired,
    Uncaptured,
    TooLarge,
}

/// One intent. `reservations` and the decision are written as given, right or wrong.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TestCall<'a> {
    pub(crate) grant: &'a str,
    /// A method other than `tools/call`.
    pub(crate) method: Option<&'a str>,
    pub(crate) tool: &'a str,
    pub(crate) arguments: &'a str,
    pub(crate) is_denied: bool,
    pub(crate) payload: TestPayload,
    pub(crate) reservations: &'a [Reservation<'a>],
    pub(crate) request: Option<&'a str>,
    pub(crate) resumes: Option<&'a str>,
    pub(crate) sign_in: Option<&'a str>,
    pub(crate) groups: Option<&'a str>,
    pub(crate) local_time: Option<&'a str>,
    /// The claims that the record commits to.
    pub(crate) claims: Option<&'a str>,
    /// What the export has in place of those claims, as JSON.
    pub(crate) exported_claims: Option<&'a str>,
    /// The name and the digest of each guardrail.
    pub(crate) guardrails: &'a [(&'a str, &'a str)],
    /// The marks that the call leaves, and the decisions of its checks.
    pub(crate) context: Option<&'a RecordedContext<'a>>,
}

pub(crate) struct SignedLog {
    dir: PathBuf,
    key: LogKey,
    head: Head,
    entry: FrameOrigin,
    pending: Vec<Vec<u8>>,
    /// Each line has a grant's ID, a space, and a payload.
    payloads: BufWriter<File>,
    /// Each grant's owner and sequence number.
    pub(crate) grants: BTreeMap<String, (String, u64)>,
    definitions: BTreeMap<String, String>,
    /// The revision and digest of the one policy, `main`.
    pub(crate) policy: (u64, String),
    /// The end of the period that is exported.
    pub(crate) until: Option<Micros>,
    /// No call is in that period, so a node would send no payload.
    pub(crate) is_period_empty: bool,
    /// The payloads of further calls are exported as erased.
    pub(crate) is_erased: bool,
    /// The keys of known values that each payload comes with.
    pub(crate) value_keys: Vec<String>,
}

fn put(path: &Path, text: &str) {
    let written = File::create(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.expect("the folder is writable");
}

fn encode(entry: &FrameOrigin, call: Option<&str>, record: &Record<'_>) -> Vec<u8> {
    let common = Common { version: RecordVersion::Two, call, t: entry.wall_us, node: 1 };
    let mut bytes = Vec::with_capacity(1024);
    record.encode(&common, &mut bytes);
    bytes
}

impl SignedLog {
    /// A log with the server `shop`, whose tools are pinned, and the policy `main`.
    pub(crate) fn new(dir: &Path, policy: &str) -> Self {
        Self::begin(dir, policy, (ORIGIN, START), None)
    }

    /// The log of a cluster that was restored from this one, an hour after its last record.
    pub(crate) fn restored(&self, dir: &Path, policy: &str) -> Self {
        let note = fs::read_to_string(self.dir.join("log").join(CHECKPOINT));
        let note = note.expect("the log was exported");
        let body = note.split_inclusive("\n\n").next().and_then(|body| body.strip_suffix('\n'));
        Self::begin(dir, policy, (&ORIGIN.replace('0', "1"), self.now() + 3_600_000_000), body)
    }

    fn begin(dir: &Path, policy: &str, (origin, start): (&str, u64), prior: Option<&str>) -> Self {
        for folder in [SEGMENTS, CHECKPOINTS] {
            fs::create_dir_all(dir.join("log").join(folder)).expect("the folder is writable");
        }
        let key = LogKey::from_seed(origin, &[7; 32]).expect("the origin is a valid key name");
        put(&dir.join(TRUST), &single_signer_text(&key.verifier()));
        let entry =
            FrameOrigin { term: 1, log_index: 1, config_epoch: 0, node: 1, wall_us: Micros(start) };
        let genesis = Record::Genesis(GenesisRecord {
            origin,
            log_key: &key.verifier().to_string(),
            members: &[(1, "n1")],
            software: "test",
            prior,
        });
        let (head, frames) =
            Head::begin(origin, &entry, PendingRecords::of(&[encode(&entry, None, &genesis)]));
        let payloads = File::create(dir.join("plaintext")).expect("the folder is writable");
        let mut log = Self {
            dir: dir.to_owned(),
            key,
            head,
            entry,
            pending: Vec::new(),
            payloads: BufWriter::new(payloads),
            grants: BTreeMap::new(),
            definitions: BTreeMap::new(),
            policy: (0, String::new()),
            until: None,
            is_period_empty: false,
            is_erased: false,
            value_keys: Vec::new(),
        };
        log.write(frames);
        log.admin(("server_put", SERVER, "shop"), 1, &[("name", "", "shop")]);
        log.admin(("tools_mode", SERVER, "hold"), 0, &[("mode", "note", "hold")]);
        log.apply_policy(policy);
        log
    }

    pub(crate) const fn now(&self) -> u64 {
        self.entry.wall_us.0
    }

    /// Ends the current Raft entry.
    pub(crate) fn wait(&mut self, us: u64) {
        if !self.pending.is_empty() {
            let frames = self
                .head
                .append(&self.entry, PendingRecords::of(&std::mem::take(&mut self.pending)));
            self.write(frames);
        }
        self.entry.log_index += 1;
        self.entry.wall_us.0 += us;
    }

    fn write(&self, frames: Vec<Frame>) {
        for frame in frames {
            let name = segment_name(frame.segment_first_index);
            let path = self.dir.join("log").join(SEGMENTS).join(name);
            let file = File::options().create(true).append(true).open(path);
            file.and_then(|mut file| file.write_all(&frame.bytes)).expect("the folder is writable");
        }
    }

    pub(crate) fn push(&mut self, call: Option<&str>, record: &Record<'_>) {
        self.pending.push(encode(&self.entry, call, record));
        if self.pending.len() >= RECORDS_PER_ENTRY {
            self.wait(1);
        }
    }

    pub(crate) fn admin(
        &mut self,
        (action, target, name): (&str, &str, &str),
        revision: u64,
        fields: &[(&str, &str, &str)],
    ) {
        let (actor, before, after) = ("admin", None, None);
        let record = AdminRecord { actor, action, target, name, revision, before, after, fields };
        self.push(None, &Record::Admin(record));
    }

    fn text(&mut self, of: &str, digest: &str, text: &str) {
        let chunks = text_chunks(text);
        let parts = u32::try_from(chunks.len()).expect("a test's text is short");
        for (part, chunk) in (1..).zip(chunks) {
            self.push(None, &Record::Text(TextRecord { of, digest, part, parts, chunk }));
        }
    }

    pub(crate) fn apply_policy(&mut self, text: &str) {
        let (revision, before) = std::mem::take(&mut self.policy);
        self.policy = (revision + 1, self.store_policy("main", (revision, &before), text));
    }

    /// Stores the revision after `previous`, a number and a digest. Returns the new digest.
    pub(crate) fn store_policy(&mut self, name: &str, previous: (u64, &str), text: &str) -> String {
        let (revision, before) = previous;
        let digest = hex(&tollbook_policy::load(text).expect("the policy is valid").digest());
        self.admin(("policy_put", name, name), revision + 1, &[("digest", before, &digest)]);
        self.text("policy", &digest, text);
        digest
    }

    pub(crate) fn accept_tool(&mut self, definition: &str) {
        let tool = ToolDefinition::read(definition.to_owned()).expect("the definition has a name");
        let (name, digest) = (tool.name(), hex(&tool.hash()));
        self.text("tool", &digest, definition);
        let manifest = Manifest {
            server: SERVER,
            server_name: "shop",
            tools: 1,
            before: None,
            after: &digest,
            tool: Some(ManifestTool { name: &name, state: "accepted", findings: &[] }),
        };
        self.push(None, &Record::Manifest(manifest));
        self.definitions.insert(name.into_owned(), digest);
    }

    /// A grant whose name is its ID. An empty `expires` means never.
    pub(crate) fn create_grant(&mut self, id: &str, owner: &str, expires: &str) {
        let fields = [
            ("name", "", id),
            ("owner", "", owner),
            ("server", "", SERVER),
            ("policy", "", "main"),
            ("expires", "", expires),
            ("status", "", "active"),
        ];
        self.admin(("grant_put", id, id), 1, &fields);
        self.grants.insert(id.to_owned(), (owner.to_owned(), 0));
    }

    fn next_gs(&mut self, grant: &str) -> (String, u64) {
        let (owner, gs) = self.grants.get_mut(grant).expect("the grant was created");
        *gs += 1;
        (owner.clone(), *gs)
    }

    /// Writes an intent, and returns its call's ID.
    pub(crate) fn intent(&mut self, call: TestCall<'_>) -> String {
        let index = self.head.size() + self.pending.len() as u64;
        let id = format!("019a5d2c-0000-7000-8000-{index:012x}");
        let opening = Openings::new(&[9; 32], &id).of("args");
        let commitment = hex(&commit(&opening, call.arguments.as_bytes()));
        let arguments: Value = serde_json::from_str(call.arguments).expect("arguments are JSON");
        let keys = arguments.as_object().into_iter().flat_map(|all| all.keys());
        let keys: Vec<&str> = keys.map(String::as_str).collect();
        let ((owner, gs), (revision, digest)) = (self.next_gs(call.grant), self.policy.clone());
        let definition = self.definitions.get(call.tool).cloned();
        let denied = RecordedDecision::Deny(RecordedDenial {
            rule: "/default",
            pointer: None,
            reason: None,
            message: None,
        });
        let stored = RecordedPayload::Stored(PayloadRef::new(0, 0, b"ciphertext"));
        let claims_opening = Openings::new(&[9; 32], &id).of("claims");
        let claims = call.claims.map(|text| commit(&claims_opening, text.as_bytes()));
        let intent = IntentRecord {
            gs,
            grant: call.grant,
            label: call.grant,
            owner: Some(&owner),
            client: "agent/1.0",
            session: None,
            server: SERVER,
            server_name: "shop",
            method: call.method.unwrap_or("tools/call"),
            tool: call.method.is_none().then_some(call.tool),
            tool_definition: definition.as_deref(),
            verdict: if call.is_denied { denied } else { RecordedDecision::Allow },
            policy: Some(PolicyRef { name: "main", revision, digest: &digest }),
            grant_revision: 1,
            server_revision: 1,
            reservations: call.reservations,
            argument_keys: &keys,
            argument_keys_more: 0,
            commitments_more: 0,
            commitments: &[("args", &commitment)],
            clear: &[],
            traceparent: None,
            rpc_id: Some(&commitment),
            from: Some("192.0.2.1"),
            resumes: call.resumes,
            sign_in: call.sign_in,
            request: call.request,
            payload: match call.payload {
                TestPayload::Stored | TestPayload::Expired => Some(stored),
                TestPayload::Uncaptured => None,
                TestPayload::TooLarge => Some(RecordedPayload::Missing("too_large")),
            },
            shadow: None,
            context: RecordedContext {
                inputs: Some(RecordedInputs {
                    groups: call.groups,
                    local_time: call.local_time,
                    claims: claims.as_ref().map(|claims| (claims, &b"ciphertext"[..])),
                }),
                guardrails: call.guardrails,
                ..call.context.copied().unwrap_or_default()
            },
            sender: None,
        };
        self.push(Some(&id), &Record::Intent(intent));
        if self.is_erased || call.payload == TestPayload::Expired {
            let missing = if self.is_erased { "erased" } else { "expired" };
            let line = json!({"index": index, "call": id, "path": "args", "missing": missing});
            writeln!(self.payloads, "{} {line}", call.grant).expect("the folder is writable");
        } else if call.payload == TestPayload::Stored {
            let opened = |text| json!({"opened": {"value": text, "opening": hex(&claims_opening)}});
            let exported = call.exported_claims.and_then(|text| text.parse::<Value>().ok());
            let line = json!({
                "index": index, "call": id, "path": "args", "value": call.arguments,
                "opening": hex(&opening), "value_keys": self.value_keys,
                "claims": exported.or_else(|| call.claims.map(opened)),
            });
            writeln!(self.payloads, "{} {line}", call.grant).expect("the folder is writable");
        }
        id
    }

    pub(crate) fn outcome(
        &mut self,
        (grant, call): (&str, &str),
        status: &str,
        refunds: &[Reservation<'_>],
        seen: &[(&str, u64)],
    ) {
        let inspection = ReplyInspection { seen, ..ReplyInspection::default() };
        let outcome = OutcomeRecord { status, refunds, inspection, ..self.success(grant) };
        self.push(Some(call), &Record::Outcome(outcome));
    }

    pub(crate) fn fail(&mut self, call: TestCall<'_>, status: &str, cause: &str) {
        let id = self.intent(call);
        let outcome = OutcomeRecord { status, cause: Some(cause), ..self.success(call.grant) };
        self.push(Some(&id), &Record::Outcome(outcome));
    }

    /// Ends the newest call with a captured result.
    pub(crate) fn result(&mut self, (grant, call): (&str, &str), result: &str) {
        let index = self.head.size() + self.pending.len() as u64;
        let opening = Openings::new(&[9; 32], call).of("reply");
        let commitment = hex(&commit(&opening, result.as_bytes()));
        let result = (!self.is_erased).then_some(result);
        let line = json!({
            "index": index, "call": call, "path": "reply", "value": result,
            "opening": result.map(|_| hex(&opening)),
            "missing": result.is_none().then_some("erased"),
        });
        writeln!(self.payloads, "{grant} {line}").expect("the folder is writable");
        let outcome = OutcomeRecord {
            result_commitment: Some(&commitment),
            payload: Some(RecordedPayload::Stored(PayloadRef::new(0, 0, b"ciphertext"))),
            ..self.success(grant)
        };
        self.push(Some(call), &Record::Outcome(outcome));
    }

    fn success<'a>(&mut self, grant: &'a str) -> OutcomeRecord<'a> {
        OutcomeRecord {
            gs: self.next_gs(grant).1,
            grant,
            status: "ok",
            cause: None,
            bytes: 238,
            duration_us: 7_658,
            refunds: &[],
            late: false,
            result_commitment: None,
            credentials: &[],
            inspection: ReplyInspection::default(),
            checks: Default::default(),
            payload: None,
        }
    }

    /// Signs the log, and exports all of it or one grant, with payloads for this age recipient.
    pub(crate) fn export(&mut self, out: &Path, grant: Option<&str>, recipient: &str) {
        self.wait(1);
        if let Some(sealed) = self.head.seal(&self.entry, RecordVersion::Two, None) {
            let (note, log) = (self.key.sign(&sealed.checkpoint), self.dir.join("log"));
            self.write(vec![sealed.frame]);
            put(&log.join(CHECKPOINTS).join(note_name(self.head.size())), &note);
            put(&log.join(CHECKPOINT), &note);
        }
        self.wait(1);
        self.payloads.flush().expect("the folder is writable");
        let mut query = EvidenceQuery::new(grant, None, None).expect("the query has no times");
        query.until = self.until;
        let staged =
            stage_export(&self.dir, out, &query, &VerifyOptions::default(), &mut |_| (), &mut ());
        let mut staged = staged.expect("the log can be exported");
        let recipients = Recipients::parse([recipient]).expect("it is an age key");
        let plaintext = File::open(self.dir.join("plaintext")).expect("it was just written");
        let attached = attach_payloads(&mut staged, &recipients, |sink| {
            for line in BufReader::new(plaintext).lines().map_while(Result::ok) {
                let (of, line) = line.split_once(' ').unwrap_or_default();
                if grant.is_none_or(|grant| grant == of) && !self.is_period_empty {
                    sink.line(line.as_bytes())?;
                }
            }
            Ok::<_, PackageError>(())
        });
        attached.expect("the payloads match their records");
        staged.finish().expect("the folder is writable");
    }
}

/// Exports as the auditor's tests take them.
pub(crate) fn to_test<'a>(exports: &[&'a Path], key: &'a Identities) -> Vec<LogToTest<'a>> {
    let log = |folder: &&'a Path| LogToTest {
        folder,
        options: VerifyOptions::default(),
        access: PayloadAccess::Export(Some(key)),
    };
    exports.iter().map(log).collect()
}

/// Writes a new age identity to a file, and returns its recipient.
#[expect(deprecated, reason = "`age-keygen` makes classic keys by default")]
pub(crate) fn write_identity(path: &Path) -> String {
    use age::secrecy::ExposeSecret as _;
    let identity = age::x25519::Identity::generate();
    put(path, identity.to_string().expose_secret());
    identity.to_public().to_string()
}
