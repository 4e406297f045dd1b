//! Payload files on nodes that join late, or that lose or damage them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use tollbook_audit::next_frame;
use tollbook_audit::payload::{PayloadRef, reference_in};
use tollbook_raft::PayloadStatus;
use tollbook_state::CommandResult;
use tollbook_state::command::{
    CallId, Captured, Cause, Ciphertext, Command, Decision, Element, GrantId, GrantPut, Intent,
    IntentField, MAX_CLUSTER_VERSION, ServerId, ServerPut, TokenHash, Upstream,
};
use tollbook_storage::Crash;

use super::{Nodes, on_time};

const GRANT: GrantId = GrantId(*b"Gr4nt0000001");
const SERVER: ServerId = ServerId([1; 16]);
const CALLS: u8 = 30;

/// A test payload. Number 7 is larger than one peer message.
fn ciphertext(number: u8) -> Vec<u8> {
    let length = if number == 7 { 300_000 } else { 100 };
    (1..=255).cycle().skip(number.into()).take(length).collect()
}

fn denied_call(number: u8) -> Command {
    let call = CallId([number; 16]);
    let element = Element {
        call,
        method: "tools/call".into(),
        tool: Some("pay".into()),
        tool_definition: None,
        decision: Decision::Deny(Cause::NoPolicy),
        argument_keys: Vec::new(),
        argument_keys_more: 0,
        commitments: Vec::new(),
        traceparent: None,
        rpc_id: None,
    };
    let intent = Intent {
        grant: GRANT,
        server: SERVER,
        grant_revision: 1,
        server_revision: 1,
        policy: None,
        client: "test".into(),
        session: None,
        elements: vec![element],
    };
    let payload = Captured::Stored(Ciphertext(ciphertext(number).into()));
    Command::IntentWith(intent.into(), vec![IntentField::Payload(call, payload)])
}

impl Nodes {
    /// One node with payloads in many files and segments, most of them beyond its Raft log.
    async fn with_payloads() -> Self {
        let nodes = Self::one().await;
        let start =
            Command::NodeStart { software: "test".into(), start: 1, speaks: MAX_CLUSTER_VERSION };
        let server = Command::ServerPut(ServerPut {
            actor: "test".into(),
            server: SERVER,
            name: "shop".into(),
            upstream: Upstream::Http { url: "http://127.0.0.1:1/".into(), headers: Vec::new() },
            expected: 0,
        });
        let grant = Command::GrantPut(GrantPut {
            actor: "test".into(),
            grant: GRANT,
            label: "bot".into(),
            owner: None,
            server: SERVER,
            policy: None,
            token: TokenHash([2; 32]),
            not_before: None,
            expires: None,
            expected: 0,
        });
        for command in [start, Command::Version { version: MAX_CLUSTER_VERSION }, server, grant] {
            nodes.at(1).commit(&command).await.unwrap();
        }
        for number in 0..CALLS {
            nodes.work(1, 1).await;
            nodes.call(number).await;
        }
        assert!(nodes.disks[&1].payloads().len() > 8);
        nodes
    }

    async fn call(&self, number: u8) {
        let result = self.at(1).commit(&denied_call(number)).await.unwrap();
        assert!(matches!(result, CommandResult::Denied(_)), "{result:?}");
    }

    async fn join(&mut self, node: u32) {
        self.start(node).await;
        self.learn(node).await.unwrap();
        self.caught_up(node).await;
        self.whole(node).await;
    }

    /// The node's status after it has had time to scan and repair.
    async fn settled(&self, node: u32) -> PayloadStatus {
        sleep(Duration::from_secs(40)).await;
        self.at(node).payloads().status()
    }

    /// Every payload reference in the first node's log, by record index.
    fn references(&self) -> BTreeMap<u64, PayloadRef> {
        let mut references = BTreeMap::new();
        for bytes in self.disks[&1].segments().values() {
            let mut rest = bytes.as_slice();
            while let Some(frame) = next_frame(rest).unwrap() {
                let records = (frame.header.first_index..).zip(frame.records());
                references.extend(records.filter_map(|(at, it)| Some((at, reference_in(it)?))));
                rest = &rest[frame.bytes.len()..];
            }
        }
        references
    }
}

#[test]
fn a_node_that_joins_by_snapshot_fetches_every_payload_durably() {
    on_time(async {
        let mut nodes = Nodes::with_payloads().await;
        nodes.join(2).await;
        // This payload goes into a file whose start the node may not have yet.
        nodes.call(CALLS).await;
        assert!(nodes.settled(2).await.complete);
        let files = nodes.disks[&2].durable_payloads();
        assert!(files == nodes.disks[&1].payloads());
        let all: Vec<u8> = (0..=CALLS).flat_map(ciphertext).collect();
        assert!(files.into_values().flatten().eq(all));
    });
}

#[test]
fn lost_cut_changed_and_swapped_files_are_repaired_from_the_intact_copies() {
    on_time(async {
        let mut nodes = Nodes::with_payloads().await;
        nodes.join(2).await;
        nodes.join(3).await;
        assert!(nodes.settled(3).await.complete);
        let intact = nodes.disks[&1].payloads();
        let names: Vec<u64> = intact.keys().copied().collect();
        nodes.disks[&2].edit_payloads(|files| {
            files.remove(&names[0]);
            files.get_mut(&names[1]).unwrap().truncate(50);
            files.get_mut(&names[3]).unwrap()[20] ^= 1;
            files.insert(names[4], intact[&names[5]].clone());
            files.remove(names.last().unwrap());
        });
        // The peer that is asked first has damaged copies too.
        nodes.disks[&3].edit_payloads(|files| {
            for bytes in files.values_mut() {
                bytes[0] ^= 1;
            }
        });
        for node in [2, 3] {
            assert!(nodes.settled(node).await.complete);
            assert!(nodes.disks[&node].payloads() == intact, "node {node}");
        }
    });
}

#[test]
fn files_that_are_lost_soon_after_they_were_fetched_are_fetched_again() {
    on_time(async {
        let mut nodes = Nodes::with_payloads().await;
        nodes.join(2).await;
        for round in 0..3 {
            nodes.stop(2).await;
            nodes.disks[&2].edit_payloads(BTreeMap::clear);
            nodes.start(2).await;
            // Long enough to fetch, and too short to save the checks twice.
            sleep(Duration::from_secs(20)).await;
            let [first, second] = [1, 2].map(|node| nodes.disks[&node].payloads());
            assert!(first == second, "round {round}");
        }
    });
}

#[test]
fn a_payload_that_no_node_has_is_reported_until_its_file_is_put_back() {
    on_time(async {
        let mut nodes = Nodes::with_payloads().await;
        let (index, payload) = nodes.references().pop_first().unwrap();
        let intact = nodes.disks[&1].payloads();
        nodes.disks[&1].edit_payloads(|files| files.get_mut(&payload.file).unwrap()[0] ^= 1);
        nodes.join(2).await;
        let lacking = PayloadStatus { complete: false, lacking: 1, first_lacking: Some(index) };
        for node in [1, 2] {
            assert_eq!(nodes.settled(node).await, lacking);
        }
        assert_eq!(nodes.at(2).payloads().fetch(payload).await, None);

        nodes.disks[&1].edit_payloads(|files| files.clone_from(&intact));
        let fetched = nodes.at(2).payloads().fetch(payload).await;
        assert_eq!(fetched, Some(ciphertext(0)));
        sleep(Duration::from_secs(120)).await;
        for node in [1, 2] {
            assert!(nodes.settled(node).await.complete);
            assert!(nodes.disks[&node].payloads() == intact);
        }
    });
}

#[test]
fn expired_payloads_are_not_fetched_by_an_old_node_or_a_new_one() {
    on_time(async {
        let mut nodes = Nodes::with_payloads().await;
        nodes.join(2).await;
        assert!(nodes.settled(2).await.complete);
        let names: Vec<u64> = nodes.disks[&1].payloads().into_keys().collect();
        for node in [2, 1] {
            let payloads = nodes.at(node).payloads();
            payloads.expire(names[2]).unwrap();
            assert!(!payloads.remove(names[0], 1).unwrap());
            for file in &names[..2] {
                assert!(payloads.remove(*file, u64::MAX).unwrap());
            }
            assert!(nodes.settled(node).await.complete);
        }
        // The new node learns from its peers that the payloads have expired.
        nodes.join(3).await;
        for node in [1, 2, 3] {
            assert!(nodes.settled(node).await.complete, "node {node}");
            assert!(nodes.disks[&node].payloads().keys().eq(&names[2..]));
        }
    });
}

#[test]
fn a_restart_reads_old_segments_again_only_for_a_file_that_is_in_doubt() {
    on_time(async {
        let mut nodes = Nodes::with_payloads().await;
        assert!(nodes.settled(1).await.complete);
        let (index, _) = nodes.references().pop_first().unwrap();
        nodes.stop(1).await;
        // Reading this segment would now fail.
        nodes.disks[&1].edit_segments(|segments| {
            let (_, bytes) = segments.range_mut(..=index).next_back().unwrap();
            bytes[140] ^= 1;
        });
        nodes.start(1).await;
        assert!(nodes.settled(1).await.complete);
        nodes.at(1).payloads().recheck(index);
        assert!(!nodes.settled(1).await.complete);
    });
}

#[test]
fn a_power_cut_at_any_step_loses_no_acknowledged_payload() {
    for step in 1..25 {
        on_time(async {
            let mut nodes = Nodes::with_payloads().await;
            let disk = nodes.disks[&1].clone();
            let mut expected: Vec<u8> = (0..CALLS).flat_map(ciphertext).collect();
            disk.fail_at(step);
            for number in CALLS..=u8::MAX {
                nodes.clock.fetch_add(1000, Ordering::Relaxed);
                if nodes.at(1).commit(&denied_call(number)).await.is_err() {
                    break;
                }
                expected.extend(ciphertext(number));
            }
            assert!(disk.is_dead());
            nodes.stop(1).await;
            disk.crash(Crash::Power { seed: step });
            nodes.start(1).await;
            let stored: Vec<u8> = disk.payloads().into_values().flatten().collect();
            assert!(stored.starts_with(&expected), "step {step}");
            assert!(nodes.settled(1).await.complete, "step {step}");
        });
    }
}
