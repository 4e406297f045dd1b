//! Reads a file or a directory into one configuration, and names the file and line of each error.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use tollbook_api::{CONFIGURATION_BYTES_MAX, Configuration, Finding, Severity};
use tollbook_upstream::text_files;

use super::lint;
use super::outline::YamlOutline;
use super::yaml::YamlReader;
use crate::commands::run::failure;
use crate::commands::{Exit, Failure};

/// Entries of all directories together.
const ENTRIES_MAX: usize = 50_000;
/// The maximum directory depth, which also ends a loop of symbolic links.
const DEPTH_MAX: usize = 16;
/// The limit on warnings, and on errors whose location must be searched for in all documents.
const MESSAGES_MAX: usize = 100;

/// The errors in the configuration files, one line each.
#[derive(Debug, thiserror::Error)]
#[error("the configuration has errors, so nothing was changed\n{}", .0.join("\n"))]
pub(super) struct ConfigFileErrors(Vec<String>);

impl From<ConfigFileErrors> for Failure {
    fn from(errors: ConfigFileErrors) -> Self {
        failure("TB-APPLY-INVALID", Exit::Usage, errors)
    }
}

struct SourceFile {
    path: PathBuf,
    outlines: Vec<YamlOutline>,
}

/// The files that a configuration was read from.
#[derive(Default)]
pub(super) struct ConfigFiles {
    files: Vec<SourceFile>,
    /// The file of each policy that has its own, by section and name.
    policies: BTreeMap<(String, String), PathBuf>,
    bytes: usize,
    errors: Vec<String>,
    /// Warnings about values that are probably not parsed as intended, each with its location.
    pub(super) warnings: Vec<String>,
}

impl ConfigFiles {
    pub(super) fn read(root: &Path) -> Result<(Self, Configuration), Failure> {
        let mut paths = Vec::new();
        let mut entries = 0;
        if root.is_dir() {
            let listed = list(root, DEPTH_MAX, &mut paths, &mut entries);
            let path = root.to_owned();
            listed.map_err(|source| Failure::File { path, source })?;
            // YAML first, so that the policy files which it names are not read as configuration.
            paths.sort_by_key(|path| (is_json(path), path.clone()));
        } else {
            paths.push(root.to_owned());
        }
        let mut this = Self::default();
        let mut whole = Configuration::default();
        let mut unreadable = Vec::new();
        let mut named = BTreeSet::new();
        let mut reader = YamlReader::default();
        for path in paths {
            if named.contains(&real(&path)) {
                continue;
            }
            let Some(text) = this.text_of(&path) else {
                continue;
            };
            match reader.read(&text) {
                Ok((documents, outlines)) => {
                    let file = SourceFile { path, outlines };
                    this.lint(&file, &text);
                    this.add(&mut whole, file, documents, &mut named);
                }
                Err((line, message)) if reader.is_over_limit() => {
                    this.errors.push(format!("{}: {message}", place(&path, line)));
                    break;
                }
                Err(error) => unreadable.push((path, error)),
            }
        }
        for (path, (line, mut message)) in unreadable {
            if root.is_dir() && is_json(&path) && message.contains("unknown field") {
                message += "; if this is a policy, name it under `policies`, or move it away";
            }
            if !named.contains(&real(&path)) {
                this.errors.push(format!("{}: {message}", place(&path, line)));
            }
        }
        if this.errors.is_empty() {
            Ok((this, whole))
        } else {
            Err(ConfigFileErrors(this.errors).into())
        }
    }

    fn lint(&mut self, file: &SourceFile, text: &str) {
        let mut report = |line, path: &[&str], message: &str| {
            let located = || format!("{}: {}: {message}", place(&file.path, line), path.join("."));
            if self.warnings.len() < MESSAGES_MAX {
                self.warnings.push(located());
            } else if self.warnings.len() == MESSAGES_MAX {
                self.warnings.push("further warnings about the files are not shown".to_owned());
            }
        };
        for outline in &file.outlines {
            lint::check(text, outline, &mut report);
        }
    }

    /// Adds a file and line to each of the node's errors.
    pub(super) fn locate(&self, findings: &[Finding]) -> ConfigFileErrors {
        let errors = findings.iter().filter(|one| one.severity == Severity::Error);
        let located = errors.take(MESSAGES_MAX).map(|finding| {
            let parts = finding.pointer.split('/').skip(1);
            let path: Vec<_> = parts.map(|one| one.replace("~1", "/").replace("~0", "~")).collect();
            let help = finding.help.iter().map(|help| format!("; {help}"));
            let message = &finding.message;
            let help = help.collect::<String>();
            if path.is_empty() {
                // It is about the plan as a whole, so any file and line would mislead.
                return format!("{message}{help}");
            }
            // For an error inside a policy, show only the policy's name; the line locates it.
            let shown = if finding.line > 0 { path.get(..2) } else { None };
            let object = shown.unwrap_or(&path).join(".");
            format!("{}: {object}: {message}{help}", self.place_of(&path, finding.line.into()))
        });
        ConfigFileErrors(located.collect())
    }

    /// The `file:line` of a path. `policy_line` is the line within a policy's text, or 0 if the
    /// error is not inside one.
    fn place_of(&self, path: &[String], policy_line: u64) -> String {
        if let [kind, name, ..] = path
            && policy_line > 0
        {
            if let Some(file) = self.policies.get(&(kind.clone(), name.clone())) {
                return place(file, policy_line);
            }
            let text = [kind.clone(), name.clone(), "text".to_owned()];
            if let Some((3, file, line)) = self.places(&text).max() {
                return place(file, line + policy_line);
            }
        }
        let best = self.places(path).max_by_key(|(depth, ..)| *depth);
        best.map_or_else(String::new, |(_, file, line)| place(file, line))
    }

    /// For each document: how many parts of the path exist in it, and the file and line of the
    /// last.
    fn places<'a>(&'a self, path: &'a [String]) -> impl Iterator<Item = (usize, &'a Path, u64)> {
        self.files.iter().flat_map(move |file| {
            let found = file.outlines.iter().map(move |it| it.find(path));
            found.map(|(depth, line)| (depth, &*file.path, line))
        })
    }

    fn text_of(&mut self, path: &Path) -> Option<String> {
        let text = self.try_read(path);
        let text = text.map_err(|why| self.errors.push(format!("{}: {why}", path.display())));
        text.ok()
    }

    fn try_read(&mut self, path: &Path) -> Result<String, String> {
        let unreadable = |error: io::Error| format!("cannot read the file: {error}");
        let source: Box<dyn Read> = if path == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(File::open(path).map_err(unreadable)?)
        };
        let mut bytes = Vec::new();
        let left = CONFIGURATION_BYTES_MAX.saturating_sub(self.bytes);
        source.take(left as u64 + 1).read_to_end(&mut bytes).map_err(unreadable)?;
        if bytes.len() > left {
            return Err(format!(
                "the files exceed the limit of {} MiB together; apply them in parts",
                CONFIGURATION_BYTES_MAX >> 20
            ));
        }
        self.bytes += bytes.len();
        let text = text_files::decode(&bytes).map_err(|error| error.to_string())?;
        Ok(text.replace("\r\n", "\n"))
    }

    /// Adds a file's documents to the whole, and the policy files that they name to `named`.
    fn add(
        &mut self,
        whole: &mut Configuration,
        file: SourceFile,
        documents: Vec<Configuration>,
        named: &mut BTreeSet<PathBuf>,
    ) {
        let folder = file.path.parent().map(Path::to_owned).unwrap_or_default();
        self.files.push(file);
        for mut part in documents {
            for (section, name, policy) in part.policies_mut() {
                let is_alone = policy.text.is_none() && policy.document.is_none();
                if let Some(file) = policy.file.take_if(|_| is_alone) {
                    let file = folder.join(file.replace('\\', "/"));
                    policy.text = self.policy_text(section, name, &file);
                    named.insert(real(&file));
                    self.policies.insert((section.to_owned(), name.clone()), file);
                }
            }
            self.merge("servers", &mut whole.servers, part.servers);
            self.merge("policies", &mut whole.policies, part.policies);
            if let Some(shadows) = part.shadows {
                self.merge("shadows", whole.shadows.get_or_insert_default(), shadows);
            }
            if let Some(sets) = part.sets {
                self.merge("sets", whole.sets.get_or_insert_default(), sets);
            }
            if let Some(teams) = part.teams {
                self.merge("teams", whole.teams.get_or_insert_default(), teams);
            }
            if let Some(guardrails) = part.guardrails {
                self.merge("guardrails", whole.guardrails.get_or_insert_default(), guardrails);
            }
            // Each of a team's files may name the team.
            if part.team != whole.team {
                self.set("team", &mut whole.team, part.team);
            }
            self.merge("grants", &mut whole.grants, part.grants);
            self.merge("issuers", &mut whole.issuers, part.issuers);
            self.merge("checks", &mut whole.checks, part.checks);
            self.merge("roles", &mut whole.roles, part.roles);
            self.merge("destinations", &mut whole.destinations, part.destinations);
            self.set("sso", &mut whole.sso, part.sso);
            self.set("scim", &mut whole.scim, part.scim);
            self.set("settings", &mut whole.settings, part.settings);
        }
    }

    fn policy_text(&mut self, section: &str, name: &str, file: &Path) -> Option<String> {
        let text = self.try_read(file).map_err(|why| {
            if self.errors.len() >= MESSAGES_MAX {
                return;
            }
            let field = [section, name, "file"].map(str::to_owned);
            let place = self.place_of(&field, 0);
            let file = file.display();
            self.errors.push(format!("{place}: {section}.{name}: `{file}`: {why}"));
        });
        text.ok()
    }

    fn merge<T>(&mut self, kind: &str, all: &mut BTreeMap<String, T>, more: BTreeMap<String, T>) {
        for (name, object) in more {
            match all.entry(name) {
                Entry::Vacant(free) => drop(free.insert(object)),
                Entry::Occupied(taken) => self.twice(&[kind.to_owned(), taken.key().clone()]),
            }
        }
    }

    fn set<T>(&mut self, kind: &str, only: &mut Option<T>, another: Option<T>) {
        if let Some(another) = another
            && only.replace(another).is_some()
        {
            self.twice(&[kind.to_owned()]);
        }
    }

    fn twice(&mut self, path: &[String]) {
        if self.errors.len() >= MESSAGES_MAX {
            return;
        }
        let exact = self.places(path).filter(|(depth, ..)| *depth == path.len());
        let mut places = exact.map(|(_, file, line)| (file, line));
        let [first, last] = [places.next(), places.last()]
            .map(|it| it.map_or_else(String::new, |(file, line)| place(file, line)));
        let object = path.join(".");
        self.errors.push(format!("{last}: {object}: it is also defined at {first}; keep one"));
    }
}

/// Finds the configuration files. Hidden files, policy tests and schemas are not among them.
fn list(dir: &Path, depth: usize, found: &mut Vec<PathBuf>, entries: &mut usize) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let path = entry.path();
        let name = entry.file_name();
        let name = name.to_string_lossy().to_ascii_lowercase();
        *entries += 1;
        if depth == 0 || *entries > ENTRIES_MAX {
            return Err(io::Error::other(format!(
                "it has more than {ENTRIES_MAX} entries or {DEPTH_MAX} levels"
            )));
        }
        let ends = |endings: &[&str]| endings.iter().any(|ending| name.ends_with(ending));
        if name.starts_with('.') || ends(&[".test.json", ".schema.json"]) {
            continue;
        } else if path.is_dir() {
            list(&path, depth - 1, found, entries)?;
        } else if ends(&[".yaml", ".yml", ".json"]) {
            found.push(path);
        }
    }
    Ok(())
}

fn is_json(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("json"))
}

fn real(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

fn place(file: &Path, line: u64) -> String {
    format!("{}:{}", file.display(), line.max(1))
}
