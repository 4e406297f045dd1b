//! The sandbox options of stdio servers, and the records of their connections.

use serde_json::{Value, json};

use tollbook_state::command::{
    Command, ConnectionReport, ConnectionResult, GrantId, HOOKS, NetworkLimit, SANDBOX, ServerId,
    ServerPut, Statefulness, StdioOption, Upstream,
};
use tollbook_state::{CommandResult, Rejection, limits};

use crate::world::{GRANT, SERVER, World, server_put};

pub(crate) fn sandboxed(expected: u64, options: Vec<StdioOption>) -> Command {
    Command::ServerPut(ServerPut {
        upstream: Upstream::Sandboxed {
            command: vec!["mcp-files".into()],
            environment: vec![("TOKEN".into(), "stored:files".into())],
            writes: vec!["/srv/out".into()],
            options,
        },
        expected,
        ..server_put()
    })
}

fn all_options() -> Vec<StdioOption> {
    vec![
        StdioOption::HomePerUser,
        StdioOption::Network(NetworkLimit {
            hosts: vec!["example.com".into(), "*.example.org:8443".into()],
            private_networks: vec!["10.0.0.0/8".into()],
            observe: true,
        }),
        StdioOption::Reads(vec!["/srv/in".into()]),
    ]
}

fn denied() -> ConnectionReport {
    ConnectionReport {
        server: SERVER,
        grant: Some(GRANT),
        host: "example.com".into(),
        port: Some(443),
        result: ConnectionResult::NotListed,
        count: 2,
    }
}

fn each_result() -> Command {
    let results = [
        ConnectionResult::Observed,
        ConnectionResult::NotListed,
        ConnectionResult::PrivateAddress,
        ConnectionResult::OwnAddress,
        ConnectionResult::TooMany,
    ];
    let reports = results.map(|result| ConnectionReport { result, ..denied() });
    Command::Connections(reports.into())
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    vec![("server_put_sandboxed", sandboxed(0, all_options())), ("connections", each_result())]
}

pub(crate) fn process_commands() -> Vec<(&'static str, Command)> {
    vec![
        ("server_put_stateful", sandboxed(0, vec![StdioOption::State(Statefulness::Stateful)])),
        ("process_restart", Command::ProcessRestart { actor: "admin".into(), server: SERVER }),
    ]
}

fn too_large(what: &'static str, limit: usize) -> CommandResult {
    CommandResult::Rejected(Rejection::TooLarge { what, limit })
}

#[test]
fn the_new_commands_wait_for_their_cluster_version() {
    let (command, cluster) = (SANDBOX, HOOKS);
    for (name, new) in commands().into_iter().chain(crate::software::commands()) {
        let rejected = CommandResult::Rejected(Rejection::Version { command, cluster });
        assert_eq!(World::of_version(HOOKS).one(new), rejected, "{name}");
    }
}

#[test]
fn a_change_of_sandbox_options_is_recorded_with_its_values() {
    let mut world = World::newest();
    world.one(sandboxed(1, all_options()));
    let nothing =
        vec![StdioOption::Network(NetworkLimit::default()), StdioOption::Reads(Vec::new())];
    world.one(sandboxed(2, nothing));
    let record = world.last();
    for field in [
        ["reads", "/srv/in", "none"],
        ["hosts", "example.com, *.example.org:8443", "none"],
        ["private_networks", "10.0.0.0/8", ""],
        ["observe", "true", ""],
        ["home_per_user", "true", ""],
    ] {
        let fields = record["fields"].as_array().unwrap();
        assert!(fields.contains(&json!(field)), "{field:?} in {record}");
    }
}

#[test]
fn sandbox_options_over_their_limits_are_rejected() {
    let (words, bytes) = (limits::STDIO_WORDS, limits::STDIO_WORD_BYTES);
    let many = |count| vec!["x".to_owned(); count];
    let long = || vec!["x".repeat(bytes + 1)];
    let network = |hosts, private_networks| {
        vec![StdioOption::Network(NetworkLimit { hosts, private_networks, observe: false })]
    };
    let reads = |folders| vec![StdioOption::Reads(folders)];
    let mut world = World::newest();
    for (options, what, limit) in [
        (vec![StdioOption::HomePerUser; 2], "options", 1),
        (reads(many(words + 1)), "reads", words),
        (reads(long()), "program", bytes),
        (network(many(words + 1), vec![]), "hosts", words),
        (network(long(), vec![]), "host", bytes),
        (network(vec![], many(limits::NETWORKS + 1)), "networks", limits::NETWORKS),
    ] {
        assert_eq!(world.one(sandboxed(1, options)), too_large(what, limit));
    }
    let largest = [reads(many(words)), network(many(words), many(limits::NETWORKS))];
    let (revision, changed) = (2, true);
    let result = world.one(sandboxed(1, largest.concat()));
    assert_eq!(result, CommandResult::Put { revision, changed });
}

fn values(record: &Value, names: &str) -> Value {
    names.split(' ').map(|name| record[name].clone()).collect()
}

#[test]
fn each_connection_report_is_a_record_with_its_user_and_no_sequence_number() {
    let mut world = World::newest();
    world.one(each_result());
    let records = world.of_kind("connection");
    let results = records.iter().map(|it| values(it, "decision reason"));
    assert_eq!(
        Value::from_iter(results),
        json!([
            ["allow", "observed"],
            ["deny", "not_listed"],
            ["deny", "private_address"],
            ["deny", "own_address"],
            ["deny", "too_many"],
        ])
    );
    assert_eq!(
        values(&records[1], "node label owner server_name host port count gs"),
        json!([1, "ci-bot", "ann", "chat", "example.com", 443, 2, null])
    );
    assert_eq!(world.state.record_counts.gs(&GRANT), 0);
}

#[test]
fn a_connection_is_recorded_without_a_grant_or_after_its_server_is_gone() {
    let mut world = World::newest();
    let own = ConnectionReport { grant: None, host: String::new(), port: None, ..denied() };
    let gone = ConnectionReport {
        grant: Some(GrantId(*b"gone00000000")),
        server: ServerId([0; 16]),
        ..denied()
    };
    world.one(Command::Connections(vec![own, gone]));
    let records = world.of_kind("connection");
    let found = records.iter();
    let found = found.map(|it| values(it, "grant owner server_name host port"));
    assert_eq!(
        Value::from_iter(found),
        json!(
            [[null, null, "chat", null, null], ["gone00000000", null, null, "example.com", 443],]
        )
    );
    assert_eq!(records[1]["server"], "00000000-0000-0000-0000-000000000000");
}

#[test]
fn connection_reports_over_a_limit_write_no_record() {
    let mut world = World::newest();
    let many = vec![denied(); limits::CONNECTION_REPORTS + 1];
    let host = "x".repeat(limits::HOST_BYTES + 1);
    let long = vec![denied(), ConnectionReport { host, ..denied() }];
    assert_eq!(
        world.run(vec![Command::Connections(many), Command::Connections(long)]),
        [too_large("connections", 64), too_large("host", 253)]
    );
    assert!(world.of_kind("connection").is_empty());
}

#[test]
fn a_servers_state_and_its_restart_need_release_1_2() {
    for (name, command) in process_commands() {
        assert_eq!(command.version(), tollbook_state::command::RELEASE_1_2, "{name}");
    }
}
