//! Compares the marks that two policies declare and leave.

use alloc::format;

use super::{Changes, Direction, member, pointer, value_or_none};
use crate::digest::digest;
use crate::json::Value;

impl Changes {
    /// Other policies may test these marks, and a user's room for marks is limited. So every change
    /// can work in both directions.
    pub(super) fn declared_marks<'d>(&mut self, old: Value<'d>, new: Value<'d>) {
        self.marks(None, "marks", [old, new].map(|root| root.get("marks")));
    }

    pub(super) fn left_marks<'d>(&mut self, tool: &str, old: Value<'d>, new: Value<'d>) {
        self.marks(Some(tool), "mark", [old, new].map(|root| member(root, tool, Some("mark"))));
    }

    fn marks(&mut self, tool: Option<&str>, field: &str, sides: [Option<Value<'_>>; 2]) {
        if sides[0].map(digest) != sides[1].map(digest) {
            let place = format!("/{field}");
            let place = tool.map_or_else(|| place.clone(), |tool| pointer(tool, &place));
            let [before, after] = sides.map(value_or_none);
            let text = format!("`{field}`: {before} becomes {after}");
            let places = sides.map(|side| side.map(|_| place.clone()));
            self.add(Direction::Changes, tool, places.into(), text);
        }
    }
}
