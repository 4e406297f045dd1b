//! Tracks the active grants, servers and policies from `admin` records, to verify that every call
//! was decided under them.

use alloc::collections::BTreeMap;
use alloc::string::String;

use crate::check::Check;
use crate::encode::CUT;
use crate::read::{ChangeView, RecordText, RecordView};

/// What is in force, as far as the log was read: a row for each that ever was.
#[derive(Clone, Debug, Default)]
pub(crate) struct InForce {
    grants: RevisionsInForce,
    servers: RevisionsInForce,
    policies: RevisionsInForce,
    /// Records before the first are not there, or are another log's that this one continues: what
    /// no record tells may have been told there.
    continues: bool,
}

/// By id or name; `None` is what was revoked or removed.
type RevisionsInForce = BTreeMap<String, Option<RevisionInForce>>;

#[derive(Clone, Debug)]
struct RevisionInForce {
    revision: u64,
    /// That of the first call that was decided under the revision, if it names one.
    digest: Option<String>,
}

impl InForce {
    pub(crate) const fn begin_within(&mut self) {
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
                let (revision, digest) = (Some(policy.revision), Some(policy.digest));
                holds(&mut self.policies, policy.name, revision, digest, continues)
            });
        if known {
            Ok(())
        } else {
            Err(Check::NotInForce)
        }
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
        let row = RevisionInForce {
            revision: change.revision,
            digest: None,
        };
        let is_over = matches!(done, "revoke" | "remove");
        rows.insert(change.target.raw().into(), (!is_over).then_some(row));
    }
}

/// Whether what a call names is what is in force.
fn holds(
    rows: &mut RevisionsInForce,
    name: RecordText<'_>,
    revision: Option<u64>,
    digest: Option<RecordText<'_>>,
    continues: bool,
) -> bool {
    // Two long names can be cut to the same.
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
