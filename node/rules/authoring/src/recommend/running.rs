//! The rules of a tool that runs a shell command or a SQL statement.

use serde_json::{Value, json};

use super::asking::{ask, ask_if, ask_unless_given};
use crate::classify::{RunArgument, RunLanguage};
use crate::document::set;
use crate::facts::OperatorFacts;
use crate::labels::UNTRUSTED;
use crate::library::AgentPolicy;
use crate::library::rule::seen;

/// Commands that neither run code nor reach the network. Git can do both through its settings.
const INERT_COMMANDS: [&str; 15] = [
    "echo|true|false|basename|dirname|seq|tr [-*] <text>...",
    "pwd|whoami|id|uname|nproc|free|uptime|df [-*]",
    "date [-u]",
    "which <text>...",
    "ls|du|stat|realpath [-* <glob>] <read>...",
    "cat|head|tail|nl|wc|cmp|md5sum|sha256sum [-* -n|-c=<text> !--files0-from] <read>...",
    "cut [-d|-f|-c=<text>] <read>...",
    "diff [-u -r -q] <read>...",
    "sort [-n -r -u -k|-t=<text>] <read>...",
    "uniq [-c -d -u]",
    "grep [-c -E -F -h -H -i -l -n -o -r -v -w -A|-B|-C|-m=<text>] <text> <read>...",
    "find [-name|-iname|-type|-maxdepth|-mindepth|-path|-size|-mtime=<text>] <read>...",
    "mkdir|rmdir|touch|tee [-a -p -v] <write>...",
    "cp [-a -f -n -p -r -R -v] <read>... <write>",
    "mv|rm [-f -n -v] <write>...",
];

/// The rules, and the calls that pass them.
pub(super) fn rules(run: &RunArgument, facts: &OperatorFacts) -> (Vec<Value>, &'static str) {
    let path = format!("args.{}", run.name);
    let (mut rules, passing) = match run.language {
        RunLanguage::Shell => {
            (shell_rules(&path, facts), "the command is routine, as builds and scripts are")
        }
        RunLanguage::Sql(dialect) => {
            let reading = json!({"dialect": dialect, "statements": ["select", "explain", "show"]});
            let message = "This statement may do more than read, so it needs approval.";
            (vec![ask(ask_if(&path, "not_sql", reading), message)], "the statement only reads")
        }
    };
    rules.push(ask_unless_given(&run.name));
    for other in &run.others {
        let given = ask_if(&format!("args.{other}"), "exists", true.into());
        rules.push(ask(given, &format!("`{other}` can change what runs, so it needs approval.")));
    }
    (rules, passing)
}

fn shell_rules(path: &str, facts: &OperatorFacts) -> Vec<Value> {
    let [guarded, ..] = AgentPolicy::all();
    let mut routine = guarded.shell_condition().cloned().unwrap_or_default();
    set(&mut routine, "read", json!(["/", "."]));
    set(&mut routine, "write", json!(facts.work_folders));
    let without = |value: &mut Value, keys: &[&str]| {
        value
            .as_object_mut()
            .into_iter()
            .for_each(|it| it.retain(|key, _| !keys.contains(&&**key)));
    };
    if facts.work_folders.is_empty() {
        without(&mut routine, &["write"]);
    }
    let mut inert = routine.clone();
    set(&mut inert, "commands", json!(INERT_COMMANDS));
    without(&mut inert, &["expand", "patterns", "variables"]);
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
