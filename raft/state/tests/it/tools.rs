//! Tool control cases that scenario tests do not reach: races, refunds, limits, and the stored
//! bytes.

use std::collections::BTreeMap;
use std::ops::Range;

use tollbook_state::command::{
    Account, AdmissionControls, Cause, Command, DeferredRule, Definition, Element, ExactCall,
    FilteringExtent, Handle, InspectionSummary, Inventory, Listing, Micros, OnChange, Outcome,
    RoleAssignment, StaffRole, Status, TOOL_CONTROL, TaskOrigin, TokenHash, ToolCommand,
};
use tollbook_state::{Bound, CommandResult, ToolState, limits};

use crate::world::{
    DIGEST, GRANT, HOUR, SERVER, START, World, allow, call, deny, ended, intent, server_put,
};

pub(crate) fn listed(name: &str, hash: u8, is_last: bool) -> Command {
    let definition = Definition {
        hash: [hash; 32],
        shape: [hash; 32],
        text: Some("{}".into()),
        findings: Vec::new(),
        has_headers: false,
    };
    ToolCommand::Listed(Listing {
        server: SERVER,
        tools: vec![(name.into(), definition)],
        gone: vec!["gone".into()],
        is_last,
        is_personal: false,
    })
    .into()
}

pub(crate) fn hold() -> Command {
    let mut put = server_put();
    put.expected = 1;
    ToolCommand::ServerPut(put, OnChange::Hold).into()
}

fn controlled(elements: Vec<Element>, controls: Vec<AdmissionControls>) -> Command {
    Command::IntentControlled(intent(elements).into(), None, controls)
}

pub(crate) fn one(id: u8, controls: AdmissionControls) -> Command {
    controlled(vec![allow(id, vec![])], vec![controls])
}

pub(crate) fn labelled() -> AdmissionControls {
    AdmissionControls { labels: ["public".into()].into(), ..AdmissionControls::default() }
}

fn after_reading(ask: Option<(u32, u8)>, digest: Option<u8>) -> AdmissionControls {
    AdmissionControls {
        open: [DeferredRule {
            rule: 0,
            indeterminate: false,
            seen: [("public".into(), 1)].into(),
            ask,
        }]
        .into(),
        exact: digest.map(|byte| ExactCall::Sealed { digest: [byte; 32], parts: Vec::new() }),
        ..AdmissionControls::default()
    }
}

fn brought(id: u8, status: Status, text_bytes: u64) -> Command {
    let inspected = InspectionSummary {
        labels: labelled().labels,
        text_bytes,
        removal: Some(FilteringExtent::Redacted),
        finds: vec![("/tools/*/results/0".into(), 1)],
        delivered: Some([4; 32]),
    };
    Command::OutcomeInspected {
        outcome: Outcome { never_reached: status == Status::NotSent, ..ended(call(id), status) },
        cause: None,
        asks: None,
        credentials: Vec::new(),
        inspected,
    }
}

fn review(account: Account) -> Command {
    ToolCommand::Review {
        actor: "bob".into(),
        account,
        label: "public".into(),
        reason: "read".into(),
    }
    .into()
}

impl World {
    fn account(&self) -> Account {
        self.state.account_of(self.state.grants.get(&GRANT).unwrap())
    }

    fn seen(&self) -> u64 {
        self.state.labels.totals(&self.account(), self.state.now()).iter().map(|(_, sum)| sum).sum()
    }
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let (actor, ann) = (|| "admin".to_owned(), || Account::Owner("nobody".into()));
    let staff = RoleAssignment {
        user: "bob".into(),
        role: StaffRole::Approver,
        token: TokenHash([3; 32]),
        expires: Micros(START + HOUR),
    };
    let origin = TaskOrigin {
        grant: GRANT,
        handle: Handle([5; 16]),
        tool: Some("post".into()),
        policy: DIGEST,
    };
    let inventory = Inventory {
        server: SERVER,
        on_change: OnChange::Text,
        first_list_ends: Some(Micros(START)),
        decisions: 2,
    };
    let mut all = commands_of_calls(ann());
    let of_tools = [
        ("role_put", ToolCommand::RolePut { actor: actor(), staff, replaces: None }),
        ("role_remove", ToolCommand::RoleRemove { actor: actor(), user: "eve".into() }),
        (
            "decide",
            ToolCommand::Decide {
                user: "bob".into(),
                request: "7f3k2m".into(),
                refusal: Some("no".into()),
            },
        ),
        ("task_put", ToolCommand::TaskPut(origin, Some("{}".into()))),
        (
            "tools_accept",
            ToolCommand::Accept {
                actor: actor(),
                server: SERVER,
                hash: [6; 32],
                tools: vec!["post".into()],
            },
        ),
        ("inventory_restore", ToolCommand::InventoryRestore(inventory, Vec::new())),
        ("sums_restore", ToolCommand::SumsRestore(ann(), vec![0])),
    ];
    all.extend(of_tools.map(|(name, command)| (name, command.into())));
    all.extend([("server_put_mode", hold()), ("tools_listed", listed("post", 1, true))]);
    all
}

fn commands_of_calls(account: Account) -> Vec<(&'static str, Command)> {
    let denied = vec![deny(3, Cause::Pin { changed: true }), deny(4, Cause::NoSchema(0))];
    vec![
        ("intent_labelled", one(1, labelled())),
        ("outcome_inspected", brought(1, Status::Ok, 300)),
        ("intent_asks", one(2, after_reading(Some((60, 2)), Some(1)))),
        ("intent_held", controlled(denied, Vec::new())),
        ("review", review(account)),
    ]
}

pub(crate) fn rows() -> BTreeMap<&'static str, (Vec<u8>, Vec<u8>)> {
    let mut world = World::of_version(TOOL_CONTROL);
    for (_, command) in commands() {
        world.one(command);
    }
    let names = [
        (b'A', "request"),
        (b'B', "sums"),
        (b'I', "inventory"),
        (b'J', "task"),
        (b'K', "task_policy"),
        (b'M', "staff"),
        (b'T', "tool"),
    ];
    let row = |letter| world.rows.clone().into_iter().find(|(key, _)| key[0] == letter);
    names.map(|(letter, name)| (name, row(letter).expect(name))).into()
}

#[test]
fn a_call_that_was_decided_before_its_tool_changed_is_stale() {
    let mut world = World::of_version(TOOL_CONTROL);
    world.run(vec![hold(), listed("post", 1, true)]);
    let under = |id, tool_definition| {
        Command::Intent(intent(vec![Element {
            tool: Some("post".into()),
            tool_definition,
            ..allow(id, vec![])
        }]))
    };
    assert_eq!(world.one(under(1, None)), CommandResult::Stale);
    assert!(matches!(world.one(under(2, Some([1; 32]))), CommandResult::Admitted(_)));
    world.one(listed("post", 2, true));
    assert_eq!(world.one(under(3, Some([1; 32]))), CommandResult::Stale);
}

#[test]
fn an_endless_first_tool_list_stops_being_trusted() {
    let mut world = World::newest();
    world.run(vec![hold(), listed("a", 1, false), listed("b", 2, false)]);
    world.wait(limits::FIRST_LIST_US * 2);
    world.one(listed("c", 3, false));
    assert_eq!(
        ["b", "c"].map(|name| world.state.pin(SERVER, name).0),
        [ToolState::Accepted, ToolState::New]
    );
}

#[test]
fn an_unsent_call_refunds_only_its_own_label_count() {
    let mut world = World::newest();
    world.run(vec![one(1, labelled()), one(2, labelled())]);
    world.wait(HOUR);
    world.one(brought(1, Status::NotSent, 0));
    assert_eq!(world.seen(), 1);
    world.run(vec![one(3, labelled()), review(world.account()), one(4, labelled())]);
    world.run(vec![brought(3, Status::NotSent, 0), brought(4, Status::Unknown, 0)]);
    assert_eq!(world.seen(), 1);
    world.one(brought(4, Status::Ok, 70));
    assert_eq!(world.seen(), 71);
    world.wait(25 * HOUR);
    world.one(Command::Seal);
    assert_eq!(world.state.labels.stored().count(), 0);
}

#[test]
fn an_owner_with_256_labels_gets_no_further_one_until_they_run_out() {
    let mut world = World::newest();
    let under = |id, labels: Range<usize>| {
        let labels = labels.map(|number| format!("l{number}").into()).collect();
        one(id, AdmissionControls { labels, ..AdmissionControls::default() })
    };
    let is_admitted = |result| matches!(result, CommandResult::Admitted(_));
    for (id, first) in (1..).zip((0..248).step_by(8)) {
        assert!(is_admitted(world.one(under(id, first..first + 8))));
    }
    assert!(is_admitted(world.one(under(40, 248..255))));
    assert!(is_admitted(world.one(under(41, 255..256))));
    assert_eq!(world.one(under(42, 256..257)), world.state.full(Bound::OwnerLabels));
    assert!(is_admitted(world.one(under(43, 0..1))));
    assert_eq!(world.seen(), 257);
    world.wait(26 * HOUR);
    assert!(is_admitted(world.one(under(44, 256..257))));
    assert_eq!(world.seen(), 1);
}

#[test]
fn a_labelled_call_counts_for_later_calls_in_its_batch() {
    let mut world = World::newest();
    for (ask, reason) in [(None, None), (Some((60, 1)), Some("batch"))] {
        world.one(controlled(
            vec![allow(1, vec![]), allow(2, vec![])],
            vec![labelled(), after_reading(ask, Some(1))],
        ));
        assert_eq!(world.last()["verdict"], "deny");
        assert_eq!((world.last()["reason"].as_str(), world.seen()), (reason, 0));
    }
}

#[test]
fn a_grant_has_at_most_32_pending_requests_and_they_expire() {
    let mut world = World::of_version(TOOL_CONTROL);
    world.one(one(100, labelled()));
    assert_eq!(world.one(one(101, after_reading(Some((3600, 1)), None))), CommandResult::Stale);
    for id in 1..=33 {
        world.one(one(id, after_reading(Some((3600, 1)), Some(id))));
        assert_eq!(world.last()["reason"], if id < 33 { "ask" } else { "too_many" });
    }
    world.wait(2 * HOUR);
    world.one(Command::Seal);
    assert_eq!(world.state.requests.iter().count(), 0);
}

/// Raft logs contain entries from older binaries, and nodes of two versions decode each other's
/// entries.
#[test]
fn labels_and_open_rules_keep_their_bytes() {
    let long = "a-label-of-thirty-two-characters";
    let controls = AdmissionControls {
        labels: ["a".into(), "b".into(), long.into()].into(),
        ..after_reading(Some((60, 2)), None)
    };
    let labels = [b"\x03\x01a\x01b\x20", long.as_bytes()].concat();
    let open = b"\x01\x00\x00\x01\x06public\x01\x01\x3c\x02";
    let bytes = [&labels[..], open, b"\x00\x00"].concat();
    assert_eq!(postcard::to_vec(&controls).unwrap(), bytes);
    assert_eq!(postcard::from_bytes(&bytes), Ok(controls));
}

/// A complete list with one tool, whose text is `bytes` long.
fn listed_with(name: &str, bytes: usize, findings: &[&str]) -> Command {
    let definition = Definition {
        hash: [1; 32],
        shape: [1; 32],
        text: Some("x".repeat(bytes)),
        findings: findings.iter().map(|one| (*one).into()).collect(),
        has_headers: false,
    };
    ToolCommand::Listed(Listing {
        server: SERVER,
        tools: vec![(name.into(), definition)],
        gone: Vec::new(),
        is_last: true,
        is_personal: false,
    })
    .into()
}

#[test]
fn notes_and_large_definitions_quarantine_only_below_version_13() {
    for (version, wanted) in [(12, ToolState::New), (13, ToolState::Accepted)] {
        for (bytes, findings) in [(2, &["unchecked: a pattern"][..]), (70_000, &[])] {
            let mut world = World::of_version(version);
            world.run(vec![hold(), listed_with("a", bytes, findings)]);
            assert_eq!(world.state.pin(SERVER, "a").0, wanted);
        }
    }
}
