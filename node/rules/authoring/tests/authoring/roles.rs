//! The roles of arguments: their guesses, their corrections, and what each fact lets pass.

use serde_json::{Map, Value, json};

use tollbook_authoring::classify::ToolClass::{Destroy, Execute, Money, Secret, Send};
use tollbook_authoring::facts::OperatorFacts;
use tollbook_authoring::recommend::{Recommendation, recommend_with};
use tollbook_authoring::roles::role_names;
use tollbook_policy::check;

use crate::counters::Counters;
use crate::exceptions::{assert_decisions, tool};
use crate::{decision, described, servers};

fn facts(stated: &Value) -> OperatorFacts {
    OperatorFacts::parse(&stated.to_string()).unwrap().checked().unwrap()
}

fn tools() -> Vec<Value> {
    let destructive = |mut tool: Value| {
        tool["annotations"] = json!({"destructiveHint": true});
        tool
    };
    vec![
        tool("buy_metal", "Buys metal.", "amount# price#"),
        tool("create_payout", "Pays out.", "amount currency"),
        tool("create_refund", "Refunds a charge.", "charge amount#?"),
        tool("pay_invoice", "Pays an invoice.", "total# note"),
        tool("upload_file", "Uploads a file to the page.", "selector file_path"),
        tool("open_merge_request", "Opens a merge request.", "project_id title"),
        tool("run_sql", "Runs SQL.", "sql"),
        tool("delete_file", "Deletes a file.", "path"),
        tool("delete_drive_file", "Deletes a file.", "file_id path?"),
        destructive(tool("save_drawing", "Writes it to the disk.", "file_path")),
        destructive(tool("import_database", "Replaces the database.", "file_path")),
    ]
}

fn generated(stated: &Value) -> Recommendation {
    let (tools, facts) = (described(&tools()), facts(stated));
    facts.fit(&tools).unwrap();
    recommend_with(&tools, Some("shop"), false, &facts).unwrap()
}

#[test]
fn a_doubtful_guess_asks() {
    let found =
        generated(&json!({"work_folders": ["/work"], "max_amount": 100, "daily_budget": 500}));
    assert_decisions(
        &found,
        r#"
        ask,ask buy_metal {"amount":40,"price":2500}
        allow,ask create_payout {"amount":"99.50","currency":"eur"}
        ask,ask create_payout {"amount":"100.01","currency":"EUR"}
        ask,ask create_payout {"amount":"1,000","currency":"EUR"}
        ask,ask create_payout {"amount":"50","currency":"BTC"}
        allow,ask create_refund {"charge":"a","amount":40}
        ask,ask create_refund {"charge":"a"}
        ask,ask pay_invoice {"total":1,"note":""}
        ask,ask upload_file {"selector":"a","file_path":"/work/a"}
        allow,ask open_merge_request {"project_id":"a/b","title":"a"}
        ask,ask run_sql {"sql":"SELECT 1"}
        allow,allow save_drawing {"file_path":"/work/a"}
        ask,ask save_drawing {"file_path":"a"}
        ask,ask import_database {"file_path":"/work/a"}
        ask,ask delete_drive_file {"file_id":"7","path":"/work/a"}
        "#,
    );
    let roles =
        |name| role_names(&found.tools.iter().find(|it| it.tool.name == name).unwrap().roles);
    let shown = ["create_payout", "upload_file", "run_sql", "buy_metal"].map(roles);
    assert_eq!(shown, ["money:amount,currency:currency", "uploaded:file_path", "sql:sql", ""]);
}

#[test]
fn facts_replace_guesses() {
    let found = generated(&json!({
        "work_folders": ["/srv/app/out"], "base_folder": "/srv/app",
        "max_amount": 100, "daily_budget": 500, "currency": "eur",
        "roles": {
            "pay_invoice": {"money": ["total"]}, "create_refund": {"money": []},
            "run_sql": {"mysql": ["sql"]}, "save_drawing": {"uploaded": ["file_path"]},
        },
    }));
    assert_decisions(
        &found,
        r#"
        allow,ask pay_invoice {"total":100,"note":""}
        ask,ask pay_invoice {"total":101,"note":""}
        ask,ask create_refund {"charge":"a","amount":40}
        ask,ask create_payout {"amount":"5","currency":"USD"}
        allow,allow run_sql {"sql":"SELECT NOW() - INTERVAL 1 DAY"}
        ask,ask save_drawing {"file_path":"/srv/app/out/a"}
        allow,allow delete_file {"path":"out/a"}
        ask,ask delete_file {"path":"src/a"}
        ask,ask delete_file {"path":"out/../src/a"}
        "#,
    );
    assert_eq!(OperatorFacts::kept_in(&found.policy, "shop"), Some(found.facts));
}

#[test]
fn a_role_that_fits_no_argument_is_an_error() {
    for (roles, wanted) in [
        (json!({"pay": {"money": ["total"]}}), "no such tool"),
        (json!({"pay_invoice": {"money": ["sum"]}}), "no argument `sum`; it has: "),
        (json!({"pay_invoice": {"written": ["total"]}}), "needs a string"),
        (json!({"pay_invoice": {"money": ["total", "note"]}}), "only one argument"),
        (json!({"run_sql": {"shell": ["sql"], "mysql": ["sql"]}}), "only one of"),
    ] {
        let error = facts(&json!({"roles": roles})).fit(&described(&tools())).unwrap_err();
        assert!(error.to_string().contains(wanted), "{error}");
    }
}

#[test]
fn a_wide_fact_gets_a_warning() {
    let count = |domains: &[&str], folders: &[&str]| {
        generated(&json!({"domains": domains, "work_folders": folders})).warnings.len()
    };
    assert_eq!(count(&["gmail.com", "co.uk"], &["/etc", "/usr/bin", "/home/ann"]), 5);
    assert_eq!(count(&["example.co.uk"], &["/srv/work", "/home/ann/out", "/usr/src/app"]), 0);
}

#[test]
fn another_database_does_not_get_the_entry_of_sqlite() {
    let entry_of = |database: &str| {
        let names = ["read_query", "write_query", "list_tables", "describe_table"];
        let tools = names.map(|name| tool(name, &format!("Runs SQL on {database}."), "query"));
        let found = recommend_with(&described(&tools), None, false, &OperatorFacts::default());
        found.unwrap().library.map(|entry| entry.name)
    };
    assert_eq!(["SQLite", "MySQL", "Snowflake"].map(entry_of), [Some("sqlite".into()), None, None]);
}

/// A call with the tool's required arguments, or all of them, in which every text is this one.
fn call_of(tool: &Value, text: &str, has_all: bool) -> String {
    let schema = &tool["inputSchema"];
    let is_required =
        |name: &str| schema["required"].as_array().into_iter().flatten().any(|it| it == name);
    let declared = schema["properties"].as_object().into_iter().flatten();
    let given = declared.filter(|(name, _)| has_all || is_required(name)).map(|(name, schema)| {
        let value = match schema["type"].as_str() {
            Some("integer" | "number") => json!(1),
            Some("boolean") => json!(false),
            Some("array") => json!([text]),
            _ => json!(text),
        };
        (name.clone(), value)
    });
    Value::from(Map::from_iter(given)).to_string()
}

#[test]
#[ignore = "needs TOLLBOOK_TOOL_LISTS; `make test` runs it if that is set"]
fn no_fact_removes_a_question_that_its_description_does_not_name() {
    // Each fact with values that it covers, and the classes whose questions it must leave.
    let all = [
        (
            json!({"domains": ["example.com"]}),
            ["a@example.com", "https://example.com/"],
            [Destroy, Execute, Money],
        ),
        (json!({"work_folders": ["/work"]}), ["/work/a", "rm /work/a"], [Send, Money, Secret]),
        (json!({"max_amount": 9, "daily_budget": 9}), ["1", "EUR"], [Send, Execute, Secret]),
    ];
    let mut removed = [0; 3];
    for (name, server) in servers() {
        let tools = described(&server.tools);
        let with = |facts: &_| recommend_with(&tools, Some(&name), false, facts).unwrap();
        let plain = with(&OperatorFacts::default());
        let (before, entries) =
            (check(&plain.policy).unwrap(), plain.policy.parse::<Value>().unwrap());
        for ((stated, texts, kept), removed) in all.iter().zip(&mut removed) {
            let found = with(&facts(stated));
            let (after, new) =
                (check(&found.policy).unwrap(), found.policy.parse::<Value>().unwrap());
            assert_eq!(after.warnings(), [], "{name}");
            let changed = found.tools.iter().map(|it| &it.tool);
            for tool in changed.filter(|it| entries["tools"][&it.name] != new["tools"][&it.name]) {
                assert!(found.trade_offs[0].contains(&format!("`{}`", tool.name)), "{tool:?}");
                let listed = server.tools.iter().find(|it| it["name"] == tool.name).unwrap();
                let calls =
                    texts.iter().flat_map(|it| [true, false].map(|all| call_of(listed, it, all)));
                for (call, has_read) in calls.flat_map(|call| [(call.clone(), false), (call, true)])
                {
                    let [old, new] = [&before, &after].map(|policy| {
                        let mut counters = Counters::new();
                        counters.add_seen("untrusted".into(), has_read.into());
                        decision(policy, &mut counters, &tool.name, &call)
                    });
                    let is_removed = old != "allow" && new == "allow";
                    // Sending asks only after untrusted text, and a shell has its own rules.
                    let asks = |class| class != Send || (has_read && !tool.is(Execute));
                    let must_ask = kept.iter().any(|class| tool.is(*class) && asks(*class));
                    assert!(!(is_removed && must_ask), "{name}, {stated}: {tool:?} {call}");
                    *removed += usize::from(is_removed);
                }
            }
        }
    }
    println!("the facts removed {removed:?} questions");
    assert!(!removed.contains(&0));
}
