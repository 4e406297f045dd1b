//! Two-person approval, policy history and tickets: races, limits, and the stored bytes.

use std::collections::BTreeMap;

use tollbook_state::command::{
    CONSOLE, ChangeKind, Command, ConsoleCommand, Micros, PolicyDigest, PolicyPut, ProposedChange,
    Ticket, TicketHolder, TokenHash, TwoPersonMode,
};
use tollbook_state::{ApprovalFailure, Bound, CommandResult, limits};

use crate::world::{DIGEST, GRANT, HOUR, START, World, policy_put};

fn revision(digest: u8) -> PolicyPut {
    policy_put(PolicyDigest([digest; 32]), Vec::new())
}

pub(crate) fn propose(digest: u8, kind: ChangeKind) -> Command {
    ConsoleCommand::Propose(digest.to_string(), ProposedChange::Policy(revision(digest)), kind)
        .into()
}

fn force(setting: TwoPersonMode) -> Command {
    ConsoleCommand::Force { actor: "admin".into(), setting, reason: Some("lost".into()) }.into()
}

pub(crate) fn ticket(hash: u8, holder: TicketHolder) -> Ticket {
    Ticket { hash: TokenHash([hash; 32]), holder, until: Micros(START + HOUR), is_used: false }
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let never = ProposedChange::Setting("ann".into(), TwoPersonMode::Never);
    let session = ticket(2, TicketHolder::User("ann".into()));
    vec![
        ("force", force(TwoPersonMode::Loosens)),
        ("propose_policy", propose(100, ChangeKind::Tightening(DIGEST))),
        ("propose_setting", ConsoleCommand::Propose("a".into(), never, ChangeKind::Change).into()),
        (
            "decide_change",
            ConsoleCommand::Decide {
                user: "bob".into(),
                request: "a".into(),
                refusal: Some("no".into()),
            }
            .into(),
        ),
        ("ticket_put", ConsoleCommand::TicketPut(ticket(1, TicketHolder::Grant(GRANT))).into()),
        ("ticket_use", ConsoleCommand::TicketUse(TokenHash([1; 32]), Some(session)).into()),
    ]
}

pub(crate) fn rows() -> BTreeMap<&'static str, (Vec<u8>, Vec<u8>)> {
    let mut world = World::of_version(CONSOLE);
    world.run(commands().into_iter().map(|(_, command)| command).collect());
    let row = |letter| world.rows.clone().into_iter().find(|(key, _)| key[0] == letter);
    [(b'D', "change"), (b'E', "change_control"), (b'F', "former"), (b'H', "ticket")]
        .map(|(letter, name)| (name, row(letter).expect(name)))
        .into()
}

#[test]
fn a_lagging_node_cannot_bypass_two_person_approval() {
    let mut world = World::of_version(CONSOLE);
    world.one(force(TwoPersonMode::Loosens));
    assert_eq!(
        world.one(Command::PolicyPut(revision(100))),
        CommandResult::NotDecided(ApprovalFailure::Alone)
    );
    let both =
        world.run([100, 101].map(|digest| propose(digest, ChangeKind::Tightening(DIGEST))).into());
    assert!(matches!(
        both[..],
        [CommandResult::Put { changed: true, .. }, CommandResult::Recorded { .. }]
    ));
}

#[test]
fn changes_are_bounded_and_end_after_a_week() {
    let mut world = World::newest();
    world.run((100..164).map(|digest| propose(digest, ChangeKind::Proposal)).collect());
    assert_eq!(world.one(propose(200, ChangeKind::Proposal)), world.state.full(Bound::Changes));
    world.wait(limits::WEEK_US);
    world.one(propose(200, ChangeKind::Proposal));
    assert_eq!(world.state.changes.iter().count(), 1);
}

#[test]
fn the_last_twenty_texts_are_kept() {
    let mut world = World::newest();
    world.run((100..130).map(|digest| Command::PolicyPut(revision(digest))).collect());
    let kept = (0..40)
        .filter(|at| world.state.policy_history.former_text(&revision(0).name, *at).is_some());
    assert_eq!(Vec::from_iter(kept), Vec::from_iter(11..=30));
}

#[test]
fn a_ticket_is_used_once_and_in_time() {
    let mut world = World::newest();
    world.run(
        [1, 2]
            .map(|hash| ConsoleCommand::TicketPut(ticket(hash, TicketHolder::Grant(GRANT))).into())
            .into(),
    );
    let works = |world: &mut World, hash| {
        world.one(ConsoleCommand::TicketUse(TokenHash([hash; 32]), None).into())
            != CommandResult::NotFound
    };
    assert_eq!([1, 1, 3].map(|hash| works(&mut world, hash)), [true, false, false]);
    world.wait(HOUR);
    assert!(!works(&mut world, 2));
}
