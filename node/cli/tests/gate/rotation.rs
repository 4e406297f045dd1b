//! Rotation of a grant's token.

use std::sync::atomic::{AtomicU64, Ordering};

use tollbook::dev_gateway::Granted;
use tollbook_control::node::StartOptions;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, GrantRotate, Micros};
use tollbook_upstream::clock::Clock;

use crate::client::Ask;
use crate::gate::{ALLOW, Gate};

const SECOND_US: u64 = 1_000_000;

/// Rotates the grant's token. The previous one stays valid for `overlap_us`.
async fn rotate(gate: &Gate, grant: &Granted, overlap_us: u64) -> Granted {
    let token = Token::generate_for(TokenClass::Grant, grant.id.0).unwrap();
    let node = &gate.trial.running.node;
    let rotate = GrantRotate {
        actor: "test".to_owned(),
        grant: grant.id,
        token: token.hash(),
        overlap_until: Micros(node.gate.clock.wall().0 + overlap_us),
        expected: None,
    };
    let result = node.cluster.commit(&Command::GrantRotate(rotate)).await;
    let changed = matches!(result, Ok(CommandResult::Put { changed: true, .. }));
    assert!(changed, "{result:?}");
    Granted {
        id: grant.id,
        token,
        endpoint: grant.endpoint.clone(),
    }
}

/// The status that a call with the grant's token gets.
async fn call(gate: &Gate, grant: &Granted) -> u16 {
    let call = Ask::call(grant, "echo", r#"{"message":"hi"}"#);
    gate.ask(&call).await.status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_tokens_open_the_gate_until_the_overlap_ends_and_then_one() {
    let moved: &'static AtomicU64 = Box::leak(Box::new(AtomicU64::new(0)));
    let clock = Clock::away_from_the_hour().moved_by(moved);
    let start = StartOptions {
        clock,
        ..StartOptions::default()
    };
    let gate = Gate::open(|_config| {}, start).await;
    let first = gate.grant(ALLOW).await;
    let other = gate.grant(ALLOW).await;
    assert_eq!(call(&gate, &first).await, 200);
    let second = rotate(&gate, &first, 3600 * SECOND_US).await;
    assert_eq!(call(&gate, &first).await, 200);
    assert_eq!(call(&gate, &second).await, 200);
    assert_eq!(call(&gate, &other).await, 200);

    // The next rotation invalidates the first token: at most two are valid.
    let third = rotate(&gate, &second, 8 * SECOND_US).await;
    assert_eq!(call(&gate, &first).await, 401);
    assert_eq!(call(&gate, &second).await, 200);
    assert_eq!(call(&gate, &third).await, 200);
    // The overlap ends without a Raft entry. Nine seconds do not count as a clock jump.
    moved.store(9 * SECOND_US, Ordering::Relaxed);
    assert_eq!(call(&gate, &second).await, 401);
    assert_eq!(call(&gate, &third).await, 200);
    assert_eq!(gate.records("intent").len(), 7);
    gate.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_an_overlap_the_former_token_ends_and_a_revoke_ends_both() {
    let gate = Gate::start().await;
    let first = gate.grant(ALLOW).await;
    let second = rotate(&gate, &first, 0).await;
    assert_eq!(call(&gate, &first).await, 401);
    assert_eq!(call(&gate, &second).await, 200);
    let third = rotate(&gate, &second, 3600 * SECOND_US).await;
    assert_eq!(call(&gate, &second).await, 200);
    gate.trial.revoke(first.id).await.unwrap();
    for ended in [&first, &second, &third] {
        assert_eq!(call(&gate, ended).await, 401);
    }
    // A wrong secret is rejected during an overlap too.
    let lost = gate.grant(ALLOW).await;
    rotate(&gate, &lost, 3600 * SECOND_US).await;
    let forged = Granted {
        id: lost.id,
        token: Token::generate_for(TokenClass::Grant, lost.id.0).unwrap(),
        endpoint: lost.endpoint,
    };
    assert_eq!(call(&gate, &forged).await, 401);
    gate.stop().await;
}
