//! Every route of the admin API, with every role.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use super::office::{Office, assert_has, eventually};
use crate::web;

/// Each role with the routes that need it. A `*` stands for a name.
const ROUTES: [(&str, &str); 4] = [
    ("monitor", "GET /metrics, GET status"),
    (
        "reader",
        "GET servers, GET servers/*, GET servers/*/tools, GET policies, GET policies/*, \
         GET grants, GET grants/*, GET credentials, GET credentials/*, GET owners/*, GET sign-in, \
         GET sign-ins, GET seal, GET cluster, GET admins, GET approvals, GET audit/records, \
         GET backup, GET backup/segments/*",
    ),
    (
        "approver",
        "GET approvals/*, POST approvals/*/give, POST approvals/*/refuse, POST owners/*/review, \
         POST audit/openings",
    ),
    (
        "administrator",
        "POST servers, PUT servers/*, DELETE servers/*, POST servers/*/accept, \
         POST servers/*/oauth, PUT servers/*/oauth, DELETE servers/*/oauth, PUT policies/*, \
         DELETE policies/*, POST grants, DELETE grants/*, POST grants/*/extend, \
         POST grants/*/rotate, PUT credentials/*, DELETE credentials/*, DELETE owners/*, \
         POST owners/*/allow, PUT sign-in, DELETE sign-ins/*, POST seal/rotate, \
         POST seal/recovery-key, DELETE seal/recovery-key, POST admins, DELETE admins/*, \
         POST admins/*/rotate, POST audit/erasures, POST audit/prunings, GET backup/state, \
         POST cluster/tokens, DELETE cluster/nodes/*, POST cluster/nodes/*/promote, \
         POST cluster/transfer, POST cluster/authority, POST cluster/drain",
    ),
];

#[test]
fn the_table_has_every_route() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../control/src/admin");
    let files = fs::read_dir(&source)
        .unwrap()
        .map(|file| file.unwrap().path());
    let code: String = files
        .chain([source.with_extension("rs")])
        .flat_map(fs::read_to_string)
        .collect();
    let code = regex::Regex::new(r"\{\w+\}")
        .unwrap()
        .replace_all(&code, "*");
    let served: BTreeSet<_> = code
        .split(".route(")
        .skip(1)
        .filter_map(|rest| rest.split('"').nth(1)?.strip_prefix('/'))
        .collect();
    let listed = ROUTES.iter().flat_map(|(_, routes)| routes.split(", "));
    let listed = listed.map(|route| route.split_once(' ').unwrap().1.trim_start_matches('/'));
    assert_eq!(served, listed.chain(["healthz", "readyz"]).collect());
}

#[test]
fn each_route_takes_its_role_and_those_above() {
    let office = Office::of(1, "");
    for (has, (role, _)) in ROUTES.iter().enumerate() {
        let (token, _) = office.person(role, role);
        for (needs, (needed, routes)) in ROUTES.iter().enumerate() {
            for route in routes.split(", ") {
                // The state is no text, and its head says enough.
                let route = route
                    .replace('*', "x")
                    .replace("GET backup/state", "HEAD backup/state");
                let answer = office.api(0, &token, &route, "");
                assert_eq!(
                    answer.status() == 403,
                    has < needs,
                    "{role}: {route}: {answer:?}"
                );
                assert!(![401, 405].contains(&answer.status()), "{role}: {route}");
                if has < needs && !route.starts_with("HEAD") {
                    assert_has(&answer.body, &format!("needs the role `{needed}`"));
                }
            }
        }
    }
    assert_eq!(office.last("access")["actor"], "administrator");
}

#[test]
fn a_token_ends_at_every_node_at_once_and_so_does_its_stream() {
    let office = Office::of(3, "");
    for end in ["admin remove", "owner remove", "admin rotate"] {
        let (token, _) = office.person("bob", "reader");
        assert_has(
            &office.run("admin add Bob --role administrator", 6),
            "already",
        );
        let statuses =
            || [2, 1, 0].map(|node| office.api(node, &token, "GET servers", "").status());
        assert_eq!(statuses(), [200; 3]);
        let url = office.nodes[1].address("admin") + "/api/v1/audit/records?follow=true";
        let mut stream = web::begin(
            "GET",
            &url,
            &format!("Authorization: Bearer {token}\r\n"),
            "",
        );
        assert_eq!(web::Message::read(&stream).unwrap().status(), 200);
        office.run(&format!("{end} bob"), 0);
        assert_eq!(statuses(), [401; 3], "{end}");
        stream
            .set_read_timeout(Some(Duration::from_secs(30)))
            .unwrap();
        stream.read_to_end(&mut Vec::new()).unwrap();
    }
    let (token, _) = office.person("eve", "monitor --expires 1s");
    eventually(|| {
        office
            .api(0, &token, "GET status", "")
            .body
            .contains("expired")
            .then_some(())
    });
}
