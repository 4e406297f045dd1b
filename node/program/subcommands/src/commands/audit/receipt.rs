//! `tollbook audit check-receipt`: verifies a client's receipt against an export, offline.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::Value;

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::report::{Report, Strictness};
use tollbook_audit::verdict::Verdict;
use tollbook_gate::{RECEIPT_TYPE, ReceiptClaims};
use tollbook_mcp::sse::Splitter;
use tollbook_report::SignedRecords;
use tollbook_upstream::jws::{SelfSigned, sha256_hex, verify_self_signed};
use tollbook_upstream::text_files;
use tollbook_verify::folder::{LogChoiceArgs, OpenedLog};
use tollbook_verify::trust::TrustArgs;

use super::proof::failure;
use crate::commands::{Exit, Failure, Output, out};

/// The largest message that a gateway can be configured to accept.
const MESSAGE_BYTES_MAX: u64 = 1 << 30;
/// Large, because the file may be a saved event stream.
const RECEIPT_FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Args, Debug)]
pub(in crate::commands) struct CheckReceiptArgs {
    /// File with the receipt, or with the response headers or event stream that contain it
    #[arg(value_name = "RECEIPT")]
    receipt: PathBuf,
    /// Export, backup or copy of the audit log
    #[arg(value_name = "EXPORT")]
    export: PathBuf,
    #[command(flatten)]
    trust: TrustArgs,
    /// File with the exact body of the request
    #[arg(long, value_name = "FILE")]
    request: Option<PathBuf>,
    /// File with the exact JSON-RPC response, or with its event stream
    #[arg(long, value_name = "FILE")]
    response: Option<PathBuf>,
    #[command(flatten)]
    log: LogChoiceArgs,
}

#[derive(Debug, thiserror::Error)]
enum ReceiptError {
    #[error("cannot read `{}`: {}", .0.display(), .1)]
    Read(PathBuf, io::Error),
    #[error("`{}` has no receipt; send the request with the header `Tollbook-Receipt: \
        true`", .0.display())]
    Missing(PathBuf),
    #[error("the receipt's signature is not valid, so the receipt was changed or cut off")]
    Signature,
    #[error("`{}` is not the {} that the receipt names; it must have the exact \
        bytes", .0.display(), .1)]
    Message(PathBuf, &'static str),
    #[error("the export does not verify, or lacks the receipt's record:\n{0}")]
    Export(Box<Report>),
    #[error(
        "record {0} is not among the export's signed records; use an export that has this call"
    )]
    NotCovered(u64),
    #[error(
        "record {0} is not what the receipt says, so the receipt is forged or from another audit \
         log"
    )]
    Record(u64),
}

impl From<ReceiptError> for Failure {
    fn from(error: ReceiptError) -> Self {
        let exit = match &error {
            ReceiptError::Export(report) if report.exit_code(Strictness::Lenient) == 3 => {
                Exit::Negative
            }
            ReceiptError::Signature | ReceiptError::Message(..) | ReceiptError::Record(_) => {
                Exit::Negative
            }
            ReceiptError::Read(..)
            | ReceiptError::Missing(_)
            | ReceiptError::Export(_)
            | ReceiptError::NotCovered(_) => Exit::Inconclusive,
        };
        failure(exit, error)
    }
}

pub(super) fn run(args: &CheckReceiptArgs, output: Output) -> Result<Exit, Failure> {
    let receipt = read_receipt(&args.receipt)?;
    let claims = &receipt.claims;
    let request = check_message(args.request.as_deref(), "request", &claims.request_sha256)?;
    let response = check_message(args.response.as_deref(), "response", &claims.response_sha256)?;
    let ([intent, outcome], verdict) = records(args, &args.log.open(&args.export)?, &receipt)?;
    let field = |record: &Value, name| out::or_dash(record.get(name).and_then(Value::as_str));
    let indexes = [Some(claims.record), claims.outcome_record].into_iter().flatten();
    let rows = [
        ("call", claims.call.clone()),
        ("records", Vec::from_iter(indexes.map(|index| index.to_string())).join(", ")),
        ("grant", field(&intent, "label")),
        ("server", field(&intent, "server_name")),
        ("tool", field(&intent, "tool")),
        ("decision", field(&intent, "verdict")),
        ("outcome", field(&outcome, "status")),
        ("request", request),
        ("response", response),
    ];
    let all = serde_json::json!({"receipt": claims, "intent": intent, "outcome": outcome});
    out::checked(output, &verdict, &all, &rows)
}

fn read(path: &Path, bytes_max: u64) -> Result<Vec<u8>, ReceiptError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(bytes_max).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 == bytes_max => Err(io::ErrorKind::FileTooLarge.into()),
        result => result.map(|_| bytes),
    }
    .map_err(|error| ReceiptError::Read(path.to_owned(), error))
}

fn read_receipt(path: &Path) -> Result<SelfSigned<ReceiptClaims>, ReceiptError> {
    let bytes = read(path, RECEIPT_FILE_BYTES_MAX)?;
    let text = text_files::decode_lossy(&bytes);
    let token = text.split(['\r', '\n']).find_map(|line| {
        let words: Vec<&str> =
            line.split([':', ' ', '\t', '<']).filter(|it| !it.is_empty()).take(3).collect();
        match words[..] {
            [name, token] if name.eq_ignore_ascii_case("tollbook-receipt") => Some(token),
            [token] if token.starts_with("eyJ") => Some(token),
            _ => None,
        }
    });
    let token = token.ok_or_else(|| ReceiptError::Missing(path.to_owned()))?;
    verify_self_signed(token, RECEIPT_TYPE).ok_or(ReceiptError::Signature)
}

/// Compares a saved message with its digest, and returns the text to print.
fn check_message(
    path: Option<&Path>,
    what: &'static str,
    digest: &str,
) -> Result<String, ReceiptError> {
    let Some(path) = path else {
        return Ok(format!("SHA-256 {digest}, not compared"));
    };
    let bytes = read(path, MESSAGE_BYTES_MAX)?;
    let last_event = || {
        let events = Splitter::new(usize::MAX).push(&bytes).ok()?;
        events.into_iter().rev().find_map(|event| event.data)
    };
    if sha256_hex(&bytes) == digest || last_event().is_some_and(|data| sha256_hex(&data) == digest)
    {
        Ok(format!("SHA-256 {digest}, matches"))
    } else {
        Err(ReceiptError::Message(path.to_owned(), what))
    }
}

/// The call's intent and outcome, and the export's verdict. A denied call's outcome is null.
fn records(
    args: &CheckReceiptArgs,
    folder: &OpenedLog,
    receipt: &SelfSigned<ReceiptClaims>,
) -> Result<([Value; 2], Verdict), ReceiptError> {
    let claims = &receipt.claims;
    let seen = format!("{}:{}:{}", claims.iss, claims.record, claims.frame);
    let options = VerifyOptions {
        // A partial export has no frames.
        seen: if dir::is_partial(folder.path()) { None } else { seen.parse().ok() },
        ..args.trust.options()
    };
    let report = dir::verify(folder.path(), &options);
    if !report.is_sound() {
        return Err(ReceiptError::Export(Box::new(report)));
    }
    let unreadable = |error| ReceiptError::Read(args.export.clone(), error);
    let wanted = [Some(claims.record), claims.outcome_record];
    let mut found = [Value::Null, Value::Null];
    for record in SignedRecords::open(folder.path(), &report).map_err(unreadable)? {
        let (index, record) = record.map_err(unreadable)?;
        for (_, slot) in wanted.iter().zip(&mut found).filter(|(at, _)| **at == Some(index)) {
            *slot = serde_json::from_slice(&record).unwrap_or_default();
        }
    }
    for ((index, record), kind) in wanted.into_iter().zip(&found).zip(["intent", "outcome"]) {
        let Some(index) = index else { continue };
        let has = |name, value: &str| record.get(name).is_some_and(|it| it == value);
        if record.is_null() {
            return Err(ReceiptError::NotCovered(index));
        }
        // The receipt is self-signed, so it counts only if the intent names its key.
        let is_by_its_key = kind == "outcome" || has("receipt_key", &receipt.key_id);
        if !(has("k", kind) && has("call", &claims.call) && is_by_its_key) {
            return Err(ReceiptError::Record(index));
        }
    }
    Ok((found, report.assess(Strictness::Lenient)))
}
