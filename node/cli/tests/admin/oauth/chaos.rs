//! Three nodes under load and under `kill -9`. `make chaos` runs these at their full size.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread::{JoinHandle, scope, sleep};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::json;

use tollbook_kit::http::{self, Message};
use tollbook_kit::issuer::word;
use tollbook_kit::mock::RESULT;

use super::fixture::SsoFixture;
use super::servers::connected;

fn sized<T>(short: T, full: T) -> T {
    if std::env::var_os("TOLLBOOK_CHAOS").is_some() { full } else { short }
}

#[test]
fn only_a_closed_account_loses_access_within_one_token_lifetime_and_check() {
    // The defaults are 1 h and 5 min.
    let fixture = SsoFixture::start(3, "access_max = \"3s\"\naccount_check = \"250ms\"");
    let all: Vec<_> =
        (0..30).map(|number| fixture.sign_in(&format!("p{number}"), "shop")).collect();
    let (fixture, end) = (&fixture, Instant::now() + Duration::from_secs(sized(8, 20)));
    scope(|scope| {
        let users = all.into_iter().map(|mut tokens| {
            scope.spawn(move || {
                let mut last_admitted = None;
                while Instant::now() < end && tokens["error"].is_null() {
                    let began = Instant::now();
                    match fixture.call("shop", &tokens).status() {
                        200 => last_admitted = Some(began),
                        401 => tokens = fixture.refresh(&tokens),
                        status => panic!("a call got {status}"),
                    }
                    sleep(Duration::from_millis(sized(400, 20)));
                }
                (last_admitted, tokens["error"].clone())
            })
        });
        let users: Vec<_> = users.collect();
        sleep(Duration::from_secs(2));
        fixture.provider.state().closed.insert("p0".to_owned());
        let closed = Instant::now();
        let ends: Vec<_> = users.into_iter().map(|one| one.join().unwrap()).collect();
        let late = ends[0].0.map_or(Duration::ZERO, |last| last - closed);
        println!("the closed account's last call came {late:?} later; the bound is 3.25 s");
        assert!(late <= Duration::from_millis(3250) && ends[0].1 == "invalid_grant", "{ends:?}");
        assert!(ends[1..].iter().all(|(_, error)| error.is_null()), "{ends:?}");
    });
}

#[test]
fn under_load_a_token_is_renewed_once_in_its_life_and_no_call_fails() {
    let fixture = SsoFixture::start(3, "");
    let (clients, life, seconds) = sized((6, 3, 4), (64, 10, 60));
    for (name, ends) in [("keeping", false), ("ending", true)] {
        let began = Instant::now();
        let (issuer, grant) =
            connected(&fixture, name, json!({ "life": life, "ends_access_tokens": ends }));
        let (token, end) = (word(&grant["token"]), Instant::now() + Duration::from_secs(seconds));
        let calls: usize = scope(|scope| {
            let endpoints = (0..clients).map(|client| fixture.endpoint(client % 3, &grant));
            let clients = endpoints.map(|endpoint| {
                scope.spawn(move || {
                    let mut calls = 0;
                    while Instant::now() < end {
                        assert_eq!(http::call(&endpoint, token).body, RESULT);
                        calls += 1;
                        sleep(Duration::from_millis(50));
                    }
                    calls
                })
            });
            clients.collect::<Vec<_>>().into_iter().map(|one| one.join().unwrap()).sum()
        });
        let (renewals, most) = (issuer.renewals(), began.elapsed().as_millis() / (life * 800));
        println!("{name} the older token: {calls} calls, none failed, {renewals} renewals");
        assert!((1..=most).contains(&(renewals as u128)), "{renewals} of {most}");
        assert_eq!(issuer.state().ran.len(), calls);
    }
}

/// How far a token refresh has progressed when its node dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CrashPoint {
    /// The node holds the lease, and its request is lost before it reaches the issuer.
    Unsent,
    /// The issuer has consumed the refresh token, and its response is lost.
    Unanswered,
    Committed,
}

#[test]
fn a_node_that_dies_while_it_renews_loses_only_an_answer_that_it_had_not_committed() {
    let mut fixture = SsoFixture::start(3, "");
    let mut checks = Vec::new();
    for round in 0..sized(1, 50) {
        for death in [CrashPoint::Unsent, CrashPoint::Unanswered, CrashPoint::Committed] {
            checks.push(kill(&mut fixture, &format!("{death:?}-{round}"), death));
        }
        println!("{} nodes killed", checks.len());
    }
    for check in checks {
        check.join().unwrap();
    }
}

/// Kills the third node during a refresh. Returns a thread that checks how the first continues.
fn kill(fixture: &mut SsoFixture, name: &str, death: CrashPoint) -> JoinHandle<()> {
    let (issuer, grant) = connected(fixture, name, json!({ "life": 1 }));
    let ((arrive, arrived), times) = (sync_channel(1), Arc::new(Mutex::new(Vec::new())));
    let noted = Arc::clone(&times);
    issuer.state().habits = json!({});
    issuer.state().front = Some(Arc::new(move |_, own| {
        noted.lock().push(Instant::now());
        if noted.lock().len() > 1 || death == CrashPoint::Committed {
            return own();
        }
        if death == CrashPoint::Unanswered {
            own();
        }
        arrive.send(()).unwrap();
        sleep(Duration::from_secs(8));
        String::new()
    }));
    sleep(Duration::from_secs(1));
    let call = http::begin_call(&fixture.endpoint(2, &grant), word(&grant["token"]));
    match death {
        CrashPoint::Committed => assert_eq!(Message::read(&call).unwrap().body, RESULT),
        CrashPoint::Unanswered | CrashPoint::Unsent => {
            arrived.recv_timeout(Duration::from_secs(30)).unwrap();
        }
    }
    fixture.nodes[2].kill();
    let check = std::thread::spawn(move || {
        let answer = http::call(word(&grant["endpoint"]), word(&grant["token"]));
        let wanted = if death == CrashPoint::Unanswered { "signed out" } else { RESULT };
        assert!(answer.body.contains(wanted), "{death:?}: {answer:?}");
        match (death, times.lock().as_slice()) {
            (CrashPoint::Committed, [_]) => {}
            // A node waits at most 7 s for the issuer's response, so a retry must come later.
            (CrashPoint::Unanswered | CrashPoint::Unsent, [first, second]) => {
                assert!(*second - *first > Duration::from_secs(7));
            }
            (_, times) => panic!("{death:?}: the issuer was asked at {times:?}"),
        }
    });
    fixture.nodes[2].restart();
    check
}
