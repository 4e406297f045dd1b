//! Partial exports: the records of some grants, with one inclusion proof for all of them. This
//! module has the types that a verification reports. `FORMAT.md` has the format.

#[cfg(feature = "std")]
pub mod gaps;

use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::quoting::{ReportJson, shown};
use crate::record::Micros;

/// Folder of a partial export's evidence.
pub const PARTIAL: &str = "partial";
/// File that says which records the export claims to hold.
pub const SELECTION: &str = "selection.json";
/// File of the records with their indices.
pub const RECORDS: &str = "records.jsonl";
/// File of the hashes that stand for all other records.
pub const PROOF: &str = "proof";

/// How long before the checkpoint a census may be and still prove the end of a grant's records.
/// The export asks for the census, then verifies the log, and takes the checkpoint of that moment.
#[cfg(feature = "std")]
pub(crate) const CENSUS_AGE_US_MAX: u64 = 60_000_000;

/// What a partial export claims to hold. It is not signed: the verifier compares it with the
/// records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartialSelection {
    /// The grant name or ID that was asked for.
    pub grant: Option<String>,
    /// A name of the user who was asked for.
    pub user: Option<String>,
    /// That user's other names.
    pub other_names: Vec<String>,
    /// The first instant of the period.
    pub from: Option<Micros>,
    /// The first instant after the period.
    pub until: Option<Micros>,
    /// IDs of the grants that match.
    pub grants: BTreeSet<String>,
}

impl PartialSelection {
    /// Whether an instant is in the period.
    #[must_use]
    pub fn covers(&self, t: Micros) -> bool {
        !self.is_early(t) && !self.is_late(t)
    }

    /// All names of the user.
    pub fn user_names(&self) -> impl Iterator<Item = &str> {
        self.user.iter().chain(&self.other_names).map(String::as_str)
    }

    pub fn is_early(&self, t: Micros) -> bool {
        self.from.is_some_and(|from| t < from)
    }

    pub fn is_late(&self, t: Micros) -> bool {
        self.until.is_some_and(|until| t >= until)
    }

    pub fn to_json(&self) -> String {
        let mut json = ReportJson::default();
        // A verifier that knows only format 1 would take the other names for other users.
        json.integer("format", if self.other_names.is_empty() { 1 } else { 2 });
        json.optional("grant", self.grant.as_deref());
        json.optional("user", self.user.as_deref());
        if !self.other_names.is_empty() {
            json.list("other_names", self.other_names.iter().map(String::as_str));
        }
        for (name, time) in [("from_us", self.from), ("until_us", self.until)] {
            if let Some(time) = time {
                json.integer(name, time.0);
            }
        }
        json.list("grants", self.grants.iter().map(String::as_str));
        json.finish()
    }
}

/// What a partial export proves about one grant's numbered records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GrantRun {
    /// The grant's name, if a record has it.
    pub label: Option<String>,
    /// The first sequence number in the export; 0 if it has none.
    pub first_gs: u64,
    /// The last sequence number of the run without a gap.
    pub last_gs: u64,
    /// Earlier records of the period are absent, and the log was pruned.
    pub is_start_pruned: bool,
    /// A census, or the grant's next record, proves that nothing is left out before this time.
    pub complete_until: Option<Micros>,
    /// That time is the end of the period, the removal of the grant, or close to the checkpoint.
    pub is_end_proven: bool,
}

/// The findings from verifying a partial export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartialFacts {
    pub selection: PartialSelection,
    /// Records in the export.
    pub records: u64,
    /// Each selected grant, by ID.
    pub grants: BTreeMap<String, GrantRun>,
}

impl PartialFacts {
    /// Number of grants whose newest records could be left out without a trace.
    #[must_use]
    pub fn unproven_ends(&self) -> usize {
        let runs = self.grants.values();
        runs.filter(|run| !run.is_end_proven).count()
    }

    pub(crate) fn exceptions(&self) -> Vec<String> {
        let grants = |count: usize| format!("{count} grant{}", if count == 1 { "" } else { "s" });
        let pruned = self.grants.values().filter(|run| run.is_start_pruned);
        let pruned = pruned.count();
        let unproven = self.unproven_ends();
        let mut lines = Vec::new();
        if pruned > 0 {
            let grants = grants(pruned);
            lines.push(format!("pruned: the oldest records of {grants} are absent"));
        }
        if unproven > 0 {
            let grants = grants(unproven);
            lines.push(format!("nothing proves that the newest records of {grants} are included"));
        }
        lines
    }

    /// `is_sound`, here and below: no check failed, so the runs are proven.
    pub(crate) fn not_checked(&self, is_sound: bool) -> Vec<String> {
        let mut lines = Vec::new();
        let mut say = |line: &str| lines.push(line.to_owned());
        if is_sound && self.unproven_ends() > 0 {
            say(
                "the end of a grant's records: the last ones could be left out without a gap; ask \
                 for an export from a running node, which signs each grant's count",
            );
        }
        if is_sound && self.grants.values().any(|run| run.is_start_pruned) {
            say("the start of a grant's records: the log was pruned, and the export cannot show \
                 that all absent records were in the pruned part");
        }
        say("other grants: a partial export cannot show whether this user, or this grant name, \
             had further grants; only the whole log can");
        say(
            "records without a sequence number: changes, approvals and policy texts are authentic, \
             but some could be left out",
        );
        say(
            "the rest of the log: its records, its hash chain, and the revisions that were active \
             are not in a partial export",
        );
        lines
    }

    pub(crate) fn to_json(&self, is_sound: bool) -> String {
        let runs = if is_sound { Vec::from_iter(&self.grants) } else { Vec::new() };
        let runs = runs.into_iter().map(|(id, run)| {
            let flag = |flag| if flag { "true" } else { "false" };
            let mut json = ReportJson::default();
            json.text("grant", id);
            json.optional("label", run.label.as_deref());
            json.integer("first_gs", run.first_gs);
            json.integer("last_gs", run.last_gs);
            json.raw("start_proven", flag(!run.is_start_pruned));
            json.raw("end_proven", flag(run.is_end_proven));
            if let Some(time) = run.complete_until {
                json.integer("complete_until_us", time.0);
            }
            json.finish()
        });
        let mut json = ReportJson::default();
        json.raw("selection", &self.selection.to_json());
        json.integer("records", self.records);
        json.raw("grants", &format!("[{}]", runs.collect::<Vec<_>>().join(",")));
        json.finish()
    }

    /// The lines of a verification report.
    pub(crate) fn write(&self, is_sound: bool, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let selection = &self.selection;
        write!(f, "  checked: a partial export of {} records", self.records)?;
        for (what, name) in [("grant", &selection.grant), ("user", &selection.user)] {
            if let Some(name) = name {
                write!(f, ", for {what} {}", shown(name))?;
            }
        }
        for name in &selection.other_names {
            write!(f, ", also named {}", shown(name))?;
        }
        for (what, time) in [("from", selection.from), ("before", selection.until)] {
            if let Some(time) = time {
                write!(f, ", {what} {}", crate::time::short(time))?;
            }
        }
        writeln!(f)?;
        if is_sound {
            for (id, run) in self.grants.iter() {
                let label = shown(run.label.as_deref().unwrap_or("-"));
                write!(f, "  grant: {label} ({}), ", shown(id))?;
                match run.first_gs {
                    0 => f.write_str("no numbered records")?,
                    first => write!(f, "records {first} to {} without a gap", run.last_gs)?,
                }
                match run.complete_until {
                    Some(time) => writeln!(f, ", complete until {}", crate::time::short(time))?,
                    None => writeln!(f, ", end not checked")?,
                }
            }
        }
        Ok(())
    }
}
