//! Reports command-line errors, and replaces clap's suggestion where the most similar word would
//! mislead.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};

use tollbook_terminal::out::usage;

use super::failure::print_json;
use super::{Exit, Failure};

const LOGIN_TIP: &str = "use `tollbook login` or `tollbook logout`";

/// Reads `--output` by itself, because a command line with an error has no parsed form.
pub(super) fn wants_json(arguments: &[OsString]) -> bool {
    let words = arguments.iter().filter_map(|word| word.to_str()).take_while(|word| *word != "--");
    let words = Vec::from_iter(words.flat_map(|word| word.splitn(2, '=')));
    words.windows(2).any(|pair| matches!(pair, ["--output", "json" | "jsonl"]))
}

pub(super) fn report(mut error: clap::Error, wants_json: bool) -> ExitCode {
    correct_tip(&mut error);
    hide_secret(&mut error);
    let exit = match usage(&error) {
        Ok(exit) => exit,
        Err(failure) => return Failure::from(failure).report(wants_json),
    };
    if wants_json && exit == Exit::Usage {
        let text = error.render().to_string();
        let summary = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
        print_json("TB-USAGE", exit, summary, &[]);
    }
    exit.into()
}

/// A malformed header or variable may well be a secret that was given in place of its reference.
fn hide_secret(error: &mut clap::Error) {
    let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let may_be_secret = flag.starts_with("--header ") || flag.starts_with("--env ");
    if may_be_secret && error.kind() == ErrorKind::ValueValidation {
        error.insert(ContextKind::InvalidValue, ContextValue::String("…".to_owned()));
    }
}

fn correct_tip(error: &mut clap::Error) {
    let given = |kind| {
        let value = error.get(kind).map(ToString::to_string);
        value.unwrap_or_default().to_lowercase()
    };
    if !matches!(&*given(ContextKind::InvalidSubcommand), "login" | "logout") {
        return;
    }
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![LOGIN_TIP.into()]));
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::commands::Cli;

    #[test]
    fn a_misleading_tip_is_replaced() {
        let mut error = Cli::try_parse_from(["tollbook", "sso", "login"]).unwrap_err();
        correct_tip(&mut error);
        let text = error.render().to_string();
        assert!(text.contains(LOGIN_TIP) && !text.contains("similar"), "{text}");
    }
}
