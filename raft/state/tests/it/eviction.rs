//! Eviction: nodes may delete archived records, and nothing else changes.

use tollbook_state::command::{Command, Evicted, ExportCommand, Micros};
use tollbook_state::{CommandResult, Pruned, State};

use crate::world::World;

fn boundary(before: u8) -> Pruned {
    Pruned { before: before.into(), edge: vec![vec![[7; 32]; before.into()]] }
}

/// The catalog's hash repeats the byte `before`.
fn evict(previous: Option<u8>, before: u8) -> Command {
    let evicted = Evicted { boundary: boundary(before), catalog: [before; 32] };
    let previous = previous.map(|before| [before; 32]);
    ExportCommand::Evict { previous, evicted }.into()
}

fn evicted() -> World {
    let mut world = World::newest();
    world.run(vec![Command::Seal, evict(None, 2), Command::Seal]);
    world
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    vec![("evict", evict(Some(1), 2))]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let row = evicted().state.stored().find(|(key, _)| key == b"<");
    row.into_iter().map(|row| ("evicted", row))
}

#[test]
fn an_eviction_extends_the_catalog_and_prunes_nothing() {
    let mut world = evicted();
    assert_eq!(world.of_kind("prune")[0]["actor"], "tollbook archive");
    assert_eq!(world.state.log.pruned(), None);
    assert_eq!(world.state.log.local_boundary(), Some(&boundary(2)));
    for stale in [evict(None, 3), evict(Some(2), 2), evict(Some(2), 200)] {
        assert_eq!(world.one(stale), CommandResult::Stale);
    }
    world.one(evict(Some(2), 4));
    world.one(Command::PruneBefore { actor: "root".into(), pruned: boundary(3), since: Micros(0) });
    assert_eq!(world.state.log.pruned(), Some(&boundary(3)));
    assert_eq!(world.state.log.local_boundary(), Some(&boundary(4)));
    assert_eq!(State::load(world.state.stored()).unwrap(), world.state);
}
