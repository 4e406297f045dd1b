//! Finds the arguments that say what a dangerous tool acts on. A rule can test those, so that the
//! tool need not always ask.

use serde_json::Value;

use super::vocabulary::{self as known, list};
use super::words::{self, SplitWords};
use crate::tools::DescribedTool;

/// A tool with more arguments is not understood well enough.
const ARGUMENTS_MAX: usize = 16;
/// The most arguments that together name the thing that an edit changes.
const EDITED_MAX: usize = 3;

list!(
    /// Verbs that change a thing, which then still exists.
    EDITS,
    "append edit insert modify patch replace update write"
);
list!(
    /// Words for a file.
    FILES,
    "dir directory file folder"
);
list!(
    /// Words for a POSIX shell.
    SHELLS,
    "bash sh shell terminal zsh"
);
list!(
    /// Words for a shell with another syntax.
    OTHER_SHELLS,
    "applescript fish powershell pwsh windows"
);
list!(
    /// Last words of arguments that change neither what is run nor where.
    REMARKS,
    "comment database description explanation param parameter reason schema"
);

/// The language of a text that a tool runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunLanguage {
    Shell,
    /// With the dialect's name in policies.
    Sql(&'static str),
}

/// The argument that a tool runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunArgument {
    pub(crate) name: String,
    pub(crate) language: RunLanguage,
    /// The other arguments that can change what happens, such as `env` or `host`.
    pub(crate) others: Vec<String>,
}

/// Each field is empty if the tool has no such argument.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ToolSubjects {
    pub(crate) all: Vec<String>,
    pub(crate) run: Option<RunArgument>,
    /// A required number.
    pub(crate) amount: Option<String>,
    /// The files that it changes.
    pub(crate) paths: Vec<String>,
    /// What names the document or record that it edits. The first is required.
    pub(crate) edited: Vec<String>,
}

struct DeclaredArgument<'s> {
    name: &'s str,
    last_word: String,
    kind: &'s str,
    is_required: bool,
}

impl ToolSubjects {
    /// `server` is the name that the operator gave it, which can show a SQL dialect.
    pub(crate) fn of(tool: &DescribedTool, server: &str) -> Self {
        let Some(arguments) = declared(tool.schema()) else {
            return Self::default();
        };
        let name = SplitWords::of(tool.name());
        let names = |keeps: &dyn Fn(&DeclaredArgument<'_>) -> bool| {
            Vec::from_iter(arguments.iter().filter(|it| keeps(it)).map(|it| it.name.to_owned()))
        };
        let is_amount = |it: &DeclaredArgument<'_>| it.last_word == "amount";
        let amount = match Vec::from_iter(arguments.iter().filter(|it| is_amount(it))).as_slice() {
            [one] if one.is_required && matches!(one.kind, "integer" | "number") => Some(one.name),
            _ => None,
        };
        let has_list_of_paths = arguments.iter().any(|it| is_path(it) && it.kind != "string");
        let is_about_files = name.find(FILES).is_some() && !has_list_of_paths;
        Self {
            all: names(&|_| true),
            run: run_argument(tool, server, &arguments),
            amount: amount.map(str::to_owned),
            paths: names(&|it| is_about_files && is_path(it)),
            edited: edited(&name, &arguments).unwrap_or_default(),
        }
    }
}

/// `None` unless every argument has a name that a path can spell plainly.
fn declared(schema: &Value) -> Option<Vec<DeclaredArgument<'_>>> {
    let properties = schema.get("properties")?.as_object()?;
    let required = schema.get("required").and_then(Value::as_array);
    let is_plain = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '-');
    let each = properties.iter().map(|(name, schema)| {
        let last_word = SplitWords::of(name).0.pop().filter(|_| name.chars().all(is_plain))?;
        Some(DeclaredArgument {
            name,
            last_word,
            kind: schema.get("type").and_then(Value::as_str).unwrap_or_default(),
            is_required: required.is_some_and(|all| all.iter().any(|it| it == name)),
        })
    });
    (properties.len() <= ARGUMENTS_MAX).then(|| each.collect())?
}

fn is_path(argument: &DeclaredArgument<'_>) -> bool {
    let word = argument.last_word.trim_end_matches('s');
    FILES.has(word) || matches!(word, "destination" | "filename" | "filepath" | "path" | "source")
}

fn run_argument(
    tool: &DescribedTool,
    server: &str,
    arguments: &[DeclaredArgument<'_>],
) -> Option<RunArgument> {
    let mut texts = Vec::from_iter(tool.texts().flat_map(words::sentences));
    texts.push(SplitWords::of(tool.name()));
    let is_text = |it: &&DeclaredArgument<'_>| {
        let is_run = matches!(&*it.last_word, "cmd" | "command" | "query" | "sql" | "statement");
        is_run && it.kind == "string"
    };
    let run = arguments.iter().find(is_text)?;
    let language = if matches!(&*run.last_word, "cmd" | "command") {
        // Its capital letter splits this name into two words.
        let is_powershell = tool.texts().any(|text| text.contains("PowerShell"));
        let is_other = is_powershell || words::find(&texts, OTHER_SHELLS).is_some();
        words::find(&texts, SHELLS).filter(|_| !is_other)?;
        RunLanguage::Shell
    } else {
        texts.push(SplitWords::of(server));
        RunLanguage::Sql(only_dialect(&texts)?)
    };
    let matters = |it: &&DeclaredArgument<'_>| {
        let is_harmless =
            matches!(it.kind, "integer" | "number") || REMARKS.has_noun(&it.last_word);
        it.name != run.name && !is_harmless
    };
    let others = arguments.iter().filter(matters).map(|it| it.name.to_owned()).collect();
    Some(RunArgument { name: run.name.to_owned(), language, others })
}

/// `None` if the texts name no dialect or several.
fn only_dialect(texts: &[SplitWords]) -> Option<&'static str> {
    let dialects = [
        ("postgres", Some("postgres")),
        ("mysql", Some("mysql")),
        ("mariadb", Some("mysql")),
        ("sqlite", Some("sqlite")),
        ("mssql", None),
        ("oracle", None),
        ("sqlserver", None),
    ];
    // Words are split at capitals, as in `PostgreSQL`.
    let joined = Vec::from_iter(texts.iter().map(|text| text.0.concat()));
    let mut named = dialects.iter().filter(|(word, _)| joined.iter().any(|it| it.contains(word)));
    let (_, first) = named.next()?;
    first.filter(|_| named.all(|(_, other)| other == first))
}

fn edited(name: &SplitWords, arguments: &[DeclaredArgument<'_>]) -> Option<Vec<String>> {
    name.find_verb(EDITS).filter(|_| name.find_verb(known::DESTROY).is_none())?;
    let chooses_operation = |it: &DeclaredArgument<'_>| {
        matches!(&*it.last_word, "action" | "method" | "op" | "operation" | "ids" | "paths")
            || known::DESTROY.has(&it.last_word)
    };
    let names_it = |it: &&DeclaredArgument<'_>| {
        is_path(it) || matches!(&*it.last_word, "id" | "owner" | "repo" | "uuid")
    };
    let mut found = Vec::from_iter(arguments.iter().filter(names_it));
    found.sort_by_key(|it| !it.is_required);
    let is_clear = found.first()?.is_required
        && found.len() <= EDITED_MAX
        && found.iter().all(|it| matches!(it.kind, "integer" | "string"))
        && !arguments.iter().any(chooses_operation);
    is_clear.then(|| found.into_iter().map(|it| it.name.to_owned()).collect())
}
