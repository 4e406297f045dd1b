//! `tollbook audit changes` and `access`: how the configuration changed, and what it allowed at one
//! time.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::SystemTime;

use clap::Args;
use clap::builder::PossibleValuesParser;

use tollbook_audit::actions::ObjectKind;
use tollbook_audit::read::RecordKind;
use tollbook_audit::{Micros, dir};
use tollbook_evidence::history::{ChangeFilter, HISTORY_KINDS, History, RecordedChange};
use tollbook_evidence::missing;
use tollbook_report::EvidenceQuery;
use tollbook_verify::access::{self, AccessTimeArgs};
use tollbook_verify::folder::{LogChoiceArgs, OpenedLog};
use tollbook_verify::history::{history_of, read_records};
use tollbook_verify::out::{ListFormat, csv_line, seconds};

use super::calls::named_copy;
use super::node_records::{RecordSink, from_node, from_route};
use super::proof::failure;
use crate::client::{AdminClient, ClientError};
use crate::commands::{Exit, Failure, NodeArgs, Output, note, out};

/// Rows of a table that are aligned together. A longer table repeats its header.
const TABLE_ROWS_MAX: usize = 5_000;
/// How far this machine's clock may be ahead of the newest record of a node that is up to date.
const CLOCK_SKEW_US_MAX: u64 = 60_000_000;

#[derive(Args, Debug)]
pub(in crate::commands) struct ChangesArgs {
    /// Start time, such as `1h`, `2026-04-01` or `2026-04-01T12:00:00+02:00`
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// End time; a date includes the whole day
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// User or admin token ID that made the change
    #[arg(long, value_name = "USER")]
    actor: Option<String>,
    /// Kind of object. Sign-ins, confirmations, counted labels and known values from calls are
    /// listed only if you name their kind
    #[arg(long, value_name = "KIND")]
    #[arg(value_parser = PossibleValuesParser::new(ObjectKind::ALL.iter().map(|kind| kind.name())))]
    object: Option<String>,
    /// Name or ID of the object
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Leave out the gateway's own changes, such as refreshed tokens and access that SSO rules gave
    #[arg(long, conflicts_with_all = ["actor", "text"])]
    no_system: bool,
    /// Print the policy, tool definition or SSO rules whose digest begins with these digits
    #[arg(long, value_name = "DIGEST")]
    #[arg(conflicts_with_all = ["since", "until", "actor", "object", "name", "format"])]
    text: Option<String>,
    #[command(flatten)]
    of: HistoryArgs,
}

#[derive(Args, Debug)]
pub(in crate::commands) struct AccessArgs {
    #[command(flatten)]
    time: AccessTimeArgs,
    #[command(flatten)]
    of: HistoryArgs,
}

#[derive(Args, Debug)]
struct HistoryArgs {
    /// Backup, export or copy of an audit log, to read instead of asking a node
    #[arg(value_name = "COPY", conflicts_with_all = ["dir", "addr"])]
    copy: Option<PathBuf>,
    /// Like --output, but also offers CSV
    #[arg(long, value_enum, value_name = "FORMAT")]
    format: Option<ListFormat>,
    #[command(flatten)]
    log: LogChoiceArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// Where the records come from.
enum HistorySource {
    Node(Box<AdminClient>),
    /// A node that gives the caller only the changes of their team.
    Team(Box<AdminClient>),
    Copy(OpenedLog),
}

impl HistoryArgs {
    fn open(self, output: Output) -> Result<(HistorySource, ListFormat), Failure> {
        let format = self.format.unwrap_or_else(|| output.into());
        let source = match self.copy.or_else(|| named_copy(&self.node)) {
            Some(copy) => HistorySource::Copy(self.log.open(&copy)?),
            None => HistorySource::Node(Box::new(self.node.client()?)),
        };
        Ok((source, format))
    }
}

impl HistorySource {
    /// Passes to `each` at least the records of these kinds from `since` on. It may pass others
    /// too.
    fn read(
        &self,
        kinds: &[RecordKind],
        since: Micros,
        each: RecordSink<'_>,
    ) -> Result<(), Failure> {
        match self {
            Self::Node(client) => {
                let kinds: Vec<_> = kinds.iter().map(|kind| kind.name()).collect();
                let query = [("kind", kinds.join(",")), ("since", since.0.to_string())];
                from_node(client, &query, each)
            }
            Self::Team(client) => {
                from_route(client, "changes", &[("since", since.0.to_string())], each)
            }
            Self::Copy(copy) => read_records(copy, kinds, since, each),
        }
    }

    /// A note on the changes from `since` on that cannot be listed, if there are any.
    fn left_out(&self, since: Micros) -> Result<Option<String>, Failure> {
        let mut text = None;
        let mut first = |_: u64, record: &[u8]| -> Result<(), Failure> {
            text = missing::before_record(record, since);
            Err(Failure::Closed)
        };
        let read = match self {
            Self::Copy(copy) if dir::is_partial(copy.path()) => {
                return Ok(Some(
                    "a partial export has only the changes that concern its grants".to_owned(),
                ));
            }
            Self::Copy(copy) => return Ok(missing::in_log(copy.path(), 0, since)),
            Self::Node(client) => from_node(client, &[], &mut first),
            Self::Team(_) => return Ok(None),
        };
        read.or_else(|error| if matches!(error, Failure::Closed) { Ok(()) } else { Err(error) })?;
        Ok(text)
    }

    fn history(&self) -> Result<History, Failure> {
        let client = match self {
            Self::Copy(copy) => return Ok(history_of(copy)?),
            Self::Node(client) | Self::Team(client) => client,
        };
        let mut history = History::default();
        // A pruned log can begin with a record of any kind.
        let first = from_node(client, &[], &mut |_, record| {
            history.begins_with(record);
            Err(Failure::Closed)
        });
        first
            .or_else(|error| if matches!(error, Failure::Closed) { Ok(()) } else { Err(error) })?;
        // With a quorum, the newest record is no older than the one that logged the read above.
        from_node(client, &[("last", "1".to_owned())], &mut |_, record| {
            history.ends_with(record);
            Ok(())
        })?;
        self.read(&HISTORY_KINDS, Micros(0), &mut |index, record| {
            history.add(index, record).map_err(|error| failure(Exit::Failed, error))
        })?;
        Ok(history)
    }
}

pub(super) fn changes(args: ChangesArgs, output: Output) -> Result<Exit, Failure> {
    let times = EvidenceQuery::new(None, args.since.as_deref(), args.until.as_deref());
    let times = times.map_err(|error| failure(Exit::Usage, error))?;
    let (source, format) = args.of.open(output)?;
    if let Some(digest) = args.text {
        let history = source.history()?;
        let (_, text) = history.text(&digest).map_err(|error| failure(Exit::Failed, error))?;
        out::text(&format!("{}\n", text.trim_end()))?;
        return Ok(Exit::Done);
    }
    let mut filter = ChangeFilter {
        since: times.from,
        until: times.until,
        actor: args.actor,
        object: args.object.as_deref().and_then(ObjectKind::parse),
        name: args.name,
        is_without_gateway: args.no_system,
        ..ChangeFilter::default()
    };
    let mut listing =
        ChangeListing { format, rows: Vec::new(), count: 0, last: None, holders: BTreeMap::new() };
    // Changes of tools and pinning have only their server's ID. Its name can be in a record before
    // `--since`, or in the baseline after a prune.
    let mut servers = BTreeMap::new();
    let (source, left_out) = match (source.left_out(filter.since.unwrap_or_default()), source) {
        (Err(Failure::Client(ClientError::Problem(refusal))), HistorySource::Node(client))
            if refusal.code == "TB-ADMIN-ROLE" =>
        {
            (HistorySource::Team(client), None)
        }
        (left_out, source) => (source, left_out?),
    };
    let has_history = !matches!(source, HistorySource::Team(_));
    if has_history && (filter.name.is_some() || filter.actor.is_some()) {
        let history = source.history()?;
        servers = history.server_names();
        let notes = filter.select_users(history.users());
        for text in notes.map_err(|error| failure(Exit::Usage, error))? {
            note(&text);
        }
    }
    listing.begin()?;
    source.read(&[RecordKind::Admin], filter.since.unwrap_or_default(), &mut |index, record| {
        if !RecordKind::Admin.is_of(record) {
            return Ok(());
        }
        let change = RecordedChange::parse(index, record);
        let change = change.map_err(|error| failure(Exit::Failed, error))?;
        if change.object == ObjectKind::Server {
            servers.insert(change.target.clone(), change.name.clone());
        } else if change.object == ObjectKind::Grant {
            listing.note_holder(&change);
        }
        let server = servers.get(&change.target).map(String::as_str);
        if filter.matches(&change, server) {
            listing.push(&change, server)?;
        }
        Ok(())
    })?;
    listing.finish()?;
    if let Some(text) = left_out {
        note(&text);
    }
    Ok(Exit::Done)
}

struct ChangeListing {
    format: ListFormat,
    rows: Vec<Vec<String>>,
    count: u64,
    /// The change in the table's last row.
    last: Option<RecordedChange>,
    /// The names of the users and grants that can hold sets, by ID.
    holders: BTreeMap<String, String>,
}

impl ChangeListing {
    fn begin(&self) -> Result<(), Failure> {
        match self.format {
            ListFormat::Csv => {
                out::bytes(b"time,index,actor,action,object,target,name,revision,change\r\n")
            }
            ListFormat::Json => out::text("["),
            ListFormat::Jsonl | ListFormat::Table => Ok(()),
        }
    }

    fn note_holder(&mut self, grant: &RecordedChange) {
        let owner = grant.value("owner_id").zip(grant.value("owner"));
        let (id, name) = owner.unwrap_or((&grant.target, &grant.name));
        self.holders.insert(id.to_owned(), name.to_owned());
    }

    fn push(&mut self, change: &RecordedChange, server: Option<&str>) -> Result<(), Failure> {
        self.count += 1;
        let holder = self.holders.get(&change.target).unwrap_or(&change.target);
        let name = match (change.object, server) {
            (ObjectKind::Set, _) if change.name.is_empty() => holder.clone(),
            (ObjectKind::Set, _) => format!("{holder}/{}", change.name),
            (ObjectKind::Pinning, Some(server)) => server.to_owned(),
            (ObjectKind::Tool, Some(server)) => format!("{server}/{}", change.name),
            (ObjectKind::Tool, None) => format!("{}/{}", change.target, change.name),
            _ => change.subject().to_owned(),
        };
        match self.format {
            ListFormat::Json if self.count > 1 => out::text(",").and_then(|()| out::json(change)),
            ListFormat::Json | ListFormat::Jsonl => out::json(change),
            ListFormat::Csv => csv_line(&[
                &change.time,
                &change.index.to_string(),
                &change.actor,
                &change.action,
                change.object.name(),
                &change.target,
                &name,
                &change.revision.to_string(),
                &change.summary(),
            ])
            .map_err(Failure::from),
            ListFormat::Table => {
                if let Some(last) = &mut self.last
                    && let Some(summary) = self.rows.last_mut().and_then(|row| row.last_mut())
                    && last.absorb(change)
                {
                    *summary = last.summary();
                    return Ok(());
                }
                self.last = Some(change.clone());
                let actor = change.actor.clone();
                let action = change.action.clone();
                self.rows.push(vec![seconds(&change.time), actor, action, name, change.summary()]);
                self.flush(TABLE_ROWS_MAX)
            }
        }
    }

    fn flush(&mut self, least: usize) -> Result<(), Failure> {
        if self.rows.len() < least {
            return Ok(());
        }
        let heads = ["time", "actor", "action", "name", "change"];
        out::list(Output::Table, &std::mem::take(&mut self.rows), &heads, Vec::clone)
    }

    fn finish(mut self) -> Result<(), Failure> {
        if self.count == 0 {
            note("no change matches; filters compare whole values");
        }
        if self.format == ListFormat::Json {
            out::text("]\n")?;
        }
        self.flush(1)
    }
}

pub(super) fn access(args: AccessArgs, output: Output) -> Result<Exit, Failure> {
    let at = args.time.read()?;
    let (source, format) = args.of.open(output)?;
    #[expect(clippy::disallowed_methods, reason = "a command has no node's clock")]
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = Micros(u64::try_from(now.unwrap_or_default().as_micros()).unwrap_or(0));
    let history = source.history()?;
    let latest = match source {
        HistorySource::Node(_) | HistorySource::Team(_) => present(history.end(), now),
        HistorySource::Copy(_) => history.end(),
    };
    Ok(access::print(&history, at.unwrap_or(latest), format)?)
}

/// The time to use as "now" on a node whose log ends at `end`. For a node that is cut off from its
/// cluster this is the wall clock, so that the output reports that later changes are unknown.
const fn present(end: Micros, now: Micros) -> Micros {
    if now.0.saturating_sub(end.0) > CLOCK_SKEW_US_MAX { now } else { end }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_whose_log_ended_long_ago_does_not_know_the_present() {
        let mut history = History::default();
        history.begins_with(br#"{"v":2,"k":"seal","t":5,"node":1}"#);
        history.ends_with(br#"{"v":2,"k":"access","t":9,"node":1}"#);
        let is_stale = |now| {
            let table = history.access(present(history.end(), Micros(now)));
            let mut lines = table.unknown.iter();
            lines.any(|line| line.contains("later changes are unknown"))
        };
        assert_eq!(history.end().0, 9);
        assert!(!is_stale(0) && !is_stale(1_000_000) && is_stale(3_600_000_000));
    }
}
