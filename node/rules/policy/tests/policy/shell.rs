//! The `shell` condition: its recorded decisions, limits, messages and invalid rules.

use serde_json::{Value, json};

use tollbook_policy::{ConditionEdition, Policy, Truth, check};
use tollbook_shell::limits;

use crate::common::{document, load};
use crate::counters::Counters;

fn text(path: &str, rule: &Value) -> String {
    let condition = json!({"path": path, "op": "shell", "value": rule});
    json!({"version": "1", "tools": {"t": {"require": [{"conditions": [condition]}]}}}).to_string()
}

fn policy(path: &str) -> Policy {
    let rule = serde_json::from_str(include_str!("../corpus/shell-rule.json"));
    load(&text(path, &rule.unwrap()))
}

/// The condition's value, and its objection.
fn decide(policy: &Policy, arguments: &Value) -> (&'static str, String) {
    decide_by(ConditionEdition::default(), policy, arguments)
}

fn decide_by(
    edition: ConditionEdition,
    policy: &Policy,
    arguments: &Value,
) -> (&'static str, String) {
    let json = document(&arguments.to_string());
    let mut counters = Counters::new();
    counters.inputs.edition = edition;
    let trace = policy.trace("t", Some(json.root()), &counters);
    let mut rules = trace.steps.iter().flat_map(|step| &step.rules);
    let condition = &rules.next().unwrap().conditions[0];
    assert_eq!(trace.denied.is_none(), condition.truth == Truth::True);
    let decision = match condition.truth {
        Truth::True => "true",
        Truth::False => "false",
        Truth::Indeterminate => "indeterminate",
    };
    (decision, condition.objection.clone().unwrap_or_default())
}

fn in_workspace(policy: &Policy, command: &str) -> (&'static str, String) {
    decide(policy, &json!({"command": command, "cwd": "/work", "workspace": "/work"}))
}

#[test]
fn no_recorded_decision_changes() {
    let editions = [
        ConditionEdition::First,
        ConditionEdition::Second,
        ConditionEdition::Third,
        ConditionEdition::Fourth,
    ];
    assert_decisions(&policy("args"), &editions, "/work", include_str!("../corpus/shell.txt"));
}

#[test]
fn no_recorded_decision_with_variables_changes() {
    let mut rule: Value = include_str!("../corpus/shell-rule.json").parse().unwrap();
    rule["expand"] = true.into();
    rule["commands"].as_array_mut().unwrap().push("exit|break [-*] <text>...".into());
    let (policy, lines) = (load(&text("args", &rule)), include_str!("../corpus/shell-expand.txt"));
    assert_decisions(&policy, &[ConditionEdition::Second], "/work", lines);
}

#[test]
fn no_recorded_decision_of_a_blocklist_changes() {
    let rule = json!({
        "blocked": [
            "sudo", "git push", "git reset --hard", "git clean !-n", "rm -r <text:!generated>",
            "rm|tee <write>...", "cp <write>", "cat <read>...", "grep <text> <read>...",
        ],
        "write": [".", "/tmp"], "exclude": [".env", "*.pem"], "read_only": [".git"],
        "patterns": {"generated": "^(-.*|dist)$"},
    });
    let (policy, lines) = (load(&text("args", &rule)), include_str!("../corpus/shell-blocked.txt"));
    assert_decisions(&policy, &[ConditionEdition::Second], "/work", lines);
    for invalid in [
        json!({"blocked": []}),
        json!({"blocked": ["/bin/rm"]}),
        json!({"blocked": ["rm <command>"]}),
        json!({"blocked": ["rm"], "commands": ["ls"]}),
        json!({"blocked": ["rm -o=<dir>"]}),
        json!({"blocked": ["rm <subcommands:unnamed>"]}),
        json!({"blocked": ["rm"], "flags": ["rm [-r] <text>"]}),
        json!({"blocked": ["rm"], "flags": ["rm [-r] <text> <command>"]}),
        json!({"blocked": ["rm"], "patterns": {"query": {"dialect": "sql"}}}),
        json!({"commands": ["ls"], "flags": ["ls [-l]"]}),
    ] {
        assert!(check(&text("args", &invalid)).is_err(), "{invalid}");
    }
}

#[test]
fn no_recorded_decision_on_flags_and_subcommands_changes() {
    let rule = json!({
        "blocked": [
            "get -o|--output=<write>", "cloud !<subcommands:reading>", "db -c=<text:!query>",
            "db !-c !<stdin:query>",
        ],
        "flags": ["get [-s -H=<text>]", "cloud [--quiet --zone=<text>]", "npx [--yes -p=<text>]"],
        "write": ["."],
        "patterns": {
            "reading": "^\\S+ list( |$)", "query": {"dialect": "sqlite", "statements": ["select"]},
        },
    });
    let lines = r#"
true          get -o a https://a.example/
true          get -H -o /etc/a
true          get -Ho /etc/a
true          get -- -o /etc/a
false         get -xso /etc/a b
false         get b --output=/etc/a
false         get -o/etc/a
indeterminate get -o "$FILE"
true          cloud --zone a --quiet disks --zone b list
true          cloud --other disks list
false         cloud disks --other list
false         cloud --zone disks list
false         cloud disks "$VERB"
true          db -c 'SELECT 1'
true          db <<< 'SELECT 1'
false         db -c 'SELECT 1' -c 'DELETE FROM a'
false         db 'SELECT 1'
true          npx --yes echo db
true          npx -p db echo
false         npx --other echo db"#;
    let editions = [ConditionEdition::Third, ConditionEdition::Fourth];
    assert_decisions(&load(&text("args", &rule)), &editions, "/work", lines);
}

#[test]
fn from_the_fourth_edition_a_flag_exempts_only_if_its_executable_reads_it() {
    let rule = json!({
        "blocked": ["wipe !-n|--dry-run", "far !-G", "db !-c=<text:query>", "old !-list"],
        "flags": [
            "wipe [-f -e=<text> --dry-run --dry-run=client]", "far [-v -p=<text>] <command>",
            "db [-t]",
        ],
        "patterns": {"query": "^select"},
    });
    let policy = load(&text("args", &rule));
    let exempt = "
true wipe a -n
true wipe -fn
true wipe -nx
true wipe -e a --other --dry-run
true wipe --dry-run=client
true wipe -n=true
true far -vG host
true far -p 22 -G host
true db -tc select
true db -cselect
true old -list";
    let editions = [ConditionEdition::Third, ConditionEdition::Fourth];
    assert_decisions(&policy, &editions, "/work", exempt);
    let misread = r#"
true wipe --dry-run=none
true wipe --dry-run=
true wipe --dry-run="$MODE"
true wipe --dry-run"$REST"
true wipe --dry-run=client --dry-run=none
true wipe --dry-run false
true wipe -n --no-dry-run
true wipe -n=false
true wipe --dry
true wipe -enode
true wipe -fe -n
true wipe -xn
true far host usermod -G a
true db -xcselect
true db -c select -c drop"#;
    assert_decisions(&policy, &[ConditionEdition::Third], "/work", misread);
    let corrected = misread.replace("\ntrue", "\nfalse");
    assert_decisions(&policy, &[ConditionEdition::Fourth], "/work", &corrected);
}

#[test]
fn from_the_fourth_edition_an_unknown_word_may_be_a_blocked_flag() {
    let rule = json!({
        "blocked": ["git reset --hard", "sed -i <text> <write>", "get -o=<write>"],
        "flags": ["get [-s -H=<text>]"],
        "write": ["."],
    });
    let policy = load(&text("args", &rule));
    let operands = r#"
true git reset "$commit"
true git reset $(git merge-base a b)
true git reset -- $ARGS
true git log $ARGS
true OPTS='-q --soft'; git reset $OPTS
true sed $OPTS s/a/b/ file
true sed -n 1p "$dir-input" /etc/a
true get -H "$ARGS" a"#;
    let editions = [ConditionEdition::Third, ConditionEdition::Fourth];
    assert_decisions(&policy, &editions, "/work", operands);
    let flags = r#"
true git reset --$MODE
true git reset "--$(cat mode)"
true git reset $RESET_FLAGS
true git reset $gitFlags
true git reset "${args[@]}"
true git reset ${MODE:---hard}
true how='-q --hard'; git reset $how
true sed $OPTS s/a/b/ /etc/a
true get $OPTS a"#;
    assert_decisions(&policy, &[ConditionEdition::Third], "/work", flags);
    let corrected = flags.replace("\ntrue", "\nindeterminate");
    assert_decisions(&policy, &[ConditionEdition::Fourth], "/work", &corrected);
}

#[test]
fn git_bash_takes_the_paths_of_windows() {
    let lines = r"
true          touch /c/work/out/a 'C:\Work\out\b' c:/work/out/c
false         touch C:/Windows/a
false         touch 'out\.git\hooks\a'
false         cat //host/share/a
indeterminate cat .env.
false         cat k.pem:stream
indeterminate touch out/a:stream
indeterminate touch out/GIT~1/hooks/a
indeterminate touch out/nul
indeterminate touch D:a";
    assert_decisions(&policy("args"), &[ConditionEdition::Second], "/drive-c/Work", lines);
}

/// Each line has a verdict and a command.
fn assert_decisions(policy: &Policy, editions: &[ConditionEdition], place: &str, lines: &str) {
    let mut changed = Vec::new();
    for line in lines.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (wanted, command) = line.split_once(' ').unwrap();
        let command = command.trim_start().replace('⏎', "\n");
        let call = json!({"command": command, "cwd": place, "workspace": place});
        for &edition in editions {
            let (found, message) = decide_by(edition, policy, &call);
            if found != wanted {
                changed.push(format!("{line}: now {found} in {edition:?}: {message}"));
            }
        }
    }
    assert!(changed.is_empty(), "{changed:#?}");
}

/// Before you change the version, compare the two grammars and run `make shell`.
#[test]
fn the_parser_is_pinned() {
    assert!(include_str!("../../../../../Cargo.toml").contains("\nbrush-parser = \"=0.3.0\""));
}

#[test]
fn an_objection_names_the_offending_part() {
    let policy = policy("args");
    for (command, wanted) in [
        ("true | rm a", "`rm` is not an allowed program"),
        ("git push origin", "`git push` is not an allowed command"),
        ("git commit -an", "`-n` is not an allowed flag in `git commit -an`"),
        ("cp a b", "`b` is outside the directories that may be written"),
        ("cat .e*", "`.e*` could match the excluded name `.env`"),
        ("echo \"$HOME\" a", "`$HOME` is an expansion that cannot be checked"),
    ] {
        assert_eq!(in_workspace(&policy, command).1, wanted);
    }
    assert!(in_workspace(&policy, &"ä".repeat(9_000)).1.len() < 200);
}

#[test]
fn paths_are_resolved_only_against_known_directories() {
    let policy = policy("args.x");
    let from = |cwd: &str, root: &str| json!({"command": "touch a", "cwd": cwd, "workspace": root});
    for (wanted, value) in [
        ("true", json!("cd out && touch a /tmp/a")),
        ("false", json!("cat ../a")),
        ("false", json!("touch /out/a")),
        ("true", from("/w/out/", "/w/")),
        ("true", from("/.env/w/out", "/.env/w")),
        ("false", from("/other/out", "/w")),
        ("indeterminate", from("out", ".")),
        ("indeterminate", from("/w/a/../out", "/w")),
        ("false", json!({"command": "cat a", "cwd": "/w"})),
        ("true", json!({"command": "cd /usr && cat a"})),
        ("indeterminate", json!({"command": "cat a", "workspace": "/w"})),
        ("indeterminate", json!({"command": "true", "Command": "rm a"})),
        ("indeterminate", json!({"command": "true", "cwd": 1})),
        ("indeterminate", json!({})),
        ("indeterminate", json!(["true"])),
    ] {
        assert_eq!(decide(&policy, &json!({"x": value})).0, wanted, "{value}");
    }
}

#[test]
fn control_characters_and_replaced_bytes_are_indeterminate() {
    let policy = policy("args");
    for command in ["echo '\0'", "echo '\x01'", "echo a\r\n", "echo a\u{a0}b", "echo '\u{fffd}'"] {
        assert_eq!(in_workspace(&policy, command).0, "indeterminate", "{command:?}");
    }
}

#[test]
fn nesting_ends_at_its_limit_on_a_small_stack() {
    let policy = policy("args");
    let nested = move || {
        for (open, close) in [
            ("( ", " )"),
            ("{ ", "; }"),
            ("echo \"$(", ")\""),
            ("cat <(", ")"),
            ("if ", "; then true; fi"),
            ("if true; then true; elif true; then true; ", "; fi"),
            ("timeout 1 ", ""),
        ] {
            let decision = |depth, inner| {
                in_workspace(&policy, &(open.repeat(depth) + inner + &close.repeat(depth))).0
            };
            assert_eq!(decision(limits::DEPTH, "true"), "true", "{open}");
            assert_eq!(decision(limits::DEPTH, "true | |"), "indeterminate");
            assert_eq!(decision(limits::DEPTH + 1, "true"), "indeterminate");
            assert_eq!(decision(10_000, "true"), "indeterminate");
        }
    };
    let thread = std::thread::Builder::new().stack_size(1 << 20);
    thread.spawn(nested).unwrap().join().unwrap();
}

#[test]
fn large_commands_reach_a_limit_but_a_long_here_document_passes() {
    let policy = policy("args");
    let body = "(( $(a) `b` { ' \"\n".repeat(50_000);
    assert_eq!(in_workspace(&policy, &format!("cat > out/a <<'E'\n{body}E")).0, "true");
    for (command, limit) in [
        ("a".repeat(limits::COMMAND_BYTES + 1), "bytes"),
        ("true;".repeat(limits::TOKENS), "words and operators"),
        (format!("echo {}", "$()".repeat(limits::TOKENS)), "words and operators"),
        (format!("cat -{}", "n".repeat(limits::SHORT_FLAGS + 1)), "short flags"),
        ("cd a; cd b; ".repeat(50), "possible working directories"),
        (format!("cat {}", "a/".repeat(limits::PATH_BYTES)), "bytes in a path"),
        (format!("cd {} && cat {}", "a/".repeat(1_000), "a ".repeat(1_000)), "steps"),
    ] {
        let (decision, message) = in_workspace(&policy, &command);
        assert!(decision == "indeterminate" && message.ends_with(limit), "{message}");
    }
}

#[test]
fn overlapping_wrappers_reach_the_step_limit() {
    let policy = load(&text("args", &json!({"commands": vec!["nice <command>"; 8]})));
    let (decision, message) = in_workspace(&policy, &("nice ".repeat(15) + &"a".repeat(200)));
    assert!(decision == "indeterminate" && message.ends_with("steps"), "{message}");
}

#[test]
fn an_invalid_rule_does_not_load_and_says_why() {
    let command = |text: &str| json!({"commands": [text]});
    let with = |field: &str, value: Value| json!({"commands": ["ls"], field: value});
    for (rule, wanted) in [
        (json!("ls"), "must be an object"),
        (json!({}), "needs a field `commands`"),
        (json!({"commands": []}), "must not be empty"),
        (json!({"commands": "ls"}), "must be an array"),
        (command(""), "names no program"),
        (command("git *"), "neither a word nor a placeholder"),
        (command("ls [-l"), "has no `]`"),
        (command("ls [<read>]"), "is not a flag"),
        (command("ls [-l !-l]"), "listed twice"),
        (command("ls <path>"), "is none of"),
        (command("ls <text:a>"), "`patterns` has no `a`"),
        (command("cp <read>... <write>..."), "only one operand"),
        (command("ls <read>... [-l]"), "must come before"),
        (command("nice <command> <text>"), "must come last"),
        (command("nice [-*] <command>"), "list the flags"),
        (command("<text>"), "must begin with a program"),
        (command("eval <text>"), "never passes"),
        (command("cd <dir>"), "needs no entry"),
        (with("read", json!(["../a"])), "invalid directory"),
        (with("exclude", json!(["~/.ssh"])), "without `~`"),
        (with("read_only", json!(["**/a"])), "the only wildcard"),
        (with("variables", json!(["CI=1"])), "without a value"),
        (with("patterns", json!({"a": "("})), "invalid pattern"),
    ] {
        let findings = check(&text("args", &rule)).unwrap_err();
        assert!(findings.len() == 1 && findings[0].message.contains(wanted), "{findings:?}");
    }
}

#[test]
fn the_second_edition_sees_more_ways_to_run_a_command_or_name_a_file() {
    let commands = ["jobs|wait|exit [-*] <text>...", "git show <read>..."];
    let rule = json!({"commands": commands, "read": ["/"], "exclude": [".env", ".ssh"]});
    let policy = load(&text("args", &rule));
    for (command, second) in [
        ("jobs -l", "true"),
        ("jobs -lx rm a", "indeterminate"),
        ("wait -n 1 %2", "true"),
        ("wait -np 'a[$(rm a)]'", "indeterminate"),
        ("wait $(jobs) 'a[$(rm a)]'", "indeterminate"),
        ("exit 1", "true"),
        ("exit 'path[$(rm a)]'", "indeterminate"),
        ("git show HEAD:src/a.rs", "true"),
        ("git show HEAD:.env", "false"),
        ("git show :0:.ssh/id", "false"),
    ] {
        let call = json!({"command": command, "cwd": "/work", "workspace": "/work"});
        assert_eq!(decide_by(ConditionEdition::First, &policy, &call).0, "true", "{command}");
        assert_eq!(decide(&policy, &call).0, second, "{command}");
    }
}

#[test]
fn a_command_that_modifies_its_directory_runs_only_where_it_may_write() {
    let commands = ["git <text> --help", "git [-C=<dir>] stash <modifies-cwd>"];
    let policy = load(&text("args", &json!({"commands": commands, "read": ["/"], "write": ["."]})));
    let outside = "`git stash` changes a directory that may not be written";
    for (command, decision, message) in [
        ("git -C src stash", "true", ""),
        ("cd /other && git stash", "false", outside),
        ("git push -u origin", "false", "`git push` is not an allowed command"),
    ] {
        assert_eq!(in_workspace(&policy, command), (decision, message.into()), "{command}");
    }
    assert_eq!(in_workspace(&policy, "git -C /other stash").0, "false");
    assert!(!policy.reads_inputs());
}
