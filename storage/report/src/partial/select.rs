//! Describes the grants of a partial export in terms that its verifier can check.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use crate::passes::each;
use crate::subject::EvidenceSubject;
use crate::{EvidenceQuery, ExportError};
use tollbook_audit::is_same_user;
use tollbook_audit::partial::PartialSelection;
use tollbook_audit::users::UserDirectory;

/// Reads the whole log, because a grant may have been created long before the period.
pub(crate) fn select(
    dir: &Path,
    wanted: &EvidenceQuery,
) -> io::Result<Result<(PartialSelection, EvidenceSubject), ExportError>> {
    let mut directory = UserDirectory::default();
    each(dir, 0..u64::MAX, |record| {
        directory.add(record.index, record.bytes);
        Ok(())
    })?;
    let subject = EvidenceSubject::of(directory, wanted).map_err(ExportError::Ambiguous);
    Ok(subject.and_then(|subject| Ok((describe(wanted, &subject)?, subject))))
}

fn describe(
    wanted: &EvidenceQuery,
    subject: &EvidenceSubject,
) -> Result<PartialSelection, ExportError> {
    let mut grant = wanted.grant.clone();
    let mut user = wanted.user.clone();
    let directory = &subject.directory;
    let grants = subject.grants.clone();
    if grants.is_empty() {
        return Err(ExportError::Unknown { grant, user });
    }
    let owners = grants.iter().map(|id| directory.owner_of(id).map(|it| &it.id));
    if owners.collect::<BTreeSet<_>>().len() > 1 {
        let owner = |id: &str| directory.owner_of(id).map(|it| it.name().to_owned());
        let grants = grants.iter().map(|id| (id.clone(), owner(id))).collect();
        let name = grant.unwrap_or_default();
        return Err(ExportError::Reused { name, grants });
    }
    // The calls of a grant's parts have its name, but not its ID.
    let by_id = grant.as_ref().and_then(|id| directory.grants().get(id));
    if let Some(parent) = by_id
        && grants.len() > 1
    {
        grant = Some(parent.label.clone());
    }
    let mut other_names = Vec::new();
    if let Some(selected) = &subject.user {
        let name = selected.user.name();
        let others = selected.user.all_names().filter(|it| !is_same_user(it, name));
        other_names.extend(others.map(String::from));
        user.take_if(|asked| !is_same_user(asked, name));
        user.get_or_insert_with(|| name.to_owned());
    }
    // An export of one grant lacks the records that link the names to one user.
    if grant.is_some() && !other_names.is_empty() {
        (user, other_names) = (None, Vec::new());
    }
    Ok(PartialSelection {
        grant,
        user,
        other_names,
        from: wanted.from,
        until: wanted.until,
        grants,
    })
}
