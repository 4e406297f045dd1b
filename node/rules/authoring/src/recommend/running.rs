//! The rules of a tool that runs a shell command or a SQL statement.

use serde_json::{Value, json};

use super::asking::{ask, ask_if, ask_unless_given};
use crate::classify::RunArgument;
use crate::document::set;
use crate::facts::OperatorFacts;
use crate::labels::UNTRUSTED;
use crate::library::commands::CommandList;
use crate::library::rule::seen;
use crate::roles::ArgumentRole;

/// The rules, and the calls that pass them.
pub(super) fn rules(run: &RunArgument, facts: &OperatorFacts) -> (Vec<Value>, &'static str) {
    let path = format!("args.{}", run.name);
    let (mut rules, passing) = if run.language == ArgumentRole::Shell {
        (shell_rules(&path, facts), "the command is routine, as builds and scripts are")
    } else {
        let dialect = run.language.name();
        let reading = json!({"dialect": dialect, "statements": ["select", "explain", "show"]});
        let message = "This statement may do more than read, so it needs approval.";
        (vec![ask(ask_if(&path, "not_sql", reading), message)], "the statement only reads")
    };
    rules.push(ask_unless_given(&run.name));
    for other in &run.others {
        let given = ask_if(&format!("args.{other}"), "exists", true.into());
        rules.push(ask(given, &format!("`{other}` can change what runs, so it needs approval.")));
    }
    (rules, passing)
}

fn shell_rules(path: &str, facts: &OperatorFacts) -> Vec<Value> {
    let [routine, inert] = [CommandList::Routine, CommandList::Inert].map(|commands| {
        let mut value = json!({"read": ["/", "."]});
        if !facts.work_folders.is_empty() {
            set(&mut value, "write", json!(facts.work_folders));
        }
        commands.add_to(&mut value);
        value
    });
    let mut after_reading = ask_if(path, "not_shell", inert);
    after_reading.push(seen(UNTRUSTED));
    vec![
        ask(
            ask_if(path, "not_shell", routine),
            "This command is not routine, so it needs approval.",
        ),
        ask(
            after_reading,
            "After reading untrusted text, a command that can run code or reach the network needs \
             approval.",
        ),
    ]
}
