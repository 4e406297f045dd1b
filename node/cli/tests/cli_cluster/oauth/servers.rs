//! Upstream OAuth: the gateway signs in to servers, renews its tokens, and calls on a user's
//! behalf.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::company::{Company, LOOPBACK};
use super::issuer::{Issuer, word};
use crate::node::text;
use crate::web::{self, RESULT};

/// Adds a server and connects it with OAuth. Returns its issuer and a grant for it.
pub(super) fn connected(company: &Company, name: &str, habits: Value) -> (Issuer, Value) {
    let issuer = Issuer::start(habits);
    let grant = company.add(name, &issuer.server, &[]);
    let output = company.connect(name, &[LOOPBACK]);
    assert!(output.status.success(), "{output:?}");
    (issuer, grant)
}

/// Asserts that `tollbook status` reports an outage of `server` with this cause.
fn assert_outage(company: &Company, server: &str, cause: &str) {
    let status = text(&company.nodes[0].run_with(&["status"], "").stdout);
    let start = format!("error[upstream]: calls to server `{server}` fail");
    assert!(
        status
            .lines()
            .any(|line| line.starts_with(&start) && line.contains(cause)),
        "{status}"
    );
}

#[test]
fn each_known_provider_is_connected_renewed_and_signed_out_of() {
    let company = Company::start(1, "");
    let all: Value = include_str!("providers.json").parse().unwrap();
    let mut issuers = Vec::new();
    for (name, habits) in all.as_object().unwrap() {
        let issuer = Issuer::start(habits.clone());
        let grant = company.add(name, &issuer.server, &[]);
        let flags = word(&habits["flags"]).replace("URL", &issuer.url);
        let flags: Vec<&str> = flags.split_whitespace().chain([LOOPBACK]).collect();
        assert_eq!(
            company.connect(name, &[LOOPBACK]).status.success(),
            flags.len() == 1,
            "{name}"
        );
        let output = company.connect(name, &flags);
        assert!(
            text(&output.stdout).contains("connected at"),
            "{name}: {output:?}"
        );
        issuer.books().access.clear();
        assert_eq!(company.call_by(&grant).body, RESULT, "{name}");
        assert_eq!(
            company.records("outcome").pop().unwrap()["credentials"],
            json!([["oauth:server", 2]])
        );

        // The gateway remembers its client credentials for this issuer.
        let again: Vec<&str> = flags
            .into_iter()
            .filter(|flag| !flag.starts_with("--client-"))
            .collect();
        assert!(company.connect(name, &again).status.success(), "{name}");
        issuer.books().access.clear();
        issuer.books().refresh.clear();
        for _ in 0..3 {
            // `Refusal::NoToken`.
            let refused = company.call_by(&grant);
            assert!(
                refused.status() == 503 && refused.body.contains("connect-oauth"),
                "{name}: {refused:?}"
            );
        }
        assert_eq!(
            company.admin(&["server", "show", name])["oauth"]["status"],
            "signed_out"
        );
        assert_outage(&company, name, "the gateway is signed out");
        assert_eq!(issuer.renewals(), 2, "{name}");
        assert_eq!(issuer.books().ran, ["admin"]);
        issuers.push(issuer);
    }
    assert!(
        company.nodes[0]
            .log()
            .contains("signed out; run `tollbook server connect-oauth`")
    );
    assert_eq!(
        company
            .admin(&["credential", "list"])
            .as_array()
            .unwrap()
            .len(),
        1
    );
    company.finish(&issuers);
}

#[test]
fn neither_a_failing_issuer_nor_a_refusing_server_causes_a_renewal_for_each_call() {
    let company = Company::start(1, "");
    let (issuer, grant) = connected(&company, "refusing", json!({ "server_refuses_all": true }));
    for _ in 0..5 {
        assert_eq!(company.call_by(&grant).status(), 502);
    }
    assert_eq!(issuer.renewals(), 1);

    let (issuer, grant) = connected(&company, "failing", json!({ "life": 1 }));
    let (tries, intents) = (
        Arc::new(AtomicUsize::new(0)),
        company.records("intent").len(),
    );
    let counted = Arc::clone(&tries);
    issuer.books().habits = json!({});
    issuer.books().front = Some(Arc::new(move |_, own| {
        match counted.fetch_add(1, Ordering::Relaxed) {
            0 | 1 => web::response(500, "", ""),
            _ => own(),
        }
    }));
    sleep(Duration::from_secs(1));
    let began = Instant::now();
    while company.call_by(&grant).status() == 503 {
        assert!(began.elapsed() < Duration::from_secs(60));
        sleep(Duration::from_millis(50));
    }
    // The retries come after one second and after two more. The rejected calls used no quota.
    assert!(began.elapsed() >= Duration::from_secs(3));
    assert_eq!(
        (
            tries.load(Ordering::Relaxed),
            company.records("intent").len()
        ),
        (3, intents + 1)
    );
}

#[test]
fn tokens_follow_no_server_that_moves_and_are_deleted_whatever_the_issuer_says() {
    let company = Company::start(1, "");
    let (issuer, grant) = connected(&company, "s", json!({}));
    company.admin(&[
        "server",
        "set",
        "s",
        "--url",
        &format!("{}2", issuer.server),
    ]);
    assert!(company.call_by(&grant).body.contains("URL has changed"));
    assert_eq!(
        company.admin(&["server", "disconnect-oauth", "s"]),
        json!({ "deleted": 1, "not_revoked": {} })
    );
    assert!(issuer.books().refresh.is_empty());

    let (down, grant) = connected(&company, "down", json!({}));
    down.books().front = Some(Arc::new(|_, _| String::new()));
    let ended = company.nodes[0].run_with(&["server", "disconnect-oauth", "down"], "");
    assert!(
        ended.status.success() && text(&ended.stderr).contains("deleted but could not be revoked"),
        "{ended:?}"
    );
    assert_eq!(company.call_by(&grant).status(), 502);
    company.finish(&[issuer, down]);
}

#[test]
fn with_each_owner_a_server_sees_only_the_account_of_who_calls() {
    let (company, issuer) = (Company::start(3, ""), Issuer::start(json!({})));
    let of_sam = company.add("s", &issuer.server, &[]);
    let rule = json!({ "server": "s", "policy": "all", "owners": ["ann", "bob"] });
    company.apply(&json!({ "grants": [rule] }));
    company.admin(&["server", "connect-oauth", "s", "--each-owner", LOOPBACK]);
    let [ann, bob, again] = ["ann", "bob", "ann"].map(|person| company.sign_in(person, "s"));
    assert_eq!(issuer.books().asked.len(), 2);
    let address = format!("{}/connect/s", company.people[0]);
    let refused = company.call_by(&of_sam);
    assert!(
        refused.status() == 503 && refused.body.contains(&address),
        "{refused:?}"
    );
    assert_eq!(
        ["eve", "sam"].map(|person| company.browser(person).go(&address, "no end").status()),
        [403, 200]
    );
    // Connecting the same client again signs no user out.
    company.admin(&["server", "connect-oauth", "s", "--each-owner", LOOPBACK]);
    for tokens in [&bob, &ann, &again] {
        company.call("s", tokens);
    }
    company.call_by(&of_sam);
    assert_eq!(issuer.books().ran, ["bob", "ann", "ann", "sam"]);
    assert_eq!(
        company.admin(&["owner", "show", "bob"])["account"]["connected"],
        json!(["s"])
    );
    company.admin(&["owner", "remove", "bob"]);
    assert_eq!(issuer.books().refresh.len(), 2);
    assert_eq!(
        company.admin(&["server", "disconnect-oauth", "s"])["deleted"],
        2
    );
    company.finish(&[issuer]);
}

#[test]
fn both_forms_of_exchange_give_a_server_the_token_of_who_calls() {
    for (form, audience) in [("rfc8693", "api://s"), ("entra", "api://s/.default")] {
        let company = Company::start(1, "");
        let of_sam = company.add(
            "s",
            &company.provider.server,
            &["--header=Authorization: Bearer {exchange:api://s}"],
        );
        let rule = json!({ "server": "s", "policy": "all" });
        company.apply(&json!({ "provider": { "exchange": form }, "grants": [rule] }));
        let [ann, bob] = ["ann", "bob"].map(|person| company.sign_in(person, "s"));
        for tokens in [&ann, &bob, &ann] {
            assert_eq!(company.call("s", tokens).body, RESULT);
        }
        let address = company.at("/connect/s");
        assert!(company.call_by(&of_sam).body.contains(&address));
        company.browser("sam").go(&address, "no end");
        company.call_by(&of_sam);
        assert_eq!(
            company.provider.books().ran,
            ["ann", "bob", "ann", "sam"].map(|person| format!("{person} for {audience}"))
        );
        // One code and one exchange for each user.
        assert_eq!(company.provider.books().asked.len(), 6);
        company.finish(&[]);
    }
}
