//! The pages for people, held against the program: their commands are run, the examples of the
//! policy page are judged, and `reference` looks at what one looks up.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use tempfile::TempDir;

use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{Counters, Policy, Verdict, check};

#[path = "../binary/mod.rs"]
mod binary;
mod reference;

/// For one page's commands; a hang is a failure.
const SECONDS: &str = "240";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn page(name: &str) -> String {
    fs::read_to_string(root().join(name)).expect("each page is a file of this tree")
}

/// All pages, by their names from the root on.
fn pages() -> Vec<String> {
    let mut pages = Vec::new();
    for folder in ["", "docs", "docs/design"] {
        for entry in fs::read_dir(root().join(folder)).expect("the folder is there") {
            let name = entry.expect("it can be listed").file_name();
            let name = Path::new(folder).join(name);
            if name.extension().is_some_and(|extension| extension == "md") {
                pages.push(name.to_string_lossy().into_owned());
            }
        }
    }
    pages
}

/// The fenced blocks of a page: the words after the fence, and the text.
fn blocks(text: &str) -> Vec<(String, String)> {
    let mut blocks = Vec::new();
    let mut open: Option<(String, String)> = None;
    for line in text.lines() {
        match (line.strip_prefix("```"), open.take()) {
            (Some(tag), None) => open = Some((tag.trim().to_owned(), String::new())),
            (Some(_), Some(block)) => blocks.push(block),
            (None, Some((tag, body))) => open = Some((tag, body + line + "\n")),
            (None, None) => {}
        }
    }
    assert!(open.is_none(), "a fence is not closed");
    blocks
}

/// The blocks of a page that a test runs.
fn commands(name: &str) -> Vec<String> {
    let blocks = blocks(&page(name)).into_iter();
    let run = blocks.filter(|(tag, _)| tag == "sh run");
    let commands: Vec<String> = run.map(|(_, body)| body).collect();
    assert!(!commands.is_empty(), "{name} has commands");
    commands
}

/// Runs all of them in one shell in `dir`.
fn run(name: &str, dir: &Path) -> Output {
    shell(&commands(name).join("\n"), dir)
}

/// Runs commands in one shell in `dir`.
fn shell(commands: &str, dir: &Path) -> Output {
    // What is still running when the shell ends would keep the test waiting for its output.
    let script =
        format!("set -euo pipefail\ntrap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n{commands}");
    let program = binary::path();
    let programs = program.parent().expect("a program stands in a directory");
    let path = std::env::var("PATH").unwrap_or_default();
    let mut shell = Command::new("timeout");
    shell
        .args([SECONDS, "bash", "-c", &script])
        .current_dir(dir)
        .env("PATH", format!("{}:{path}", programs.display()))
        // Any free port: tests run beside one another, and beside a node of the machine's own.
        .env("TOLLBOOK_LISTEN_DATA", "127.0.0.1:0")
        .env("TOLLBOOK_LISTEN_ADMIN", "127.0.0.1:0");
    // Members remember each other's address, so the page of the cluster names its own.
    if !commands.contains("tollbook join") {
        shell.env("TOLLBOOK_LISTEN_PEER", "127.0.0.1:0");
    }
    for name in ["TOLLBOOK_ADDR", "TOLLBOOK_DIR", "TOLLBOOK_TOKEN_FILE"] {
        shell.env_remove(name);
    }
    shell
        .output()
        .expect("`timeout` and `bash` are on every machine that builds this")
}

/// The run went to its end, and printed each of `wanted` in this order.
fn expect(name: &str, done: &Output, wanted: &[&str]) {
    let shown = String::from_utf8_lossy(&done.stdout);
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(
        done.status.success(),
        "{name}: {}\n{shown}\n{errors}",
        done.status
    );
    let mut rest: &str = &shown;
    for text in wanted {
        let after = rest.split_once(text).map(|(_, after)| after);
        assert!(
            after.is_some(),
            "{name} does not show `{text}` where it should:\n{shown}\n{errors}"
        );
        rest = after.unwrap_or_default();
    }
}

#[test]
fn the_commands_of_the_credentials_page_do_what_it_says() {
    let dir = TempDir::new().unwrap();
    let done = run("docs/credentials.md", dir.path());
    let wanted = ["issues", "version 1", "issues", "version 2"];
    expect("docs/credentials.md", &done, &wanted);
}

#[test]
fn the_commands_of_the_tools_page_do_what_it_says() {
    let dir = TempDir::new().unwrap();
    let wanted = [
        "accepted",
        "[APPROVAL NEEDED]",
        "ch_105",
        "succeeded",
        "1 as expected",
    ];
    expect("docs/tools.md", &run("docs/tools.md", dir.path()), &wanted);
}

/// Three real processes: joined, promoted, killed, revoked at, removed, replaced, verified.
#[test]
fn the_commands_of_the_cluster_page_do_what_it_says() {
    let dir = TempDir::new().unwrap();
    let done = run("docs/cluster.md", dir.path());
    let wanted = [
        "TB-JOIN-REFUSED",
        "succeeded",
        "succeeded",
        "succeeded",
        "succeeded",
        "[POLICY DENIED]",
        "at a:\nHTTP 401",
        "at b:\nHTTP 401",
        "at c:\nHTTP 401",
        "node-d",
        "3 nodes have certificates of authority",
        "the same bytes",
    ];
    expect("docs/cluster.md", &done, &wanted);
}

/// A backup, a majority that is lost, and a cluster that is.
#[test]
fn the_commands_of_the_recovery_page_do_what_it_says() {
    let dir = TempDir::new().unwrap();
    let done = run("docs/recovery.md", dir.path());
    let wanted = [
        "succeeded",
        "succeeded",
        "live grants",
        "live grants",
        "-31003",
        "is the cluster",
        "succeeded",
        r#""event":"recovered""#,
        "continues",
        "succeeded",
        "succeeded",
        "[POLICY DENIED]",
        "exceptions\n",
        "continues",
    ];
    expect("docs/recovery.md", &done, &wanted);
}

/// A book that is copied, verified, changed, reported on, proved from and witnessed.
#[test]
fn the_commands_of_the_auditors_page_do_what_it_says() {
    let dir = TempDir::new().unwrap();
    let done = run("docs/auditor.md", dir.path());
    let wanted = [
        "Refund of 50",
        "[POLICY DENIED]",
        r#""k":"intent""#,
        "exit 3: not the value that was sent",
        "valid\n",
        "tampered\n",
        "exit 3\n",
        "create_refund",
        r#"{"v":2,"#,
    ];
    expect("docs/auditor.md", &done, &wanted);
    let report = fs::read_to_string(dir.path().join("auditor/report.html")).unwrap();
    assert!(report.contains("create_refund") && !report.contains("<script"));
    let notes = fs::read_dir(dir.path().join("auditor/log/checkpoints")).unwrap();
    let mut notes = notes.map(|note| fs::read_to_string(note.unwrap().path()).unwrap());
    assert!(notes.any(|note| note.contains("\n— auditor.example ")));
}

/// The server that the README leaves to its reader: the sample one.
const SERVER: &str = r#"
tollbook dev --dir trial > trial.txt & dev=$!
until grep -q '^token' trial.txt; do sleep 0.1; done
SERVER_URL=$(tollbook server show sample --dir trial | awk '$1 == "url" { print $2 }')
"#;
/// What the client does that it puts in front.
const CALLS: &str = r#"
refund() {
  curl -sS "$endpoint" -H "Authorization: Bearer $(cat agent.token)" \
    -H 'Content-Type: application/json' -H 'Accept: application/json, text/event-stream' \
    -H 'MCP-Protocol-Version: 2026-07-28' -H 'Mcp-Method: tools/call' -H 'Mcp-Name: create_refund' \
    -d '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{
         "name":"create_refund","arguments":{"charge_id":"ch_105","amount":'"$1"'},
         "_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28",
                  "io.modelcontextprotocol/clientCapabilities":{}}}}'
  echo
}
refund 50; refund 500000; refund '"50"'
kill "$dev" && wait "$dev"
"#;

#[test]
fn the_commands_of_the_readme_do_what_it_says() {
    let dir = TempDir::new().unwrap();
    let mut commands = commands("README.md");
    let after = commands.pop().unwrap_or_default();
    let commands = [SERVER, &commands.join("\n"), CALLS, &after].concat();
    let done = shell(&commands, dir.path());
    let wanted = [
        "Refund of 50 on ch_105 succeeded.",
        "[POLICY DENIED] Refunds over 100 need a person.",
        "[POLICY DENIED] Refunds over 100 need a person.",
        r#""verdict":"deny","rule":"/tools/create_refund/require/args.amount-lte""#,
        "valid\n",
        "checkpoint:",
    ];
    expect("README.md", &done, &wanted);
    let token = fs::read_to_string(dir.path().join("agent.token")).unwrap();
    assert!(
        token.starts_with("tbg_"),
        "the token stands alone in its file"
    );
    assert!(
        !dir.path().join("gate/run").exists(),
        "the node stopped in good order"
    );
}

#[test]
fn the_demo_shows_what_the_readme_says() {
    let blocks = blocks(&page("README.md"));
    let shown = blocks.iter().find(|(tag, _)| tag == "text demo");
    let (_, shown) = shown.expect("the README shows the demo");
    let dir = TempDir::new().unwrap();
    let done = shell("tollbook demo", dir.path());
    let lines: Vec<&str> = shown.lines().filter(|line| *line != "…").collect();
    assert!(lines.len() > 5, "{shown}");
    expect("README.md", &done, &lines);
}

#[test]
#[ignore = "needs Node.js and npm packages in TOLLBOOK_PEERS; `make peers` runs it"]
fn the_quickstart_reaches_a_real_server_with_a_real_client() {
    let peers = std::env::var_os("TOLLBOOK_PEERS").expect("the packages' folder is named");
    let modules = PathBuf::from(peers).join("node_modules");
    let dir = TempDir::new().unwrap();
    symlink(&modules, dir.path().join("node_modules")).unwrap();
    let done = run("docs/quickstart.md", dir.path());
    let wanted = [
        "tools: echo, get-sum\n",
        "Echo: hello there",
        "[POLICY DENIED] Only plain words are echoed.",
        "Unknown tool: get-env",
        "[POLICY DENIED] That is enough for today.",
        "valid\n",
    ];
    expect("docs/quickstart.md", &done, &wanted);
}

/// What a block of commands prints stands below it, where the page shows it.
#[test]
fn the_commands_of_the_authoring_page_print_what_it_shows() {
    const NEXT: &str = "-- next block --\n";
    let name = "docs/authoring.md";
    let blocks = blocks(&page(name));
    let mut commands = String::new();
    for (_, body) in blocks.iter().filter(|(tag, _)| tag == "sh run") {
        commands = commands + body + "printf -- '" + NEXT.trim_end() + "\\n'\n";
    }
    let dir = TempDir::new().unwrap();
    let done = shell(&commands, dir.path());
    expect(name, &done, &[]);
    let shown = String::from_utf8(done.stdout).unwrap();
    let mut printed = shown.split(NEXT);
    let mut last = "";
    let mut compared = 0;
    for (tag, body) in &blocks {
        match tag.as_str() {
            "sh run" => last = printed.next().expect("each block prints its end"),
            "text output" => {
                assert_eq!(without_digests(last), without_digests(body), "{name}");
                compared += 1;
            }
            other => panic!("{name} has a block `{other}` that nobody checks"),
        }
    }
    assert!(compared >= 6, "{compared}");
}

/// A digest is the policy's business, not the page's.
fn without_digests(text: &str) -> String {
    let is_hex = |word: &str| word.len() == 64 && word.bytes().all(|b| b.is_ascii_hexdigit());
    let words = text.split(' ');
    let words: Vec<&str> = words
        .map(|word| if is_hex(word) { "DIGEST" } else { word })
        .collect();
    words.join(" ")
}

#[test]
fn the_policies_of_the_policy_page_load_and_judge_as_it_says() {
    let mut policy: Option<(Policy, Counters)> = None;
    let mut judged = 0;
    for (tag, body) in blocks(&page("docs/policy.md")) {
        match tag.as_str() {
            "json policy" => {
                let checked = check(&body).unwrap_or_else(|found| panic!("{body}\n{found:?}"));
                policy = Some((checked, Counters::new()));
            }
            "text eval" => {
                let (policy, counters) = policy.as_mut().expect("a policy stands before its calls");
                for line in body.lines() {
                    judge(policy, counters, line);
                    judged += 1;
                }
            }
            other => assert!(
                other != "json" && other != "text",
                "a block that nobody checks"
            ),
        }
    }
    assert!(judged > 40, "the page has examples");
}

/// One line: verdict, rule or `-`, tool, arguments.
fn judge(policy: &Policy, counters: &mut Counters, line: &str) {
    let (verdict, rest) = line.split_once(' ').expect("a verdict");
    let (rule, rest) = rest.trim_start().split_once(' ').expect("a rule or `-`");
    let (tool, arguments) = rest
        .trim_start()
        .split_once(' ')
        .expect("a tool and its arguments");
    let json = parse(arguments.trim().to_owned(), &ProfileLimits::CALL).expect("arguments");
    let denied = match policy.decide(tool, Some(json.root())) {
        Verdict::Allow(permit) => counters
            .charge(policy, &permit)
            .err()
            .map(|(limit, cause)| policy.explain_limit(limit, cause)),
        Verdict::Deny(cause) => Some(policy.explain(cause, tool)),
    };
    let found = denied.map_or_else(|| ("allow", "-".to_owned()), |denied| ("deny", denied.rule));
    assert_eq!(found, (verdict, rule.to_owned()), "{line}");
}
