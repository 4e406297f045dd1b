//! Checks that every Markdown page named in a comment exists in the repository.

use crate::tree::{self, File};

/// The comment marker for a file, or `None` if the file has no comments.
fn mark_of(path: &str) -> Option<&'static str> {
    let name = path.rsplit('/').next().unwrap_or(path);
    match name.rsplit_once('.').map(|(_, ending)| ending) {
        Some("go" | "mjs" | "rs") => Some("//"),
        // Scripts and the Makefile have no extension. Neither do regression inputs and backup
        // files, which are skipped.
        None if !path.contains("/regressions/") && !path.contains("/earlier-backup/") => Some("#"),
        Some("py" | "sh" | "toml" | "yaml" | "yml") => Some("#"),
        None | Some(_) => None,
    }
}

/// Finds comments that name a page that is not in `files`.
fn missing(sources: &[File], files: &[String]) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in sources {
        let mark = mark_of(path).unwrap_or("//");
        for (at, line) in text.lines().enumerate() {
            let comment = comment_of(line, mark);
            for page in pages(comment).filter(|page| !tree::has(files, page)) {
                findings.push(format!(
                    "{path}:{}: the comment names `{page}`, which is not in the tree; say here \
                     what that page says",
                    at + 1
                ));
            }
        }
    }
    findings
}

/// The text from the first comment marker that is not inside a word, such as a URL.
fn comment_of<'a>(line: &'a str, mark: &str) -> &'a str {
    let mut marks = line.match_indices(mark);
    let comment = marks.find_map(|(at, _)| {
        let (before, comment) = line.split_at_checked(at)?;
        let begins = before.chars().next_back().is_none_or(char::is_whitespace);
        begins.then_some(comment)
    });
    comment.unwrap_or_default()
}

/// The pages that a comment names, excluding URLs.
fn pages(comment: &str) -> impl Iterator<Item = &str> {
    let ends = |c: char| !c.is_alphanumeric() && !"-_./:".contains(c);
    let words = comment.split(ends).map(|word| word.trim_end_matches(['.', ':']));
    words.filter(|word| word.ends_with(".md") && !word.contains("://"))
}

#[test]
fn pages_named_in_comments_exist() {
    let sources = tree::texts(|path| mark_of(path).is_some());
    tree::none(&missing(&sources, &tree::files()));
}

#[test]
fn a_missing_page_is_found() {
    let files = ["docs/there.md".to_owned(), "a/b/FORMAT.md".to_owned()];
    // Uses a different extension, so that the check does not flag this file.
    let source = "//! As docs/there.page has it, and `FORMAT.page`.\n\
                  let page = \"GONE.page\"; // See https://example.com/GONE.page.\n\
                  \x20   /// No more than GONE.page, \"Limits\", allows.\n\
                  fn f() {} // docs/gone.page\n";
    let file = |path: &str, text: &str| (path.to_owned(), text.replace(".page", ".md"));
    let found = missing(&[file("a/b/c.rs", source)], &files);
    let [first, second] = found.as_slice() else {
        panic!("two pages, not {found:?}");
    };
    assert!(first.starts_with("a/b/c.rs:3: the comment names `GONE.md`"));
    assert!(second.starts_with("a/b/c.rs:4: the comment names `docs/gone.md`"));
    let script = file("run", "#!/bin/sh\n# GONE.page has more.\n");
    assert_eq!(missing(&[script], &files).len(), 1);
}
