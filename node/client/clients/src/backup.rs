//! Recognises the copies that clients and editors make of a configuration file, and finds the
//! secrets in them. An import does not change these copies.

use std::path::{Path, PathBuf};

use crate::check::{CheckContext, ClientFinding, ClientRisk};
use crate::client::Client;
use crate::error::ReadError;
use crate::import::read;
use crate::sensitive::in_comment;

const EXTENSIONS: [&str; 3] = [".jsonc", ".json", ".toml"];
/// Words in the name of a copy.
const MARKS: [&str; 10] =
    ["backup", "bak", "copy", "corrupt", "corrupted", "old", "orig", "save", "temp", "tmp"];

/// The name of the file of which this is a copy, such as `.claude.json` for
/// `.claude.json.backup.1798372392414`, and `settings.json` for `settings_backup.json`. `None` for
/// any other name, and for the original that an import saves until it is undone or finished.
pub fn backup_of(name: &str) -> Option<String> {
    let (stem, extension, rest) = EXTENSIONS.into_iter().find_map(|extension| {
        let (stem, rest) = name.split_once(extension)?;
        Some((stem, extension, rest))
    })?;
    let is_mark = |word: &str| MARKS.iter().any(|mark| mark.eq_ignore_ascii_case(word));
    if rest.is_empty() {
        let (stem, last) = stem.rsplit_once(['.', '_', '-', ' '])?;
        return is_mark(last).then(|| format!("{stem}{extension}"));
    }
    let words = rest.split(|c: char| !c.is_ascii_alphabetic());
    let mut words = words.filter(|word| !word.is_empty()).peekable();
    // A name without a word ends in a number, a date or `~`.
    let is_copy = words.peek().is_none() || words.any(is_mark);
    (is_copy && !rest.contains(".tollbook-")).then(|| format!("{stem}{extension}"))
}

/// The folders, besides its own, in which a client stores copies of this file.
pub fn backup_folders(file: &Path) -> Vec<PathBuf> {
    if !file.ends_with(".claude.json") {
        return Vec::new();
    }
    // The second is for `CLAUDE_CONFIG_DIR`, which has both the file and Claude Code's folders.
    [".claude/backups", "backups"].map(|folder| file.with_file_name(folder)).into()
}

/// The secrets in a copy of a client's file. No client starts its servers, so it has no other risk.
/// A damaged copy is searched line by line, and is an error if that finds nothing.
pub fn check_backup(
    client: Client,
    text: &str,
    gateways: &[&str],
) -> Result<Vec<ClientFinding>, ReadError> {
    let finding = |line, entry| ClientFinding {
        risk: ClientRisk::Secret,
        is_severe: true,
        line,
        entry,
        message: "this backup has a secret in plaintext; delete the backup, and rotate the secret"
            .to_owned(),
    };
    let file = match read(client, text, gateways) {
        Ok(file) => file,
        Err(error) => {
            let has_secret = |line| !in_comment(client, line).is_empty();
            let at = text.lines().position(has_secret).ok_or(error)?;
            return Ok(vec![finding(at + 1, None)]);
        }
    };
    let all = file.check(CheckContext { gateways, dangerous_tools: &|_| None });
    let secrets = all.into_iter().filter(|it| it.risk == ClientRisk::Secret);
    let mut found = Vec::from_iter(secrets.map(|it| finding(it.line, it.entry)));
    found.dedup();
    Ok(found)
}
