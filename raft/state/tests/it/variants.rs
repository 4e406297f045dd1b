//! Tools that a server lists differently to different callers.

use std::collections::BTreeMap;

use tollbook_state::command::{
    Account, Command, Definition, GrantId, ListCaller, Listing, TOOL_VARIANTS, ToolCommand,
    ToolVariants,
};
use tollbook_state::{ToolState, limits};

use crate::tools::hold;
use crate::world::{SERVER, World};

const ANN: GrantId = GrantId([b'a'; 12]);
const BOB: GrantId = GrantId([b'b'; 12]);

fn definition(hash: u8) -> Definition {
    Definition {
        hash: [hash; 32],
        shape: [hash; 32],
        text: Some("{}".into()),
        findings: Vec::new(),
        has_headers: false,
    }
}

fn listing(hash: u8) -> Listing {
    Listing {
        server: SERVER,
        tools: vec![("t".into(), definition(hash))],
        gone: Vec::new(),
        is_last: true,
        is_personal: false,
    }
}

fn own_list(hash: u8) -> Command {
    ToolCommand::Listed(listing(hash)).into()
}

fn list(grant: GrantId, hash: u8, is_known_to_server: bool) -> Command {
    let caller = ListCaller { account: Account::Grant(grant), is_known_to_server };
    ToolCommand::ListedTo(listing(hash), caller).into()
}

fn accept(hash: [u8; 32], definition: u8) -> Command {
    ToolCommand::AcceptDefinitions {
        actor: "admin".into(),
        server: SERVER,
        hash,
        definitions: vec![[definition; 32]],
    }
    .into()
}

/// The tool is accepted with the definition 1.
fn pinned() -> World {
    let mut world = World::newest();
    world.run(vec![hold(), own_list(1)]);
    world
}

impl World {
    /// The definition that Ann's and Bob's calls are checked against; `None` if they are denied.
    fn held_to(&self) -> [Option<u8>; 2] {
        [ANN, BOB].map(|grant| {
            let (state, accepted) = self.state.pin_for(SERVER, "t", &grant);
            accepted.filter(|_| state == ToolState::Accepted).map(|one| one.hash[0])
        })
    }

    fn waiting_hashes(&self) -> Vec<u8> {
        let tool = self.state.tools.get(SERVER, "t").unwrap();
        self.state.tools.waiting_of(tool).map(|one| one.hash[0]).collect()
    }

    fn accept_definition(&mut self, definition: u8) {
        self.one(accept(self.state.tools.inventory_hash(SERVER), definition));
    }
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let variants = ToolVariants {
        server: SERVER,
        name: "t".into(),
        accepted: vec![definition(2)],
        waiting: vec![definition(3)],
        callers: [([2; 32], vec![7])].into(),
    };
    vec![
        ("tools_listed_to", list(ANN, 2, true)),
        ("definitions_accept", accept([6; 32], 2)),
        ("variants_restore", ToolCommand::VariantsRestore(variants).into()),
    ]
}

pub(crate) fn rows() -> BTreeMap<&'static str, (Vec<u8>, Vec<u8>)> {
    let mut world = pinned();
    world.one(list(BOB, 2, true));
    let row = world.rows.into_iter().find(|(key, _)| key[0] == b'V');
    [("tool_variants", row.unwrap())].into()
}

#[test]
fn each_caller_is_checked_against_the_definition_it_received() {
    let mut world = pinned();
    world.run(vec![list(BOB, 2, true), list(ANN, 1, true)]);
    assert_eq!(world.held_to(), [Some(1), None]);
    world.one(list(ANN, 3, true));
    world.accept_definition(2);
    assert_eq!(world.held_to(), [None, Some(2)]);
    world.one(list(ANN, 1, true));
    assert_eq!(world.held_to(), [Some(1), Some(2)]);
}

#[test]
fn a_change_at_a_shared_server_quarantines_all_until_the_gateway_lists_it() {
    let mut world = pinned();
    world.one(list(BOB, 2, false));
    let looked_at = world.state.tools.inventory_hash(SERVER);
    assert_eq!(world.held_to(), [None, None]);
    world.one(own_list(1));
    assert_eq!(world.held_to(), [Some(1), None]);
    world.one(accept(looked_at, 2));
    assert_eq!(world.held_to(), [Some(1), Some(2)]);
    world.one(own_list(3));
    assert_eq!(world.held_to(), [None, None]);
    world.accept_definition(3);
    assert_eq!(world.held_to(), [Some(3), Some(3)]);
    world.one(own_list(1));
    assert_eq!(world.held_to(), [Some(1), Some(1)]);
}

#[test]
fn a_definition_is_pending_until_superseded_or_unused_for_a_week() {
    let mut world = pinned();
    world.run(vec![own_list(2), own_list(3), own_list(1)]);
    assert_eq!(world.held_to(), [Some(1), Some(1)]);
    world.one(list(BOB, 4, true));
    assert_eq!(world.waiting_hashes(), [3, 4]);
    world.wait(limits::TOOL_REVIEW_US * 2);
    world.one(own_list(1));
    assert_eq!(world.waiting_hashes(), [4]);
}

#[test]
fn the_definitions_of_one_tool_are_bounded() {
    let mut world = pinned();
    world.one(list(ANN, 99, true));
    for hash in 2..40 {
        world.one(list(GrantId([hash; 12]), hash, true));
    }
    assert_eq!(world.waiting_hashes(), Vec::from_iter(24..40));
    let variants = world.state.tools.variants(SERVER, "t").unwrap();
    assert_eq!(variants.callers.len(), limits::TOOL_VARIANTS + 1);
    // Ann's definition was evicted, which must not unblock her calls.
    assert_eq!(world.held_to(), [None, Some(1)]);
    world.one(list(ANN, 1, true));
    assert_eq!(world.held_to(), [Some(1), Some(1)]);
}

#[test]
fn below_their_version_no_further_definition_is_stored() {
    let mut world = World::of_version(TOOL_VARIANTS - 1);
    world.run(vec![hold(), own_list(1), own_list(2), own_list(1)]);
    world.one(list(BOB, 3, true));
    assert_eq!(world.waiting_hashes(), [0; 0]);
    assert!(world.rows.keys().all(|key| key[0] != b'V'));
}

#[test]
fn a_restore_takes_over_all_definitions_and_their_callers() {
    let mut lost = pinned();
    lost.run(vec![list(ANN, 3, true), list(BOB, 2, true)]);
    lost.accept_definition(2);
    let (inventory, tools) =
        (lost.state.tools.inventory(SERVER), lost.state.tools.of_server(SERVER));
    let variants = lost.state.tools.variants(SERVER, "t").unwrap().clone();
    let mut world = World::newest();
    world.run(vec![
        ToolCommand::InventoryRestore(inventory, tools.cloned().collect()).into(),
        ToolCommand::VariantsRestore(variants).into(),
    ]);
    assert_eq!(world.held_to(), [None, Some(2)]);
    assert_eq!(world.waiting_hashes(), [3]);
}

#[test]
fn a_definition_that_was_too_large_can_be_accepted_once_its_text_has_come() {
    let mut without_text = listing(2);
    without_text.tools[0].1.text = None;
    let mut world = pinned();
    world.one(ToolCommand::Listed(without_text).into());
    world.accept_definition(2);
    assert_eq!(world.held_to(), [None, None]);
    world.one(own_list(2));
    world.accept_definition(2);
    assert_eq!(world.held_to(), [Some(2), Some(2)]);
}
