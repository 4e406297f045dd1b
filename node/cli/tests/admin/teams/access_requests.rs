//! Access on request, and roles in teams from the identity provider's groups.

use std::process::Output;

use serde_json::{Value, json};

use tollbook_kit::issuer::word;
use tollbook_kit::{assert_has, eventually, http, mock, text, tollbook};

use crate::injection::confirmation::MyAccess;
use crate::oauth::fixture::SsoFixture;
use crate::oauth::login::{login, run};

/// The team `red` has the server `red.bank`, and offers it to the group `staff`.
fn with_offer() -> SsoFixture {
    let fixture = SsoFixture::start(1, "");
    let bank = mock::serve(|_| mock::response(200, "", mock::RESULT));
    fixture.admin(&["team", "add", "red"]);
    fixture.admin(&["server", "add", "red.bank", "--url", &bank, "--team", "red"]);
    let policy = fixture.file(&json!({"version": "1", "default": "allow"}));
    fixture.admin(&["policy", "apply", "red.all", &policy, "--team", "red"]);
    let roles = json!([{"role": "approver", "team": "red", "groups": ["staff"]}]);
    fixture.apply(&json!({"roles": roles, "team_groups": {"red": ["staff"]}}));
    let request = json!({"max": "1h", "description": "Accounts"});
    let rule =
        json!({"server": "red.bank", "policy": "red.all", "groups": ["staff"], "request": request});
    fixture.admin(&["sso", "apply", &fixture.file(&json!({"grants": [rule]})), "--team", "red"]);
    fixture
}

fn request(duration: &str) -> Value {
    json!({"server": "red.bank", "policy": "red.all", "duration": duration, "reason": "ticket 7"})
}

/// Requests access as `ann`, and returns the request's ID.
fn submit(fixture: &SsoFixture, page: &mut MyAccess, duration: &str) -> String {
    let sent = page.send("POST", "requests", &request(duration));
    assert_eq!((sent.status(), &sent.json()[0]["status"]), (200, &json!("waiting")), "{sent:?}");
    let all = fixture.admin(&["approval", "list"]);
    word(&all[0]["id"]).to_owned()
}

#[test]
fn requested_access_begins_with_its_approval_and_ends_by_itself() {
    let fixture = with_offer();
    let shop = fixture.sign_in("ann", "shop");
    let mut page = MyAccess::sign_in(&fixture, "ann");
    assert_eq!(page.get("requests").json()[0]["description"], "Accounts");
    assert_has(&page.send("POST", "requests", &request("2h")).body, "at most `1h`");
    let id = submit(&fixture, &mut page, "8s");
    assert_eq!(fixture.authorize("ann", "red.bank")["error"], "access_denied");
    for user in ["ann", "bob"] {
        assert_has(&login(&fixture, user, "").1, "approver@red");
    }
    assert_eq!(run(&fixture, "ann", &format!("approval approve {id}")).0, 5);
    assert_has(&run(&fixture, "bob", &format!("approval show {id}")).1, "ticket 7");
    assert_eq!(run(&fixture, "bob", &format!("approval approve {id}")).0, 0);
    let bank = fixture.sign_in("ann", "red.bank");
    assert_eq!(fixture.call("red.bank", &bank).body, mock::RESULT);
    eventually(|| page.get("requests").json()[0]["until"].is_null().then_some(()));
    assert_eq!(fixture.call("red.bank", &bank).status(), 401);
    assert_eq!(fixture.call("shop", &shop).body, mock::RESULT);
    let report = fixture.recheck("export");
    assert_eq!(report["result"], "enforced", "{report}");
}

#[test]
fn reviews_and_the_report_have_the_reason_and_a_revocation_allows_a_new_request() {
    let fixture = with_offer();
    let mut page = MyAccess::sign_in(&fixture, "ann");
    let id = submit(&fixture, &mut page, "1h");
    login(&fixture, "bob", "");
    assert_eq!(run(&fixture, "bob", &format!("approval approve {id}")).0, 0);
    let bank = fixture.sign_in("ann", "red.bank");
    assert_has(&fixture.admin(&["access", "review"]).to_string(), "ticket 7");
    let dir = fixture.nodes[0].dir.to_str().unwrap();
    let report = || tollbook().args(["audit", "report", dir]).output().unwrap().stdout;
    eventually(|| text(&report()).contains("ticket 7").then_some(()));
    let grants = fixture.admin(&["grant", "list", "--team", "red"]);
    fixture.admin(&["grant", "revoke", word(&grants[0]["name"]), "--team", "red"]);
    assert_eq!(fixture.call("red.bank", &bank).status(), 401);
    submit(&fixture, &mut page, "1h");
}

#[test]
fn a_teams_sso_rules_give_only_its_servers_and_outlast_the_central_ones() {
    let fixture = with_offer();
    for (server, policy) in [("shop", "red.all"), ("red.bank", "all"), ("shop", "all")] {
        let rule = json!({"server": server, "policy": policy, "groups": ["staff"]});
        let file = fixture.file(&json!({"grants": [rule]}));
        let applied = fixture.nodes[0].run(&["sso", "apply", &file, "--team", "red"]);
        assert!(!applied.status.success(), "{server} {policy}");
    }
    let roles = json!({"grants": [], "roles": [{"role": "administrator", "groups": ["staff"]}]});
    let applied = fixture.nodes[0].run(&["sso", "apply", &fixture.file(&roles), "--team", "red"]);
    assert!(!applied.status.success());
    fixture.apply(&json!({}));
    let shown = fixture.admin(&["sso", "show", "--team", "red"]).to_string();
    assert!(shown.contains("red.bank") && !shown.contains("shop"), "{shown}");
}

/// Replaces red's SSO rules with rules for `red.bank`.
fn apply_team_rules(fixture: &SsoFixture, mut rules: Value) -> Output {
    for rule in rules.as_array_mut().unwrap() {
        rule["server"] = "red.bank".into();
    }
    let file = fixture.file(&json!({"grants": rules}));
    fixture.nodes[0].run(&["sso", "apply", &file, "--team", "red"])
}

fn add_closed_policy(fixture: &SsoFixture) {
    let policy = fixture.file(&json!({"version": "1", "default": "deny"}));
    fixture.admin(&["policy", "apply", "red.none", &policy, "--team", "red"]);
}

#[test]
fn a_team_ends_requested_access_and_the_standing_access_stays() {
    let fixture = with_offer();
    add_closed_policy(&fixture);
    let offer = |max| json!({"policy": "red.all", "groups": ["staff"], "request": {"max": max}});
    let offer = |max| apply_team_rules(&fixture, json!([{"policy": "red.none"}, offer(max)]));
    offer("1h");
    let id = submit(&fixture, &mut MyAccess::sign_in(&fixture, "ann"), "1h");
    login(&fixture, "bob", "");
    offer("10m");
    assert_has(&run(&fixture, "bob", &format!("approval approve {id}")).1, "at most `10m`");
    offer("1h");
    assert_eq!(run(&fixture, "bob", &format!("approval approve {id}")).0, 0);
    assert_eq!(fixture.call("red.bank", &fixture.sign_in("ann", "red.bank")).body, mock::RESULT);
    let grant = &fixture.admin(&["grant", "list", "--team", "red"])[0];
    assert!(grant["requested_until"].is_string(), "{grant}");
    let end = ["grant", "end-request", word(&grant["name"]), "--team", "red"];
    assert_eq!(fixture.admin(&end)["policy"], "red.none");
    assert_has(&fixture.call("red.bank", &fixture.sign_in("ann", "red.bank")).body, "DENIED");
    assert_has(&text(&fixture.nodes[0].run(&end).stderr), "no requested access");
    fixture.sign_in("cat", "shop");
    let sign_ins = fixture.admin(&["sso", "list", "--team", "red"]).to_string();
    assert!(sign_ins.contains("ann") && !sign_ins.contains("cat"), "{sign_ins}");
    assert_eq!(fixture.recheck("export")["result"], "enforced");
}

#[test]
fn a_teams_rules_end_no_token_that_opens_other_servers() {
    let fixture = with_offer();
    add_closed_policy(&fixture);
    let mut tokens = fixture.sign_in("ann", "");
    for (policy, expected) in [("red.all", "result"), ("red.none", "DENIED")] {
        assert!(apply_team_rules(&fixture, json!([{"policy": policy}])).status.success());
        assert_eq!(fixture.call("shop", &tokens).body, mock::RESULT);
        assert_ne!(fixture.call("red.bank", &tokens).status(), 200);
        tokens = fixture.refresh(&tokens);
        assert_has(&fixture.call("red.bank", &tokens).body, expected);
    }
}

#[test]
fn the_centre_limits_the_groups_to_which_a_team_gives_access() {
    let fixture = with_offer();
    let notes = || text(&fixture.nodes[0].run(&["doctor"]).stderr);
    apply_team_rules(&fixture, json!([{"policy": "red.all"}]));
    fixture.apply(&json!({}));
    assert_has(&notes(), "match no one: `red`");
    assert_eq!(fixture.authorize("ann", "red.bank")["error"], "access_denied");
    fixture.apply(&json!({"team_groups": {"red": ["*"]}}));
    let tokens = fixture.sign_in("ann", "red.bank");
    fixture.apply(&json!({"team_groups": {"red": ["treasury"]}}));
    assert!(!notes().contains("match no one"));
    assert_eq!(fixture.call("red.bank", &tokens).status(), 401);
    assert_eq!(fixture.authorize("ann", "red.bank")["error"], "access_denied");
    let refused = apply_team_rules(&fixture, json!([{"policy": "red.all", "groups": ["staff"]}]));
    assert_has(&text(&refused.stderr), "only to the groups [treasury]");
    let tina = fixture.admin(&["role", "add", "tina", "--role", "administrator@red"]);
    let grant = json!({"name": "red.g", "server": "red.bank", "policy": "red.all", "owner": "ann"});
    let url = format!("{}/api/v1/grants", fixture.nodes[0].address("admin"));
    let headers = http::mcp_headers(word(&tina["token"]));
    assert_eq!(http::send("POST", &url, &headers, &grant.to_string()).status(), 202);
    fixture.apply(&json!({"team_groups": {"red": ["staff"]}}));
    assert_eq!(fixture.call("red.bank", &fixture.sign_in("ann", "red.bank")).body, mock::RESULT);
}
