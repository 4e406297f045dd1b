//! `access`: who could call which server and tools at one time.

use clap::Args;

use tollbook_audit::Micros;
use tollbook_audit::time_input::TimeInput;
use tollbook_evidence::history::{AccessRow, AccessTable, History};

use crate::failure::{CommandFailure, Exit};
use crate::out::{self, ListFormat, Output, csv_line, note, seconds, warn};

#[derive(Args, Debug)]
pub struct AccessTimeArgs {
    /// Time, such as `3d` or `2026-04-01T12:00:00+02:00`; a date means its first instant
    /// [default: now, or the end of the copy]
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
}

impl AccessTimeArgs {
    /// The time that was asked for, if any.
    pub fn read(&self) -> Result<Option<Micros>, CommandFailure> {
        let at = self.at.as_deref().map(TimeInput::read).transpose();
        let at = at.map_err(|error| CommandFailure::of_log(Exit::Usage, error))?;
        Ok(at.map(|at| at.begin))
    }
}

/// Prints the access at this time. The result is inconclusive if the history lacks a part of it.
pub fn print(history: &History, at: Micros, format: ListFormat) -> Result<Exit, CommandFailure> {
    let table = history.access(at);
    let printed = print_access(&table, format);
    table.unknown.iter().for_each(|line| warn(line));
    for lock in &table.locks {
        let named = [
            ("tool", &lock.tool),
            ("server", &lock.server),
            ("user", &lock.user),
            ("grant", &lock.grant),
        ];
        let named = named
            .into_iter()
            .filter_map(|(kind, name)| Some(format!(" {kind} {:?}", name.as_ref()?)));
        let target = Some(named.collect::<String>()).filter(|it| !it.is_empty());
        note(&format!("lock {} stopped:{}", lock.id, target.as_deref().unwrap_or(" all calls")));
    }
    if table.grants.is_empty() && table.unknown.is_empty() {
        note(&format!("no grant was active at {}", seconds(&table.at)));
    }
    if let Some(digest) = table.sso_rules.as_ref().and_then(|digest| digest.get(..12)) {
        note(&format!(
            "further users could have signed in by SSO; `tollbook audit changes --text {digest}` \
             prints the rules"
        ));
    }
    let exit = if table.unknown.is_empty() { Exit::Done } else { Exit::Inconclusive };
    out::exit_with(exit, printed)
}

fn print_access(table: &AccessTable, format: ListFormat) -> Result<(), CommandFailure> {
    let heads =
        ["user", "grant", "server", "policy", "digest", "tools", "quarantined", "expires", "lock"];
    let cells = |row: &AccessRow| {
        let digest = row.policy_digest.as_deref();
        vec![
            row.user.clone().unwrap_or_default(),
            row.grant.clone(),
            row.server.clone(),
            row.policy.clone().unwrap_or_default(),
            digest.and_then(|digest| digest.get(..12)).unwrap_or_default().to_owned(),
            match &row.tools {
                Some(tools) if !row.unconfirmed => tools.to_string(),
                _ => "unknown".to_owned(),
            },
            row.quarantined.join(", "),
            row.expires.as_deref().map(seconds).unwrap_or_default(),
            row.locked_by.clone().unwrap_or_default(),
        ]
    };
    match format {
        ListFormat::Json => out::json(table),
        ListFormat::Jsonl => table.grants.iter().try_for_each(out::json),
        ListFormat::Csv => {
            out::bytes(format!("{}\r\n", heads.join(",")).as_bytes())?;
            let mut rows = table.grants.iter().map(cells);
            rows.try_for_each(|row| csv_line(&Vec::from_iter(row.iter().map(String::as_str))))
        }
        ListFormat::Table => out::list(Output::Table, &table.grants, &heads, |row| {
            let dashed = |cell: String| {
                if cell.is_empty() { "-".to_owned() } else { cell }
            };
            cells(row).into_iter().map(dashed).collect()
        }),
    }
}
