//! Partial exports: selects the records of some grants, writes them with their proof, and checks
//! that an export holds all of those records and no others.

mod checks;
pub(super) mod links;
mod select;
mod write;

use std::borrow::ToOwned;

use super::fields::Fields;
use crate::check::Check;
use crate::partial::PartialSelection;
use crate::read::RecordText;
use crate::record::Micros;

pub(crate) use checks::PartialChecks;
pub(super) use select::select;
pub(super) use write::{PartialPlan, checkpoint_of};

/// Reads `selection.json`, which has exactly one spelling.
pub(crate) fn parse_selection(text: &str) -> Result<PartialSelection, Check> {
    let fields = Fields::of(text);
    if fields.integer("format").is_some_and(|format| format > 1) {
        return Err(Check::Unsupported);
    }
    let decoded = |text: RecordText<'_>| text.decode().as_ref().to_owned();
    let selection = PartialSelection {
        grant: fields.text("grant").map(decoded),
        user: fields.text("user").map(decoded),
        from: fields.integer("from_us").map(Micros),
        until: fields.integer("until_us").map(Micros),
        grants: fields.texts("grants").map(decoded).collect(),
    };
    let is_named = selection.grant.is_some() || selection.user.is_some();
    let is_sound = is_named && !selection.grants.is_empty() && selection.to_json() == text;
    is_sound.then_some(selection).ok_or(Check::Selection)
}
