//! The pages that one looks things up in, held against the program: each says all that the program
//! knows, and nothing that it does not.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use tollbook_control::config::{Config, KEYS};

use super::{page, pages, root};

/// What every command has, and no page needs to say.
const EVERYWHERE: [&str; 2] = ["--help", "--version"];

/// A table of a page: its header, then its rows, each as its cells.
type Table = Vec<Vec<String>>;

fn tables(text: &str) -> Vec<Table> {
    let mut tables: Vec<Table> = vec![Vec::new()];
    // A pipe within a cell is escaped.
    for line in text.replace("\\|", "\u{1}").lines() {
        let Some(row) = line.strip_prefix('|').and_then(|row| row.strip_suffix('|')) else {
            tables.push(Vec::new());
            continue;
        };
        let cells = row
            .split('|')
            .map(|cell| cell.trim().replace('\u{1}', "|"))
            .collect::<Vec<_>>();
        if !row.starts_with("---") {
            tables.last_mut().expect("there is one").push(cells);
        }
    }
    tables.retain(|table| !table.is_empty());
    tables
}

/// What stands between backticks.
fn codes(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// `--name`, wherever it stands.
fn flags(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_lowercase() && c != '-');
    let is_flag = |word: &&str| {
        let name = word.strip_prefix("--");
        name.is_some_and(|name| name.starts_with(|c: char| c.is_ascii_lowercase()))
    };
    words.filter(is_flag).map(str::to_owned).collect()
}

/// Each command below `path` that has none below itself, with the flags that its help lists.
fn commands(path: &[String], found: &mut BTreeMap<String, BTreeSet<String>>) {
    let help = Command::new(crate::binary::path())
        .args(path)
        .arg("--help")
        .output()
        .expect("the program runs");
    assert!(help.status.success(), "{path:?} has no help");
    let help = String::from_utf8(help.stdout).expect("help is text");
    // Names stand at two blanks; what is said of one goes on further in.
    let below = help.split_once("\nCommands:\n").map(|(_, rest)| {
        let block = rest.lines().take_while(|line| !line.is_empty());
        let names = block.filter_map(|line| line.strip_prefix("  "));
        let names = names.filter(|line| line.starts_with(|c: char| c.is_ascii_lowercase()));
        names.filter_map(|line| line.split(' ').next())
    });
    let Some(below) = below else {
        let listed = help.lines().filter(|line| {
            let text = line.trim_start();
            text.starts_with('-') && line.len() - text.len() <= 8
        });
        let listed = listed.filter_map(|line| flags(line).into_iter().next());
        found.insert(path.join(" "), listed.collect());
        return;
    };
    for name in below.filter(|name| *name != "help") {
        commands(&[path, &[name.to_owned()]].concat(), found);
    }
}

/// What a page says of one command, or of all whose names begin so.
struct Said {
    name: String,
    /// Whether it says what the command does, and not only what its flags do.
    is_row: bool,
    flags: BTreeSet<String>,
}

fn said(page: &str) -> Vec<Said> {
    let mut said = Vec::new();
    for table in tables(page) {
        let (header, rows) = table.split_first().expect("no table is empty");
        let first = header.first().expect("each row has a cell");
        let cells = rows.iter().filter_map(|row| row.first());
        if first == "command" {
            for cell in cells {
                let command = codes(cell).next().unwrap_or_default();
                let words = command.split(' ').skip(1);
                let is_name = |word: &&str| word.starts_with(|c: char| c.is_ascii_lowercase());
                let name: Vec<&str> = words.take_while(is_name).collect();
                said.push(Said {
                    name: name.join(" "),
                    is_row: true,
                    flags: flags(command),
                });
            }
        } else if first.starts_with("flags of ") {
            let named: BTreeSet<String> = cells.flat_map(|cell| flags(cell)).collect();
            for name in codes(first) {
                // `tollbook` alone: every command.
                let name = name.strip_prefix("tollbook").unwrap_or(name);
                said.push(Said {
                    name: name.to_owned(),
                    is_row: false,
                    flags: named.clone(),
                });
            }
        }
    }
    said
}

fn is_of(command: &str, name: &str) -> bool {
    let rest = command.strip_prefix(name);
    rest.is_some_and(|rest| name.is_empty() || rest.is_empty() || rest.starts_with(' '))
}

#[test]
fn the_page_of_commands_has_each_command_and_flag_of_the_help_and_no_other() {
    let page = page("docs/commands.md");
    let mut known = BTreeMap::new();
    commands(&[], &mut known);
    assert!(known.len() > 50, "the help lists commands: {known:?}");
    let said = said(&page);
    let mut findings = Vec::new();
    for (command, listed) in &known {
        let of = said.iter().filter(|said| is_of(command, &said.name));
        let named: BTreeSet<&String> = of.flat_map(|said| &said.flags).collect();
        let listed = listed.iter().filter(|flag| !EVERYWHERE.contains(&&***flag));
        let listed: BTreeSet<&String> = listed.collect();
        if !said.iter().any(|said| said.is_row && said.name == *command) {
            findings.push(format!("`{command}` has no row"));
        }
        for flag in listed.difference(&named) {
            findings.push(format!(
                "`{command}` has {flag}, which the page does not say"
            ));
        }
        for flag in named.difference(&listed) {
            findings.push(format!("`{command}` has no {flag}"));
        }
    }
    for Said { name, .. } in &said {
        if !known.keys().any(|command| is_of(command, name)) {
            findings.push(format!("there is no command `{name}`"));
        }
    }
    // Beside the tables, too.
    let all: BTreeSet<&String> = known.values().flatten().collect();
    for flag in flags(&page).iter().filter(|flag| !all.contains(flag)) {
        findings.push(format!("no command has {flag}"));
    }
    assert!(findings.is_empty(), "docs/commands.md: {findings:#?}");
}

/// The page's defaults, read as a configuration, are the defaults.
#[test]
fn the_page_of_settings_has_each_key_with_its_default_and_no_other() {
    let page = page("docs/configuration.md");
    let (mut named, mut text) = (Vec::new(), String::new());
    for table in tables(&page) {
        let (header, rows) = table.split_first().expect("no table is empty");
        let section = header.first().and_then(|cell| codes(cell).next());
        let Some(section) = section.filter(|name| name.starts_with('[')) else {
            continue;
        };
        text += &format!("{section}\n");
        for row in rows {
            let [key, default, ..] = row.as_slice() else {
                panic!("a row of {section} has no default: {row:?}");
            };
            let key = codes(key).next().expect("a key stands in backticks");
            named.push(format!("{}.{key}", section.trim_matches(['[', ']'])));
            if default.starts_with('`') {
                let value = codes(default).next().expect("it is closed");
                let bare = value.parse::<u64>().is_ok() || ["true", "false", "[]"].contains(&value);
                let quote = if bare { "" } else { "\"" };
                text += &format!("{key} = {quote}{value}{quote}\n");
            }
        }
    }
    let keys: Vec<String> = KEYS.iter().map(ToString::to_string).collect();
    let (named_once, known): (BTreeSet<_>, BTreeSet<_>) =
        (named.iter().collect(), keys.iter().collect());
    assert_eq!(named_once, known, "docs/configuration.md names these keys");
    assert_eq!(named.len(), keys.len(), "each key has one row");
    // What `init` and `join` decide has no default.
    let given = |name: &str| match name {
        "TOLLBOOK_NODE_ID" => Some("1".into()),
        "TOLLBOOK_CLUSTER_ORIGIN" => Some("log".into()),
        _ => None,
    };
    let read = |text: &str| Config::read("docs/configuration.md", text, given);
    let page = read(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    assert_eq!(page, read("").expect("nothing else is needed"));
}

#[test]
fn every_stable_code_is_explained_and_none_that_is_not_there() {
    let mut codes = BTreeSet::new();
    for entry in fs::read_dir(root().join("node")).expect("the folder is there") {
        let sources = entry.expect("it can be listed").path().join("src");
        if sources.exists() {
            collect_codes(&sources, &mut codes);
        }
    }
    assert!(codes.len() > 90, "the sources name their codes");
    let text = page("docs/errors.md");
    let explained: BTreeSet<String> = codes_of(&text).into_iter().collect();
    let missing: Vec<_> = codes.difference(&explained).collect();
    assert!(
        missing.is_empty(),
        "docs/errors.md does not explain {missing:?}"
    );
    let gone: Vec<_> = explained.difference(&codes).collect();
    assert!(
        gone.is_empty(),
        "docs/errors.md explains what no source has: {gone:?}"
    );
}

fn collect_codes(folder: &Path, codes: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).expect("the folder is there") {
        let path = entry.expect("it can be listed").path();
        if path.is_dir() {
            collect_codes(&path, codes);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("a source is text");
            codes.extend(codes_of(&text));
        }
    }
}

/// `TB-` and what follows, where that is a whole code.
fn codes_of(text: &str) -> Vec<String> {
    let code = |rest: &str| {
        let end = rest
            .find(|c: char| !c.is_ascii_uppercase() && !c.is_ascii_digit() && c != '-')
            .unwrap_or(rest.len());
        let code = rest.get(..end).unwrap_or_default();
        (!code.is_empty() && !code.ends_with('-')).then(|| format!("TB-{code}"))
    };
    text.split("TB-").skip(1).filter_map(code).collect()
}

/// A heading as links name it.
fn anchor(heading: &str) -> String {
    let kept = |c: &char| c.is_alphanumeric() || [' ', '-', '_'].contains(c);
    let text: String = heading.to_lowercase().chars().filter(kept).collect();
    text.trim().replace(' ', "-")
}

#[test]
fn the_pages_point_at_files_and_headings_that_exist() {
    let mut links = 0;
    let mut findings = Vec::new();
    for name in pages() {
        let folder = Path::new(&name)
            .parent()
            .expect("a page stands in a folder");
        for rest in page(&name).split("](").skip(1) {
            let target = rest.split(')').next().unwrap_or_default();
            if target.contains("://") {
                continue;
            }
            links += 1;
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let file = if file.is_empty() {
                root().join(&name)
            } else {
                root().join(folder).join(file)
            };
            let text = fs::read_to_string(&file).unwrap_or_default();
            let mut headings = text.lines().filter(|line| line.starts_with('#'));
            let found = heading.is_empty() || headings.any(|line| anchor(line) == heading);
            if !file.exists() || !found {
                findings.push(format!("{name} points at {target}"));
            }
        }
    }
    assert!(links > 50, "the pages point at one another");
    assert!(findings.is_empty(), "{findings:#?}");
}
