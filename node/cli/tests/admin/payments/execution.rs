//! The gateway, searches, counts and reports agree on whether a payment ran.

use serde_json::json;

use tollbook_kit::{assert_has, eventually, mock};

use super::{marking_agent, pay, recheck, tools};
use crate::tools::fixture::{ClusterFixture, content, result, whole};

#[test]
fn only_a_payment_that_is_shown_as_not_run_can_be_repeated() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &tools());
    let sessionless = marking_agent(&fixture);
    let agent = sessionless.in_session();
    let paid = whole(&result(&content("paid")));
    let cases = [
        (&agent, paid.clone(), "ran"),
        (&agent, mock::response(401, "", ""), "did_not_run"),
        (&agent, mock::response(404, "", ""), "did_not_run"),
        (&sessionless, mock::response(404, "", ""), "may_have_run"),
        (&agent, mock::response(403, "", ""), "may_have_run"),
        (&agent, mock::response(502, "", ""), "may_have_run"),
        (&agent, String::new(), "may_have_run"),
    ];
    for (amount, (agent, response, execution)) in (1..).zip(cases) {
        server.lock().answer = response;
        let told = pay(agent, &json!(amount));
        assert_eq!(told.contains("may have run"), execution == "may_have_run", "{told}");
        let outcome = fixture.last("outcome");
        let call = outcome["call"].as_str().unwrap();
        let sentence = format!("the call {}", execution.replace('_', " "));
        assert_has(&fixture.run(&format!("audit show {call}"), 0), &sentence);
        assert_has(&fixture.run(&format!("audit calls --execution {execution}"), 0), call);
        server.lock().answer.clone_from(&paid);
        let is_repeated = !pay(agent, &json!(amount)).contains("[APPROVAL NEEDED]");
        assert_eq!(is_repeated, execution == "did_not_run", "{outcome}");
    }

    let listed = fixture.run("audit calls --execution may_have_run --format csv", 0);
    assert_eq!(listed.lines().skip(1).count(), 4, "{listed}");
    assert_eq!(listed.matches("may_have_run").count(), 4, "{listed}");
    eventually(|| {
        let counts = fixture.api(0, &fixture.token(), "GET counts?execution=may_have_run", "");
        (counts.json()["total"] == 4).then_some(())
    });
    let backup = fixture.home.path().join("backup");
    assert_has(&recheck(&fixture.nodes[0], &backup), "9 confirmed");
    let report =
        fixture.run(&format!("audit report {} --trust-included --no-recheck", backup.display()), 0);
    assert_has(&report, "may_have_run: 4");
    assert_eq!(report.matches("; did not run;").count(), 2, "{report}");
    let only = format!(
        "audit report {} --trust-included --no-recheck --execution did_not_run",
        backup.display()
    );
    assert_has(&fixture.run(&only, 0), "only the calls that did not run are listed");
    let rows = fixture.run(&format!("{only} --format csv"), 0);
    assert_eq!(rows.matches("did_not_run").count(), 2, "{rows}");
    assert!(!rows.contains("may_have_run") && !rows.contains("\"ran\""), "{rows}");
}
