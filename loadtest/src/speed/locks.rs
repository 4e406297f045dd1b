//! Places locks under full load: how soon is each acknowledged, and how soon do streams end?

use std::io::BufRead as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use http::Method;

use tollbook_api::{LockInfo, NewLock};

use super::gateways::Gateways;
use super::load::{CallEnding, Load, count, since};
use super::streams::{add_streaming_server, open_session, open_stream};
use super::table::{Row, millis, quantiles, spread};
use crate::cluster::client::GrantAccess;
use crate::processes::HarnessError;

const CALLERS: usize = 64;
const STREAM_ENDS_WITHIN: Duration = Duration::from_secs(10);

pub(super) fn run(locks: usize) -> Result<Vec<Row>, HarnessError> {
    println!(
        "\n{locks} locks at each node in turn, while {CALLERS} other clients call without a pause"
    );
    let gateways = Gateways::start(3)?;
    let first = gateways.nodes.first().ok_or_else(|| HarnessError::new("no node".into()))?;
    let listener = add_streaming_server(first)?;
    let load = Load {
        begin: Instant::now(),
        addresses: &gateways.addresses(),
        holder: &gateways.holder,
        callers: CALLERS,
        every: None,
    };
    let stop = AtomicBool::new(false);
    let (times, calls) = std::thread::scope(|scope| {
        let load = scope.spawn(|| load.run(&stop));
        let times = lock_all(&gateways, &listener, locks);
        stop.store(true, Ordering::Relaxed);
        (times, load.join().unwrap_or_default())
    });
    let (acknowledged, ended): (Vec<_>, Vec<_>) = times?.into_iter().unzip();
    let acknowledged = spread(acknowledged);
    let ended = spread(ended).max();
    let failed = calls.len() - count(&calls, CallEnding::Served);
    Ok(vec![
        Row::aimed(
            "a lock, until it is acknowledged",
            quantiles(&acknowledged),
            "p99 at most 100 ms",
            acknowledged.value_at_quantile(0.99) <= 100_000,
        ),
        Row::aimed(
            "a lock, until its streams at all nodes have ended",
            format!("at most {}", millis(ended)),
            "at most 1 s",
            ended <= 1_000_000,
        ),
        Row::aimed(
            &format!("{} other calls meanwhile: not served", calls.len()),
            failed.to_string(),
            "0",
            failed == 0,
        ),
    ])
}

/// For each lock, the microseconds from its request to its acknowledgement, and to the end of the
/// last stream.
fn lock_all(
    gateways: &Gateways,
    listener: &GrantAccess,
    locks: usize,
) -> Result<Vec<(u64, u64)>, HarnessError> {
    let sessions = gateways.nodes.iter().map(|node| Ok((node, open_session(node, listener)?)));
    let sessions = sessions.collect::<Result<Vec<_>, HarnessError>>()?;
    let new = NewLock {
        grant: Some(listener.label.clone()),
        reason: "load test".into(),
        ..NewLock::default()
    };
    let mut times = Vec::new();
    for admin in gateways.admin_clients()?.iter().cycle().take(locks) {
        let streams = sessions.iter().map(|(node, session)| open_stream(node, listener, session));
        let streams = streams.collect::<Result<Vec<_>, _>>()?;
        let begin = Instant::now();
        let lock: LockInfo =
            admin.send(Method::POST, &["locks"], &new).map_err(HarnessError::of)?;
        let acknowledged = since(begin);
        for stream in streams {
            stream.get_ref().set_read_timeout(Some(STREAM_ENDS_WITHIN))?;
            for line in stream.lines() {
                // The last chunk of the response.
                if line? == "0" {
                    break;
                }
            }
        }
        times.push((acknowledged, since(begin)));
        admin.delete::<LockInfo>(&["locks", &lock.id]).map_err(HarnessError::of)?;
    }
    Ok(times)
}
