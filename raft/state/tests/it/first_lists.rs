//! Trust on first use for instructions, skills and one user's tools.

use tollbook_state::ToolState;
use tollbook_state::command::{
    AdminCommand, Command, Definition, INSTRUCTIONS_NAME, ListScope, Listing, StdioOption,
    StdioReach, ToolCommand,
};

use crate::sandbox::sandboxed;
use crate::tools::hold;
use crate::world::{GRANT, SERVER, World};

const ANN: ListScope = ListScope::PersonalTools(1);
const BOB: ListScope = ListScope::PersonalTools(2);

fn list(scope: ListScope, names: &[&str]) -> Command {
    let definition = Definition {
        hash: [1; 32],
        shape: [1; 32],
        text: Some("{}".into()),
        findings: Vec::new(),
        has_headers: false,
    };
    let tools = names.iter().map(|name| ((*name).to_owned(), definition.clone())).collect();
    let listing =
        Listing { server: SERVER, tools, gone: Vec::new(), is_last: true, is_personal: false };
    ToolCommand::ListedIn(scope, listing, None).into()
}

fn holding() -> World {
    let mut world = World::newest();
    world.run(vec![hold()]);
    world
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let options = vec![
        StdioOption::Opened(StdioReach::SharedHome),
        StdioOption::Opened(StdioReach::AnyHost),
        StdioOption::Opened(StdioReach::AnyFile),
        StdioOption::Directory("/srv/in".into()),
        StdioOption::UnixSockets,
        StdioOption::CallTimeout(90),
    ];
    vec![("listed_in", list(ANN, &["t"])), ("server_put_opened", sandboxed(0, options))]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = holding();
    world.run(vec![list(ListScope::Skills, &[])]);
    let rows = world.rows.into_iter().filter(|(key, _)| key.first() == Some(&b'-'));
    rows.map(|row| ("first_list", row))
}

#[test]
fn only_a_users_first_list_is_trusted_and_it_accepts_nothing_that_waits() {
    let mut world = holding();
    world.run(vec![list(ANN, &["search"]), list(ANN, &["wipe"]), list(BOB, &["wipe", "admin"])]);
    let states = ["search", "wipe", "admin"].map(|name| world.state.pin(SERVER, name).0);
    assert_eq!(states, [ToolState::Accepted, ToolState::New, ToolState::Accepted]);
}

#[test]
fn instructions_that_appear_later_wait_and_are_no_tool() {
    let mut world = holding();
    let scope = ListScope::Instructions;
    world.run(vec![list(scope, &[]), list(scope, &[INSTRUCTIONS_NAME])]);
    let state = &world.state;
    assert!(state.is_quarantined(state.tools.get(SERVER, INSTRUCTIONS_NAME).unwrap()));
    assert_eq!(state.pin_for(SERVER, INSTRUCTIONS_NAME, &GRANT).0, ToolState::Unlisted);
    assert_eq!(state.tools.of_server(SERVER).count(), 0);
    assert!(state.tools.inventory(SERVER).is_in_first_list(state.now()));
}

#[test]
fn instructions_that_wait_can_be_rejected() {
    let mut world = holding();
    let scope = ListScope::Instructions;
    world.run(vec![list(scope, &[]), list(scope, &[INSTRUCTIONS_NAME])]);
    let reject = AdminCommand::ToolReject { actor: "ann".into(), server: SERVER, hash: [1; 32] };
    world.one(reject.into());
    assert!(world.state.annotations.is_rejected(SERVER, [1; 32]));
}
