//! Changes of the audit log's signing key, and of a node's admin token.

use tollbook_audit::key_change::{SignedKeyChange, statement};
use tollbook_audit::note::LogKey;
use tollbook_state::command::{AdminTokenRotation, Command, LogKeyRotation};
use tollbook_state::{CommandResult, State};

use crate::world::{World, genesis};

fn key(number: u8) -> LogKey {
    LogKey::from_seed(&genesis().origin, &[number; 32]).unwrap()
}

fn rotation(epoch: u32, from: u8, to: u8) -> Command {
    let (former, new) = (key(from).verifier(), key(to).verifier());
    let text = statement(epoch, &former, &new);
    let [vouched, signed] = [from, to].map(|number| key(number).sign_text(&text));
    let change = SignedKeyChange::new(epoch, &former, Some(&vouched), &new, &signed);
    Command::LogKeyRotate(Box::new(LogKeyRotation {
        actor: "root".into(),
        signatures: change.unwrap().to_text(),
        plugin_key: Some("02".into()),
    }))
}

pub(crate) fn commands() -> [(&'static str, Command); 2] {
    let token = AdminTokenRotation {
        actor: "root".into(),
        former: "0perat0r0001".into(),
        token: "0perat0r0002".into(),
    };
    [
        ("log_key_rotate", rotation(1, 0, 1)),
        ("admin_token_rotate", Command::AdminTokenRotate(token.into())),
    ]
}

#[test]
fn a_rotation_applies_only_to_the_active_key_at_its_epoch() {
    let mut world = World::newest();
    world.one(Command::KeyChange { actor: "root".into(), log_key: key(0).verifier().to_string() });
    let mut count_of = |offset: u32, from, to| {
        let epoch = world.state.config_epoch() + offset;
        let CommandResult::Recorded { count, .. } = world.one(rotation(epoch, from, to)) else {
            panic!("a rotation is never rejected");
        };
        count
    };
    assert_eq!([count_of(0, 0, 1), count_of(2, 0, 1)], [0, 0]);
    assert_eq!(count_of(1, 5, 1), 0, "not the active key");
    assert_eq!(count_of(1, 0, 1), 2);
    assert_eq!(count_of(0, 0, 1), 0, "repeated");
    assert_eq!(count_of(1, 1, 0), 0, "a retired key");
    for from in 1..40 {
        assert_eq!(count_of(1, from, from + 1), 2);
    }
    let changes = world.state.cluster.log_key_changes();
    assert_eq!(changes.len(), 32);
    assert_eq!(changes[31].log_key, key(40).verifier().to_string());
    assert_eq!(world.state.cluster.log_key(), Some(&*changes[31].log_key));
    assert_eq!(world.last()["action"], "log_key_rotate");
    let loaded = State::load(world.state.stored()).unwrap();
    assert_eq!(loaded.cluster.log_key_changes(), changes);
}
