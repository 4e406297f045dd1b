//! `client import`: inspecting AI clients' configuration, moving their servers behind the gateway,
//! `--undo` and `--forget`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use tempfile::TempDir;

use tollbook_kit::{Node, text, tollbook};

const SECRET: &str = "key-of-the-issues-server";

/// A user's home directory, in which Cursor has one server.
struct Home {
    folder: TempDir,
    before: String,
}

impl Home {
    fn new() -> Self {
        let url = "https://issues.example/mcp";
        let folder = TempDir::new().unwrap();
        let before = format!(
            "\u{feff}{{\r\n  // Mine.\r\n  \"mcpServers\": {{\r\n    \"issues\": {{ \
             \"url\": \"{url}\", \
             \"headers\": {{ \"Authorization\": \"Bearer {SECRET}\" }} }},\r\n  }}\r\n}}\r\n"
        );
        fs::create_dir(folder.path().join(".cursor")).unwrap();
        let home = Self { folder, before };
        fs::write(home.file(), &home.before).unwrap();
        home
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join(".cursor/mcp.json")
    }

    fn import(&self, node: &Node, arguments: &[&str]) -> Output {
        tollbook()
            .args(["client", "import"])
            .args(arguments)
            .arg("--dir")
            .arg(&node.dir)
            .env("HOME", self.folder.path())
            .current_dir(self.folder.path())
            .output()
            .unwrap()
    }
}

/// All files below a folder that hold the secret.
fn holders(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            holders(&path, found);
        } else if String::from_utf8_lossy(&fs::read(&path).unwrap()).contains(SECRET) {
            found.push(path);
        }
    }
}

#[test]
fn import_moves_a_server_behind_the_gateway_and_undo_restores_it() {
    let (node, home) = (Node::start(), Home::new());
    let looked = home.import(&node, &[]);
    assert_eq!(looked.status.code(), Some(3), "{looked:?}");
    let shown = text(&looked.stdout);
    assert!(shown.contains("mcpServers.issues") && shown.contains("headers.Authorization"));
    assert_eq!(fs::read_to_string(home.file()).unwrap(), home.before);

    let apply = ["--yes", "--user", "ann"];
    let applied = home.import(&node, &apply);
    assert_eq!(applied.status.code(), Some(0), "{applied:?}");
    let after = fs::read_to_string(home.file()).unwrap();
    assert!(after.starts_with("\u{feff}{\r\n  // Mine."), "{after}");
    assert!(after.contains("${env:TOLLBOOK_ISSUES}"), "{after}");
    for output in [&looked, &applied] {
        let said = text(&output.stdout) + &text(&output.stderr);
        assert!(!said.contains(SECRET), "{said}");
    }
    let kept = node.json(&["credential", "list"]);
    assert!(kept.to_string().contains("issues.authorization"), "{kept}");
    let grants = node.json(&["grant", "list"]).to_string();
    assert!(grants.contains("\"owner\":\"ann\""), "{grants}");
    let token = home.folder.path().join(".tollbook/issues.token");
    let token = fs::read_to_string(token).unwrap();
    assert!(token.starts_with("tbg_"), "clients send a grant's token: {token}");

    let undone = home.import(&node, &["--undo"]);
    assert!(undone.status.success(), "{undone:?}");
    assert_eq!(fs::read_to_string(home.file()).unwrap(), home.before);

    let again = home.import(&node, &apply);
    assert_eq!(again.status.code(), Some(6), "{again:?}");
    assert!(text(&again.stderr).contains("`--own`"), "{again:?}");
    let own = home.import(&node, &[&apply[..], &["--own"]].concat());
    assert_eq!(own.status.code(), Some(0), "{own:?}");
    let kept = node.json(&["user", "show", "ann"]).to_string();
    assert!(kept.contains("issues-own"), "{kept}");

    let forgotten = home.import(&node, &["--forget"]);
    assert!(forgotten.status.success(), "{forgotten:?}");
    let mut found = Vec::new();
    holders(home.folder.path(), &mut found);
    holders(&node.dir, &mut found);
    assert_eq!(found, Vec::<PathBuf>::new());
}

#[test]
fn a_file_that_cannot_be_read_stays_and_hides_no_other() {
    let (node, home) = (Node::start(), Home::new());
    let broken = "{ \"mcpServers\": {\n<<<<<<< mine\n";
    fs::write(home.folder.path().join(".mcp.json"), broken).unwrap();
    let looked = home.import(&node, &[]);
    assert_eq!(looked.status.code(), Some(4), "{looked:?}");
    assert!(text(&looked.stderr).contains("line 2"), "{}", text(&looked.stderr));
    assert!(text(&looked.stdout).contains("mcpServers.issues"));
}

#[test]
fn an_import_that_finds_no_file_says_where_it_looked() {
    let (node, home) = (Node::start(), Home::new());
    fs::remove_file(home.file()).unwrap();
    let looked = home.import(&node, &[]);
    assert_eq!(looked.status.code(), Some(0), "{looked:?}");
    let said = text(&looked.stderr);
    assert!(said.contains("found no client configuration file"), "{said}");
    assert!(said.contains(home.file().to_str().unwrap()), "{said}");
}

#[test]
fn an_import_that_leaves_a_secret_behind_is_no_success() {
    let (node, home) = (Node::start(), Home::new());
    let local = format!(r#""local": {{"command": "a", "env": {{"PGPASSWORD": "{SECRET}"}}}}, "#);
    let before = home.before.replacen("\"issues\"", &format!("{local}\"issues\""), 1);
    fs::write(home.file(), before).unwrap();
    let applied = home.import(&node, &["--yes", "--user", "ann"]);
    assert_eq!(applied.status.code(), Some(3), "{applied:?}");
    assert!(text(&applied.stderr).contains("still has secrets"), "{applied:?}");
}

#[test]
fn a_server_on_another_port_of_the_gateways_machine_is_not_behind_the_gateway() {
    let node = Node::start();
    let home = Home::new();
    assert!(home.import(&node, &["--yes", "--user", "ann"]).status.success());
    let local = r#""local": {"url": "http://127.0.0.1:9/mcp"}, "issues""#;
    let imported = fs::read_to_string(home.file()).unwrap();
    fs::write(home.file(), imported.replacen("\"issues\"", local, 1)).unwrap();
    let listed = text(&home.import(&node, &[]).stdout);
    assert_eq!(listed.matches("behind_gate").count(), 1, "{listed}");
    assert!(listed.contains("this_machine"), "{listed}");

    let bypasses = |entry: &str, gateway: &str| {
        let servers = format!(r#"{{"mcpServers": {{"a": {{"url": "{entry}/mcp/a/"}}}}}}"#);
        fs::write(home.file(), servers).unwrap();
        let mut check = tollbook();
        check.args(["client", "check", "--gateway", gateway]).arg(home.file());
        text(&check.output().unwrap().stdout).contains("bypass")
    };
    assert!(bypasses("https://gw.example:8000", "https://gw.example"));
    assert!(bypasses("http://gw.example", "https://gw.example"));
    assert!(!bypasses("https://gw.example", "https://gw.example"));
    assert!(!bypasses("https://gw.example:443", "https://gw.example"));
    assert!(!bypasses("https://gw.example:8000", "gw.example"));
}

#[test]
fn a_secret_in_a_clients_own_backup_is_named_until_the_backup_is_deleted() {
    let (node, home) = (Node::start(), Home::new());
    let backup = home.folder.path().join(".claude/backups/.claude.json.backup.1798372392414");
    fs::create_dir_all(backup.parent().unwrap()).unwrap();
    fs::write(&backup, home.before.replace("} },", "} }")).unwrap();
    let applied = home.import(&node, &["--yes", "--user", "ann"]);
    let advice = "`tollbook credential set issues.authorization --from -`";
    assert!(text(&applied.stderr).contains(advice), "{applied:?}");
    for output in [applied, home.import(&node, &["--forget"]), home.import(&node, &[])] {
        let said = text(&output.stderr);
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        assert!(said.contains(backup.to_str().unwrap()), "{said}");
        assert!(said.contains("mcpServers.issues") && !said.contains(SECRET), "{said}");
    }
    fs::remove_file(backup).unwrap();
    assert_eq!(home.import(&node, &[]).status.code(), Some(0));
}

#[test]
fn an_import_from_opencode_is_undone_after_the_client_has_rewritten_its_file() {
    let (node, home) = (Node::start(), Home::new());
    fs::remove_file(home.file()).unwrap();
    let file = home.folder.path().join("opencode.jsonc");
    let before = home.before.replace("mcpServers", "mcp");
    fs::write(&file, before.replace("\"url\"", "\"type\": \"remote\", \"url\"")).unwrap();
    let rewritten = || fs::read_to_string(&file).unwrap().replace("// Mine.", "\"starts\": 2,");
    let wanted = rewritten();
    let applied = home.import(&node, &["--yes", "--user", "ann"]);
    assert_eq!(applied.status.code(), Some(0), "{applied:?}");
    assert!(rewritten().contains("Bearer {env:TOLLBOOK_ISSUES}"));
    fs::write(&file, rewritten()).unwrap();
    let undone = home.import(&node, &["--undo"]);
    assert!(undone.status.success(), "{undone:?}");
    assert_eq!(fs::read_to_string(&file).unwrap(), wanted);
}
