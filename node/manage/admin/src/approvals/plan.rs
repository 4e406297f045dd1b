//! Plans the two-person setting.

use tollbook_state::command::{ChangeKind, ConsoleCommand, ProposedChange, TwoPersonMode};

use crate::declarative::plan::Planner;

impl Planner<'_> {
    pub(crate) fn two_person(&mut self, is_due: fn(TwoPersonMode, TwoPersonMode) -> bool) {
        let wanted = self
            .wanted
            .settings
            .as_ref()
            .and_then(|all| all.two_person)
            .map(TwoPersonMode::current);
        if let Some(mode) =
            wanted.filter(|mode| is_due(*mode, self.state.changes.two_person_mode()))
        {
            let change = ProposedChange::Setting(self.actor(), mode);
            self.push(ConsoleCommand::Propose(String::new(), change, ChangeKind::Change));
        }
    }

    /// Rejects files that would leave too few approvers for two-person approval.
    pub(crate) fn check_approvers(&mut self) {
        let old = self.state.changes.two_person_mode();
        let wanted = self
            .wanted
            .settings
            .as_ref()
            .and_then(|all| all.two_person)
            .map(TwoPersonMode::current);
        let mode = wanted.unwrap_or(old);
        let left = self.approvers_afterwards();
        let is_worse = mode > old || left < self.state.approvers().count();
        if mode != TwoPersonMode::Never && left < 2 && is_worse {
            let message = "two-person approval requires at least two approvers whose roles have \
                           not expired; add them under `roles`";
            let path: &[&str] =
                if wanted.is_some() { &["settings", "two_person"] } else { &["roles"] };
            self.error(path, message.to_owned());
        }
    }
}
