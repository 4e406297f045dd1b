//! Matches the inventory against a local mirror of advisories in the OSV format.
//!
//! Whatever cannot be read or compared becomes a problem in the report, so that an incomplete check
//! never looks like one without matches.

mod mirror;
mod osv;
mod ranges;
mod report;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;

use jiff::Timestamp;

use tollbook_base::clock::Clock;
use tollbook_base::text::shown;

use self::mirror::MirrorVisitor;
use self::osv::{AdvisorySyntax, OsvAdvisory, OsvAffected};
use self::ranges::Exposure;
pub use self::report::{AdvisoryMatch, AdvisoryProblem, AdvisoryReport, UncheckedServer};
use crate::package::{Ecosystem, PackageRelease};

/// The most advisories in one check, and the most that concern the inventory.
const ADVISORIES_MAX: usize = 5_000_000;
const RELEVANT_ADVISORIES_MAX: usize = 10_000;
const ADVISORY_ID_BYTES_MAX: usize = 128;
const ADVISORY_ALIASES_MAX: usize = 64;
/// Longer texts from an advisory, such as its summary, are shortened.
const ADVISORY_TEXT_CHARS_MAX: usize = 200;

/// One version that a server runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InventoryEntry {
    pub server: String,
    /// The package, or the reason why there is none to check.
    pub release: Result<PackageRelease, &'static str>,
}

/// Compares the inventory with the advisories in some folders, archives or files. Blocks, and calls
/// `progress` with the number of files read so far.
pub fn check_advisories(
    inventory: &[InventoryEntry],
    paths: &[PathBuf],
    progress: &mut dyn FnMut(u64),
) -> AdvisoryReport {
    let now = i64::try_from(Clock::default().wall().0).unwrap_or_default();
    let mut scan = AdvisoryScan {
        releases: Vec::new(),
        now: Timestamp::from_microsecond(now).unwrap_or_default(),
        progress,
        files: 0,
        modified: HashMap::new(),
        relevant: BTreeMap::new(),
        covered: BTreeSet::new(),
        report: AdvisoryReport::default(),
    };
    for (at, entry) in inventory.iter().enumerate() {
        let server = &entry.server;
        match &entry.release {
            _ if inventory.iter().take(at).any(|earlier| earlier == entry) => {}
            Ok(release) => scan.releases.push(ServerRelease {
                server,
                release,
                normalized: release.ecosystem.normalize(&release.name),
            }),
            Err(reason) => scan
                .report
                .not_checked
                .push(UncheckedServer { server: server.clone(), reason: (*reason).to_owned() }),
        }
    }
    for path in paths {
        mirror::visit(path, &mut scan);
    }
    scan.finish()
}

struct ServerRelease<'i> {
    server: &'i str,
    release: &'i PackageRelease,
    normalized: String,
}

/// What one advisory says about a release: a match, or why the two cannot be compared.
type ReleaseOutcome = Result<AdvisoryMatch, AdvisoryProblem>;

struct AdvisoryScan<'i> {
    releases: Vec<ServerRelease<'i>>,
    now: Timestamp,
    progress: &'i mut dyn FnMut(u64),
    files: u64,
    /// For each ID, the time of its newest copy, which replaces older ones.
    modified: HashMap<String, Timestamp>,
    /// For each ID, the outcomes with their positions in `releases`.
    relevant: BTreeMap<String, Vec<(usize, ReleaseOutcome)>>,
    /// The ecosystems that the mirror has advisories for.
    covered: BTreeSet<Ecosystem>,
    report: AdvisoryReport,
}

impl MirrorVisitor for AdvisoryScan<'_> {
    fn advisory(&mut self, name: &str, bytes: &[u8], syntax: AdvisorySyntax) {
        let added = OsvAdvisory::parse(bytes, syntax)
            .map_err(|why| format!("it is not a valid OSV advisory: {why}; replace or remove it"))
            .and_then(|advisory| self.add(name, advisory));
        match added {
            Ok(()) => self.count_file(),
            Err(message) => self.problem(name, &message),
        }
    }

    fn problem(&mut self, name: &str, message: &str) {
        self.report.add_problem(Some(name), message);
        self.count_file();
    }

    fn count(&self) -> u64 {
        self.files
    }
}

impl AdvisoryScan<'_> {
    fn count_file(&mut self) {
        self.files += 1;
        (self.progress)(self.files);
    }

    fn add(&mut self, file: &str, advisory: OsvAdvisory) -> Result<(), String> {
        if !(1..=ADVISORY_ID_BYTES_MAX).contains(&advisory.id.len()) {
            return Err(format!("its `id` must have 1 to {ADVISORY_ID_BYTES_MAX} bytes"));
        } else if self.modified.len() == ADVISORIES_MAX {
            return Err(format!("more than {ADVISORIES_MAX} advisories; name fewer paths"));
        }
        // An advisory for several ecosystems is also in the mirror of each of the others.
        let packages = advisory.affected.iter().flatten().flat_map(|it| &it.package);
        let ecosystems = BTreeSet::from_iter(packages.map(|package| package.ecosystem()));
        if ecosystems.len() == 1 {
            self.covered.extend(ecosystems.into_iter().flatten());
        }
        match self.modified.get(&advisory.id) {
            Some(known) if *known > advisory.modified.0 => return Ok(()),
            Some(known) if *known < advisory.modified.0 => drop(self.relevant.remove(&advisory.id)),
            Some(_) | None => {}
        }
        let releases = self.releases.iter().enumerate();
        let outcomes = releases.filter_map(|(at, it)| Some((at, it.outcome(file, &advisory)?)));
        let outcomes = Vec::from_iter(outcomes);
        if !outcomes.is_empty() && !advisory.is_withdrawn(self.now) {
            if self.relevant.len() == RELEVANT_ADVISORIES_MAX {
                return Err(format!("more than {RELEVANT_ADVISORIES_MAX} advisories match"));
            }
            let known = self.relevant.entry(advisory.id.clone()).or_default();
            for (at, outcome) in outcomes {
                // A copy with the same time adds nothing twice.
                if !known.iter().any(|(other, it)| *other == at && it.is_ok() == outcome.is_ok()) {
                    known.push((at, outcome));
                }
            }
        }
        self.modified.insert(advisory.id, advisory.modified.0);
        Ok(())
    }

    fn finish(self) -> AdvisoryReport {
        let mut report = self.report;
        report.advisories = self.modified.len();
        report.newest = (self.modified.values().max()).map(|time| format!("{time:.0}"));
        let mut matches = BTreeMap::<usize, Vec<_>>::new();
        let mut undecided = BTreeSet::new();
        for (at, outcome) in self.relevant.into_values().flatten() {
            match outcome {
                Ok(found) => matches.entry(at).or_default().push(found),
                Err(problem) => {
                    report.add_problem(problem.file.as_deref(), &problem.message);
                    undecided.insert(at);
                }
            }
        }
        let mut missing = BTreeSet::new();
        for (at, it) in self.releases.iter().enumerate() {
            let matches = matches.remove(&at).unwrap_or_default();
            let server = it.server.to_owned();
            let ecosystem = it.release.ecosystem;
            report.matches.extend(merge_aliases(ecosystem, matches));
            let reason = if !self.covered.contains(&ecosystem) {
                missing.insert(ecosystem.name());
                format!("the mirror lacks {}", ecosystem.name())
            } else if undecided.contains(&at) {
                "its version could not be compared with every advisory".to_owned()
            } else {
                if !report.checked.contains(&server) {
                    report.checked.push(server);
                }
                continue;
            };
            report.not_checked.push(UncheckedServer { server, reason });
        }
        for name in missing {
            let message = format!(
                "the inventory has {name} packages, but no advisory is for {name} alone; add the \
                 {name} advisories to the mirror"
            );
            report.add_problem(None, &message);
        }
        report
    }
}

impl ServerRelease<'_> {
    fn is_named_in(&self, affected: &OsvAffected) -> bool {
        let ecosystem = self.release.ecosystem;
        affected.package.as_ref().is_some_and(|package| {
            package.ecosystem() == Some(ecosystem)
                && ecosystem.normalize(package.name.trim()) == self.normalized
        })
    }

    /// `None` if the advisory does not affect this release.
    fn outcome(&self, file: &str, advisory: &OsvAdvisory) -> Option<ReleaseOutcome> {
        let PackageRelease { ecosystem, name, version } = self.release;
        let text = |text: &str| shown(text, ADVISORY_TEXT_CHARS_MAX);
        let mut problem = None;
        for affected in advisory.affected.iter().flatten().filter(|it| self.is_named_in(it)) {
            match ranges::evaluate(affected, *ecosystem, version) {
                Ok(Exposure::Unaffected) => {}
                Ok(Exposure::Affected { fixed }) => {
                    let aliases = advisory.aliases.iter().flatten().take(ADVISORY_ALIASES_MAX);
                    return Some(Ok(AdvisoryMatch {
                        server: self.server.to_owned(),
                        ecosystem: ecosystem.name(),
                        package: name.clone(),
                        version: version.clone(),
                        id: text(&advisory.id),
                        aliases: aliases.map(|alias| text(alias)).collect(),
                        severity: advisory.severity(affected).as_deref().map(text),
                        summary: advisory.summary().map(text),
                        fixed: fixed.map(text),
                        lock: report::lock_command(self.server, &text(&advisory.id)),
                    }));
                }
                Err(why) => problem = Some(text(&why)),
            }
        }
        let why = problem?;
        let server = self.server;
        Some(Err(AdvisoryProblem {
            file: Some(file.to_owned()),
            message: format!(
                "cannot tell whether it affects {name} {version} of server `{server}`: {why}; read \
                 the advisory yourself"
            ),
        }))
    }
}

/// Combines the matches of one release that are aliases of each other, even through a third ID.
fn merge_aliases(ecosystem: Ecosystem, matches: Vec<AdvisoryMatch>) -> Vec<AdvisoryMatch> {
    let mut groups: Vec<(BTreeSet<String>, AdvisoryMatch)> = Vec::new();
    for mut found in matches {
        let mut ids = BTreeSet::from_iter(found.aliases.drain(..).chain([found.id.clone()]));
        let related = Vec::from_iter(groups.extract_if(.., |(other, _)| !other.is_disjoint(&ids)));
        for (other_ids, mut other) in related {
            ids.extend(other_ids);
            // The entry that says the most stands for the group.
            let rank = |it: &AdvisoryMatch| (it.id.starts_with("MAL-"), it.severity.is_some());
            if rank(&other) >= rank(&found) {
                std::mem::swap(&mut found, &mut other);
            }
            found.summary = found.summary.or(other.summary);
            let fixes = [found.fixed, other.fixed].into_iter().flatten();
            found.fixed = fixes.max_by(|one, other| ranges::compare(ecosystem, one, other));
        }
        groups.push((ids, found));
    }
    let with_aliases = |(mut ids, mut found): (BTreeSet<String>, AdvisoryMatch)| {
        ids.remove(&found.id);
        found.aliases = Vec::from_iter(ids);
        found
    };
    groups.into_iter().map(with_aliases).collect()
}
