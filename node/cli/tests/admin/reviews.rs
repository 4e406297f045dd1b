//! Access reviews: the rows, decisions on them, and the auditor's report.

use std::fs;

use serde_json::{Value, json};

use tollbook_kit::assert_has;

use crate::oauth::fixture::SsoFixture;
use crate::tools::fixture::{ClusterFixture, tool};

/// The grants `s` of `ann`, `bot` without an owner, and `both` for two servers, which `ann` owns.
fn bank() -> ClusterFixture {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    fixture.server("t", &[json!([])]);
    fixture.agent("s", &json!({})).call("a", &json!({}));
    fixture.run("grant create bot --server s --policy s", 0);
    fixture.run("grant create both --server s --policy s --user ann", 0);
    let add = r#"{"server":"t","policy":"s"}"#;
    let added = fixture.api(0, &fixture.token(), "POST grants/both/servers", add);
    assert_has(&added.body, "both");
    fixture
}

fn named<'a>(rows: &'a Value, name: &str) -> &'a Value {
    let mut rows = rows.as_array().unwrap().iter();
    rows.find(|row| row["name"] == name).expect(name)
}

fn row_of(fixture: &ClusterFixture, name: &str) -> String {
    let rows = fixture.json("access review");
    named(&rows, name)["row"].as_str().unwrap().to_owned()
}

fn column(rows: &Value, name: &str) -> Value {
    let rows = rows.as_array().unwrap().iter();
    rows.map(|row| row[name].clone()).collect()
}

fn report(fixture: &ClusterFixture, flags: &str) -> String {
    let dir = fixture.nodes[0].dir.to_str().unwrap();
    let words = ["audit", "report", dir].into_iter();
    let output = fixture.nodes[0].run(&Vec::from_iter(words.chain(flags.split_whitespace())));
    tollbook_kit::text(&output.stdout)
}

#[test]
fn each_grant_server_and_role_has_a_row_with_its_last_use_and_flags() {
    let fixture = bank();
    fixture.user("rita", "reader");
    fixture.run("grant create gone --server s", 0);
    fixture.run("grant revoke gone", 0);
    let rows = fixture.json("access review");
    let names = json!(["reader", "bot", "both", "both/t", "s"]);
    assert_eq!(column(&rows, "name"), names);
    assert_eq!(column(&rows, "server"), json!([null, "s", "s", "t", "s"]));
    assert_eq!(column(&rows, "flags"), json!([[], ["ownerless"], [], [], []]));
    assert_eq!(named(&rows, "reader")["last_used"], "unknown");
    assert_eq!(named(&rows, "bot")["last_used"], "never");
    let used = named(&rows, "s");
    assert_eq!(used["last_used"], used["idle_since"]);
    let rows = fixture.json("access review --unused-for 0s");
    assert_eq!(named(&rows, "bot")["flags"], json!(["ownerless", "unused"]));
    assert_eq!(named(&rows, "reader")["flags"], json!([]));
    assert_has(&fixture.run("access review --unused-for soon", 2), "`soon`");
    fixture.run("grant create sum --server s --user =1+1", 0);
    assert_has(&fixture.run("access review --format csv", 0), r#","'=1+1","#);
}

#[test]
fn a_sheet_from_excel_is_recorded_revokes_and_reaches_the_report() {
    let fixture = bank();
    let (_, root) = fixture.user("root", "administrator");
    fixture.user("bob", "approver");
    fixture.user("cat", "approver");
    fixture.run("two-person everything", 0);
    assert_has(&report(&fixture, ""), "No access review is recorded");
    let csv = fixture.run("access review --format csv", 0);
    let edited = csv.lines().map(|line| {
        let line = line.replace('"', "").replace(',', ";");
        let decision = match line.split(';').nth(1).unwrap() {
            "s" => "Keep ;\"geprüft; \"\"ok\"\"\nINC-1\"",
            "bot" | "both" => "REVOKE;",
            _ => return line + "\r\n",
        };
        format!("{}{decision}\r\n", line.strip_suffix(';').unwrap())
    });
    let file = fixture.file("q4.csv", &format!("\u{feff}{}", String::from_iter(edited)));
    let said = fixture.run(&format!("access decide {file} --review Q4 {root}"), 0);
    assert_has(&said, "1 kept, 2 revoked, 0 not revoked, 0 refused");
    let rows = fixture.json("access review");
    let names = json!(["approver", "approver", "administrator", "both/t", "s"]);
    assert_eq!(column(&rows, "name"), names);
    assert_eq!(named(&rows, "s")["last_decision"]["reviewer"], "root");
    let mut records = fixture.records("admin");
    records.retain(|it| it["action"] == "review_decide" && it["fields"][0][2] == "keep");
    assert_eq!(column(&json!(records), "actor"), json!(["root"]));
    assert_eq!(records[0]["fields"][1][2], "geprüft; \"ok\" INC-1");
    let totals = "by root: 1 kept, 2 revoked, 4 undecided.";
    assert_has(&report(&fixture, ""), totals);
    assert_has(&report(&fixture, "--format html"), totals);
    let whole: Value = serde_json::from_str(&report(&fixture, "--format json")).unwrap();
    assert_eq!(whole["oversight"]["access_review"]["name"], "Q4");
    let earlier = report(&fixture, "--until 2020-01-01");
    assert_has(&earlier, "No access review is recorded");
}

#[test]
fn changed_access_own_access_and_missing_permissions_are_refused() {
    let fixture = bank();
    let (_, ann) = fixture.user("ann", "approver");
    let (_, ida) = fixture.user("ida", "auditor");
    let decide =
        |words: &str, exit| fixture.run(&format!("access decide --review Q {words}"), exit);
    let bot = row_of(&fixture, "bot");
    assert_has(&decide(&format!("--keep {bot}"), 5), "TB-ADMIN-REVIEWER");
    assert_has(&decide(&format!("--keep {bot} {ida}"), 5), "TB-ADMIN-ROLE");
    for own in ["s", "both/t", "approver"] {
        let words = format!("--keep {} {ann}", row_of(&fixture, own));
        assert_has(&decide(&words, 3), "your own access");
    }
    assert_has(&report(&fixture, ""), "No access review is recorded");
    fixture.run("grant rotate bot", 0);
    assert_has(&decide(&format!("--keep {bot} {ann}"), 0), "so far: 1 kept");
    fixture.apply("s", &json!({"a": {}}));
    let said = decide(&format!("--keep {bot} {ann}"), 3);
    assert_has(&said, "has changed or ended");
    assert_has(&said, "so far: 0 kept, 0 revoked, 0 not revoked, 6 undecided");
    let said = decide(&format!("--revoke {} {ann}", row_of(&fixture, "bot")), 3);
    assert_has(&said, "the access remains: only an administrator");
    let rows = fixture.json("access review");
    assert_eq!(named(&rows, "bot")["flags"][1], "not_revoked");
    assert_has(&report(&fixture, ""), "but still active: 1.");
}

#[test]
fn a_sheet_with_an_error_records_nothing() {
    let fixture = bank();
    let (_, root) = fixture.user("root", "administrator");
    let (bot, file) = (row_of(&fixture, "bot"), fixture.file("bad.csv", &""));
    let cases: [(&[u8], &str); 6] = [
        (b"x,yes,", "line 3: `yes` is not a decision"),
        (b",keep,", "line 3: the column `row` is empty"),
        (b"x,keep,a,b", "line 3: it has more cells"),
        (b"x,keep,\"a", "line 3: a quote is not closed"),
        (b"x,keep,gepr\xfcft", "line 3: the reason is not UTF-8"),
        (b"x,keep\nx,revoke", "line 4: line 3 has another decision"),
    ];
    for (line, error) in cases {
        let start = format!("row,decision,reason\n{bot},revoke,\n");
        fs::write(&file, [start.as_bytes(), line].concat()).unwrap();
        let said = fixture.run(&format!("access decide {file} --review Q {root}"), 2);
        assert_has(&said, error);
    }
    assert_eq!(row_of(&fixture, "bot"), bot);
}

#[test]
fn rows_and_decisions_span_several_pages() {
    let fixture = bank();
    let (_, root) = fixture.user("root", "administrator");
    let grants = (0..1100).map(|at| (format!("g{at}"), json!({"server": "s"})));
    let body = json!({"configuration": {"grants": Value::from_iter(grants)}}).to_string();
    fixture.api(0, &fixture.token(), "POST configuration/apply", &body);
    let rows = column(&fixture.json("access review"), "row");
    let lines = rows.as_array().unwrap().iter();
    let lines = String::from_iter(lines.map(|row| format!("{row},keep\n")));
    let file = fixture.file("all.csv", &format!("row,decision\n{lines}"));
    let said = fixture.run(&format!("access decide {file} --review Q {root}"), 3);
    assert_has(&said, "1104 kept, 0 revoked, 0 not revoked, 1 refused");
    assert_has(&said, "so far: 1104 kept, 0 revoked, 0 not revoked, 1 undecided");
}

#[test]
fn sso_rules_are_listed_before_any_user_signs_in() {
    let fixture = SsoFixture::start(1, "");
    let rows = fixture.admin(&["access", "review"]);
    assert_eq!(column(&rows, "owner"), json!(["group staff"]));
    let tokens = fixture.sign_in("ann", "shop");
    assert_has(&fixture.call("shop", &tokens).body, "result");
    let rows = fixture.admin(&["access", "review"]);
    assert_eq!(column(&rows, "kind"), json!(["sso_rule", "sso_grant"]));
    assert_eq!(column(&rows, "policy"), json!(["all", "all"]));
    let role = fixture.admin(&["role", "add", "root", "--role", "administrator"]);
    let token = fixture.home.path().join("token");
    fs::write(&token, role["token"].as_str().unwrap()).unwrap();
    let [rule, grant] = [0, 1].map(|at| rows[at]["row"].as_str().unwrap());
    let line = format!(
        "access decide --review Q --revoke {rule} --revoke {grant} --output json --token-file {}",
        token.display()
    );
    let output = fixture.nodes[0].run(&Vec::from_iter(line.split(' ')));
    let receipt: Value = serde_json::from_slice(&output.stdout).unwrap();
    let results = column(&receipt["results"], "result");
    assert_eq!(results, json!(["not_revoked", "revoked"]));
    assert!(!fixture.call("shop", &tokens).body.contains("result"));
}
