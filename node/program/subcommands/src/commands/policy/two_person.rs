//! `tollbook two-person`: shows or sets which changes need two-person approval.

use clap::Args;
use http::Method;

use tollbook_api::{PendingChange, TwoPersonMode, TwoPersonNew, TwoPersonSetting};

use crate::commands::{Exit, Failure, NodeArgs, Output, note, one_of, out};

#[derive(Args, Debug)]
pub(in crate::commands) struct SetTwoPerson {
    /// New setting: `never`, or `everything` for every change that can give access or destroy
    /// evidence; the former `loosens` and `always` mean `everything`
    #[arg(value_parser = one_of(TwoPersonMode::ALL, TwoPersonMode::name))]
    setting: Option<TwoPersonMode>,
    /// Change the setting without approval, using a node's `admin.token`; this is recorded and
    /// raises an alert
    #[arg(long, value_name = "REASON", requires = "setting")]
    break_glass: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

pub(in crate::commands) fn run(
    SetTwoPerson { setting, break_glass, node }: SetTwoPerson,
    output: Output,
) -> Result<Exit, Failure> {
    let client = node.client()?;
    let path = ["second-person"];
    if let Some(former) = setting.filter(|it| *it != it.current()) {
        note(&format!("`{}` now means `everything`", former.name()));
    }
    let now: TwoPersonSetting = match setting {
        Some(setting) => client.send(Method::PUT, &path, &TwoPersonNew { setting, break_glass })?,
        None => client.get(&path)?,
    };
    if let Some(request) = &now.request {
        return waits(request, output);
    }
    out::object(
        output,
        &now,
        &[("two-person", now.setting.name().to_owned()), ("approvers", now.approvers.to_string())],
    )?;
    Ok(Exit::Done)
}

/// Prints the request ID of a change that is pending approval.
pub(super) fn waits(request: &str, output: Output) -> Result<Exit, Failure> {
    let change = PendingChange {
        request: request.to_owned(),
        detail: format!(
            "this change needs two-person approval; another approver must run `tollbook approval \
             approve {request}`"
        ),
        ..PendingChange::default()
    };
    pending(&change, output)
}

/// Reports a pending change. Prints its new token or link if it has one, and otherwise the request
/// ID.
pub(in crate::commands) fn pending(
    change: &PendingChange,
    output: Output,
) -> Result<Exit, Failure> {
    note(&change.detail);
    let secret = change.token.as_ref().or(change.link.as_ref());
    if secret.is_some() {
        note("the token or link is shown only once, and works once the change is approved");
    }
    let printed = match output {
        Output::Table => out::line(secret.unwrap_or(&change.request)),
        Output::Json | Output::Jsonl => out::json(change),
    };
    out::exit_with(Exit::Temporary, printed)
}
