//! Reads the repository's files for the checks.

use std::path::{Path, PathBuf};

/// A file: its path from the root of the tree, and its text.
pub(crate) type File = (String, String);

/// The root of the checkout.
pub(crate) fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(2).expect("this crate lies two folders below the root").to_owned()
}

/// Reads a file by its path relative to the root.
pub(crate) fn read(path: &str) -> String {
    let full = root().join(path);
    std::fs::read_to_string(&full).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Every file in the repository except build output and dependencies, relative to the root.
pub(crate) fn files() -> Vec<String> {
    let root = root();
    let mut found = Vec::new();
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("the tree is readable") {
            let path = entry.expect("the tree is readable").path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if path.is_dir() && !["target", ".git", "node_modules"].contains(&&*name) {
                folders.push(path);
            } else if path.is_file() {
                let inside = path.strip_prefix(&root).expect("we started at the root");
                found.push(inside.to_string_lossy().into_owned());
            }
        }
    }
    found.sort();
    found
}

/// The files whose path satisfies `is_wanted`, with their contents.
pub(crate) fn texts(is_wanted: impl Fn(&str) -> bool) -> Vec<File> {
    let paths = files().into_iter().filter(|path| is_wanted(path));
    paths.map(|path| (path.clone(), read(&path))).collect()
}

/// The Rust sources.
pub(crate) fn sources() -> Vec<File> {
    texts(|path| path.ends_with(".rs"))
}

/// Whether `name`, as a comment or a page writes it, is a file or a folder of the tree.
pub(crate) fn has(files: &[String], name: &str) -> bool {
    let name = name.trim_start_matches("../").trim_start_matches("./");
    let name = name.trim_end_matches('/');
    files.iter().any(|file| {
        let rest = file.strip_suffix(name);
        rest.is_some_and(|before| before.is_empty() || before.ends_with('/'))
            || file.starts_with(&format!("{name}/"))
    })
}

/// Fails with every finding at once.
pub(crate) fn none(findings: &[String]) {
    assert!(findings.is_empty(), "\n{}\n", findings.join("\n"));
}
