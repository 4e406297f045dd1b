//! Of several simultaneous changes to one object, none overwrites another unnoticed.

use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has};

use crate::grants::{ask, with_grant};
use crate::oauth::fixture::SsoFixture;

/// Calls `one` with the numbers from 0, on enough threads for the calls to overlap.
fn at_once<T: Send>(one: impl Fn(usize) -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let one = &one;
        let threads: Vec<_> = (0..12).map(|number| scope.spawn(move || one(number))).collect();
        let joined = threads.into_iter().map(|thread| thread.join().unwrap());
        joined.collect()
    })
}

fn numbered(body: &str, number: usize) -> String {
    body.replace('%', &number.to_string())
}

/// Sends a request several times at once. `%` in the body becomes the request's number.
fn race(node: &Node, line: &str, tag: &str, body: &str) -> Vec<(u16, Value)> {
    at_once(|number| ask(node, line, tag, &numbered(body, number)))
}

/// The `If-Match` line for a route's `ETag`, or else for the first object of its list.
fn precondition(node: &Node, route: &str) -> String {
    let (_, head, body) = node.send(format!(
        "GET /api/v1/{route} HTTP/1.1\r\nconnection: close\r\nhost: 127.0.0.1\r\n\
         authorization: Bearer {}\r\n\r\n",
        node.token()
    ));
    match head.lines().find_map(|line| line.strip_prefix("etag: ")) {
        Some(tag) => format!("if-match: {tag}\r\n"),
        None => {
            let list: Value = serde_json::from_str(&body).unwrap();
            format!("if-match: \"{}\"\r\n", list[0]["revision"].as_u64().unwrap())
        }
    }
}

/// The number of the one request that succeeded. All others must have this status and text.
#[track_caller]
fn winner(answers: &[(u16, Value)], refused: u16, text: &str) -> usize {
    let won = Vec::from_iter((0..answers.len()).filter(|number| answers[*number].0 < 300));
    assert_eq!(won.len(), 1, "{answers:?}");
    for (status, problem) in answers.iter().filter(|(status, _)| *status >= 300) {
        assert_eq!(*status, refused, "{problem}");
        assert_has(problem["detail"].as_str().unwrap(), text);
    }
    won[0]
}

#[test]
fn one_concurrent_change_wins_and_the_others_get_a_conflict() {
    let (node, _) = with_grant();
    let won = |answers: &[(u16, Value)], status: u16, lost: u16, code: &str| {
        let mut others = answers.iter().filter(|(found, _)| *found != status);
        assert_eq!(others.clone().count(), answers.len() - 1, "{answers:?}");
        assert!(
            others.all(|(found, problem)| *found == lost && problem["code"] == code),
            "{answers:?}"
        );
    };
    let first = "if-match: \"1\"\r\n";
    let moved = r#"{"name":"s","url":"http://127.0.0.1:10/"}"#;
    let answers = race(&node, "PUT /api/v1/servers/s", first, moved);
    won(&answers, 200, 412, "TB-ADMIN-REVISION");
    let told = |(_, problem): &&(u16, Value)| {
        let detail = problem["detail"].as_str().unwrap_or_default();
        detail.contains("revision 2")
    };
    assert_eq!(answers.iter().filter(told).count(), answers.len() - 1);
    let rotate = "POST /api/v1/grants/g/rotate";
    won(&race(&node, rotate, first, "{}"), 200, 412, "TB-ADMIN-REVISION");
    let new = r#"{"name":"h","server":"s"}"#;
    let answers = race(&node, "POST /api/v1/grants", "", new);
    won(&answers, 201, 409, "TB-ADMIN-GRANT-TAKEN");
    let new = r#"{"name":"t","url":"http://127.0.0.1:10/"}"#;
    let answers = race(&node, "POST /api/v1/servers", "", new);
    won(&answers, 201, 409, "TB-ADMIN-SERVER-TAKEN");
    assert_eq!(node.json(&["grant", "show", "g"])["revision"], 2);
    assert_eq!(node.json(&["grant", "list"]).as_array().unwrap().len(), 2);
}

#[test]
fn one_concurrent_creation_succeeds_and_is_stored() {
    let node = Node::start();
    let only_new = "if-match: \"0\"\r\n";
    let cases = [
        ("PUT", "teams", "/red", r#"{"description":"d%"}"#, 412),
        ("PUT", "teams", "/blue", r#"{"description":"e%","capture":"omit"}"#, 412),
        ("PUT", "destinations", "/siem", r#"{"type":"http","url":"http://127.0.0.1:9/%"}"#, 412),
        ("POST", "audit/holds", "", r#"{"name":"case","reason":"r%"}"#, 400),
    ];
    for (method, list, name, body, refused) in cases {
        let answers = race(&node, &format!("{method} /api/v1/{list}{name}"), only_new, body);
        let sent = numbered(body, winner(&answers, refused, "of this name exists"));
        let (_, stored) = ask(&node, &format!("GET /api/v1/{list}"), "", "");
        for (field, value) in serde_json::from_str::<Value>(&sent).unwrap().as_object().unwrap() {
            assert_has(&stored.to_string(), &format!("\"{field}\":{value}"));
        }
    }
}

#[test]
fn one_concurrent_change_of_a_setting_succeeds_through_any_node() {
    let sso = SsoFixture::start(3, "");
    sso.admin(&["team", "add", "red"]);
    sso.admin(&["role", "add", "ann", "--role", "reader"]);
    sso.admin(&["guardrail", "attach", "all", "--all"]);
    let grants = json!([{ "server": "shop", "policy": "all", "groups": ["group-%"] }]);
    let rules = sso.rules(&json!({ "grants": grants })).to_string();
    // Where the revision is read, where the change goes, the change, and what is then stored.
    let cases = [
        ("teams", "/red", r#"{"description":"d%"}"#, r#""d%""#),
        ("admins", "/ann", r#"{"role":"auditor"}"#, r#""auditor""#),
        ("guardrails", "/all", r#"{"servers":["shop"]}"#, r#"["shop"]"#),
        ("audit/capture", "", r#"{"retention_seconds":7000%}"#, ":7000%"),
        ("scim", "", r#"{"enabled":true,"groups":{"G%":"staff"}}"#, r#""G%""#),
        ("sign-in", "", &rules, r#""group-%""#),
    ];
    for (route, name, body, stored) in cases {
        let read = |node| ask(node, &format!("GET /api/v1/{route}"), "", "").1;
        let tag = precondition(&sso.nodes[0], route);
        let line = format!("PUT /api/v1/{route}{name}");
        let answers =
            at_once(|number| ask(&sso.nodes[number % 3], &line, &tag, &numbered(body, number)));
        let number = winner(&answers, 412, "since it was read");
        assert_has(&read(&sso.nodes[number % 3]).to_string(), &numbered(stored, number));
    }
}

#[test]
fn a_removal_or_a_retention_from_an_outdated_read_changes_nothing() {
    let (node, _) = with_grant();
    let run = |line: &str| node.json(&Vec::from_iter(line.split(' ')));
    let destination = "destination add x --type http --replace --url http://127.0.0.1:9/";
    let issuer = "issuer add x --audience a --issuer https://127.0.0.1:9/";
    // The route that is read, the commands before and after the read, and the outdated request.
    let cases = [
        ("teams", "team add x", "team add x --description new", "DELETE teams/x"),
        ("admins", "role add x --role reader", "role set x --role auditor", "DELETE admins/x"),
        (
            "guardrails",
            "guardrail attach p --teams x",
            "guardrail attach p --server s",
            "DELETE guardrails/p",
        ),
        ("destinations", destination, &format!("{destination}new"), "DELETE destinations/x"),
        (
            "checks",
            "check add x --url https://127.0.0.1:9/",
            "check set x --check-timeout 9s",
            "DELETE checks/x",
        ),
        ("issuers", issuer, "issuer set x --audience b", "DELETE issuers/x"),
        (
            "audit/holds",
            "audit hold add x --reason old",
            "audit hold remove x; audit hold add x --reason new",
            "DELETE audit/holds/x",
        ),
        (
            "audit/retention",
            "audit retention 900d --yes",
            "audit retention forever",
            "PUT audit/retention",
        ),
    ];
    for (route, before, after, request) in cases {
        run(before);
        let outdated = precondition(&node, route);
        for line in after.split("; ") {
            run(line);
        }
        let current = precondition(&node, route);
        let body = if request.starts_with("PUT") { r#"{"retention":"900d"}"# } else { "" };
        let (status, problem) = ask(&node, &request.replace(' ', " /api/v1/"), &outdated, body);
        assert_eq!((status, &problem["code"]), (412, &json!("TB-ADMIN-REVISION")), "{route}");
        assert_eq!(precondition(&node, route), current);
    }
    // In reverse, because the guardrail refers to the team.
    for (route, _, _, request) in cases.into_iter().rev() {
        let body = if request.starts_with("PUT") { r#"{"retention":"900d"}"# } else { "" };
        let line = request.replace(' ', " /api/v1/");
        let (status, answer) = ask(&node, &line, &precondition(&node, route), body);
        assert_eq!(status, 200, "{answer}");
    }
}

#[test]
fn one_concurrent_add_command_succeeds_and_is_stored() {
    let node = Node::start();
    let commands: [(&str, &[&str]); 3] = [
        ("destination", &["--type", "http", "--url"]),
        ("check", &["--url"]),
        ("issuer", &["--audience", "tollbook", "--issuer"]),
    ];
    for (kind, flags) in commands {
        let url = |number: usize| format!("https://127.0.0.1:9/{number}/x");
        let outputs =
            at_once(|number| node.run(&[&[kind, "add", "one"], flags, &[&url(number)]].concat()));
        let won = Vec::from_iter((0..outputs.len()).filter(|it| outputs[*it].status.success()));
        assert_eq!(won.len(), 1, "{outputs:?}");
        assert_has(&node.json(&[kind, "list"]).to_string(), &url(won[0]));
    }
}

#[test]
fn a_command_that_edits_a_list_succeeds_only_if_its_edit_is_kept() {
    let sso = SsoFixture::start(1, "");
    let node = &sso.nodes[0];
    let name = |number: usize| format!("t{number}x");
    for number in 0..12 {
        node.json(&["team", "add", &name(number)]);
        node.json(&["guardrail", "attach", "all", "--teams", &name(number)]);
    }
    let has_succeeded = at_once(|number| {
        let mapped = node.run(&["scim", "enable", "--group", &name(number)]);
        let detached = node.run(&["guardrail", "detach", "all", "--teams", &name(number)]);
        [mapped, detached].map(|output| output.status.success())
    });
    let groups = node.json(&["scim", "show"])["groups"].to_string();
    let places = node.json(&["guardrail", "list"]).to_string();
    for (number, [is_mapped, is_detached]) in has_succeeded.into_iter().enumerate() {
        assert_eq!(groups.contains(&name(number)), is_mapped, "{groups}");
        assert_eq!(places.contains(&name(number)), !is_detached, "{places}");
    }
}

#[test]
fn a_partial_change_succeeds_only_if_it_undoes_no_other() {
    let node = Node::start();
    for round in 1..=5 {
        let changes = [("retention_seconds", 7000 + round), ("limit_bytes", 9000 + round)];
        let answers = at_once(|number| {
            let (field, value) = changes[number % 2];
            ask(&node, "PUT /api/v1/audit/capture", "", &json!({ field: value }).to_string())
        });
        let stored = node.json(&["audit", "capture"]);
        for (number, (status, answer)) in answers.into_iter().enumerate() {
            let (field, value) = changes[number % 2];
            assert!(
                status == 412 || (status == 200 && stored[field] == value),
                "{answer} {stored}"
            );
        }
    }
}

#[test]
fn the_retention_is_never_shortened_without_a_confirmation() {
    let node = Node::start();
    node.json(&["audit", "retention", "100d", "--yes"]);
    let days = |number: usize| format!("{}d", 200 - number);
    let has_succeeded =
        at_once(|number| node.run(&["audit", "retention", &days(number)]).status.success());
    let longest = has_succeeded.iter().position(|has_succeeded| *has_succeeded).unwrap();
    assert_eq!(node.json(&["audit", "retention"])["retention"], days(longest));
}
