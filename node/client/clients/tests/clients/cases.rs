//! Golden tests on the files in `tests/cases`. Each has the expected import report (`.said`) and,
//! if the file changes, the expected result (`.after`).

use std::fs;
use std::path::{Path, PathBuf};

use tollbook_clients::{Client, GatewayLink, ImportAction, SkipReason, read};

use crate::common::{GATEWAY, link, said};

/// Set this variable to write the missing golden files. Review them before committing.
const WRITE: &str = "TOLLBOOK_WRITE_GOLDEN";

fn beside(case: &Path, end: &str) -> PathBuf {
    let mut name = case.as_os_str().to_owned();
    name.push(end);
    name.into()
}

/// The input files, without their golden files.
fn cases() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let entries = fs::read_dir(folder).expect("it is there");
    let paths = entries.map(|entry| entry.expect("it can be read").path());
    let ending = |path: &PathBuf| path.extension().unwrap_or_default().to_owned();
    let cases = paths.filter(|path| ending(path) != "said" && ending(path) != "after");
    let cases: Vec<PathBuf> = cases.collect();
    assert!(cases.len() > 30, "{cases:?}");
    cases
}

#[test]
fn each_case_matches_its_golden_files() {
    for case in cases() {
        let text = fs::read_to_string(&case).expect("a case is UTF-8");
        let client = Client::of(&case).expect("its name says whose it is");
        let (mut said, after) = said(client, &text);
        if let Err(error) = read(client, &text, &[GATEWAY]) {
            said["broken"] = error.to_string().into();
        }
        let said = serde_json::to_string_pretty(&said).expect("it is JSON") + "\n";
        let (said_at, after_at) = (beside(&case, ".said"), beside(&case, ".after"));
        if std::env::var_os(WRITE).is_some() && !said_at.exists() {
            write(&said_at, &said);
            if let Some(after) = &after {
                write(&after_at, after);
            }
        }
        let wanted = fs::read_to_string(&said_at).unwrap_or_default();
        assert_eq!(said, wanted, "{}", case.display());
        let wanted = fs::read_to_string(&after_at).ok();
        assert_eq!(after, wanted, "{}", case.display());
    }
}

#[test]
fn imported_entries_point_to_the_gateway_and_have_no_secrets() {
    for case in cases() {
        let text = fs::read_to_string(&case).expect("a case is UTF-8");
        let client = Client::of(&case).expect("its name says whose it is");
        let Ok(import) = read(client, &text, &[GATEWAY]) else {
            continue;
        };
        let edited = import.edit(|server| {
            Some(GatewayLink {
                endpoint: format!("https://{GATEWAY}/mcp/0197d3c8-4a10-7c3e-9a55-1f2e3d4c5b6a/"),
                token_file: format!("/home/me/.tollbook/{}.token", server.name()),
                ..link(server.name())
            })
        });
        let edited = edited.expect("what comes out can be read");
        let again = read(client, &edited, &[GATEWAY]).expect("it was read before");
        for (old, new) in import.entries().iter().zip(again.entries()) {
            if matches!(old.does, ImportAction::Move(_)) {
                assert!(
                    matches!(new.does, ImportAction::List(SkipReason::BehindGateway)),
                    "{new:?}"
                );
                assert!(new.secrets.is_empty(), "{new:?}");
            }
        }
    }
}

fn write(path: &Path, text: &str) {
    use std::io::Write as _;
    let mut file = fs::File::create_new(path).expect("it is not there yet");
    file.write_all(text.as_bytes()).expect("the tree can be written");
}
