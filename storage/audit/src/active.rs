//! Tracks the active grants, servers and policies from `admin` records, to verify that every call
//! was decided under them.

use alloc::collections::BTreeMap;
use alloc::string::String;

use crate::check::Check;
use crate::encode::CUT;
use crate::read::{ChangeView, RecordText, RecordView};

/// The active revision of each grant, server and policy that the records so far have named.
#[derive(Clone, Debug, Default)]
pub(crate) struct ActiveRevisions {
    grants: ActiveRevisionMap,
    servers: ActiveRevisionMap,
    policies: ActiveRevisionMap,
    /// Earlier records are unavailable, or belong to a log that this one continues. An object that
    /// no record describes may have been created there.
    continues: bool,
}

/// By ID or name; `None` means revoked or removed.
type ActiveRevisionMap = BTreeMap<String, Option<ActiveRevision>>;

#[derive(Clone, Debug)]
struct ActiveRevision {
    revision: u64,
    /// The digest named by the first call that was decided under this revision, if any.
    digest: Option<String>,
}

impl ActiveRevisions {
    pub(crate) const fn allow_missing_start(&mut self) {
        self.continues = true;
    }

    pub(crate) fn record(&mut self, view: &RecordView<'_>) -> Result<(), Check> {
        if let Some(change) = &view.change {
            self.change(change);
        }
        let (Some(under), Some(grant)) = (&view.under, view.grant) else {
            return Ok(());
        };
        let (of_grant, of_server) = under.revisions.unzip();
        let continues = self.continues;
        let known = holds(&mut self.grants, grant, of_grant, None, continues)
            && holds(&mut self.servers, under.server, of_server, None, continues)
            && under.policy.is_none_or(|policy| {
                let revision = Some(policy.revision);
                let digest = Some(policy.digest);
                holds(&mut self.policies, policy.name, revision, digest, continues)
            });
        if known { Ok(()) } else { Err(Check::NotInForce) }
    }

    fn change(&mut self, change: &ChangeView<'_>) {
        let Some((what, done)) = change.action.raw().split_once('_') else {
            return;
        };
        let rows = match what {
            "grant" => &mut self.grants,
            "server" => &mut self.servers,
            "policy" => &mut self.policies,
            _ => return,
        };
        let row = ActiveRevision { revision: change.revision, digest: None };
        let is_over = matches!(done, "revoke" | "remove");
        rows.insert(change.target.raw().into(), (!is_over).then_some(row));
    }
}

/// Whether the revision and digest that a call names are the active ones.
fn holds(
    rows: &mut ActiveRevisionMap,
    name: RecordText<'_>,
    revision: Option<u64>,
    digest: Option<RecordText<'_>>,
    continues: bool,
) -> bool {
    // Two long names can be truncated to the same text.
    if name.raw().ends_with(CUT) {
        return true;
    }
    let Some(row) = rows.get_mut(name.raw()) else {
        return continues;
    };
    row.as_mut().is_some_and(|row| {
        revision.is_none_or(|revision| revision == row.revision)
            && digest.is_none_or(|digest| {
                let first = row.digest.get_or_insert_with(|| digest.raw().into());
                first == digest.raw()
            })
    })
}
