//! Which changes void an approval, and how long an approval can be used.

use tollbook_state::command::{
    APPROVAL_TERMS, AdmissionControls, Command, ContinuationDigests, DeferredRule, ExactCall,
    Handle, Intent, IntentField, IntentFrom, Micros, OutcomeField, PAYLOADS, RELEASE_1_1,
    RELEASE_1_2, RoleAssignment, SERVER_OPTIONS, ServerPut, StaffRole, Status, TokenHash,
    ToolCommand, Upstream, VaultCommand,
};
use tollbook_state::{ApprovalFailure, ApprovalStatus, CommandResult, Denial, ElementResult};

use crate::vault;
use crate::world::{
    HOUR, SECOND, SERVER, START, World, allow, call, ended, intent, outcome, server_put,
};

/// A server with a stored credential, and Bob, who is an approver for a day.
fn office(version: u16) -> World {
    let mut world = World::of_version(version);
    world.one(vault::key(1));
    world.set_key("key", 1);
    world.move_server("https://test.example/");
    let staff = RoleAssignment {
        user: "bob".into(),
        role: StaffRole::Approver,
        token: TokenHash([3; 32]),
        expires: Micros(START + 24 * HOUR),
    };
    let put = ToolCommand::RolePut { actor: "admin".into(), staff, replaces: None };
    world.one(put.into());
    world
}

impl World {
    fn set_key(&mut self, name: &str, id: u8) {
        let version = self.state.credential(None, name).map_or(0, |old| old.version);
        let put = VaultCommand::CredentialPut(vault::put(id, name, 1, version));
        self.one(Command::Vault(put));
    }

    fn move_server(&mut self, url: &str) {
        self.one(Command::ServerPut(ServerPut {
            upstream: Upstream::Http {
                url: url.into(),
                headers: vec![("authorization".into(), "Bearer {stored:key}".into())],
            },
            expected: self.state.servers.get(&SERVER).unwrap().revision,
            ..server_put()
        }));
    }

    /// Call `id` under a rule whose approval requests last `hours`.
    fn asking(&self, id: u8, arguments: u8, hours: u32) -> (IntentFrom, Vec<AdmissionControls>) {
        let controls = AdmissionControls {
            open: [DeferredRule {
                rule: 0,
                indeterminate: false,
                seen: [].into(),
                ask: Some((hours * 3600, 1)),
            }]
            .into(),
            exact: Some(ExactCall::Sealed { digest: [arguments; 32], parts: Vec::new() }),
            ..AdmissionControls::default()
        };
        let intent = Intent {
            server_revision: self.state.servers.get(&SERVER).unwrap().revision,
            ..intent(vec![allow(id, vec![])])
        };
        (intent.into(), vec![controls])
    }

    /// Returns `None` if the call is admitted.
    fn attempt(&mut self, id: u8, arguments: u8, hours: u32) -> Option<Denial> {
        let (intent, controls) = self.asking(id, arguments, hours);
        let result = self.one(Command::IntentControlled(intent, None, controls));
        let CommandResult::Denied(mut all) = result else {
            assert!(matches!(result, CommandResult::Admitted(_)), "{result:?}");
            return None;
        };
        match all.remove(0) {
            ElementResult::Denied(denial) => Some(denial),
            ElementResult::NotRun(_) => panic!("a call that is alone was not judged"),
        }
    }

    fn request_for(&mut self, id: u8, hours: u32) -> String {
        self.attempt(id, 1, hours).unwrap().request.unwrap().0
    }

    fn approve(&mut self, request: &str) {
        let decide =
            ToolCommand::Decide { user: "bob".into(), request: request.into(), refusal: None };
        assert!(matches!(self.one(decide.into()), CommandResult::Recorded { .. }));
    }
}

#[test]
fn an_approval_is_void_once_its_terms_change() {
    type Change = fn(&mut World);
    let changes: [(&str, bool, Change); 6] = [
        ("nothing", true, |_| {}),
        ("another credential", true, |world| world.set_key("key2", 2)),
        ("the credential", false, |world| world.set_key("key", 1)),
        ("the address, and back", false, |world| {
            world.move_server("https://live.example/");
            world.move_server("https://test.example/");
        }),
        ("the approver's role", false, |world| {
            let (actor, user) = ("admin".into(), "bob".into());
            world.one(ToolCommand::RoleRemove { actor, user }.into());
        }),
        ("the role expires", false, |world| world.wait(25 * HOUR)),
    ];
    // The same must hold for an approval that was stored under the previous cluster version.
    for version in [SERVER_OPTIONS, APPROVAL_TERMS, RELEASE_1_2] {
        for (what, passes, change) in changes {
            let mut world = office(version);
            let request = world.request_for(1, 48);
            world.approve(&request);
            if version < APPROVAL_TERMS {
                world.upgrade_to(APPROVAL_TERMS);
            }
            change(&mut world);
            let status = world.state.requests.get(&request).unwrap().status;
            assert!(passes || what.ends_with("expires") || status == ApprovalStatus::Void);
            assert_eq!(world.attempt(2, 1, 48).is_none(), passes, "{what}");
        }
    }
}

#[test]
fn a_late_approval_can_be_used_for_a_quarter_of_an_hour() {
    for (minutes, passes) in [(14, true), (16, false)] {
        let mut world = office(APPROVAL_TERMS);
        let request = world.request_for(1, 1);
        world.wait(HOUR - 10 * SECOND);
        world.approve(&request);
        world.wait(minutes * 60 * SECOND);
        assert_eq!(world.attempt(2, 1, 1).is_none(), passes);
    }
}

#[test]
fn only_a_call_that_provably_did_not_run_gives_its_approval_back() {
    for (status, never_reached, is_back) in [
        (Status::NotSent, true, true),
        (Status::UpstreamDown, true, true),
        (Status::UpstreamDown, false, false),
        (Status::RpcError, true, true),
        (Status::RpcError, false, false),
        (Status::Timeout, true, false),
        (Status::Unknown, false, false),
        (Status::Ok, false, false),
    ] {
        let mut world = office(APPROVAL_TERMS);
        let request = world.request_for(1, 1);
        world.approve(&request);
        assert!(world.attempt(2, 1, 1).is_none());
        assert_ne!(world.request_for(3, 1), request, "it is in use");
        world.one(outcome(call(2), status, never_reached));
        assert_eq!(world.state.requests.get(&request).is_some(), is_back);
        assert_eq!(world.attempt(4, 1, 1).is_none(), is_back, "{status:?}");
    }
}

#[test]
fn an_auditor_needs_the_version_of_payloads_and_decides_nothing() {
    for version in [APPROVAL_TERMS, PAYLOADS] {
        let mut world = office(version);
        let staff = RoleAssignment {
            user: "ida".into(),
            role: StaffRole::Auditor,
            token: TokenHash([4; 32]),
            expires: Micros(START + 24 * HOUR),
        };
        let put = ToolCommand::RolePut { actor: "admin".into(), staff, replaces: None };
        world.one(put.into());
        let is_assigned = world.state.role_assignment_of("ida").is_some();
        assert_eq!(is_assigned, version == PAYLOADS);
        let decide = ToolCommand::Decide {
            user: "ida".into(),
            request: world.request_for(1, 1),
            refusal: None,
        };
        let result = world.one(decide.into());
        assert_eq!(result, CommandResult::NotDecided(ApprovalFailure::NoRole));
    }
}

#[test]
fn a_suspended_approvers_vote_counts_again_after_the_suspension() {
    let mut world = office(tollbook_state::command::IDENTITY);
    world.one(crate::scim::configure(true));
    let request = world.request_for(1, 1);
    world.approve(&request);
    world.provision(2, "bob", false);
    assert_eq!(world.attempt(2, 1, 1).unwrap().reason, Some("ask"));
    world.provision(2, "bob", true);
    assert_eq!(world.attempt(3, 1, 1), None);
}

const ROUND: Handle = Handle([7; 16]);

/// The server of the approved call 2 has asked for input.
fn paused(version: u16) -> World {
    let mut world = office(version);
    let request = world.request_for(1, 1);
    world.approve(&request);
    assert!(world.attempt(2, 1, 1).is_none());
    world.ask_for_input(2);
    world
}

impl World {
    fn ask_for_input(&mut self, id: u8) {
        self.one(Command::OutcomeWith(
            ended(call(id), Status::Ok),
            vec![OutcomeField::Asks(ROUND)],
        ));
    }

    fn continuation(&self, id: u8, arguments: u8, input: u8) -> Command {
        let exact = arguments + input;
        let (intent, controls) = self.asking(id, exact, 1);
        let digests = ContinuationDigests { exact: [exact; 32], without_input: [arguments; 32] };
        let fields =
            vec![IntentField::Controls(controls), IntentField::Continuation(digests.into())];
        Command::IntentWith(IntentFrom { resumes: Some(ROUND), ..intent }, fields)
    }

    fn continues(&mut self, id: u8, arguments: u8, input: u8) -> bool {
        matches!(self.one(self.continuation(id, arguments, input)), CommandResult::Admitted(_))
    }
}

pub(crate) fn commands() -> [(&'static str, Command); 1] {
    [("intent_with_continuation", office(RELEASE_1_2).continuation(3, 1, 10))]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = paused(RELEASE_1_2);
    assert!(world.continues(3, 1, 10));
    let id = &world.state.requests.iter().next().unwrap().id;
    let row = world.state.stored().find(|(key, _)| key.ends_with(id.as_bytes())).unwrap();
    [("continued_request", row)].into_iter()
}

#[test]
fn an_approval_carries_into_one_continuation_of_each_input_round() {
    let mut world = paused(RELEASE_1_2);
    assert!(world.attempt(3, 1, 1).is_some(), "the call cannot begin again");
    assert!(!world.continues(4, 2, 10), "other arguments");
    assert!(world.continues(5, 1, 10));
    assert!(!world.continues(6, 1, 10), "the round is taken");
    world.ask_for_input(5);
    assert!(world.continues(7, 1, 20));
    world.one(outcome(call(7), Status::Ok, false));
    assert!(!world.continues(8, 1, 20));
    assert!(world.state.requests.iter().all(|request| request.status == ApprovalStatus::Waiting));
}

#[test]
fn an_approval_expires_and_becomes_void_between_input_rounds() {
    let changes: [fn(&mut World); 3] = [
        |world| world.wait(HOUR),
        |world| world.set_key("key", 1),
        |world| {
            world.move_server("https://live.example/");
            world.move_server("https://test.example/");
        },
    ];
    for change in changes {
        let mut world = paused(RELEASE_1_2);
        change(&mut world);
        assert!(!world.continues(3, 1, 10));
    }
}

#[test]
fn an_unsent_continuation_frees_its_approval_only_for_itself() {
    let mut world = paused(RELEASE_1_2);
    assert!(world.continues(3, 1, 10));
    world.one(outcome(call(3), Status::NotSent, true));
    assert!(world.attempt(4, 1, 1).is_some());
    assert!(!world.continues(5, 1, 20));
    assert!(world.continues(6, 1, 10));
}

#[test]
fn an_approval_covers_no_input_that_the_server_has_not_asked_for() {
    let mut world = office(RELEASE_1_2);
    let request = world.request_for(1, 1);
    world.approve(&request);
    assert!(!world.continues(2, 1, 10));
}

#[test]
fn an_earlier_cluster_version_uses_an_approval_up_in_the_first_round() {
    assert_eq!(paused(RELEASE_1_1).state.requests.iter().count(), 0);
}
