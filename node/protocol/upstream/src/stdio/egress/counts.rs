//! Counts the connections of stdio servers until the gateway records them.
//!
//! The first connection to a host is reported at once, and its repeats once a minute. The number of
//! hosts is limited too, so that a server cannot flood the audit log.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use tollbook_base::clock::Moment;
use tollbook_commands::command::{ConnectionReport, ConnectionResult, GrantId, ServerId};

const REPEATS_REPORTED_EVERY: Duration = Duration::from_secs(60);
/// The most destinations with one result that are reported by name, for one server and grant.
const DESTINATIONS_MAX: usize = 64;

/// A server, the grant that its process runs for, and a result.
type Source = (ServerId, Option<GrantId>, ConnectionResult);
type HostAndPort = (String, Option<u16>);

/// The connections that are not recorded yet.
#[derive(Debug, Default)]
pub struct ConnectionCounts(Mutex<BTreeMap<Source, BTreeMap<HostAndPort, Unreported>>>);

#[derive(Debug, Default)]
struct Unreported {
    count: u32,
    /// `None` before the first report.
    due: Option<Moment>,
}

impl ConnectionCounts {
    /// Counts connections. A report that could not be recorded is added again.
    pub fn add(&self, report: ConnectionReport) {
        let mut all = self.0.lock();
        let source = (report.server, report.grant, report.result);
        let destinations = all.entry(source).or_default();
        let mut destination = (report.host, report.port);
        if destinations.len() >= DESTINATIONS_MAX && !destinations.contains_key(&destination) {
            destination = (String::new(), None);
        }
        let unreported = destinations.entry(destination).or_default();
        unreported.count = unreported.count.saturating_add(report.count);
    }

    /// Takes the reports that are due at `now`, or all of them without a time.
    pub fn take(&self, now: Option<Moment>) -> Vec<ConnectionReport> {
        let mut reports = Vec::new();
        self.0.lock().retain(|&(server, grant, result), destinations| {
            destinations.retain(|(host, port), unreported| {
                if now.zip(unreported.due).is_some_and(|(now, due)| now < due) {
                    return true;
                }
                let count = std::mem::take(&mut unreported.count);
                unreported.due = now.map(|now| now.after(REPEATS_REPORTED_EVERY));
                if count > 0 {
                    let host = host.clone();
                    let port = *port;
                    reports.push(ConnectionReport { server, grant, host, port, result, count });
                }
                count > 0
            });
            !destinations.is_empty()
        });
        reports
    }
}

#[cfg(test)]
mod tests {
    use tollbook_base::clock::Clock;

    use super::*;

    fn attempt(host: &str) -> ConnectionReport {
        ConnectionReport {
            server: ServerId([1; 16]),
            grant: None,
            host: host.to_owned(),
            port: None,
            result: ConnectionResult::NotListed,
            count: 1,
        }
    }

    #[test]
    fn a_new_host_is_reported_at_once_and_its_repeats_a_minute_later() {
        let counts = ConnectionCounts::default();
        let start = Clock::default().moment();
        let after = |seconds| {
            let reports = counts.take(Some(start.after(Duration::from_secs(seconds))));
            Vec::from_iter(reports.iter().map(|it| format!("{} {}", it.host, it.count)))
        };
        counts.add(attempt("a"));
        assert_eq!(after(0), ["a 1"]);
        ["a", "a", "b"].map(attempt).into_iter().for_each(|it| counts.add(it));
        assert_eq!(after(1), ["b 1"]);
        assert_eq!(after(60), ["a 2"]);
        assert!(after(200).is_empty() && counts.0.lock().is_empty());
    }

    #[test]
    fn hosts_over_the_limit_are_counted_without_their_names() {
        let counts = ConnectionCounts::default();
        (0..1000).for_each(|number| counts.add(attempt(&number.to_string())));
        let reports = counts.take(None);
        assert_eq!(reports.len(), DESTINATIONS_MAX + 1);
        assert_eq!((&*reports[0].host, reports[0].count), ("", 936));
    }
}
