//! Cuts the archive of each history at a random moment, and restores it. At the history's end, it
//! restores the whole archive too, and compares fresh sign-ins on both clusters.
//!
//! `TOLLBOOK_HISTORY_RESTORES` sets the number of histories.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fs, thread};

use serde_json::{Value, json};
use tempfile::TempDir;

use tollbook_archive::{UnpackPurpose, unpack_folder};
use tollbook_daemon::offline::backup::read_state;
use tollbook_gate::gateway::Gateway;
use tollbook_kit::issuer::word;
use tollbook_kit::{Node, cases, code, eventually, run};
use tollbook_state::{ArchivePlace, State};

use super::assertions::differences;
use super::calls::{CallRound, GRANT_CALLER, NEWCOMER_GROUPS, Observation, Observations};
use super::cluster::{Author, Deployment, HistoryCluster, SETTINGS};
use super::generator::{StepSeed, USERS};
use super::inventory::{Inventory, items};
use super::runner::{History, PLANTED, groups_of};
use super::{first_seed, setting};
use crate::archive::{files_in, signed_size, wait_for_rows};

const STEPS_MAX: usize = 60;
/// The same in `make test`.
const QUICK_STEPS_MAX: usize = 15;
/// The cut comes up to this long after its step has begun.
const CUT_MILLIS_MAX: u64 = 300;
/// The keys of the rows that every Raft entry changes.
const PROGRESS_ROWS: [u8; 3] = *b"mow";

type StoredRows = BTreeMap<Vec<u8>, Vec<u8>>;

#[test]
fn histories_in_process_restore_to_the_lost_cluster() {
    check(Deployment::InProcess, cases(1, 3));
}

#[test]
fn histories_with_leader_changes_restore_to_the_lost_cluster() {
    check(Deployment::Nodes(3), 1);
}

/// What the histories have covered.
#[derive(Debug, Default)]
struct Coverage {
    /// The cuts whose rows were compared with the state after the very same Raft entry.
    exact_cuts: u64,
    cuts_within_an_upload: u64,
    cuts_with_missing_changes: u64,
    probes_that_ran: usize,
}

fn check(deployment: Deployment, histories: usize) {
    let mut coverage = Coverage::default();
    let first = first_seed();
    let given = setting("TOLLBOOK_HISTORY_RESTORES");
    let steps_max = if given.is_some() { STEPS_MAX } else { cases(QUICK_STEPS_MAX, STEPS_MAX) };
    for seed in first..first + given.unwrap_or(histories as u64) {
        let mut history = ArchivedHistory::start(deployment);
        history.run_and_cut(seed, steps_max as u64);
        history.check_cut(&mut coverage);
        history.check_end(&mut coverage);
        eprintln!("seed {seed}: {coverage:?}");
    }
    assert!(coverage.probes_that_ran > 0);
}

struct ArchivedHistory {
    history: History,
    /// For each step: the size of the audit log after it, and what the probes saw around it.
    timeline: Vec<(u64, Vec<Observations>)>,
    /// Only for a node in this process.
    watcher: Option<StateWatcher>,
    home: TempDir,
}

impl ArchivedHistory {
    fn start(deployment: Deployment) -> Self {
        let home = TempDir::new().unwrap();
        let archive = home.path().join("archive");
        fs::create_dir(&archive).unwrap();
        let url = archive.display();
        let settings = format!("[archive]\nurl = \"file://{url}\"\ninterval = \"200ms\"");
        let mut history = History::new(deployment, &settings);
        let planted = format!("http://127.0.0.1:9/{PLANTED}");
        let add = ["destination", "add", "planted", "--type", "http", "--url", &planted];
        history.cluster.nodes[0].json(&add);
        history.set_up();
        let node = history.cluster.in_process.as_ref();
        let watcher = node.map(|it| StateWatcher::start(&it.node.gateway));
        history.act_as_user(StepSeed::new(0, 0), "provision planted");
        wait_for_rows(&history.cluster.nodes[0].dir, &archive);
        Self { history, timeline: Vec::new(), watcher, home }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn run_and_cut(&mut self, seed: u64, steps_max: u64) {
        let choice = StepSeed::new(seed, u64::MAX);
        let steps = 1 + choice.draw("steps") % steps_max;
        let cut_step = steps - 1 - choice.draw("cut") % steps.min(8);
        let delay = Duration::from_millis(choice.draw("delay") % CUT_MILLIS_MAX);
        let [archive, cut] = ["archive", "cut"].map(|name| self.path(name));
        thread::scope(|scope| {
            for step in 0..steps {
                if step == cut_step {
                    scope.spawn(|| cut_after(delay, &archive, &cut));
                }
                self.history.take_step(StepSeed::new(seed, step));
                let size = self.history.cluster.get(Author::Centre, "status")["records"].as_u64();
                self.timeline.push((size.unwrap(), self.history.seen.clone()));
            }
        });
    }

    fn check_cut(&mut self, coverage: &mut Coverage) {
        let cut = self.path("cut");
        let unpacked = self.path("unpacked-cut");
        let found = unpack_folder(&cut, None, (&unpacked, UnpackPurpose::RestoreRecent)).unwrap();
        assert_eq!(found.problems, []);
        coverage.cuts_within_an_upload += u64::from(!found.unrecorded.is_empty());
        let loaded = read_state(&unpacked).unwrap().state;
        if let Some(watcher) = self.watcher.take() {
            coverage.exact_cuts += u64::from(watcher.assert_had_rows_of(&loaded));
        }

        let (node, shown) = self.restore(&cut);
        let has_missing = !items(&shown["missing_changes"]).is_empty();
        coverage.cuts_with_missing_changes += u64::from(has_missing);
        let last_record = signed_size(&cut);
        let step = self.timeline.partition_point(|(size, _)| *size < last_record);
        let (_, seen) = self.timeline.get(step).or_else(|| self.timeline.last()).unwrap();
        let History { cluster, callers, log, .. } = &mut self.history;
        let restored = cluster.at_restored(&node, |cluster| {
            unlock(cluster);
            let mut round = CallRound::default();
            let newcomer = cluster.sign_in("newcomer-restored", &NEWCOMER_GROUPS);
            for server in &Inventory::of_api(cluster).servers {
                for caller in callers.iter().filter(|it| it.name.starts_with(GRANT_CALLER)) {
                    round.add(cluster, Some(&caller.name), &caller.token, server);
                }
                newcomer.iter().for_each(|token| round.add(cluster, None, token, server));
            }
            round.first
        });
        for (key, now) in &restored {
            let is_within = |all: &Observations| {
                !now.goes_further_than(all.get(key).unwrap_or(&Observation::Refused))
            };
            assert!(seen.iter().any(is_within), "step {step}: {key:?} {now:?}\n{}", log.join("\n"));
        }
        coverage.probes_that_ran += count_runs(&restored);
    }

    fn check_end(&mut self, coverage: &mut Coverage) {
        let [archive, backup, unpacked] = ["archive", "backup", "unpacked"].map(|it| self.path(it));
        let lost = &self.history.cluster.nodes[self.history.cluster.at];
        // The gateway can still change rows by itself, such as those of a rotation.
        let state = eventually(|| {
            drop(fs::remove_dir_all(&unpacked));
            lost.json(&["backup", "create", &backup.to_string_lossy()]);
            wait_for_rows(&lost.dir, &archive);
            unpack_folder(&archive, None, (&unpacked, UnpackPurpose::RestoreRecent)).unwrap();
            let [loaded, state] = [&unpacked, &backup].map(|it| read_state(it).unwrap().state);
            let [ours, theirs] = [&loaded, &state].map(|it| {
                let mut rows = archived_rows(it);
                rows.retain(|key, _| !PROGRESS_ROWS.contains(&key[0]));
                rows
            });
            (ours == theirs && loaded.day_keys.sealed_days().eq(state.day_keys.sealed_days()))
                .then_some(state)
        });
        assert_no_secret_is_write_once(&archive, &state);

        let (node, shown) = self.restore(&archive);
        assert_eq!(shown["missing_changes"], json!([]));
        let History { cluster, callers, inventory, log, outcome, .. } = &mut self.history;
        let call_everything = |cluster: &mut HistoryCluster| {
            let of_grants = callers.iter().filter(|it| it.name.starts_with(GRANT_CALLER));
            let mut tokens =
                Vec::from_iter(of_grants.map(|it| (it.name.clone(), it.token.clone())));
            for user in USERS {
                tokens.extend(cluster.sign_in(user, groups_of(user)).map(|it| (user.into(), it)));
            }
            let mut round = CallRound::default();
            for (name, token) in &tokens {
                inventory.servers.iter().for_each(|it| round.add(cluster, Some(name), token, it));
            }
            round.first
        };
        let restored = cluster.at_restored(&node, |cluster| {
            unlock(cluster);
            call_everything(cluster)
        });
        let lost = call_everything(cluster);
        // An approval does not come back, because it may have been used.
        let mut different = differences(&lost, &restored);
        let wrong = different.find(|(_, lost, restored)| {
            restored.goes_further_than(lost) || **restored != Observation::NeedsApproval
        });
        assert!(wrong.is_none(), "{wrong:?}\n{}", log.join("\n"));
        assert!(outcome.findings.is_empty(), "{}", outcome.findings[0]);
        coverage.probes_that_ran += count_runs(&restored);
    }

    fn restore(&self, archive: &Path) -> (Node, Value) {
        let dir = TempDir::new_in(self.home.path()).unwrap().keep().join("node");
        let key = self.history.cluster.nodes[0].dir.join("keys/seal.key");
        let line = format!(
            "archive restore --recent --grants keep --output json --url {} --dir {} --seal-key {} \
             --accept-loss --trust-included",
            archive.display(),
            dir.display(),
            key.display()
        );
        let output = run(&Vec::from_iter(line.split(' ').chain(Node::LISTENERS)));
        assert_eq!(code(&output), 0, "{output:?}\n{}", self.history.log.join("\n"));
        let shown: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!([&shown["not_restored"], &shown["lost_credentials"]], [&json!([]); 2]);
        let file = dir.join("tollbook.toml");
        fs::write(&file, fs::read_to_string(&file).unwrap() + SETTINGS).unwrap();
        (Node::serve(&dir), shown)
    }
}

/// Keeps a copy of the state after nearly every Raft entry.
struct StateWatcher {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<BTreeMap<u64, State>>,
}

impl StateWatcher {
    fn start(gateway: &Gateway) -> Self {
        let replica = gateway.replica.clone();
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut states = BTreeMap::new();
            while stopped.recv_timeout(Duration::from_millis(1)) == Err(RecvTimeoutError::Timeout) {
                let state = replica.copy();
                states.insert(state.applied().unwrap().log_index, state);
            }
            states
        });
        Self { stop, thread }
    }

    /// False if the watcher has missed the state's entry. It then compares the rows that the
    /// entries around that one have in common.
    fn assert_had_rows_of(self, loaded: &State) -> bool {
        drop(self.stop);
        let states = self.thread.join().unwrap();
        let entry = loaded.applied().unwrap().log_index;
        let around = [states.range(..=entry).next_back(), states.range(entry..).next()];
        let [before, after] = around.map(|state| archived_rows(state.unwrap().1));
        let loaded = archived_rows(loaded);
        for key in loaded.keys().chain(before.keys()).filter(|it| before.get(*it) == after.get(*it))
        {
            assert_eq!(loaded.get(key), before.get(key), "the row {}", key.escape_ascii());
        }
        states.contains_key(&entry)
    }
}

/// Copies the archive as it is at one instant. To the leader, it is unreachable meanwhile.
fn cut_after(delay: Duration, archive: &Path, cut: &Path) {
    thread::sleep(delay);
    let away = archive.with_extension("away");
    fs::rename(archive, &away).unwrap();
    for file in files_in(&away) {
        let copy = cut.join(file.strip_prefix(&away).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::hard_link(file, copy).unwrap();
    }
    // A write that had just begun may have created its folders again.
    eventually(|| {
        drop(fs::remove_dir_all(archive));
        fs::rename(&away, archive).ok()
    });
}

/// Removes the restore's own lock, and no other.
fn unlock(cluster: &HistoryCluster) {
    cluster.wait_until_ready();
    let removed = cluster.send(Author::Centre, "DELETE locks/00000000", "");
    if removed.status() == 202 {
        let give = format!("POST approvals/{}/give", word(&removed.json()["request"]));
        assert_eq!(cluster.send(Author::Approver, &give, "{}").status(), 200);
    } else {
        assert_eq!(removed.status(), 200, "{removed:?}");
    }
}

fn count_runs(observed: &Observations) -> usize {
    observed.values().filter(|it| matches!(it, Observation::Ran(_))).count()
}

/// All rows but those of sessions, requests and open calls. Day keys are compared separately.
fn archived_rows(state: &State) -> StoredRows {
    let rows = state.row_ids().zip(state.stored());
    rows.filter(|(id, _)| id.place() != ArchivePlace::Elsewhere).map(|(_, row)| row).collect()
}

fn assert_no_secret_is_write_once(archive: &Path, state: &State) {
    let mut secrets = vec![PLANTED.as_bytes().to_vec()];
    secrets.extend(state.credentials.iter().map(|credential| credential.sealed.clone()));
    let rows = state.row_ids().zip(state.stored());
    secrets.extend(rows.filter(|(id, _)| id.place() == ArchivePlace::Secret).map(|(_, row)| row.1));
    let content = |folder: &str| -> Vec<u8> {
        let files = files_in(&archive.join(folder)).into_iter();
        files.filter_map(|file| zstd::decode_all(&*fs::read(file).ok()?).ok()).flatten().collect()
    };
    let erasable = content("keys");
    let write_once = ["records", "payloads", "state", "changes", "index"].map(content).concat();
    for secret in secrets {
        let finder = regex::bytes::Regex::new(&format!("(?-u){}", escaped(&secret))).unwrap();
        assert!(finder.is_match(&erasable), "{}", secret.escape_ascii());
        assert!(!finder.is_match(&write_once), "{}", secret.escape_ascii());
    }
}

/// A pattern for the last bytes, which are enough to tell a secret.
fn escaped(bytes: &[u8]) -> String {
    let last = &bytes[bytes.len().saturating_sub(64)..];
    Vec::from_iter(last.iter().map(|byte| format!("\\x{byte:02x}"))).concat()
}
