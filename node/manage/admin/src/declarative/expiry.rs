//! The `expires` field of grants and roles in configuration files.

use tollbook_audit::time_input::{TimeInput, span};
use tollbook_base::times::time;
use tollbook_state::command::{Micros, RoleAssignment};

use crate::change::checks;
use crate::web::problem::AdminApiError;

/// When a grant or a role expires.
#[derive(Clone, Copy)]
pub(crate) struct WantedExpiry {
    pub(crate) at: Micros,
    /// Whether the file gives a date. A duration applies only when the object is created.
    pub(crate) is_fixed: bool,
}

impl WantedExpiry {
    /// Unlike a single command, a file may have a date that has passed since it was written.
    pub(crate) fn read(text: Option<&str>, now: Micros) -> Result<Self, AdminApiError> {
        let text = text.unwrap_or("90d");
        let is_date =
            text.trim().starts_with(|letter: char| letter.is_ascii_digit()) && text.contains('-');
        let (at, is_fixed) = match (span(text), TimeInput::read_at(text, now)) {
            (Some(life), _) if life > 0 => (Micros(now.0.saturating_add(life)), false),
            (None, Ok(when)) if is_date => (when.end, true),
            _ => {
                let found = checks::shortened(text);
                return Err(AdminApiError::Expires { found });
            }
        };
        if now < at {
            checks::expires(Some(&time(at)), now)?;
        }
        Ok(Self { at, is_fixed })
    }

    pub(crate) fn of_role(self, old: Option<&RoleAssignment>) -> Micros {
        match old {
            Some(old) if !self.is_fixed => old.expires,
            _ => self.at,
        }
    }
}
