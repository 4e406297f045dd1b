//! Grants are revoked at random nodes, under load: once a revocation is acknowledged, no node
//! admits a call.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use http::Method;

use tollbook::client::AdminClient;
use tollbook_api::{Grant, GrantMade, GrantNew};

use super::gateways::Gateways;
use super::load::{Load, number, since};
use super::table::{Row, quantiles, spread};
use crate::cluster::client::{CallAnswer, GrantAccess, NodeConnection};
use crate::cluster::seed::RandomStream;
use crate::processes::HarnessError;

/// The interval between background calls, which use another grant.
const CALL_EVERY: Duration = Duration::from_millis(4);
const CALLERS: usize = 64;
/// The number of calls to start at each node after the revocation is acknowledged.
const CALLS_AFTER: usize = 3;

/// Calls with revoked grants.
#[derive(Default)]
struct CallsAfterRevoke {
    /// The calls' numbers.
    calls: HashSet<u64>,
    served: usize,
}

pub(super) fn run(revokes: usize) -> Result<Vec<Row>, HarnessError> {
    println!("\n{revokes} revocations at random nodes, 250 other calls a second");
    let gateways = Gateways::start(3)?;
    let load = Load {
        begin: Instant::now(),
        addresses: &gateways.addresses(),
        holder: &gateways.holder,
        callers: CALLERS,
        every: Some(CALL_EVERY),
    };
    let stop = AtomicBool::new(false);
    let (times, after) = std::thread::scope(|scope| {
        let load = scope.spawn(|| load.run(&stop));
        let revoked = revoke_all(&gateways, revokes);
        stop.store(true, Ordering::Relaxed);
        drop(load.join());
        revoked
    })?;
    let seen = gateways.witness.seen();
    let reached = seen.iter().filter(|call| after.calls.contains(&call.number));
    let admitted = reached.count().max(after.served);
    let what = format!("{} calls after {revokes} acknowledged revocations", after.calls.len());
    Ok(vec![
        Row::aimed(&format!("{what}: admitted"), admitted.to_string(), "0", admitted == 0),
        Row::plain("a revocation, until it is acknowledged", quantiles(&spread(times))),
    ])
}

fn revoke_all(
    gateways: &Gateways,
    revokes: usize,
) -> Result<(Vec<u64>, CallsAfterRevoke), HarnessError> {
    let clients = gateways.admin_clients()?;
    let mut seed = RandomStream::stream(1, 2);
    let mut times = Vec::new();
    let mut after = CallsAfterRevoke::default();
    for turn in 0..revokes {
        let made_at = seed.below(clients.len());
        let revoked_at = seed.below(clients.len());
        let (Some(maker), Some(revoker)) = (clients.get(made_at), clients.get(revoked_at)) else {
            return Err(HarnessError::new("no such node".into()));
        };
        let holder = grant(maker, format!("guest-{turn}"))?;
        let acknowledged = AtomicBool::new(false);
        let used = Duration::from_millis(seed.between(1, 15));
        let (took, called) = std::thread::scope(|scope| {
            let callers: Vec<_> = gateways
                .addresses()
                .into_iter()
                .map(|node| scope.spawn(|| call(NodeConnection::to(node), &holder, &acknowledged)))
                .collect();
            std::thread::sleep(used);
            let begin = Instant::now();
            let revoked = revoker.delete::<Grant>(&["grants", &holder.label]);
            let took = since(begin);
            acknowledged.store(true, Ordering::SeqCst);
            let called = callers.into_iter().map(std::thread::ScopedJoinHandle::join);
            let called: Vec<_> = called.flat_map(Result::unwrap_or_default).collect();
            revoked.map(|_| (took, called)).map_err(HarnessError::of)
        })?;
        times.push(took);
        after.served += called.iter().filter(|(_, answer)| *answer == CallAnswer::Done).count();
        after.calls.extend(called.iter().map(|(number, _)| number));
    }
    Ok((times, after))
}

/// Calls until the revocation is acknowledged, then a few more times. Returns only the latter
/// calls.
fn call(
    mut line: NodeConnection,
    holder: &GrantAccess,
    acknowledged: &AtomicBool,
) -> Vec<(u64, CallAnswer)> {
    let mut after = Vec::new();
    while after.len() < CALLS_AFTER {
        let is_after = acknowledged.load(Ordering::SeqCst);
        let number = number();
        let answer = line.call(number, holder);
        if is_after {
            after.push((number, answer));
        }
    }
    after
}

fn grant(at: &AdminClient, name: String) -> Result<GrantAccess, HarnessError> {
    let new = GrantNew {
        isolated: false,
        issuer: None,
        binding: None,
        collect: false,
        more_servers: Vec::new(),
        name,
        server: "witness".into(),
        policy: Some("limited".into()),
        owner: None,
        expires: None,
    };
    let made: GrantMade = at.send(Method::POST, &["grants"], &new).map_err(HarnessError::of)?;
    Ok(GrantAccess::new(made.name, &made.endpoint, made.token))
}
