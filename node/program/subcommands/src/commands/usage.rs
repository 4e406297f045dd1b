//! Reports command-line errors, and replaces clap's suggestion where the most similar word would
//! mislead.

use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue};

use tollbook_terminal::out::usage;

use super::Failure;

const LOGIN_TIP: &str = "use `tollbook login` or `tollbook logout`";

pub(super) fn report(mut error: clap::Error) -> ExitCode {
    correct_tip(&mut error);
    usage(&error).map_or_else(|failure| Failure::from(failure).report(), ExitCode::from)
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
