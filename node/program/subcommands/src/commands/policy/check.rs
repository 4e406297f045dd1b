//! `tollbook policy check`: reports the errors and warnings in policy files.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use tollbook_api::{Finding, Severity};
use tollbook_audit::hex;
use tollbook_audit::verdict::Verdict;
use tollbook_authoring::fit;
use tollbook_authoring::tools::DescribedTool;
use tollbook_base::text::plural;
use tollbook_policy::{FitTolerance, check_among, codes, load};
use tollbook_upstream::text_files::{self, NotText};

use super::generated::read_tools;
use super::{api_all, read_bytes};
use crate::commands::{Exit, Failure, OutputForm, findings, note, out, sarif};

#[derive(Args, Debug)]
pub(in crate::commands) struct PolicyCheckArgs {
    /// Policy files, in JSON
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// A server's `tools/list` result, to compare names and types with; repeatable
    #[arg(long, value_name = "FILE")]
    tools: Vec<PathBuf>,
    /// Only warn of rules that name no listed tool or argument
    #[arg(long)]
    unlisted: bool,
    /// Also exit with 3 if there are warnings
    #[arg(long)]
    deny_warnings: bool,
}

/// Findings of one file, as JSON.
#[derive(Serialize)]
struct CheckedPolicyFile {
    file: String,
    /// `None` if the policy has errors.
    digest: Option<String>,
    findings: Vec<Finding>,
}

pub(super) fn run(asked: &PolicyCheckArgs, form: OutputForm) -> Result<Exit, Failure> {
    let mut all = Vec::new();
    let mut shown = String::new();
    let files: Vec<_> =
        asked.files.iter().map(|path| read_bytes(path)).collect::<Result<_, _>>()?;
    // With a single file, the labels that other policies assign are unknown, so accept all.
    let labels = LazyCell::new(|| labels(&files));
    let check = |text: &str| check_among(text, &|label| files.len() == 1 || labels.contains(label));
    let lists: Vec<_> = asked.tools.iter().map(|it| read_tools(it)).collect::<Result<_, _>>()?;
    let texts =
        Vec::from_iter(lists.iter().map(|all| Vec::from_iter(all.iter().map(DescribedTool::text))));
    let servers = Vec::from_iter(lists.iter().zip(&texts).map(|(tools, texts)| {
        Vec::from_iter(tools.iter().zip(texts).map(|(tool, text)| (tool.name(), Some(&**text))))
    }));
    let tolerance = FitTolerance { active: None, accepts_unlisted: asked.unlisted };
    for (path, bytes) in asked.files.iter().zip(&files) {
        let file = path.display().to_string();
        // Invalid UTF-8 is shown as replacement characters.
        let text = text_files::decode_lossy(bytes);
        let (digest, findings) = match text_files::decode(bytes).map(|text| check(&text)) {
            Ok(Ok(policy)) => {
                let mut found = fit::compare(&text, &servers, tolerance);
                // An error replaces the general warnings about the same name.
                let refused =
                    found.iter().filter(|it| it.severity == tollbook_policy::Severity::Error);
                let refused = BTreeSet::from_iter(refused.map(|it| it.pointer.clone()));
                let general = policy.warnings().iter().filter(|it| !refused.contains(&it.pointer));
                found.extend(general.cloned());
                found.sort_by_key(|finding| (finding.line, finding.column));
                (refused.is_empty().then(|| hex(&policy.digest())), api_all(&found))
            }
            Ok(Err(found)) => (None, api_all(&found)),
            Err(error) => (None, vec![no_utf8(&text, error)]),
        };
        for finding in &findings {
            shown = shown + &findings::render(&file, &text, finding) + "\n";
        }
        all.push(CheckedPolicyFile { file, digest, findings });
    }
    let found = all.iter().flat_map(|checked| &checked.findings);
    let (errors, warnings): (Vec<_>, Vec<_>) =
        found.partition(|finding| finding.severity == Severity::Error);
    let files = all.len();
    let errors = errors.len();
    let warnings = warnings.len();
    let mut verdict = Verdict::after(files, "name a policy file");
    verdict.failed_times(errors, "errors", "correct the errors above");
    if asked.deny_warnings {
        verdict.failed_times(warnings, "warnings", "resolve the warnings above");
    }
    note(&format!(
        "{}, {}, {}",
        plural(files, "file"),
        plural(errors, "error"),
        plural(warnings, "warning")
    ));
    let printed = match form {
        OutputForm::Table => out::text(&shown),
        OutputForm::Json => out::json(&all),
        OutputForm::Jsonl => all.iter().try_for_each(out::json),
        OutputForm::Sarif => {
            let files = all.iter().map(|one| (&*one.file, &*one.findings));
            out::json(&sarif::log(codes(), files))
        }
    };
    out::verdict(&verdict, printed)
}

/// The finding for a file that is not valid UTF-8.
fn no_utf8(text: &str, error: NotText) -> Finding {
    let characters = text.lines().nth(error.line - 1).unwrap_or_default().chars();
    let valid = characters.take_while(|c| !matches!(*c, '\0' | char::REPLACEMENT_CHARACTER));
    let line = u32::try_from(error.line).unwrap_or(u32::MAX);
    let column = u32::try_from(valid.count() + 1).unwrap_or(u32::MAX - 1);
    Finding {
        code: "TB-POL-001".to_owned(),
        severity: Severity::Error,
        line,
        column,
        end_line: line,
        end_column: column + 1,
        pointer: String::new(),
        message: "invalid UTF-8".to_owned(),
        help: Some("save the file as UTF-8".to_owned()),
    }
}

/// The labels that these policies assign to results.
fn labels(files: &[Vec<u8>]) -> BTreeSet<String> {
    let mut labels = BTreeSet::new();
    for policy in files.iter().filter_map(|bytes| load(&text_files::decode(bytes).ok()?).ok()) {
        labels.extend(policy.labels().map(str::to_owned));
    }
    labels
}
