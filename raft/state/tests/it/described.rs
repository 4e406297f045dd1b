//! Admin records with their fields, texts under their digests, and baselines.

use serde_json::{Value, json};

use tollbook_state::Pruned;
use tollbook_state::command::{
    Command, Definition, GrantId, GrantPut, Listing, Micros, PAYLOADS, PolicyDigest, PolicyPut,
    ToolCommand, VaultCommand,
};

use crate::vault::{key, put};
use crate::world::{SERVER, World, grant_put, node_start, policy_put};

fn objects(world: &World) -> Vec<String> {
    let name = |record: &Value| record["object"].as_str().unwrap().to_owned();
    world.of_kind("baseline").iter().map(name).collect()
}

fn text_of(world: &World, digest: u8) -> String {
    let digest = tollbook_audit::hex(&[digest; 32]);
    let parts = world.of_kind("text").into_iter();
    let parts = parts.filter(|part| part["digest"] == *digest);
    parts.map(|part| part["chunk"].as_str().unwrap().to_owned()).collect()
}

fn listed(hash: u8) -> Command {
    let definition = Definition {
        hash: [hash; 32],
        shape: [hash; 32],
        text: Some(format!("definition {hash}")),
        findings: Vec::new(),
        has_headers: false,
    };
    let listing = Listing {
        server: SERVER,
        tools: vec![("post".into(), definition)],
        gone: Vec::new(),
        is_last: true,
        is_personal: false,
    };
    ToolCommand::Listed(listing).into()
}

fn changed_grant() -> Command {
    Command::GrantPut(GrantPut {
        owner: Some("bob".into()),
        expires: Some(Micros(4_107_542_400_000_001)),
        expected: 1,
        ..grant_put()
    })
}

#[test]
fn a_change_names_each_field_before_and_after() {
    let mut world = World::of_version(PAYLOADS);
    world.one(changed_grant());
    let fields = world.last()["fields"].as_array().unwrap().clone();
    for field in [
        json!(["owner", "ann", "bob"]),
        json!(["policy", "p", "p"]),
        json!(["expires", "", "2100-03-01T00:00:00.000001Z"]),
    ] {
        assert!(fields.contains(&field), "{field} is not in {fields:?}");
    }
}

#[test]
fn an_older_cluster_writes_nothing_new() {
    let mut world = World::of_version(PAYLOADS - 1);
    world.run(vec![
        changed_grant(),
        listed(5),
        Command::PolicyPut(policy_put(PolicyDigest([2; 32]), vec![])),
    ]);
    for record in world.records() {
        assert!(record.get("fields").is_none() && record["k"] != "text", "{record}");
    }
}

#[test]
fn a_long_policy_is_recorded_whole_and_a_definition_only_once_accepted() {
    let mut world = World::newest();
    let text = "\"é\n\u{2028}".repeat(20_000);
    let put = policy_put(PolicyDigest([2; 32]), vec![]);
    world.one(Command::PolicyPut(PolicyPut { text: text.clone(), ..put }));
    assert_eq!(text_of(&world, 2), text);
    world.run(vec![crate::tools::hold(), listed(5), listed(5), listed(6)]);
    assert_eq!((text_of(&world, 5), text_of(&world, 6)), ("definition 5".into(), String::new()));
    let (actor, hash) = ("admin".into(), world.state.tools.inventory_hash(SERVER));
    world.one(ToolCommand::Accept { actor, server: SERVER, hash, tools: vec![] }.into());
    assert_eq!(text_of(&world, 6), "definition 6");
}

#[test]
fn a_large_baseline_takes_several_entries_and_describes_each_grant_once() {
    let mut world = World::of_version(PAYLOADS - 1);
    world.run(vec![listed(5), Command::PolicyPut(policy_put(PolicyDigest([2; 32]), vec![]))]);
    for batch in 0..4 {
        let grant = |number: u32| {
            let id = format!("many{batch}{number:07}");
            let grant = GrantId(id.as_bytes().try_into().unwrap());
            Command::GrantPut(GrantPut { grant, label: id, ..grant_put() })
        };
        world.run((0..250).map(grant).collect());
    }
    world.boot += 1;
    let Command::NodeStart { software, start, .. } = node_start(2) else { panic!("it is a start") };
    let (speaks, version) = (PAYLOADS, PAYLOADS);
    world.run(vec![Command::NodeStart { software, start, speaks }, Command::Version { version }]);
    assert!(world.state.log.baseline_is_due());
    world.one(Command::Baseline);
    assert!(!world.state.log.baseline_is_due());
    world.one(Command::Baseline);
    let mut kinds = objects(&world);
    assert_eq!(kinds.iter().filter(|kind| *kind == "grant").count(), 1_001);
    kinds.dedup();
    assert_eq!(kinds.join(" "), "begin two_person capture server pinning tool policy grant end");
    for digest in [1, 2, 5] {
        assert!(!text_of(&world, digest).is_empty(), "{digest}");
    }
}

#[test]
fn a_prune_is_followed_by_a_baseline() {
    let mut world = World::newest();
    world.one(Command::Seal);
    let before = objects(&world);
    let pruned = Pruned { before: 2, edge: vec![vec![[7; 32]; 2]] };
    world.one(Command::Prune { actor: "admin".into(), pruned });
    assert_eq!(objects(&world), [&before[..], &before[..]].concat());
    assert_eq!(world.last()["object"], "end");
}

#[test]
fn changes_of_keys_credentials_and_users_have_fields_from_version_14_on() {
    let actor = || String::from("admin");
    let set = |old| Command::Vault(VaultCommand::CredentialPut(put(1, "a", 1, old)));
    for version in [PAYLOADS - 1, PAYLOADS] {
        let mut world = World::of_version(version);
        let remove =
            VaultCommand::CredentialRemove { actor: actor(), name: "a".into(), owner: None };
        let offboard = VaultCommand::OwnerRemove { actor: actor(), owner: "ann".into() };
        let shown = VaultCommand::RecoveryShown { actor: actor() };
        let counters = Command::CountersPut { actor: actor(), counters: Vec::new() };
        for (command, field) in [
            (key(1), ["data_key", "", "1"]),
            (Command::Vault(shown), ["recovery_key", "not_shown", "shown"]),
            (set(0), ["version", "", "1"]),
            (set(1), ["version", "1", "2"]),
            (Command::Vault(remove), ["version", "2", ""]),
            (Command::Vault(offboard), ["status", "allowed", "removed"]),
            (counters, ["raised", "", "0"]),
        ] {
            world.one(command);
            let record = world.of_kind("admin").pop().unwrap();
            let fields = record["fields"].as_array();
            let found = fields.map(|fields| fields.contains(&json!(field)));
            assert_eq!(found, (version == PAYLOADS).then_some(true), "{record}");
        }
    }
}
