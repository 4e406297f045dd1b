//! Turns a record's payload reference into plain text: reads the file, then decrypts.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use tokio::runtime::Handle;

use tollbook_audit::actions::AdminAction;
use tollbook_audit::commitment::CHECK_REASON;
use tollbook_audit::commitment::{ARGUMENTS, CLAIMS};
use tollbook_audit::dir::{LogFolder, Records};
use tollbook_audit::payload::{PayloadFiles, PayloadRef};
use tollbook_audit::read::{RecordKind, RecordView};
use tollbook_audit::{Head, hex, unhex, unhex_all};
use tollbook_evidence::calls::{ExportedClaims, NOT_CAPTURED, PayloadLine, PayloadSource};
use tollbook_evidence::history::RecordedChange;
use tollbook_raft::Payloads;
use tollbook_state::command::{GrantId, SetHolder, UserId};

use crate::payload::{Decryptor, NotDecrypted, PayloadOf};

/// How long a reader waits for peers to supply one payload.
const FETCHED_WITHIN: Duration = Duration::from_secs(5);

/// The payloads of a data directory or a backup, with the keys that decrypt them.
#[derive(Debug)]
pub struct DecryptingReader {
    files: PayloadFiles,
    decryptor: Decryptor,
    peers: Option<PeerPayloads>,
    value_keys: Option<ExportedKeys>,
}

/// Gives out the hashing key of each holder of known values once.
#[derive(Debug, Default)]
struct ExportedKeys {
    /// The holders of the grants that are newer than an archive's state.
    later_holders: HashMap<GrantId, SetHolder>,
    given: HashSet<SetHolder>,
}

impl ExportedKeys {
    /// A key that was erased or cannot be opened is left out. A recheck reports the calls that
    /// need it.
    fn new_for(&mut self, intent: &RecordView<'_>, keys: &Decryptor) -> Vec<String> {
        let grant = intent.grant.and_then(|id| grant_id(id.raw()));
        let later = grant.and_then(|grant| self.later_holders.get(&grant).copied());
        let own = keys.read(|state| state.directory.holder_of(&grant?));
        let holders = own
            .into_iter()
            .chain(later)
            .chain([SetHolder::Shared])
            .chain(intent.mark_key.map(|_| SetHolder::Marks));
        holders
            .filter(|holder| self.given.insert(*holder))
            .filter_map(|holder| Some(hex(keys.value_key(holder)?.hashing_key())))
            .collect()
    }
}

fn grant_id(text: &str) -> Option<GrantId> {
    text.as_bytes().try_into().ok().map(GrantId)
}

/// The grant that a record creates or changes, and whose known values it uses.
fn recorded_holder(index: u64, record: &[u8]) -> Option<(GrantId, SetHolder)> {
    let change = RecordKind::Admin.is_of(record).then(|| RecordedChange::parse(index, record))?;
    let change = change.ok().filter(|change| change.action() == AdminAction::GrantPut)?;
    let grant = grant_id(&change.target)?;
    let alone = SetHolder::Grant(change.value("parent").and_then(grant_id).unwrap_or(grant));
    let user = change.value("owner_id").and_then(UserId::parse);
    Some((grant, user.map_or(alone, SetHolder::User)))
}

/// Gets the payloads that a running node does not have intact from its peers.
#[derive(Debug)]
struct PeerPayloads {
    payloads: Payloads,
    runtime: Handle,
    /// The last file that was reported for repair.
    reported: Option<u64>,
    /// The last file for which no peer had a payload. Its other payloads are not asked for.
    unavailable: Option<u64>,
}

impl PeerPayloads {
    /// Fetches a payload from peers, and reports its file for repair. Blocks.
    fn fetch(&mut self, index: u64, payload: PayloadRef) -> Option<Vec<u8>> {
        if self.reported.replace(payload.file) != Some(payload.file) {
            self.payloads.recheck(index);
        }
        if self.unavailable == Some(payload.file) {
            return None;
        }
        let payloads = self.payloads.clone();
        let fetch =
            async move { tokio::time::timeout(FETCHED_WITHIN, payloads.fetch(payload)).await };
        // In a task, because timers cannot be used from here once the runtime has stopped.
        let fetched = self.runtime.block_on(self.runtime.spawn(fetch));
        let fetched = fetched.ok().and_then(Result::ok).flatten();
        if fetched.is_none() {
            self.unavailable = Some(payload.file);
        }
        fetched
    }
}

impl DecryptingReader {
    /// `dir` is a data directory, a backup, or the `log/` folder of either.
    #[must_use]
    pub fn new(dir: impl Into<LogFolder>, decryptor: Decryptor) -> Self {
        Self { files: PayloadFiles::open(dir), decryptor, peers: None, value_keys: None }
    }

    /// On a running node: asks peers for payloads that are missing or damaged here, and has their
    /// files repaired. The reader must then be used only where blocking is allowed.
    #[must_use]
    pub fn with_peers(mut self, payloads: Payloads, runtime: Handle) -> Self {
        self.peers = Some(PeerPayloads { payloads, runtime, reported: None, unavailable: None });
        self
    }

    /// Also fills [`PayloadLine::value_keys`]. Calls must then be read in the order of the log.
    #[must_use]
    pub fn with_value_keys(self) -> Self {
        Self { value_keys: Some(ExportedKeys::default()), ..self }
    }

    /// The same for a backup or an archive in `dir`, whose records can go on after its state.
    pub fn with_recorded_value_keys(self, dir: &Path) -> io::Result<Self> {
        let size = self.decryptor.read(|state| state.head().map_or(0, Head::size));
        // The verifier reports a record that cannot be read.
        let later = Records::open(dir, size)?.map_while(Result::ok);
        let later_holders = later.filter_map(|(at, record)| recorded_holder(at, &record)).collect();
        let keys = ExportedKeys { later_holders, ..ExportedKeys::default() };
        Ok(Self { value_keys: Some(keys), ..self })
    }

    /// Returns the plaintext and its commitment key, or the reason why it is unavailable.
    fn plain(&mut self, index: u64, record: &RecordView<'_>) -> Result<(String, String), &str> {
        let changed = NotDecrypted::Changed.word();
        let (reference, of) = record.payload.zip(PayloadOf::of(record)).ok_or(changed)?;
        let ciphertext = match self.files.read(index, &reference) {
            Ok(ciphertext) => ciphertext.to_vec(),
            Err(fault) => {
                let peers = if fault.is_damage() { self.peers.as_mut() } else { None };
                let fetched = peers.and_then(|peers| peers.fetch(index, reference));
                fetched.ok_or_else(|| fault.name())?
            }
        };
        let plain = self.decryptor.decrypt(&of, ciphertext);
        let plain = plain.map_err(NotDecrypted::word)?;
        let text = String::from_utf8(plain.value).map_err(|_| "not_text")?;
        Ok((text, hex(&plain.opening)))
    }

    /// `None` if the record has no claims.
    fn claims(&self, record: &RecordView<'_>) -> Option<ExportedClaims> {
        let of = PayloadOf {
            grant: record.grant?.raw(),
            call: record.call?.raw(),
            path: CLAIMS,
            commitment: unhex(record.claims_commitment?.raw())?,
        };
        Some(match self.decryptor.decrypt(&of, unhex_all(record.claims?.raw())?) {
            Ok(plain) => ExportedClaims::Opened {
                value: String::from_utf8(plain.value).ok()?,
                opening: hex(&plain.opening),
            },
            Err(why) => ExportedClaims::Missing(why.word().to_owned()),
        })
    }
}

impl PayloadSource for DecryptingReader {
    fn read(&mut self, index: u64, record: &[u8]) -> Option<PayloadLine> {
        let mut line = PayloadLine { index, ..PayloadLine::default() };
        let Ok(record) = RecordView::parse(record) else {
            line.missing = Some("unreadable".to_owned());
            return Some(line);
        };
        if let Some(word) = record.payload_missing {
            line.missing = Some(word.decode().into_owned());
        } else {
            record.payload?;
            match self.plain(index, &record) {
                Ok((value, opening)) => (line.value, line.opening) = (Some(value), Some(opening)),
                Err(word) => line.missing = Some(word.to_owned()),
            }
        }
        if let Some(keys) = &mut self.value_keys
            && record.kind == RecordKind::Intent
        {
            line.value_keys = keys.new_for(&record, &self.decryptor);
        }
        let usual = record.status.map_or("args", |_| "reply");
        line.path = record.payload_commitment().map_or(usual, |of| of.0).into();
        line.call = record.call.map(|call| call.decode().into()).unwrap_or_default();
        Some(line)
    }

    fn check_reason(&mut self, record: &[u8]) -> Option<String> {
        let record = RecordView::parse(record).ok()?;
        let (commitment, ciphertext) = record.check_reason?;
        let of = PayloadOf {
            grant: record.grant?.raw(),
            call: record.call?.raw(),
            path: CHECK_REASON,
            commitment: unhex(commitment.raw())?,
        };
        String::from_utf8(self.decryptor.decrypt(&of, unhex_all(ciphertext.raw())?).ok()?.value)
            .ok()
    }

    fn read_with_claims(&mut self, index: u64, record: &[u8]) -> Option<PayloadLine> {
        let line = self.read(index, record);
        let view = RecordView::parse(record).ok();
        let Some(claims) = view.as_ref().and_then(|view| self.claims(view)) else {
            return line;
        };
        let line = line.or_else(|| {
            Some(PayloadLine {
                index,
                call: view?.call?.decode().into(),
                path: ARGUMENTS.to_owned(),
                missing: Some(NOT_CAPTURED.to_owned()),
                ..PayloadLine::default()
            })
        })?;
        Some(PayloadLine { claims: Some(claims), ..line })
    }
}
