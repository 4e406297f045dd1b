//! Records the network connections that stdio servers attempt.

use tollbook_audit::Record;
use tollbook_audit::record::ConnectionRecord;

use crate::apply_helpers::{CommandStepResult, within};
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{ConnectionReport, GrantId, User};
use crate::{State, limits};

impl State {
    /// Writes a record for each report, even if its grant or server no longer exists.
    pub(crate) fn connections(
        &self,
        entry: &mut Entry,
        reports: &[ConnectionReport],
    ) -> CommandStepResult {
        within("connections", reports.len(), limits::CONNECTION_REPORTS)?;
        for report in reports {
            within("host", report.host.len(), limits::HOST_BYTES)?;
        }
        let first = self.next_index(entry);
        for report in reports.iter().filter(|report| report.count > 0) {
            let grant = report.grant.as_ref().map(text::grant);
            let (label, owner) = report.grant.and_then(|id| self.grant_names(&id)).unzip();
            let is_denied = report.result.is_denial();
            let record = ConnectionRecord {
                grant: grant.as_deref(),
                label,
                owner: owner.flatten(),
                server: &text::server(&report.server),
                server_name: self.servers.get(&report.server).map(|server| &*server.name),
                host: Some(&*report.host).filter(|host| !host.is_empty()),
                port: report.port,
                decision: if is_denied { "deny" } else { "allow" },
                reason: report.result.name(),
                count: u64::from(report.count),
            };
            self.write(entry, None, &Record::Connection(record));
        }
        Ok(self.recorded_since(entry, first))
    }

    /// The name and owner of a grant, which may have been deleted.
    fn grant_names(&self, id: &GrantId) -> Option<(&str, Option<&str>)> {
        if let Some(grant) = self.grants.get(id) {
            return Some((&grant.label, grant.owner.as_deref()));
        }
        let history = self.directory.grant_history(id)?;
        let user = history.user.and_then(|user| self.directory.get(&user));
        Some((&history.label, user.map(User::name)))
    }
}
