//! Access on request, and roles in teams from the identity provider's groups.

use serde_json::{Value, json};

use tollbook_kit::issuer::word;
use tollbook_kit::{assert_has, eventually, mock, text, tollbook};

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
    fixture.apply(&json!({"roles": [{"role": "approver", "team": "red", "groups": ["staff"]}]}));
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
