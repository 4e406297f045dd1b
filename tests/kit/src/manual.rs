//! Finds the pages of the manual, and runs their examples.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::{binary, repository};

/// The timeout for one page's commands, so that a hang fails the test.
const SECONDS: &str = "240";
/// The page that only `make interop` runs.
pub const NEEDS_NPM: &str = "docs/tutorials/protect-a-server.md";

/// The Markdown files in a folder and below it, as paths from the root.
pub fn pages(folder: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(repository(folder)).expect("the folder exists") {
        let path = entry.expect("the folder can be listed").path();
        let name = path.file_name().expect("an entry has a name");
        let name = format!("{folder}/{}", name.display());
        if path.is_dir() {
            found.extend(pages(&name));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(name);
        }
    }
    found.sort();
    found
}

/// Runs the examples of a page. The error says which one failed, and what it printed.
pub fn run_page(page: &Path) -> Result<(), String> {
    let binary = binary();
    let folder = binary.parent().expect("the binary is in a directory");
    let path = std::env::var("PATH").unwrap_or_default();
    let done = Command::new("timeout")
        .args([SECONDS, "bash"])
        .arg(repository("node/cli/tests/docs/run-page.sh"))
        .arg(page)
        .env("PATH", format!("{}:{path}", folder.display()))
        .output()
        .expect("`timeout` and `bash` are installed");
    let errors = String::from_utf8_lossy(&done.stderr).into_owned();
    if done.status.success() { Ok(()) } else { Err(errors) }
}
