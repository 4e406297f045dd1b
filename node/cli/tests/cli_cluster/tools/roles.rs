//! Every route of the admin API, with every role.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use super::office::{Office, assert_has, eventually};
use crate::console::openapi::operations;
use crate::web;

/// Each role, and the `x-role` of the routes that it may use.
const ROLES: [(&str, &[&str]); 5] = [
    ("monitor", &["monitor"]),
    ("reader", &["monitor", "reader"]),
    ("auditor", &["monitor", "reader", "auditor"]),
    ("approver", &["monitor", "reader", "approver"]),
    (
        "administrator",
        &["monitor", "reader", "approver", "administrator"],
    ),
];

/// The table of routes and roles is `openapi.json`.
#[test]
fn the_table_has_every_route() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../control/src/admin");
    let files = fs::read_dir(&source)
        .unwrap()
        .map(|file| file.unwrap().path())
        .filter(|file| !file.ends_with("my_access.rs"));
    let code: String = files
        .chain([source.with_extension("rs")])
        .flat_map(fs::read_to_string)
        .collect();
    let short = |path: &str| path.trim_start_matches("/api/v1").replace('*', "");
    let served = code
        .split(".route(")
        .skip(1)
        .filter_map(|rest| rest.split('"').nth(1));
    let served: BTreeSet<_> = served
        .filter(|path| *path != "/" && !path.starts_with("/console"))
        .map(short)
        .collect();
    assert_eq!(
        served,
        operations()
            .iter()
            .map(|(_, path, _)| short(path))
            .collect()
    );
}

#[test]
fn each_route_takes_only_the_roles_that_have_its_permission() {
    let office = Office::of(1, "");
    let name = regex::Regex::new(r"\{\w+\}").unwrap();
    for (role, routes) in ROLES {
        let (token, _) = office.person(role, role);
        for (method, path, operation) in operations() {
            let Some(needs) = operation["x-role"].as_str() else {
                continue;
            };
            let is_denied = !routes.contains(&needs);
            // The state is no text, and its head says enough.
            let method = if path.ends_with("/state") {
                "HEAD"
            } else {
                &method
            };
            let route = format!("{method} {}", name.replace_all(&path, "x"));
            let answer = office.api(0, &token, &route, "");
            assert_eq!(
                answer.status() == 403,
                is_denied,
                "{role}: {route}: {answer:?}"
            );
            assert!(![401, 405].contains(&answer.status()), "{role}: {route}");
            if is_denied && method != "HEAD" {
                assert_has(&answer.body, &format!("needs the role `{needs}`"));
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
