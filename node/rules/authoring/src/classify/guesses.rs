//! Guesses the roles of a tool's arguments. A role lets calls pass, so a doubt leaves it out.

use super::declared::DeclaredArgument;
use super::vocabulary::{self as known, WordList, list};
use super::words::{self, SplitWords};
use crate::roles::{ArgumentRole, ToolRoles};
use crate::tools::DescribedTool;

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
    /// Words for a document that is one file.
    DOCUMENT_FILES,
    "csv document docx drawing excel notebook pdf pptx presentation spreadsheet workbook worksheet \
     xlsx"
);
list!(
    /// Verbs that produce a file.
    SAVES,
    "capture convert download export generate render save screenshot write"
);
list!(
    /// Words that describe the path of a produced file.
    SAVED_AT,
    "output save saved write written"
);
list!(
    /// Words in the name of a tool that reads a file in order to change something else.
    USES_FILE,
    "apply deploy execute from import ingest install load migrate publish push restore run send \
     submit sync"
);
list!(
    /// Last words of arguments that name another thing than a local file.
    OTHER_TARGETS,
    "bucket cluster container database db host id instance key namespace pod project repo \
     repository selector server uri url uuid"
);
list!(
    /// Verbs that send a file away.
    UPLOADS,
    "upload uploading"
);
list!(
    /// Words in the name of an argument beside which an amount is a quantity of something.
    QUANTITY_NEIGHBOURS,
    "asset chain coin contract denom instrument leverage lot market mint network outcome pair \
     price qty quantity rate share side slippage symbol ticker token unit wallet"
);
list!(
    /// Words for things that are counted in another unit than a national currency.
    OTHER_UNITS,
    "bitcoin blockchain btc coin crypto cryptocurrency eth ether ethereum gram lamport ounce \
     percent percentage quantity sat satoshi sol solana stake swap token wei"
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

/// Each database with its role. `Sql` stands for a dialect that no condition parses.
const DATABASES: [(&str, ArgumentRole); 12] = [
    ("postgres", ArgumentRole::Postgres),
    ("mysql", ArgumentRole::Mysql),
    ("mariadb", ArgumentRole::Mysql),
    ("sqlite", ArgumentRole::Sqlite),
    ("bigquery", ArgumentRole::Sql),
    ("clickhouse", ArgumentRole::Sql),
    ("duckdb", ArgumentRole::Sql),
    ("mssql", ArgumentRole::Sql),
    ("oracle", ArgumentRole::Sql),
    ("redshift", ArgumentRole::Sql),
    ("snowflake", ArgumentRole::Sql),
    ("sqlserver", ArgumentRole::Sql),
];

/// A tool's name and description.
struct ToolWording {
    name: SplitWords,
    sentences: Vec<SplitWords>,
}

impl ToolWording {
    fn of(tool: &DescribedTool) -> Self {
        let sentences = tool.texts().flat_map(words::sentences).collect();
        Self { name: SplitWords::of(tool.name()), sentences }
    }

    fn have(&self, list: &WordList) -> bool {
        self.name.find(list).or_else(|| words::find(&self.sentences, list)).is_some()
    }
}

fn names<'a>(arguments: impl IntoIterator<Item = &'a DeclaredArgument>) -> Vec<String> {
    arguments.into_iter().map(|it| it.name.clone()).collect()
}

/// A role that no argument has gets an empty list.
pub(super) fn roles(tool: &DescribedTool, server: &str, all: &[DeclaredArgument]) -> ToolRoles {
    let words = ToolWording::of(tool);
    let (money, currency) = money(&words, all).unzip();
    let uploaded = uploaded(tool, all);
    let written = if uploaded.is_empty() { written(&words, all) } else { None };
    let mut roles = ToolRoles::from([
        (ArgumentRole::Money, names(money)),
        (ArgumentRole::Currency, names(currency.flatten())),
        (ArgumentRole::Written, written.unwrap_or_default()),
        (ArgumentRole::Uploaded, uploaded),
        (ArgumentRole::Edited, edited(&words.name, all).unwrap_or_default()),
    ]);
    roles.extend(run(tool, server, &words, all).map(|(role, it)| (role, names([it]))));
    roles
}

/// The amount, and its currency if the tool takes one.
fn money<'a>(
    tool: &ToolWording,
    all: &'a [DeclaredArgument],
) -> Option<(&'a DeclaredArgument, Option<&'a DeclaredArgument>)> {
    let [amount] = Vec::from_iter(all.iter().filter(|it| it.last_word() == "amount"))[..] else {
        return None;
    };
    let is_currency = |it: &&DeclaredArgument| it.words.iter().any(|word| word == "currency");
    let currency = match Vec::from_iter(all.iter().filter(is_currency))[..] {
        [] => None,
        [one] if one.kind == "string" => Some(one),
        _ => return None,
    };
    let counts = |text: &SplitWords| text.0.windows(2).any(|two| two == ["how", "many"]);
    let is_quantity = all.iter().any(|it| it.words.find(QUANTITY_NEIGHBOURS).is_some())
        || tool.have(OTHER_UNITS)
        || words::find(&amount.description, OTHER_UNITS).is_some()
        || amount.description.iter().any(counts);
    ((amount.is_number() || amount.kind == "string") && !is_quantity).then_some((amount, currency))
}

fn is_path(argument: &DeclaredArgument) -> bool {
    let word = argument.last_word().trim_end_matches('s');
    let is_named = FILES.has(word)
        || matches!(word, "destination" | "filename" | "filepath" | "path" | "source");
    is_named && argument.kind != "boolean"
}

/// The paths of a tool that sends files away.
pub(super) fn uploaded(tool: &DescribedTool, all: &[DeclaredArgument]) -> Vec<String> {
    let paths = Vec::from_iter(all.iter().filter(|it| is_path(it)));
    if paths.is_empty() {
        return Vec::new();
    }
    let tool = ToolWording::of(tool);
    let uploads = tool.have(UPLOADS)
        || tool.name.iter().any(|word| word == "attach")
        || paths.iter().any(|it| words::find(&it.description, UPLOADS).is_some());
    if uploads { names(paths) } else { Vec::new() }
}

/// The paths of a tool that changes those files and nothing else.
fn written(tool: &ToolWording, all: &[DeclaredArgument]) -> Option<Vec<String>> {
    let name = &tool.name;
    let paths = Vec::from_iter(all.iter().filter(|it| is_path(it)));
    let says = |list| paths.iter().any(|it| words::find(&it.description, list).is_some());
    let has_other_target = all.iter().any(|it| OTHER_TARGETS.has_noun(it.last_word()));
    let ends = [known::DESTROY, known::STOPS].iter().any(|it| name.find_verb(it).is_some());
    let is_required = paths.iter().any(|it| it.is_required);
    let saves = name.find_verb(SAVES).is_some() || (is_required && says(SAVED_AT));
    let is_document = is_required && (tool.have(DOCUMENT_FILES) || says(DOCUMENT_FILES));
    let is_clear = match has_other_target {
        // Another thing may be the source of a download, but `write_file` on a host is not local.
        true => saves && !ends && name.find_verb(EDITS).is_none(),
        false => name.find(FILES).is_some() || is_document || (saves && !ends),
    };
    let are_texts = paths.iter().all(|it| it.kind == "string");
    (is_clear && are_texts && name.find_verb(USES_FILE).is_none()).then(|| names(paths))
}

fn run<'a>(
    tool: &DescribedTool,
    server: &str,
    words: &ToolWording,
    all: &'a [DeclaredArgument],
) -> Option<(ArgumentRole, &'a DeclaredArgument)> {
    let is_text = |it: &&DeclaredArgument| {
        let is_run = matches!(it.last_word(), "cmd" | "command" | "query" | "sql" | "statement");
        is_run && it.kind == "string"
    };
    let run = all.iter().find(is_text)?;
    if matches!(run.last_word(), "cmd" | "command") {
        // Its capital letter splits this name into two words.
        let is_powershell = tool.texts().any(|text| text.contains("PowerShell"));
        let is_posix = words.have(SHELLS) && !is_powershell && !words.have(OTHER_SHELLS);
        return is_posix.then_some((ArgumentRole::Shell, run));
    }
    match dialects(tool, server)[..] {
        [one] => Some((one, run)),
        [] if run.last_word() != "sql" && !tool.texts().any(|it| it.contains("SQL")) => None,
        _ => Some((ArgumentRole::Sql, run)),
    }
}

/// The dialects that a tool's name and description, or its server's name, mention.
pub(crate) fn dialects(tool: &DescribedTool, server: &str) -> Vec<ArgumentRole> {
    let ToolWording { name, sentences } = ToolWording::of(tool);
    // Words are split at capitals, as in `PostgreSQL`.
    let texts = sentences.into_iter().chain([name, SplitWords::of(server)]);
    let texts = Vec::from_iter(texts.map(|text| text.0.concat()));
    let named = DATABASES.iter().filter(|(word, _)| texts.iter().any(|it| it.contains(word)));
    let mut named = Vec::from_iter(named.map(|(_, role)| *role));
    named.dedup();
    named
}

/// What names the document or record that a tool edits. The first is required.
fn edited(name: &SplitWords, all: &[DeclaredArgument]) -> Option<Vec<String>> {
    if name.find_verb(EDITS).is_none() || name.find_verb(known::DESTROY).is_some() {
        return None;
    }
    let chooses_operation = |it: &DeclaredArgument| {
        matches!(it.last_word(), "action" | "method" | "op" | "operation" | "ids" | "paths")
            || known::DESTROY.has(it.last_word())
    };
    let names_it = |it: &&DeclaredArgument| {
        is_path(it) || matches!(it.last_word(), "id" | "owner" | "repo" | "uuid")
    };
    let mut found = Vec::from_iter(all.iter().filter(names_it));
    found.sort_by_key(|it| !it.is_required);
    let is_clear = found.first()?.is_required
        && found.len() <= EDITED_MAX
        && found.iter().all(|it| matches!(&*it.kind, "integer" | "string"))
        && !all.iter().any(chooses_operation);
    is_clear.then(|| names(found))
}
