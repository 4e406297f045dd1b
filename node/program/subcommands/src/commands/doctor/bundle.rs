//! The support bundle. It is built from a fixed list of reports, and never from the files of the
//! data directory, so no key, token or audit record can get into it.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;

use tollbook_api::Diagnosis;
use tollbook_base::clock::Clock;
use tollbook_control::dir::{Dir, write_atomically};
use tollbook_control::process_log::without_secrets;
use tollbook_control::reload::settings_in_use;
use tollbook_control::version;

use crate::client::AdminClient;
use crate::commands::Failure;

/// The reports fetched from a running node, as file name and route.
const REPORTS: [(&str, &str); 5] = [
    ("status.json", "/api/v1/health"),
    ("cluster.json", "/api/v1/cluster"),
    ("config.json", "/api/v1/config"),
    ("metrics.txt", "/metrics"),
    ("process.log", "/api/v1/process-log"),
];

/// A file's content, or why it is missing.
type BundlePart = (&'static str, Result<Vec<u8>, String>);

pub(super) fn write(
    file: &Path,
    findings: &[Diagnosis],
    client: Option<&AdminClient>,
    dir: Option<&Dir>,
) -> Result<(), Failure> {
    let mut parts = vec![
        ("version.txt", Ok(format!("{}\n", version::software()).into_bytes())),
        ("findings.json", json(&findings)),
    ];
    if let Some(client) = client {
        let fetch = |route| client.whole(route).map(Vec::from).map_err(|error| error.to_string());
        parts.extend(REPORTS.map(|(name, route)| (name, fetch(route))));
    } else if let Some(dir) = dir {
        let layers = dir.config_layers().map_err(|error| error.to_string());
        let settings = layers.and_then(|layers| json(&settings_in_use(&layers, &layers.config)));
        parts.extend([("config.json", settings), ("process.log", journal())]);
    }
    let archive = pack(parts).map_err(|source| Failure::Write { path: file.to_owned(), source })?;
    Ok(write_atomically(file, &archive, 0o600)?)
}

fn json(value: &impl Serialize) -> Result<Vec<u8>, String> {
    serde_json::to_vec_pretty(value).map_err(|error| error.to_string())
}

/// The process log of a stopped node, from the systemd journal.
fn journal() -> Result<Vec<u8>, String> {
    let output = Command::new("journalctl")
        .args(["--unit=tollbook", "--lines=2000", "--no-pager", "--quiet"])
        .stdin(Stdio::null())
        .output();
    let output = output.map_err(|error| format!("journalctl: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let lines: String = text.lines().map(|line| without_secrets(line) + "\n").collect();
    if lines.is_empty() {
        return Err("the node is not running, and the journal has no entries for it".to_owned());
    }
    Ok(lines.into_bytes())
}

fn pack(parts: Vec<BundlePart>) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, content) in parts {
        let (name, content) = match content {
            Ok(content) => (name.to_owned(), content),
            Err(why) => (format!("{name}.missing"), format!("{why}\n").into_bytes()),
        };
        let mut header = tar::Header::new_ustar();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(Clock::default().wall().0 / 1_000_000);
        archive.append_data(&mut header, format!("tollbook-support/{name}"), &*content)?;
    }
    archive.into_inner()?.finish()
}
