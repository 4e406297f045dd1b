//! Day keys on real nodes: encrypted, read from disk, restored, and erased by user.

use std::fs;

use regex::Regex;
use serde_json::{Value, json};

use tollbook_audit::commitment::Openings;
use tollbook_audit::hex;
use tollbook_control::dir::Dir;
use tollbook_daemon::offline::backup::{BackupError, open_backup};
use tollbook_daemon::offline::local_store::{OfflineCluster, storage};
use tollbook_kit::{Node, assert_has, eventually};
use tollbook_state::StoredDayKey;
use tollbook_state::command::{
    AdminCommand, Command, DayKey, Genesis, GrantId, GrantPut, ServerId, TokenHash, USER_IDS,
};

use super::capture::{backed_up, seal_key};
use super::fixture::{Agent, ClusterFixture, tool};

const KEY: DayKey = DayKey(*b"a day key that must stay secret!");
/// 2024-10-04, and the ID of a call on that day.
const DAY: u32 = 20_000;
const CALL: &str = "019254d3-8000-7000-8000-000000000000";

fn commit_offline(dir: &Dir, commands: &[Command]) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (config, store) = (dir.config().unwrap(), storage(dir).unwrap());
        let alone = OfflineCluster::start(dir, &config, store, |_| ()).await.unwrap();
        // One entry each, because a command may need the version that the one before sets.
        for command in commands.chunks(1) {
            alone.commit(command).await.unwrap();
        }
        alone.close().await;
    });
}

/// A node whose grant `s` has plaintext keys for three past days, as an earlier release left them.
fn with_past_keys() -> (ClusterFixture, Agent, GrantId) {
    let mut fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({}));
    let id = fixture.json("grant show s")["id"].clone();
    let grant = GrantId(id.as_str().unwrap().as_bytes().try_into().unwrap());
    let node = &mut fixture.nodes[0];
    node.kill();
    let puts = [DAY - 1, DAY, DAY + 1].map(|day| Command::DayKeyPut { grant, day, key: KEY });
    commit_offline(&Dir::open(&node.dir).unwrap(), &puts);
    node.restart();
    let agent = agent.at(node);
    (fixture, agent, grant)
}

fn opening(fixture: &ClusterFixture) -> Value {
    let asked = json!({"grant": "s", "call": CALL, "path": "args"}).to_string();
    let answer = fixture.api(0, &fixture.token(), "POST audit/openings", &asked);
    answer.body.parse::<Value>().unwrap()["opening"].clone()
}

#[test]
fn past_keys_are_sealed_read_from_disk_and_restored_only_with_a_key() {
    let (mut fixture, _, grant) = with_past_keys();
    let backup = fixture.home.path().join("backup").display().to_string();
    fixture.json(&format!("backup create {backup}"));
    let state = fs::read(format!("{backup}/state")).unwrap();
    assert!(!state.windows(32).any(|bytes| bytes == KEY.0));
    let expected = json!(hex(&Openings::new(&KEY.0, CALL).of("args")));
    fixture.run("seal rotate", 0);
    assert_eq!(opening(&fixture), expected);
    let decryptor = seal_key(&fixture).decryptor(&backed_up(&fixture)).unwrap();
    assert_eq!(decryptor.day_key(grant, DAY), Ok(KEY));

    let key = format!("--seal-key={}/keys/seal.key", fixture.nodes[0].dir.display());
    let restore = ["backup", "restore", &backup, "--grants=keep", "--trust-included", &key];
    fixture.nodes[0] =
        Node::builder().captured().create(fixture.home.path().join("with"), &restore);
    assert_eq!(opening(&fixture), expected);
    fixture.nodes[0] =
        Node::builder().captured().create(fixture.home.path().join("without"), &restore[..5]);
    assert_eq!(opening(&fixture), Value::Null);
    let said = fs::read_to_string(fixture.nodes[0].dir.with_extension("said")).unwrap();
    assert_has(&said, "day keys were not restored (3)");
}

#[test]
fn verifying_a_backup_checks_its_day_keys_and_leaves_them_on_disk() {
    let (fixture, _, grant) = with_past_keys();
    let backup = fixture.home.path().join("backup");
    fixture.json(&format!("backup create {}", backup.display()));
    let state = open_backup(&backup, None).unwrap().state;
    assert_eq!(state.day_keys.get(&grant, DAY), Some(StoredDayKey::OnDisk));

    let whole = fs::read(backup.join("state")).unwrap();
    let in_last_key = whole.len() - 33;
    let mut changed = whole.clone();
    changed[in_last_key] ^= 1;
    for bytes in [&changed[..], &whole[..in_last_key], &whole[..5]] {
        fs::write(backup.join("state"), bytes).unwrap();
        assert!(matches!(open_backup(&backup, None), Err(BackupError::Damaged { .. })));
    }
}

#[test]
fn two_backups_cannot_write_to_one_directory_at_once() {
    let fixture = ClusterFixture::of(1, "");
    let backup = fixture.home.path().join("backup");
    fs::create_dir(&backup).unwrap();
    let first = fs::File::open(&backup).unwrap();
    first.lock().unwrap();
    let said = fixture.run(&format!("backup create {}", backup.display()), 4);
    assert_has(&said, "another `backup create`");
}

/// A log from before user IDs: `ann` loses the grant `a`, and becomes `anna` with the grant `b`. A
/// new `ann` gets the grant `c`.
fn log_with_a_rename(dir: &Dir) -> Vec<Command> {
    let (version, actor) = (USER_IDS - 1, || "admin".to_owned());
    let ids = b"abc".map(|letter| GrantId([letter; 12]));
    let [a, b, c] = ids.map(|grant| {
        Command::GrantPut(GrantPut {
            actor: actor(),
            grant,
            label: char::from(grant.0[0]).into(),
            owner: Some("ann".into()),
            server: ServerId::ALL,
            policy: None,
            token: TokenHash([grant.0[0]; 32]),
            not_before: None,
            expires: None,
            expected: 0,
        })
    });
    let mut commands = vec![
        Command::Genesis(Genesis {
            origin: dir.config().unwrap().cluster.origin,
            log_key: dir.log_key().unwrap().verifier().to_string(),
            members: vec![(1, dir.node_key().unwrap().verifier().to_string())],
            software: "earlier".into(),
            prior: None,
        }),
        Command::NodeStart { software: "earlier".into(), start: 1, speaks: version },
        Command::Version { version },
        a,
        b,
        Command::GrantRevoke { actor: actor(), grant: ids[0], expected: None },
        AdminCommand::UserRename { actor: actor(), from: "ann".into(), to: "anna".into() }.into(),
        c,
    ];
    commands.extend(ids.map(|grant| Command::DayKeyPut { grant, day: DAY, key: KEY }));
    commands
}

#[test]
fn after_an_upgrade_a_hold_covers_a_grant_that_was_revoked_under_a_former_name() {
    let mut fixture = ClusterFixture::of(1, "");
    fixture.nodes[0].kill();
    fs::remove_dir_all(&fixture.nodes[0].dir).unwrap();
    fixture.run("init --listen 127.0.0.1:0 --admin 127.0.0.1:0", 0);
    let dir = Dir::open(&fixture.nodes[0].dir).unwrap();
    commit_offline(&dir, &log_with_a_rename(&dir));
    fixture.nodes[0].restart();
    eventually(|| fixture.nodes[0].log().find("imported former users"));
    fixture.run("audit hold add case --user anna --reason inquiry", 0);
    assert_has(&fixture.run("audit erase --grant a --until today", 6), "`case`");
    fixture.run("audit erase --grant c --until today", 0);
    fixture.run("audit hold remove case", 0);
    let erased = fixture.json("audit erase --user anna --until today");
    assert_eq!(erased["records"].as_array().unwrap().len(), 2);
}

#[test]
fn an_erasure_neither_reaches_nor_hides_another_holder_of_a_name() {
    let (fixture, first, _) = with_past_keys();
    first.call("a", &json!({"n": 0}));
    fixture.run("user rename ann anna", 0);
    fixture.run("grant revoke s", 0);
    fixture.agent("s", &json!({})).call("a", &json!({"n": 1}));
    for period in ["--until today", "--day today"] {
        let refused = fixture.run(&format!("audit erase --grant s {period}"), 2);
        assert_has(&refused, "several users");
    }
    let other = fixture.json("user show ann")["id"].clone();
    let erased = fixture.json("audit erase --user anna --until today");
    assert_eq!(erased["records"].as_array().unwrap().len(), 4);
    assert_has(&erased["warnings"].to_string(), other.as_str().unwrap());
}

#[test]
fn a_sealed_node_serves_a_call_that_is_not_captured() {
    let (mut fixture, agent, _) = with_past_keys();
    fixture.run("audit capture none", 0);
    let node = &mut fixture.nodes[0];
    node.kill();
    fs::write(node.dir.join("keys/seal.key"), "damaged").unwrap();
    node.restart();
    assert_has(&agent.at(node).call("a", &json!({"n": 1})), "ran");
    assert_eq!(fixture.json("seal status")["opens"], false);
}

#[test]
fn erasing_a_users_period_is_one_request_and_a_shared_name_needs_the_id() {
    let (fixture, _, grant) = with_past_keys();
    let id = fixture.json("user list")[0]["id"].clone();
    let id = id.as_str().unwrap();
    let second = fixture.granted("second --server s --policy s --user ann");
    second.call("a", &json!({"n": 1}));
    fixture.run("grant revoke s", 0);
    fixture.run("user rename ann anna", 0);
    let other = fixture.granted("other --server s --policy s --user ann");
    other.call("a", &json!({"n": 2}));
    let shown = fixture.json(&format!("user show {id}"));
    assert_eq!((&shown["name"], &shown["former_names"]), (&json!("anna"), &json!(["ann"])));
    assert_eq!(shown["grants"].as_array().unwrap().len(), 2);
    assert_has(
        &fixture.run("audit erase --user ann --until today", 6),
        &format!("{id} (now `anna`)"),
    );

    let [author, approver] = ["bob", "cat"].map(|name| fixture.user(name, "administrator").1);
    fixture.run("two-person everything", 0);
    let said = fixture.run(&format!("audit erase --user {id} --since 2024-10-04 {author}"), 75);
    let found = Regex::new(r"approval approve (\w+)").unwrap();
    let request = &found.captures(&said).unwrap()[1];
    let shown = fixture.run(&format!("approval show {request}"), 0);
    for text in ["anna", "2024-10-04 to", "second", "not captured"] {
        assert_has(&shown, text);
    }
    fixture.run(&format!("approval approve {request} {approver}"), 0);
    eventually(|| (fixture.records("erase").len() == 3).then_some(()));
    let state = backed_up(&fixture);
    assert_eq!(Vec::from_iter(state.day_keys.days_with_keys(grant)), [DAY - 1]);
    let other = state.grants.by_label("other").unwrap().id;
    assert_eq!(state.day_keys.days_with_keys(other).count(), 1);
}
