//! Finds the grants that a name or a user stands for.

use std::borrow::{Cow, ToOwned};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::string::String;
use std::vec::Vec;

use crate::dir::partial::links::{GrantNames, is_same_user};
use crate::evidence::{EvidenceQuery, ExportError, each, parse};
use crate::partial::PartialSelection;
use crate::read::fields::Fields;

/// Reads the whole log, because a grant may have been created long before the period.
pub(in crate::evidence) fn select(
    dir: &Path,
    wanted: &EvidenceQuery,
) -> io::Result<Result<PartialSelection, ExportError>> {
    let mut owners: BTreeMap<String, Option<String>> = BTreeMap::new();
    each(dir, 0..u64::MAX, |_, record| {
        if let Some((text, view)) = parse(record)
            && let Some(names) = GrantNames::of(&view, &Fields::of(text))
        {
            if names.matches(wanted.grant.as_deref(), wanted.user.as_deref()) {
                let owner = owners.entry(names.id.into_owned()).or_default();
                if owner.is_none() || names.is_rename {
                    *owner = names.owner.map(Cow::into_owned);
                }
            } else if names.is_rename {
                // The former name may be another user's by now.
                owners.remove(&*names.id);
            }
        }
        Ok(())
    })?;
    Ok(choose(wanted, owners))
}

fn choose(
    wanted: &EvidenceQuery,
    mut owners: BTreeMap<String, Option<String>>,
) -> Result<PartialSelection, ExportError> {
    let (grant, user) = (wanted.grant.clone(), wanted.user.clone());
    // An ID means one grant, even if another grant has that text as its name.
    if let Some(id) = grant.as_ref().filter(|id| owners.contains_key(*id)) {
        owners.retain(|other, _| other == id);
    }
    let Some(first) = owners.values().next() else {
        return Err(ExportError::Unknown { grant, user });
    };
    let is_same = |other: &Option<String>| match (first, other) {
        (Some(first), Some(other)) => is_same_user(first, other),
        (first, other) => first == other,
    };
    if !owners.values().all(is_same) {
        let name = grant.as_deref().unwrap_or_default().to_owned();
        let grants: Vec<_> = owners.into_iter().collect();
        return Err(ExportError::Reused { name, grants });
    }
    Ok(PartialSelection {
        grant,
        user,
        from: wanted.from,
        until: wanted.until,
        grants: owners.into_keys().collect(),
    })
}
