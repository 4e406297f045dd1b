//! Changes pending two-person approval. Their audit actions must not begin with `policy_`, which
//! verifiers interpret as a new revision.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::ConsoleTables;
use crate::applying::{Applying, applied, within};
use crate::audit_log::Entry;
use crate::command::{
    ChangeKind, Micros, Permission, PolicyPut, ProposedChange, SecondPerson, Staff,
};
use crate::effects::{Bound, CommandResult, NotDecided};
use crate::grants::AdminChange;
use crate::rows::Row;
use crate::rows::console::{BrokenGlass, ChangeRequest, ConsoleRow};
use crate::rows::tools::ApprovalStatus;
use crate::users::may_be_same_user;
use crate::{State, describe, limits, policies};

impl ConsoleTables {
    pub(super) fn insert_change(&mut self, request: ChangeRequest) -> ConsoleRow {
        let row = ConsoleRow::Change(request.id.clone());
        self.changes.insert(request.id.clone(), request);
        row
    }
}

impl State {
    /// Which changes of a policy need a second person.
    #[must_use]
    pub fn second_person(&self) -> SecondPerson {
        self.console
            .control
            .as_ref()
            .map_or(SecondPerson::Never, |control| control.setting)
    }

    /// The newest time that this was changed by force.
    #[must_use]
    pub fn broken_glass(&self) -> Option<&BrokenGlass> {
        self.console.control.as_ref()?.broken.as_ref()
    }

    /// All changes that a second person was asked about.
    pub fn change_requests(&self) -> impl Iterator<Item = &ChangeRequest> {
        self.console.changes.values()
    }

    /// The people who may approve.
    pub fn approvers(&self) -> impl Iterator<Item = &Staff> {
        self.staff()
            .filter(|staff| staff.role.may(Permission::Approve) && self.now() < staff.expires)
    }

    /// Whether such a change of this policy would wait.
    #[must_use]
    pub fn needs_second_person(&self, policy: &str, kind: ChangeKind) -> bool {
        match (kind, self.second_person()) {
            (ChangeKind::Proposal, _)
            | (_, SecondPerson::Always)
            | (ChangeKind::Change, SecondPerson::Loosens) => true,
            (_, SecondPerson::Never) => false,
            (ChangeKind::Tightening(than), SecondPerson::Loosens) => self
                .policy(policy)
                .is_none_or(|policy| policy.digest != than),
        }
    }

    fn is_in_force(&self, put: &PolicyPut) -> bool {
        self.policy(&put.name)
            .is_some_and(|policy| policy.digest == put.digest)
    }

    pub(crate) fn policy_put_alone(&mut self, entry: &mut Entry, put: PolicyPut) -> CommandResult {
        if self.second_person() != SecondPerson::Never && !self.is_in_force(&put) {
            return CommandResult::NotDecided(NotDecided::Alone);
        }
        self.policy_put(entry, put)
    }

    /// Refuses to end the role of one of the last two approvers.
    pub(crate) fn check_dispensable(&self, person: &str) -> Result<(), CommandResult> {
        let is_needed = self.second_person() != SecondPerson::Never
            && self.approvers().count() <= 2
            && self
                .approvers()
                .any(|staff| may_be_same_user(&staff.person, person));
        if is_needed {
            Err(CommandResult::NotDecided(NotDecided::TooFew))
        } else {
            Ok(())
        }
    }

    /// `Put` where the change is made, `Recorded` where it waits.
    pub(super) fn propose(
        &mut self,
        entry: &mut Entry,
        id: String,
        change: ProposedChange,
        kind: ChangeKind,
    ) -> Applying {
        let waits = match &change {
            ProposedChange::Policy(put) => {
                policies::check(put)?;
                let revision = self.policy(&put.name).map_or(0, |policy| policy.revision);
                let is_conflict = put.expected.is_some_and(|expected| expected != revision);
                !self.is_in_force(put) && !is_conflict && self.needs_second_person(&put.name, kind)
            }
            ProposedChange::Setting(_, setting)
                if *setting > self.second_person() && self.approvers().count() < 2 =>
            {
                return Err(CommandResult::NotDecided(NotDecided::TooFew));
            }
            ProposedChange::Setting(_, setting) => *setting < self.second_person(),
        };
        if !waits {
            return self.make_change(entry, change);
        }
        within("id", id.len(), limits::NAME_BYTES)?;
        let first = self.next_index(entry);
        match self.console.changes.get(&id) {
            Some(same) if same.status == ApprovalStatus::Waiting && same.change == change => {
                return Ok(self.recorded_since(entry, first));
            }
            Some(_) => return Err(CommandResult::Conflict { revision: 0 }),
            None => self.make_room_for_change(entry)?,
        }
        let request = ChangeRequest {
            id,
            change,
            asked: entry.t,
            until: Micros(entry.t.0.saturating_add(limits::WEEK_US)),
            status: ApprovalStatus::Waiting,
            approver: None,
        };
        self.change_record(entry, request.change.actor(), "change_ask", &request, None);
        entry.touch(Row::Console(self.console.insert_change(request)));
        Ok(self.recorded_since(entry, first))
    }

    fn make_room_for_change(&mut self, entry: &mut Entry) -> Result<(), CommandResult> {
        if self.console.changes.len() >= limits::CHANGES {
            let decided = self
                .change_requests()
                .filter(|one| one.status != ApprovalStatus::Waiting);
            let id = decided
                .min_by_key(|one| one.asked)
                .ok_or(CommandResult::Full(Bound::Changes))?
                .id
                .clone();
            self.console.changes.remove(&id);
            entry.touch(Row::Console(ConsoleRow::Change(id)));
        }
        Ok(())
    }

    pub(super) fn decide_change(
        &mut self,
        entry: &mut Entry,
        person: &str,
        id: &str,
        refusal: Option<&str>,
    ) -> Applying {
        within("reason", refusal.map_or(0, str::len), limits::REASON_BYTES)?;
        let mut request = self
            .console
            .changes
            .get(id)
            .ok_or(CommandResult::NotFound)?
            .clone();
        let refuse = |why| Err(CommandResult::NotDecided(why));
        if !self
            .approvers()
            .any(|staff| may_be_same_user(&staff.person, person))
        {
            return refuse(NotDecided::NoRole);
        }
        if request.status != ApprovalStatus::Waiting {
            return refuse(NotDecided::Outdated);
        }
        let first = self.next_index(entry);
        if refusal.is_some() {
            request.status = ApprovalStatus::Refused;
        } else if may_be_same_user(request.change.actor(), person) {
            return refuse(NotDecided::Author);
        } else {
            self.make_change(entry, request.change.clone())?;
            (request.status, request.approver) = (ApprovalStatus::Approved, Some(person.into()));
        }
        self.change_record(
            entry,
            person,
            refusal.map_or("change_approve", |_| "change_refuse"),
            &request,
            refusal,
        );
        entry.touch(Row::Console(self.console.insert_change(request)));
        Ok(self.recorded_since(entry, first))
    }

    pub(super) fn force(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        setting: SecondPerson,
        reason: Option<String>,
    ) -> Applying {
        if let Some(reason) = reason {
            within("reason", reason.len(), limits::REASON_BYTES)?;
            self.admin_event(entry, actor, "break_glass", &reason);
            self.console.control.get_or_insert_default().broken = Some(BrokenGlass {
                time: entry.t,
                reason,
            });
            entry.touch(Row::Console(ConsoleRow::Control));
        }
        self.make_change(entry, ProposedChange::Setting(actor.into(), setting))
    }

    fn make_change(&mut self, entry: &mut Entry, change: ProposedChange) -> Applying {
        match change {
            ProposedChange::Policy(put) => applied(self.policy_put(entry, put)),
            ProposedChange::Setting(actor, setting) => {
                let changed = setting != self.second_person();
                if changed {
                    let old = self.two_person_fields();
                    self.console.control.get_or_insert_default().setting = setting;
                    entry.touch(Row::Console(ConsoleRow::Control));
                    self.void_changes(entry, None);
                    let (object, fields) =
                        (("log", setting.name()), (old, self.two_person_fields()));
                    self.described_record(entry, (&actor, "second_person"), object, &fields);
                }
                Ok(CommandResult::Put {
                    revision: 0,
                    changed,
                })
            }
        }
    }

    fn change_record(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        action: &str,
        request: &ChangeRequest,
        reason: Option<&str>,
    ) {
        let what = match &request.change {
            ProposedChange::Policy(put) => format!("policy {}", put.name),
            ProposedChange::Setting(_, setting) => format!("second-person {}", setting.name()),
        };
        let after = request.change.policy().map(|put| put.digest.0);
        let side = |status: &str| {
            let mut fields = Vec::from([
                ("status", String::from(status)),
                ("author", request.change.actor().into()),
                ("expires", describe::time(Some(request.until))),
            ]);
            fields.extend(match &request.change {
                ProposedChange::Policy(put) => describe::digest(Some(&put.digest.0)),
                ProposedChange::Setting(_, setting) => describe::single("mode", setting.name()),
            });
            fields
        };
        let fields = if request.status == ApprovalStatus::Waiting {
            (Vec::new(), side("pending"))
        } else {
            (
                side("pending"),
                side(reason.map_or("approved", |_| "rejected")),
            )
        };
        self.described_change(
            entry,
            &fields,
            &AdminChange {
                actor,
                action,
                target: &request.id,
                name: reason.unwrap_or(&what),
                revision: 0,
                before: None,
                after,
            },
        );
    }

    /// Ends what waits to change this policy, or without one the setting.
    pub(crate) fn void_changes(&mut self, entry: &mut Entry, policy: Option<&str>) {
        for request in self.console.changes.values_mut() {
            if request.status == ApprovalStatus::Waiting
                && request.change.policy().map(|put| &*put.name) == policy
            {
                request.status = ApprovalStatus::Void;
                entry.touch(Row::Console(ConsoleRow::Change(request.id.clone())));
            }
        }
    }

    pub(crate) fn forget_changes(&mut self, entry: &mut Entry) {
        let now = entry.t;
        for (id, _) in self
            .console
            .changes
            .extract_if(.., |_, request| request.until <= now)
        {
            entry.touch(Row::Console(ConsoleRow::Change(id)));
        }
    }
}
