//! "Approve and remember", and users who confirm their agents' calls on My access.

use std::fs;
use std::sync::mpsc;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use tollbook_kit::browser::{Browser, query};
use tollbook_kit::http::{self, Message};
use tollbook_kit::issuer::{with, word};
use tollbook_kit::{assert_has, mock, text};

use crate::oauth::fixture::{SsoFixture, VERIFIER};

/// A browser with the My access page open.
pub(crate) struct MyAccess {
    browser: Browser,
    url: String,
    origin: String,
}

impl MyAccess {
    fn new(fixture: &SsoFixture, user: &str) -> Self {
        let origin = fixture.sso_urls[0].clone();
        Self { browser: fixture.browser(user), url: format!("{origin}/me/"), origin }
    }

    pub(crate) fn sign_in(fixture: &SsoFixture, user: &str) -> Self {
        let mut page = Self::new(fixture, user);
        let client = json!({"client_id": "my-access", "redirect_uri": page.url});
        let back = page.visit(&fixture.address("", &client));
        let session = json!({"code": back["code"], "verifier": VERIFIER});
        assert_eq!(page.send("POST", "session", &session).status(), 200, "{back}");
        page
    }

    pub(crate) fn send(&mut self, method: &str, path: &str, body: &Value) -> Message {
        let headers = format!("Origin: {}\r\nContent-Type: application/json\r\n", self.origin);
        self.browser.send_with(method, &format!("{}{path}", self.url), &headers, &body.to_string())
    }

    pub(crate) fn get(&mut self, path: &str) -> Message {
        self.browser.send("GET", &format!("{}{path}", self.url), "")
    }

    /// Follows redirects back to the page, and returns the page's query.
    fn visit(&mut self, url: &str) -> Value {
        query(self.browser.go(url, "/me/?").header("location"))
    }

    fn post(&mut self, request: &Value, choice: &str, code: &Value) -> Message {
        let body = json!({"call": request["call"], "choice": choice, "code": code});
        self.send("POST", &format!("confirmations/{}", word(&request["id"])), &body)
    }

    /// Presses a button, and returns the identity provider's URL.
    fn begin(&mut self, request: &Value, choice: &str) -> String {
        let begun = self.post(request, choice, &Value::Null);
        assert_eq!(begun.status(), 202, "{begun:?}");
        word(&begun.json()["authenticate_at"]).to_owned()
    }

    fn decide(&mut self, id: &str, choice: &str) -> Message {
        let request = self.get(&format!("confirmations/{id}")).json();
        let response = self.post(&request, choice, &Value::Null);
        if response.status() != 202 {
            return response;
        }
        let back = self.visit(word(&response.json()["authenticate_at"]));
        assert!(back["code"].is_string(), "{back}");
        self.post(&request, choice, &back["code"])
    }

    pub(crate) fn confirm(&mut self, id: &str, remember: bool) -> Message {
        self.decide(id, if remember { "remember" } else { "once" })
    }

    pub(super) fn reject(&mut self, id: &str) -> Message {
        self.decide(id, "reject")
    }
}

/// Nodes with SSO, and the agent of the user `ann`.
struct Agent {
    sso: SsoFixture,
    grant: Value,
}

impl Agent {
    fn start(nodes: usize) -> Self {
        let sso = SsoFixture::start(nodes, "");
        let asks = |set: &str, options: Value| {
            let conditions = json!([{"path": "args.to", "op": "not_known", "value": [set]}]);
            json!({"deny_if": [with(json!({"conditions": conditions, "ask": "1h"}), &options)]})
        };
        let policy = json!({"version": "1", "sets": {
            "contacts": {"kind": "email", "expires": "90d"},
            "sites": {"kind": "host", "expires": "30d", "max": 1},
            "partners": {"kind": "email", "shared": true},
        }, "tools": {
            "inbox": {"labels": ["untrusted"]},
            "clock": {},
            "send": asks("contacts", json!({"approvers": "owner"})),
            "invite": asks("contacts", json!({"approvers": "owner", "reauthenticate": false})),
            "pay": asks("contacts", json!({"approvers": 2})),
            "fetch": asks("sites", json!({})),
            "share": asks("partners", json!({})),
        }});
        sso.admin(&["policy", "apply", "mail", &sso.file(&policy)]);
        let result =
            r#"{"jsonrpc":"2.0","id":1,"result":{"content":[{"type":"text","text":"Done."}]}}"#;
        let url = mock::serve(move |_| mock::response(200, "", result));
        sso.admin(&["server", "add", "mail", "--url", &url]);
        let grant = create_grant(&sso, &["agent", "--user=ann"]);
        Self { sso, grant }
    }

    fn passes(&self, tool: &str, to: &str) -> bool {
        let params =
            format!(r#"{{"name":"{tool}","arguments":{},{}}}"#, json!({"to": to}), http::META);
        let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{params}}}"#);
        let headers = http::call_headers(word(&self.grant["token"]), tool);
        http::send("POST", word(&self.grant["endpoint"]), &headers, &body).body.contains("Done.")
    }

    /// Makes a call that asks, and returns its request.
    fn ask(&self, tool: &str, to: &str) -> Value {
        assert!(!self.passes(tool, to));
        self.sso.admin(&["approval", "list"]).as_array().unwrap().last().unwrap().clone()
    }

    /// Runs `tollbook approval` as an approver, and returns all of its output.
    fn approval(&self, user: &str, command: &[&str], request: &Value) -> String {
        let file = self.sso.home.path().join(user);
        if !file.exists() {
            let role = self.sso.admin(&["role", "add", user, "--role=approver"]);
            fs::write(&file, word(&role["token"])).unwrap();
        }
        let rest = [word(&request["id"]), "--token-file", file.to_str().unwrap()];
        let output = self.sso.nodes[0].run(&[&["approval"], command, &rest].concat());
        text(&output.stdout) + &text(&output.stderr)
    }
}

fn create_grant(sso: &SsoFixture, more: &[&str]) -> Value {
    sso.admin(&[&["grant", "create", "--server=mail", "--policy=mail"], more].concat())
}

const REMEMBER: &[&str] = &["approve", "--remember"];

#[test]
fn an_approver_is_told_what_is_remembered_and_what_cannot_be() {
    let agent = Agent::start(1);
    let request = agent.ask("fetch", "https://Docs.example.com/a");
    assert_has(
        &agent.approval("ben", &["show"], &request),
        r#""docs.example.com" (every URL on this host, in the set `sites` for 30d)"#,
    );
    assert_has(&agent.approval("ben", REMEMBER, &request), "values remembered");
    assert!(agent.passes("fetch", "docs.example.com/b"));
    for (tool, to, shown, warning) in [
        ("fetch", "example.org", "that set is full", "the set is full"),
        ("send", "b\u{43e}b@x.org ", r#""b<U+043E>b@x.org ""#, "malformed"),
        ("share", "bob@x.org", "nothing (", "shared sets"),
    ] {
        let request = agent.ask(tool, to);
        assert_has(&agent.approval("ben", &["show"], &request), shown);
        assert_has(&agent.approval("ben", REMEMBER, &request), warning);
        assert_eq!([(); 2].map(|()| agent.passes(tool, to)), [true, false], "{to}");
    }
}

#[test]
fn a_value_is_remembered_only_if_all_approvers_choose_so() {
    let agent = Agent::start(1);
    let request = agent.ask("pay", "bob@x.org");
    agent.approval("ben", &["approve"], &request);
    assert_has(&agent.approval("cat", REMEMBER, &request), "an earlier approver");
    assert!(agent.passes("pay", "bob@x.org"));
    let request = agent.ask("pay", "bob@x.org");
    assert_has(&agent.approval("ben", REMEMBER, &request), "remaining approvers");
    assert!(!agent.passes("send", "bob@x.org"));
    agent.approval("cat", REMEMBER, &request);
    assert!(agent.passes("invite", "bob@x.org"));
}

#[test]
fn the_owner_confirms_remembers_removes_and_rejects_across_three_nodes() {
    const TO: &str = "a-new-contact@x.org";
    let agent = Agent::start(3);
    let mut page = MyAccess::sign_in(&agent.sso, "ann");
    agent.sso.provider.state().habits["wants"] =
        json!({"max_age": "0", "prompt": "login", "scope": "openid email"});
    for remember in [false, true] {
        let request = agent.ask("send", TO);
        assert_eq!(page.get("confirmations").json(), json!([request]));
        assert_eq!(page.confirm(word(&request["id"]), remember).json()["status"], "approved");
        assert_eq!([(); 2].map(|()| agent.passes("send", TO)), [true, remember]);
    }
    let known = page.get("sets").json()[0]["values"][0].clone();
    assert_eq!(known["value"], TO);
    let path = format!("sets/contacts/values/{}", word(&known["id"]));
    assert_eq!(page.send("DELETE", &path, &Value::Null).status(), 204);
    let request = agent.ask("send", TO);
    assert_eq!(page.reject(word(&request["id"])).json()["status"], "refused");
    assert!(!agent.passes("send", TO));
    let records = agent.sso.records("owner_confirm");
    assert_eq!((records.len(), &records[0]["actor"]), (2, &json!("ann")));
    assert_has(&records[0].to_string(), "fresh");
    agent.sso.provider.state().secrets.push(TO.to_owned());
    agent.sso.finish(&[]);
}

#[test]
fn a_stale_or_foreign_authentication_gives_no_code() {
    let agent = Agent::start(1);
    let mut page = MyAccess::sign_in(&agent.sso, "ann");
    let request = agent.ask("send", "eve@x.org");
    let earlier = UNIX_EPOCH.elapsed().unwrap().as_secs() - 1;
    for (habits, error) in [
        (json!({"claims": {"auth_time": null}}), "no `auth_time`; ask an approver"),
        (json!({"claims": {"auth_time": earlier}}), "ignored `max_age=0`"),
        (json!({"claims": {"auth_time": earlier * 1000}}), "in the future"),
        (json!({"claims": {"sub": "id-of-eve"}}), "another account"),
        (json!({"wants": {"prompt": "consent"}}), r#""reauthenticate": false"#),
    ] {
        agent.sso.provider.state().habits = habits;
        let url = page.begin(&request, "once");
        let back = page.visit(&url);
        assert_has(word(&back["error_description"]), error);
        assert!(back["code"].is_null());
    }
    assert!(!agent.passes("send", "eve@x.org"));
    let request = agent.ask("invite", "bob@x.org");
    assert_eq!(page.post(&request, "once", &Value::Null).status(), 200);
    assert!(agent.passes("invite", "bob@x.org"));
}

#[test]
fn one_authentication_serves_one_call_choice_and_browser() {
    let agent = Agent::start(1);
    let [mut page, mut other] = ["ann"; 2].map(|user| MyAccess::sign_in(&agent.sso, user));
    let [wanted, unwanted] = ["bob@x.org", "eve@x.org"].map(|to| agent.ask("send", to));
    let held_open = page.begin(&unwanted, "once").replace("max_age=0", "max_age=600");
    let url = page.begin(&wanted, "once");
    assert_has(&other.browser.go(&url, "/me/?").body, "another browser");
    let code = page.visit(&url)["code"].clone();
    assert_has(word(&page.visit(&held_open)["error_description"]), "already used");
    let other_call = with(unwanted.clone(), &json!({"call": wanted["call"]}));
    assert_eq!(page.post(&other_call, "once", &code).status(), 404);
    for refused in [
        page.post(&unwanted, "once", &code),
        page.post(&wanted, "remember", &code),
        other.post(&wanted, "once", &code),
    ] {
        assert_has(&refused.body, "needs fresh authentication");
    }
    assert_eq!(page.post(&wanted, "once", &code).status(), 200);
    assert_has(&page.post(&wanted, "once", &code).body, "needs fresh authentication");
    assert!(agent.passes("send", "bob@x.org") && !agent.passes("send", "eve@x.org"));
}

#[test]
fn one_authentication_confirms_exactly_the_selected_calls() {
    let agent = Agent::start(1);
    let mut page = MyAccess::sign_in(&agent.sso, "ann");
    let wanted = ["a@x.org", "b@x.org", "c@x.org"];
    let selected = |request: Value| json!({"id": request["id"], "call": request["call"]});
    let mut calls = Vec::from(wanted.map(|to| selected(agent.ask("send", to))));
    let shown = page.get(&format!("confirmations/{}", word(&calls[0]["id"]))).json();
    assert_eq!(shown["tested_paths"], json!(["args.to"]));
    let begun = page.send("POST", "confirmations", &json!({"calls": calls, "choice": "once"}));
    let code = page.visit(word(&begun.json()["authenticate_at"]))["code"].clone();
    let mut decide = |calls: &[Value]| {
        page.send("POST", "confirmations", &json!({"calls": calls, "choice": "once", "code": code}))
    };

    calls.push(selected(agent.ask("send", "eve@x.org")));
    assert_has(&decide(&calls).body, "needs fresh authentication");
    agent.approval("ben", &["reject", "--reason=No."], &calls[2]);
    let result = decide(&calls[..3]).json();
    assert_eq!(result["decided"].as_array().unwrap().len(), 2, "{result}");
    assert_eq!(result["failed"][0][0], calls[2]["id"]);
    assert_has(&decide(&calls[..3]).body, "needs fresh authentication");
    assert_eq!(wanted.map(|to| agent.passes("send", to)), [true, true, false]);
    assert!(!agent.passes("send", "eve@x.org"));
}

#[test]
fn only_named_approvers_count_and_only_while_they_are_members() {
    let agent = Agent::start(1);
    let sso = &agent.sso;
    let is_in = |user: &str, group: &str| {
        sso.provider.state().habits = json!({"claims": {"groups": ["staff", group]}});
        sso.sign_in(user, "shop");
    };
    let named = json!({"groups": ["treasury"], "users": ["cfo"]});
    let rule = json!({"ask": "1h", "approvers": 2, "approved_by": named});
    let policy = json!({"version": "1", "tools": {"pay": {"deny_if": [rule]}}});
    let applied = sso.nodes[0].run(&["policy", "apply", "mail", &sso.file(&policy)]);
    assert_has(&text(&applied.stderr), "the group `treasury` is unknown");
    for (user, group) in [("ann", "treasury"), ("ben", "treasury"), ("sam", "sales")] {
        is_in(user, group);
    }

    let request = agent.ask("pay", "bob@x.org");
    let approve = |user: &str| agent.approval(user, &["approve"], &request);
    assert_has(&approve("ann"), "your own calls");
    for outsider in ["sam", "never-signed-in"] {
        assert_has(&approve(outsider), "names other approvers");
    }
    assert_has(&approve("ben"), "2 of group treasury, cfo; has 1");
    approve("cfo");
    is_in("ben", "sales");
    assert!(!agent.passes("pay", "bob@x.org"));
    is_in("ben", "treasury");
    assert!(agent.passes("pay", "bob@x.org"));
    assert_has(&sso.records("approver_group")[0].to_string(), "treasury");
    assert_eq!(sso.recheck("all")["calls"]["confirmed"], 1);
}

#[test]
fn only_the_owners_sso_session_on_this_site_confirms_or_sees_values() {
    let agent = Agent::start(1);
    let sso = &agent.sso;
    agent.approval("ben", REMEMBER, &agent.ask("send", "bob@x.org"));
    let request = agent.ask("invite", "eve@x.org");
    let path = format!("confirmations/{}", word(&request["id"]));
    let (mut owner, mut by_link) = (MyAccess::sign_in(sso, "ann"), MyAccess::new(sso, "ann"));
    let known =
        format!("sets/contacts/values/{}", word(&owner.get("sets").json()[0]["values"][0]["id"]));
    let link = create_grant(sso, &["second", "--user=ann", "--collect"]);
    let code = word(&link["link"]).split_once("#code=").unwrap().1;
    assert_eq!(by_link.send("POST", "session", &json!({"code": code})).status(), 200);
    create_grant(sso, &["third", "--user=sam"]);
    for (mut page, status) in [(by_link, 401), (MyAccess::sign_in(sso, "sam"), 404)] {
        assert_eq!(
            [page.get("confirmations").json(), page.get("sets").json()],
            [json!([]), json!([])]
        );
        assert_eq!(page.get(&path).status(), status);
        assert_eq!(page.get(&format!("{path}/sources")).status(), status);
        assert_eq!(page.post(&request, "once", &Value::Null).status(), status);
        page.send("DELETE", &known, &Value::Null);
        assert!(agent.passes("invite", "bob@x.org"));
    }
    let (url, body) =
        (owner.url.clone() + &path, json!({"call": request["call"], "choice": "once"}).to_string());
    let headers =
        format!("{}Origin: {}\r\n", http::mcp_headers(word(&agent.grant["token"])), owner.origin);
    assert_eq!(http::send("POST", &url, &headers, &body).status(), 401);
    for origin in ["", "Origin: null\r\n", "Origin: https://other.example\r\n"] {
        assert_eq!(owner.browser.send_with("POST", &url, origin, &body).status(), 403);
    }
    assert_has(owner.get("").header("content-security-policy"), "frame-ancestors 'none'");
    assert_has(&agent.approval("ann", REMEMBER, &request), "your own calls");
    let for_approvers = agent.ask("share", "eve@x.org");
    assert_eq!(owner.post(&for_approvers, "once", &Value::Null).status(), 404);
    assert!(!agent.passes("invite", "eve@x.org"));
}

#[test]
fn the_page_names_the_users_own_sources_and_says_if_the_search_ended_early() {
    let mut agent = Agent::start(1);
    let mut page = MyAccess::sign_in(&agent.sso, "ann");
    let mut sources = |request: Value| {
        page.get(&format!("confirmations/{}/sources", word(&request["id"]))).json()
    };
    let own =
        std::mem::replace(&mut agent.grant, create_grant(&agent.sso, &["other", "--user=sam"]));
    assert!(agent.passes("inbox", ""));
    agent.grant = own;
    assert_eq!(sources(agent.ask("send", "a@x.org")), json!({"sources": [], "is_complete": true}));
    assert!(["inbox", "clock", "inbox"].iter().all(|tool| agent.passes(tool, "")));
    let found = sources(agent.ask("send", "b@x.org"));
    let time = &found["sources"][0]["last_read"];
    let inbox =
        json!({"server": "mail", "tool": "inbox", "labels": ["untrusted"], "last_read": time});
    assert_eq!(found, json!({"sources": [inbox], "is_complete": true}));
    assert!((0..1000).all(|_| agent.passes("clock", "")));
    assert_eq!(sources(agent.ask("send", "c@x.org")), json!({"sources": [], "is_complete": false}));
}

#[test]
fn a_notification_has_the_link_only_if_the_owner_can_confirm_and_no_value() {
    let agent = Agent::start(1);
    MyAccess::sign_in(&agent.sso, "ann");
    let (sender, received) = mpsc::channel();
    let url = mock::serve(move |request| {
        drop(sender.send(request.body.clone()));
        mock::response(200, "", "")
    });
    let kinds = [
        ("webhook", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", &["--url", &url][..]),
        ("slack", &url, &[]),
        ("teams", &url, &[]),
    ];
    for (kind, secret, more) in kinds {
        agent.sso.nodes[0].run_with(&["credential", "set", kind, "--from=env:VALUE"], secret);
        let add = ["destination", "add", kind, "--type", kind, "--credential", kind];
        agent.sso.admin(&[&add[..], more, &["--event=approval.pending"]].concat());
    }
    for (tool, has_link) in [("send", true), ("share", false)] {
        let request = agent.ask(tool, "eve@x.org");
        let link = format!("{}/me/#/confirm/{}", agent.sso.sso_urls[0], word(&request["id"]));
        for _ in kinds {
            let body = received.recv_timeout(Duration::from_secs(60)).unwrap();
            assert_eq!((body.contains(&link), body.contains("eve@")), (has_link, false), "{body}");
        }
    }
}
