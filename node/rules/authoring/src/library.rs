//! Ready-made policies for widely used servers. Each file in `library/` has the classes of one
//! release's tools, rules for their arguments, and test cases.

mod agents;
pub(crate) mod commands;
pub(crate) mod rule;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use tollbook_policy::KnownTools;

pub use self::agents::AgentPolicy;
use self::rule::LibraryRule;
use crate::classify::{
    ClassifiedTool, DestinationCheck, Destinations, ToolClass, ToolSubjects, classify, dialects,
};
use crate::roles::{ArgumentRole, ToolRoles};
use crate::tools::DescribedTool;

macro_rules! files {
    ($($name:literal)*) => { [$(include_str!(concat!("../library/", $name, ".json"))),*] };
}

static ENTRIES: LazyLock<Vec<LibraryEntry>> = LazyLock::new(|| {
    let files = files!(
        "airtable" "atlassian" "aws-documentation" "brave" "chrome-devtools" "context7"
        "desktop-commander" "duckduckgo" "elasticsearch" "exa" "fetch" "figma" "filesystem"
        "firecrawl" "git" "github" "github-official" "gitlab" "google-maps" "google-workspace"
        "hubspot" "kubernetes" "linear" "memory" "notion" "playwright" "postgres" "puppeteer"
        "redis" "sequential-thinking" "slack" "sqlite" "stripe" "supabase" "tavily" "time"
    );
    let parse = |text| serde_json::from_str(text).expect("a test reads every library file");
    files.into_iter().map(parse).collect()
});

/// One server of the library.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LibraryEntry {
    /// The name by which commands select this entry.
    pub name: String,
    /// The product's name.
    pub title: String,
    /// The server's package on npm or `PyPI`, or its container image.
    pub package: String,
    /// The release whose tools are listed.
    pub version: String,
    /// The hosts that this release connects to with its default settings, except for telemetry.
    /// Empty if it needs no network, and `None` if they depend on the installation or the calls.
    pub hosts: Option<Vec<String>>,
    /// Whether its process remembers nothing from one call to the next.
    #[serde(default)]
    pub stateless: bool,
    /// Whether it cannot work without Unix sockets, as when it starts a browser.
    #[serde(default)]
    pub unix_sockets: bool,
    /// The variable that names its data file, if that is otherwise among its read-only code.
    pub data_file_variable: Option<String>,
    /// Risks that the policy does not cover, and hints for adapting it.
    #[serde(default)]
    pub notes: Vec<String>,
    tools: BTreeMap<String, LibraryTool>,
    #[serde(default)]
    rules: Vec<LibraryRule>,
    /// The sending tools whose calls pass if their destinations are known.
    #[serde(default)]
    destinations: BTreeMap<String, BTreeMap<String, DestinationCheck>>,
    /// The roles of arguments, in the form of the facts.
    #[serde(default)]
    roles: BTreeMap<String, ToolRoles>,
    /// Test cases, in the format of `tollbook policy test`.
    pub cases: Vec<Value>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct LibraryTool {
    fingerprint: String,
    classes: BTreeSet<ToolClass>,
    #[serde(default)]
    untrusted: bool,
    #[serde(default)]
    private: bool,
}

/// How a server's tools differ from a library entry. Without differences, the entry is used as is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LibraryMatch {
    /// The entry's name.
    pub name: String,
    /// The release that it describes.
    pub version: String,
    /// Tools that the entry does not have. They are classified by rules.
    pub added: Vec<String>,
    /// Tools with another description or schema. They keep the entry's classes and rules, and get
    /// those classes too that the rules find.
    pub changed: Vec<String>,
    /// Tools of the entry that the server does not list.
    pub missing: Vec<String>,
    /// What the policy does not protect against, or what to adapt.
    pub notes: Vec<String>,
}

/// A tool's classes, and the rules of its library entry.
#[derive(Clone, Debug)]
pub(crate) struct KnownTool {
    pub(crate) tool: ClassifiedTool,
    pub(crate) rules: &'static [LibraryRule],
    pub(crate) destinations: Option<Destinations>,
    /// Whether one of the rules limits what the tool runs.
    pub(crate) is_restricted: bool,
    pub(crate) subjects: ToolSubjects,
    /// Whether somebody has chosen its classes, in the library or in the facts.
    pub(crate) is_reviewed: bool,
}

impl LibraryEntry {
    /// All entries, ordered by name.
    #[must_use]
    pub fn all() -> &'static [Self] {
        &ENTRIES
    }

    /// The entry of a package, or of the image of that server in Docker's `mcp` namespace.
    #[must_use]
    pub fn of_package(package: &str) -> Option<&'static Self> {
        let image = package.trim_start_matches("docker.io/").strip_prefix("mcp/");
        let is_its = |entry: &&Self| {
            entry.package.eq_ignore_ascii_case(package) || image == Some(&entry.name)
        };
        Self::all().iter().find(is_its)
    }

    /// The entry of the first package that a stdio server's command names: alone, with a version,
    /// or as a part of a path.
    #[must_use]
    pub fn of_command(command: &[String]) -> Option<&'static Self> {
        let names = |word: &str, package: &str| {
            word.split_once(package).is_some_and(|(before, after)| {
                // A package of the same name in an npm scope is another package.
                let is_scoped =
                    before.rsplit(['/', '=']).nth(1).is_some_and(|it| it.starts_with('@'));
                (before.is_empty() || before.ends_with(['/', '=']))
                    && !is_scoped
                    && (after.is_empty()
                        || after.starts_with(['/', '=', ':', '@', '[', '<', '>', '~']))
            })
        };
        let entry_of = |word: &String| Self::all().iter().find(|it| names(word, &it.package));
        command.iter().find_map(entry_of)
    }

    /// What the server gets in the sandbox by default, and what else it needs.
    #[must_use]
    pub fn sandbox_hint(&self) -> String {
        let hosts = match self.hosts.as_deref() {
            None => "public hosts".to_owned(),
            Some([]) => "no host".to_owned(),
            Some(hosts) => hosts.join(", "),
        };
        let needs = if self.unix_sockets { " It needs `--unix-sockets`." } else { "" };
        format!(
            "As a stdio server, {} reaches {hosts}, unless `--network` is given.{needs}",
            self.package
        )
    }

    /// The entry that shares the most tool names with this list, if it covers more than half of the
    /// list. Unless a fingerprint matches too, the shared names must be more than two, and more
    /// than half of the entry's, and the tools must not be those of another database.
    pub(crate) fn closest(tools: &[DescribedTool], server: &str) -> Option<&'static Self> {
        let score = |entry: &Self| {
            let shared = tools.iter().filter_map(|it| Some((it, entry.tools.get(it.name())?)));
            let shared: Vec<_> = shared.collect();
            let has_same = || shared.iter().any(|(it, own)| it.fingerprint() == own.fingerprint);
            let has_most = shared.len() > 2
                && shared.len() * 2 > entry.tools.len()
                && !entry.is_for_other_database(tools, server);
            (shared.len() * 2 > tools.len() && (has_most || has_same())).then_some(shared.len())
        };
        let scored = Self::all().iter().filter_map(|entry| Some((score(entry)?, entry)));
        scored.max_by_key(|(score, _)| *score).map(|(_, entry)| entry)
    }

    /// Whether the entry parses one dialect of SQL, and the tools name only others.
    fn is_for_other_database(&self, tools: &[DescribedTool], server: &str) -> bool {
        self.rules.iter().find_map(LibraryRule::dialect).is_some_and(|own| {
            let named = BTreeSet::from_iter(tools.iter().flat_map(|it| dialects(it, server)));
            !named.is_empty() && named.iter().all(|it| it.name() != own)
        })
    }

    /// Lets a policy name the entry's tools, and the arguments that its rules test.
    pub(crate) fn add_names(&'static self, known: &mut KnownTools<'_>) {
        for name in self.tools.keys() {
            known.expect(name, self.rules.iter().flat_map(|rule| rule.arguments_of(name)));
        }
    }

    pub(crate) fn known_tools(&'static self) -> impl Iterator<Item = KnownTool> {
        self.tools.iter().map(|(name, own)| self.known(name, own))
    }

    /// The tools and their classes.
    pub fn tools(&'static self) -> impl ExactSizeIterator<Item = ClassifiedTool> {
        self.tools.iter().map(|(name, own)| self.known(name, own).tool)
    }

    fn known(&'static self, name: &str, own: &LibraryTool) -> KnownTool {
        let mut tool = ClassifiedTool {
            name: name.to_owned(),
            untrusted: own.untrusted,
            private: own.private,
            sensitive: own.private && own.classes.contains(&ToolClass::Secret),
            ..ClassifiedTool::default()
        };
        for class in &own.classes {
            tool.add(*class, &format!("listed so in the library's `{}`", self.name));
        }
        let mut subjects = ToolSubjects::default();
        self.roles.get(name).inspect(|roles| subjects.replace(roles));
        let destinations =
            self.destinations.get(name).cloned().and_then(|arguments| {
                match subjects.named(ArgumentRole::Recipient).first() {
                    Some(recipient) => Destinations::with_recipient(arguments, recipient),
                    None => Some(Destinations { recipient: None, arguments }),
                }
            });
        KnownTool {
            tool,
            rules: &self.rules,
            is_restricted: self.rules.iter().any(|rule| rule.restricts_execution(name)),
            destinations,
            subjects,
            is_reviewed: true,
        }
    }

    /// The entry's classes and rules for a tool, plus the classifier's classes if the definition
    /// has changed. `None` if the entry has no tool of this name.
    pub(crate) fn review(&'static self, tool: &DescribedTool) -> Option<KnownTool> {
        let own = self.tools.get(tool.name())?;
        let mut known = self.known(tool.name(), own);
        let is_changed = own.fingerprint != tool.fingerprint();
        let mut guessed = ToolSubjects::of(tool, &self.name);
        let is_doubtful = |role| is_changed && guessed.named(role) != known.subjects.named(role);
        let is_edit_doubtful = is_doubtful(ArgumentRole::Edited);
        known.subjects.retain(|role| role != ArgumentRole::Edited || !is_edit_doubtful);
        // The entry decides what may be run or edited. Paths and amounts matter only with facts.
        guessed.retain(|role| !matches!(role, ArgumentRole::Edited | ArgumentRole::Shell));
        guessed.retain(|role| is_changed || !role.is_run());
        guessed.replace(known.subjects.roles());
        known.subjects = guessed;
        if is_changed {
            // The tool may have a new argument that the rule does not see.
            known.is_restricted = false;
            known.tool.merge(&classify(tool));
            known.destinations =
                known.destinations.and_then(|_| Destinations::of(tool, &known.tool, None));
        }
        Some(known)
    }

    pub(crate) fn compare(&self, tools: &[DescribedTool]) -> LibraryMatch {
        let mut added = BTreeSet::new();
        let mut changed = BTreeSet::new();
        let mut missing: BTreeSet<&str> = self.tools.keys().map(String::as_str).collect();
        for tool in tools {
            missing.remove(tool.name());
            match self.tools.get(tool.name()) {
                None => added.insert(tool.name()),
                Some(own) => own.fingerprint != tool.fingerprint() && changed.insert(tool.name()),
            };
        }
        let [added, changed, missing] =
            [added, changed, missing].map(|names| names.into_iter().map(str::to_owned).collect());
        LibraryMatch {
            name: self.name.clone(),
            version: self.version.clone(),
            added,
            changed,
            missing,
            notes: self.notes.clone(),
        }
    }
}
