//! Writes small logs for the tests, and searches them.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::PathBuf;

use tempfile::TempDir;

use tollbook_audit::layout::segment_name;
use tollbook_audit::{Frame, FrameOrigin, Head, Micros, PendingRecords};
use tollbook_evidence::calls::{
    CallFilter, CallLine, CallLog, CallQuery, CallRow, CallsError, PayloadLine, PayloadSource,
    SearchEnd, search,
};

pub(crate) const START: u64 = 1_786_700_000_000_000;
pub(crate) const HOUR: u64 = 3_600_000_000;

pub(crate) struct TestLog {
    home: TempDir,
    head: Head,
    entry: FrameOrigin,
}

/// A UUIDv7 with this timestamp.
pub(crate) fn call_id(time: u64, number: u64) -> String {
    let millis = time / 1000;
    let (high, low) = (millis >> 16, millis & 0xffff);
    format!("{high:08x}-{low:04x}-7000-8000-{number:012x}")
}

impl TestLog {
    pub(crate) fn new() -> Self {
        let entry =
            FrameOrigin { term: 1, log_index: 1, config_epoch: 1, node: 1, wall_us: Micros(START) };
        let genesis = br#"{"v":2,"k":"genesis"}"#.to_vec();
        let (head, frames) = Head::begin("test/tollbook/1", &entry, PendingRecords::of(&[genesis]));
        let home = TempDir::new().unwrap();
        let log = Self { home, head, entry };
        fs::create_dir_all(log.dir().join("seg")).unwrap();
        log.write(frames);
        log
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.home.path().join("log")
    }

    pub(crate) fn cache(&self) -> PathBuf {
        self.home.path().join("cache")
    }

    /// The files of a folder, by name.
    pub(crate) fn files(folder: PathBuf) -> Vec<PathBuf> {
        let entries = fs::read_dir(folder).unwrap();
        let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files
    }

    pub(crate) const fn now(&self) -> u64 {
        self.entry.wall_us.0
    }

    pub(crate) const fn wait(&mut self, micros: u64) {
        self.entry.wall_us.0 += micros;
    }

    fn write(&self, frames: Vec<Frame>) {
        for frame in frames {
            let name = segment_name(frame.segment_first_index);
            let mut options = OpenOptions::new();
            let file = options.create(true).append(true);
            let mut file = file.open(self.dir().join("seg").join(name)).unwrap();
            file.write_all(&frame.bytes).unwrap();
        }
    }

    pub(crate) fn record(&mut self, kind: &str, call: &str, fields: &str) {
        self.wait(1000);
        self.entry.log_index += 1;
        let t = self.now();
        let record = format!(r#"{{"v":2,"k":"{kind}","call":"{call}","t":{t},"node":1,{fields}}}"#);
        let frames = self.head.append(&self.entry, PendingRecords::of(&[record.into_bytes()]));
        self.write(frames);
    }

    /// `rest` begins with the value of `verdict`.
    pub(crate) fn intent_as(&mut self, call: &str, user: &str, tool: &str, rest: &str) {
        let fields = format!(
            "\"gs\":1,\"grant\":\"id-{user}\",\"label\":\"{user}-bot\",\
                 \"owner\":\"{user}@example.com\",\"client\":\"c\",\
                 \"server\":\"sid\",\"server_name\":\"shop\",\
                 \"method\":\"tools/call\",\"tool\":\"{tool}\",\"verdict\":{rest}"
        );
        self.record("intent", call, &fields);
    }

    pub(crate) fn intent(&mut self, user: &str, tool: &str, rest: &str) -> String {
        let call = call_id(self.now(), self.head.size());
        self.intent_as(&call, user, tool, rest);
        call
    }

    pub(crate) fn outcome(&mut self, call: &str, status: &str, rest: &str) {
        let fields =
            format!(r#""gs":1,"grant":"g","status":"{status}","bytes":9,"duration_us":5{rest}"#);
        self.record("outcome", call, &fields);
    }

    pub(crate) fn open(&self) -> CallLog {
        let log = CallLog::open(&self.dir(), Some(self.cache())).unwrap();
        log.with_block_bytes(2000)
    }

    pub(crate) fn ids(&self, filter: CallFilter) -> Vec<String> {
        let (rows, _) = run(self.open(), &query(filter)).unwrap();
        rows.into_iter().map(|row| row.call).collect()
    }
}

pub(crate) fn query(filter: CallFilter) -> CallQuery {
    CallQuery { filter, ..CallQuery::default() }
}

/// Reads payloads from the test records' field `plain`. A payload without it counts as erased.
pub(crate) struct PlainField;

impl PayloadSource for PlainField {
    fn read(&mut self, index: u64, record: &[u8]) -> Option<PayloadLine> {
        let record: serde_json::Value = serde_json::from_slice(record).unwrap();
        record.get("payload")?;
        // A record cannot have a line break, so the tests write a symbol for it.
        let value = record["plain"].as_str().map(|text| text.replace('⏎', "\n"));
        Some(PayloadLine {
            index,
            missing: value.is_none().then(|| "erased".to_owned()),
            value,
            ..PayloadLine::default()
        })
    }
}

pub(crate) fn run(
    mut log: CallLog,
    query: &CallQuery,
) -> Result<(Vec<CallRow>, SearchEnd), CallsError> {
    let (mut rows, mut end) = (Vec::new(), None);
    search(&mut log, query, Some(&mut PlainField), &mut |line| {
        match line {
            CallLine::Call(row) => rows.push(*row),
            CallLine::End(last) => end = Some(last),
            CallLine::Progress(_) | CallLine::Error(_) => {}
        }
        Ok(())
    })?;
    Ok((rows, end.unwrap()))
}
