//! Rotation of a grant's token.

use std::sync::atomic::{AtomicU64, Ordering};

use tollbook::dev_gateway::DevGrant;
use tollbook_base::clock::Clock;
use tollbook_daemon::node::StartOptions;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, GrantRotate, Micros};

use crate::client::RawRequest;
use crate::fixture::{ALLOW, Gateway};

const SECOND_US: u64 = 1_000_000;

/// Rotates the grant's token. The previous one stays valid for `overlap_us`.
async fn rotate(gateway: &Gateway, grant: &DevGrant, overlap_us: u64) -> DevGrant {
    let token = Token::generate_for(TokenClass::Grant, grant.id.0).unwrap();
    let node = &gateway.trial.running.node;
    let rotate = GrantRotate {
        actor: "test".to_owned(),
        grant: grant.id,
        token: token.hash(),
        overlap_until: Micros(node.gateway.clock.wall().0 + overlap_us),
        expected: None,
    };
    let result = node.cluster.commit(&Command::GrantRotate(rotate)).await;
    let changed = matches!(result, Ok(CommandResult::Put { changed: true, .. }));
    assert!(changed, "{result:?}");
    DevGrant { id: grant.id, token, endpoint: grant.endpoint.clone() }
}

/// The status that a call with the grant's token gets.
async fn call(gateway: &Gateway, grant: &DevGrant) -> u16 {
    let call = RawRequest::call(grant, "echo", r#"{"message":"hi"}"#);
    gateway.ask(&call).await.status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_tokens_work_until_the_overlap_ends() {
    let moved: &'static AtomicU64 = Box::leak(Box::new(AtomicU64::new(0)));
    let clock = Clock::away_from_the_hour().moved_by(moved);
    let start = StartOptions { clock, ..StartOptions::default() };
    let gateway = Gateway::open(|_config| {}, start).await;
    let first = gateway.grant(ALLOW).await;
    let other = gateway.grant(ALLOW).await;
    assert_eq!(call(&gateway, &first).await, 200);
    let second = rotate(&gateway, &first, 3600 * SECOND_US).await;
    assert_eq!(call(&gateway, &first).await, 200);
    assert_eq!(call(&gateway, &second).await, 200);
    assert_eq!(call(&gateway, &other).await, 200);

    // The next rotation invalidates the first token: at most two are valid.
    let third = rotate(&gateway, &second, 8 * SECOND_US).await;
    assert_eq!(call(&gateway, &first).await, 401);
    assert_eq!(call(&gateway, &second).await, 200);
    assert_eq!(call(&gateway, &third).await, 200);
    // The overlap ends without a Raft entry. Nine seconds do not count as a clock jump.
    moved.store(9 * SECOND_US, Ordering::Relaxed);
    assert_eq!(call(&gateway, &second).await, 401);
    assert_eq!(call(&gateway, &third).await, 200);
    assert_eq!(gateway.records("intent").len(), 7);
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_an_overlap_the_former_token_ends_and_a_revoke_ends_both() {
    let gateway = Gateway::start().await;
    let first = gateway.grant(ALLOW).await;
    let second = rotate(&gateway, &first, 0).await;
    assert_eq!(call(&gateway, &first).await, 401);
    assert_eq!(call(&gateway, &second).await, 200);
    let third = rotate(&gateway, &second, 3600 * SECOND_US).await;
    assert_eq!(call(&gateway, &second).await, 200);
    gateway.trial.revoke(first.id).await.unwrap();
    for ended in [&first, &second, &third] {
        assert_eq!(call(&gateway, ended).await, 401);
    }
    // A wrong secret is rejected during an overlap too.
    let lost = gateway.grant(ALLOW).await;
    rotate(&gateway, &lost, 3600 * SECOND_US).await;
    let forged = DevGrant {
        id: lost.id,
        token: Token::generate_for(TokenClass::Grant, lost.id.0).unwrap(),
        endpoint: lost.endpoint,
    };
    assert_eq!(call(&gateway, &forged).await, 401);
    gateway.stop().await;
}
