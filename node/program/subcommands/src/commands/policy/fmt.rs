//! `tollbook policy fmt`: rewrites policy files in the canonical format.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use tempfile::Builder;

use tollbook_audit::verdict::Verdict;
use tollbook_policy::{check, layout};
use tollbook_upstream::text_files;

use super::api_all;
use super::call::text_of;
use crate::commands::{Exit, Failure, findings, note, out};

#[derive(Args, Debug)]
pub(in crate::commands) struct Fmt {
    /// Policy files to format in place; `-` alone formats stdin to stdout
    #[arg(required = true, value_name = "FILE|-")]
    files: Vec<PathBuf>,
    /// Write nothing; list the files that would change, and exit with 3 if there are any
    #[arg(long)]
    check: bool,
}

pub(in crate::commands) fn run(fmt: &Fmt) -> Result<Exit, Failure> {
    let stdin = Path::new("-");
    if fmt.files.len() > 1 && fmt.files.iter().any(|path| path == stdin) {
        return Err(Failure::Argument {
            name: "FILE",
            found: "-".to_owned(),
            wanted: "either `-` alone or file names",
        });
    }
    let mut verdict = Verdict::after(fmt.files.len(), "name a policy file");
    let mut changed = 0_usize;
    let mut unchanged = 0_usize;
    for path in &fmt.files {
        let is_stdin = path == stdin;
        let text = text_of(path)?;
        let Some(laid) = laid(path, &text)? else {
            verdict.failed("a policy with errors", "correct the errors above");
            continue;
        };
        if laid == text {
            unchanged += 1;
        } else {
            changed += 1;
        }
        if fmt.check {
            if laid != text {
                out::line(&path.display().to_string())?;
                verdict.failed("an unformatted file", "run `tollbook policy fmt` on these files");
            }
        } else if is_stdin {
            out::bytes(laid.as_bytes())?;
        } else if laid != text {
            replace(path, &text, &laid)
                .map_err(|source| Failure::Write { path: path.clone(), source })?;
        }
    }
    if !fmt.check && fmt.files.iter().any(|path| path == stdin) {
        return out::verdict(&verdict, Ok(()));
    }
    let verb = if fmt.check { "would change" } else { "changed" };
    note(&format!("{changed} {verb}, {unchanged} already formatted"));
    out::verdict(&verdict, Ok(()))
}

/// The formatted text. `None` if the policy has errors, which have been printed.
fn laid(path: &Path, text: &str) -> Result<Option<String>, Failure> {
    match layout(text) {
        Ok(laid) if means_the_same(text, &laid) => Ok(Some(laid)),
        Ok(_) => Err(Failure::Layout { path: path.to_owned() }),
        Err(found) => {
            let file = path.display().to_string();
            for finding in api_all(&found) {
                note(findings::render(&file, text, &finding).trim_end());
            }
            Ok(None)
        }
    }
}

fn means_the_same(one: &str, two: &str) -> bool {
    let digest = |text| check(text).map(|policy| policy.digest()).ok();
    digest(one).is_some() && digest(one) == digest(two)
}

/// Replaces the file atomically. Fails without writing if the file has changed since `old` was
/// read.
fn replace(path: &Path, old: &str, new: &str) -> io::Result<()> {
    // Replace a symbolic link's target, not the link.
    let path = path.canonicalize()?;
    let folder = path.parent().unwrap_or_else(|| Path::new("/"));
    let permissions = fs::metadata(&path)?.permissions();
    let mut file = Builder::new().prefix(".tollbook-fmt-").tempfile_in(folder)?;
    file.write_all(new.as_bytes())?;
    file.as_file().set_permissions(permissions)?;
    file.as_file().sync_all()?;
    if text_files::decode(&fs::read(&path)?).as_deref() != Ok(old) {
        return Err(io::Error::other("it has changed since it was read"));
    }
    // A crash up to here leaves the old file, and perhaps a temporary one beside it.
    file.persist(&path)?;
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_concurrent_change_is_not_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("p.json");
        File::create(&path).unwrap().write_all(b"theirs").unwrap();
        replace(&path, "old", "ours").unwrap_err();
        assert_eq!(fs::read(&path).unwrap(), b"theirs");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        replace(&path, "theirs", "ours").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"ours");
    }

    #[test]
    fn a_text_that_means_something_else_is_never_written() {
        let old = r#"{"version":"1","tools":{"a":{}}}"#;
        assert!(means_the_same(old, "{ \"tools\": { \"a\": {} }, \"version\": \"1\" }"));
        assert!(!means_the_same(old, r#"{"version":"1","tools":{"b":{}}}"#));
        assert!(!means_the_same(old, "{"));
        assert!(!means_the_same("{", "{"));
    }
}
