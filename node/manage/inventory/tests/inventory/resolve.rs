//! Package resolution. Copies of `/bin/sh` stand in for Node.js and Python, so every script here is
//! a shell script.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use tollbook_inventory::{Ecosystem, Package, resolve};

const WAITS: &str = "#!/bin/sh\necho ready; read line\n";
/// The commands that the manual gives for repeating a hash.
const NPM_HASH: &str = "find . \\( -name node_modules -o -name __pycache__ -o -name .git \\) \
    -prune -o -type f -printf '%P\\0' | LC_ALL=C sort -z | xargs -0 sha256sum -z | sha256sum";
const PYPI_HASH: &str = "cut -d, -f1 notes_mcp-*.dist-info/RECORD | \
    grep -Ev '^\\.\\./|\\.dist-info/|__pycache__/' | LC_ALL=C sort | \
    xargs -d '\\n' sha256sum -z | sha256sum";
const SITE: &str = "lib/python3.12/site-packages";

/// A folder with the two interpreters in `bin`.
struct Machine(TempDir);

/// A process that ends with the test.
struct Started(Child);

impl Drop for Started {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        self.0.wait().unwrap();
    }
}

impl Started {
    /// Waits for the first line of output. `input` is for a shell without a script.
    fn new(command: &mut Command, input: &str) -> Option<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().ok()?;
        child.stdin.as_ref()?.write_all(input.as_bytes()).unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.as_mut()?).read_line(&mut line).unwrap();
        let started = Self(child);
        (line == "ready\n").then_some(started)
    }

    fn package(&self, command: &[&str]) -> Package {
        let command = Vec::from_iter(command.iter().map(|word| (*word).to_owned()));
        resolve(&[self.0.id()], &command).unwrap()
    }
}

impl Machine {
    fn new() -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        machine.shell("", "mkdir bin && cp /bin/sh bin/node && cp /bin/sh bin/python3.12");
        machine
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn write(&self, path: &str, text: &str) {
        crate::write(&self.path(path), text);
    }

    fn shell(&self, folder: &str, script: &str) -> String {
        let mut shell = Command::new("sh");
        let output = shell.args(["-c", script]).current_dir(self.path(folder)).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(self.path("bin").join(name));
        command.current_dir(self.path("")).env("HOME", self.path(""));
        command
    }

    fn start(&self, name: &str, arguments: &[&str]) -> Started {
        Started::new(self.command(name).args(arguments), "").unwrap()
    }

    /// Starts `python -m notes`. For a shell, `-m` is job control, so it gets no terminal.
    fn module(&self, option: &str) -> Started {
        let mut command = self.command("/usr/bin/setsid");
        command.args(["bin/python3.12", option, "notes"]).stderr(Stdio::null());
        Started::new(&mut command, "").unwrap()
    }

    /// A process whose command line is only a title.
    fn titled(&self, title: &str) -> Started {
        Started::new(self.command("node").arg0(title), "echo ready\n").unwrap()
    }

    fn npm(&self, folder: &str, name: &str, version: &str) {
        let manifest = format!(r#"{{"name":"{name}","version":"{version}","main":"dist/index"}}"#);
        self.write(&format!("{folder}/package.json"), &manifest);
        self.write(&format!("{folder}/dist/package.json"), r#"{"type":"module"}"#);
        self.write(&format!("{folder}/dist/index.js"), WAITS);
        self.write(&format!("{folder}/dist-notes.txt"), "sorts before dist/");
    }

    /// Installs the distribution `Notes_MCP` with these files, and its console script `notes`.
    fn pypi(&self, files: &[(&str, &str)]) {
        let info = "notes_mcp-1.0rc1.dist-info";
        let mut record = format!("../../../bin/notes,,\r\n{info}/RECORD,,\r\n");
        for (path, text) in files {
            self.write(&format!("{SITE}/{path}"), text);
            record += &format!("{path},sha256=x,1\r\n");
        }
        self.write(&format!("{SITE}/{info}/RECORD"), &record);
        let metadata = "Metadata-Version: 2.1\nName: Notes_MCP\nVersion: 1.0rc1\n\nVersion: 9\n";
        self.write(&format!("{SITE}/{info}/METADATA"), metadata);
        let entry_points = "[console_scripts]\nnotes = notes:main\n";
        self.write(&format!("{SITE}/{info}/entry_points.txt"), entry_points);
        self.write("bin/notes", WAITS);
        fs::set_permissions(self.path("bin/notes"), fs::Permissions::from_mode(0o755)).unwrap();
        // The shell takes the name after `-m` for its script.
        self.write("notes", WAITS);
    }
}

fn label(package: &Package) -> String {
    let version = package.version.as_deref().unwrap_or("-");
    format!("{} {} {version}", package.ecosystem.name(), package.name)
}

fn printed(package: &Package) -> String {
    format!("{}  -\n", base16ct::lower::encode_string(&package.sha256))
}

#[test]
fn an_npm_package_has_the_hash_that_shell_tools_give() {
    let machine = Machine::new();
    let folder = "node_modules/@acme/notes";
    machine.npm(folder, "@acme/notes", "1.2.3");
    machine.npm(&format!("{folder}/node_modules/dependency"), "dependency", "1.0.0");
    symlink(machine.path(folder).join("dist/index.js"), machine.path("bin/notes")).unwrap();
    let server = machine.start("node", &["bin/notes", "--flag"]);
    let package = server.package(&[]);
    assert_eq!(label(&package), "npm @acme/notes 1.2.3");
    assert_eq!(printed(&package), machine.shell(folder, NPM_HASH));

    machine.write(&format!("{folder}/dist-notes.txt"), "sorts BEFORE dist/");
    assert_ne!(server.package(&[]).sha256, package.sha256);

    let by_shell = machine.start("/bin/sh", &["bin/notes"]).package(&[]);
    assert_eq!(by_shell, server.package(&[]));

    let other = Machine::new();
    other.npm("checkout", "@acme/notes", "1.2.3");
    other.write("checkout/.git/HEAD", "main");
    assert_eq!(other.start("node", &["checkout/dist/index.js"]).package(&[]), package);
}

#[test]
fn launchers_runners_and_helpers_are_not_the_server() {
    let machine = Machine::new();
    for name in ["npm", "tsx", "notes", "helper"] {
        machine.npm(&format!("node_modules/{name}"), name, "1.0.0");
    }
    machine.write("run.sh", WAITS);
    let script = |name: &str| format!("node_modules/{name}/dist/index.js");
    let processes = [
        machine.titled("npm exec notes"),
        machine.start("node", &[&script("npm")]),
        machine.start("/bin/sh", &["run.sh"]),
        machine.start("node", &[&script("tsx"), "watch", &script("notes")]),
        machine.start("node", &[&script("helper")]),
    ];
    let pids = processes.each_ref().map(|process| process.0.id());
    assert_eq!(label(&resolve(&pids, &[]).unwrap()), "npm notes 1.0.0");
    assert_eq!(label(&resolve(&pids[..3], &[]).unwrap()), "executable run.sh -");
    assert_eq!(resolve(&pids[..2], &[]), None);
    drop(processes);
    assert_eq!(resolve(&pids, &[]), None);
}

#[test]
fn a_server_with_a_title_is_found_by_its_configured_command() {
    let machine = Machine::new();
    machine.npm(".npm/_npx/a/node_modules/notes", "notes", "1.0.0");
    machine.npm(".npm/_npx/b/node_modules/notes", "notes", "2.0.0");
    machine.npm("checkout", "local", "0.1.0");
    let mut command = machine.command("node");
    command.arg0("Notes server").env_remove("npm_config_cache");
    let server = Started::new(&mut command, "echo ready\n").unwrap();
    let found = |command: &[&str]| label(&server.package(command));
    assert_eq!(found(&["npx", "-y", "notes@2.0.0"]), "npm notes 2.0.0");
    assert_eq!(found(&["node", "-r", "x", "checkout"]), "npm local 0.1.0");
    assert_eq!(found(&["checkout/dist/index.js"]), "npm local 0.1.0");
    // Either installation could be the one that runs.
    assert_eq!(found(&["npx", "notes"]), "executable node -");
}

#[test]
fn a_console_script_and_a_module_lead_to_their_distribution() {
    let machine = Machine::new();
    machine.pypi(&[
        ("notes/__init__.py", "first"),
        ("notes/__main__.py", "second"),
        ("notes/__pycache__/__init__.pyc", "compiled"),
    ]);
    machine.write(&format!("{SITE}/other/__init__.py"), "another distribution");
    let server = machine.start("python3.12", &["-u", "bin/notes"]);
    let package = server.package(&[]);
    assert_eq!(label(&package), "PyPI notes-mcp 1.0rc1");
    assert_eq!(printed(&package), machine.shell(SITE, PYPI_HASH));
    assert_eq!(machine.module("-um").package(&[]), package);
    machine.write(&format!("{SITE}/notes/__main__.py"), "SECOND");
    assert_ne!(server.package(&[]).sha256, package.sha256);
}

#[test]
fn an_editable_installation_is_hashed_in_its_source_folder() {
    let machine = Machine::new();
    machine.pypi(&[("_notes.pth", machine.path("src").to_str().unwrap())]);
    machine.write("src/notes/__init__.py", "first");
    machine.write("src/notes/__main__.py", "second");
    let package = machine.start("python3.12", &["bin/notes"]).package(&[]);
    assert_eq!(label(&package), "PyPI notes-mcp 1.0rc1");
    assert_eq!(printed(&package), machine.shell("src", NPM_HASH));
    assert_eq!(machine.module("-m").package(&[]), package);
}

#[test]
fn code_outside_a_package_is_an_executable() {
    let machine = Machine::new();
    machine.write("server.py", WAITS);
    let script = machine.start("python3.12", &["server.py"]).package(&[]);
    assert_eq!(label(&script), "executable server.py -");
    assert_eq!(printed(&script), machine.shell("", "sha256sum < server.py"));

    machine.shell("", "cp /bin/sh bin/native");
    let server = machine.start("native", &["server.py"]);
    fs::remove_file(machine.path("bin/native")).unwrap();
    let binary = server.package(&[]);
    assert_eq!(label(&binary), "executable native -");
    assert_eq!(printed(&binary), machine.shell("", "sha256sum < /bin/sh"));
}

#[test]
fn links_fifos_and_listed_paths_add_nothing_to_a_package() {
    let machine = Machine::new();
    machine.write("private/key", "secret");
    machine.npm("notes-js", "notes", "1.0.0");
    machine.pypi(&[("notes/__init__.py", "first")]);
    let servers = [
        machine.start("node", &["notes-js/dist/index.js"]),
        machine.start("python3.12", &["bin/notes"]),
    ];
    let packages = || servers.each_ref().map(|server| server.package(&[]));
    let before = packages();
    for folder in ["notes-js", SITE] {
        machine.shell(folder, "mkfifo fifo");
        symlink(machine.path("private"), machine.path(folder).join("folder")).unwrap();
        symlink(machine.path("private/key"), machine.path(folder).join("link")).unwrap();
    }
    let key = machine.path("private/key").display().to_string();
    let paths = format!("fifo link folder/key ../../../private/key {key}");
    machine.shell(SITE, &format!("printf '%s,,\\n' {paths} >> notes_mcp-1.0rc1.dist-info/RECORD"));
    assert_eq!(packages(), before);
}

#[test]
fn a_file_that_is_not_code_is_never_taken_for_the_script() {
    let machine = Machine::new();
    machine.shell("", "echo secret > token && chmod 755 token");
    machine.write("index.js", WAITS);
    let server = machine.start("node", &["index.js"]);
    for replace in ["ln -s \"$PWD/token\" index.js", "mkfifo index.js", "ln -s index.js index.js"] {
        machine.shell("", &format!("rm index.js && {replace}"));
        assert_eq!(label(&server.package(&[])), "executable node -", "{replace}");
    }
}

#[test]
fn a_package_that_is_too_large_or_misnamed_is_reduced_to_its_script() {
    let machine = Machine::new();
    machine.npm("large", "large", "1.0.0");
    machine.shell("large", "truncate -s 2G sparse");
    machine.npm("misnamed", "a\\u001b[2J", "1.0.0");
    for script in ["large/dist/index.js", "misnamed/dist/index.js"] {
        let package = machine.start("node", &[script]).package(&[]);
        assert_eq!(label(&package), "executable index.js -");
    }
}

#[test]
fn an_absolute_link_does_not_reach_what_a_mount_hides() {
    let machine = Machine::new();
    machine.npm("hidden", "hidden", "1.0.0");
    machine.write("index.js", WAITS);
    let mut command = machine.command("/usr/bin/unshare");
    command.args(["-rm", "sh", "-c", "mount -t tmpfs none hidden && exec bin/node index.js"]);
    let Some(server) = Started::new(&mut command, "") else {
        eprintln!("skipped: this system has no user namespaces");
        return;
    };
    assert_eq!(label(&server.package(&[])), "executable index.js -");
    let hidden = machine.path("hidden/dist/index.js").display().to_string();
    for target in [hidden.clone(), format!("/proc/{}/root{hidden}", std::process::id())] {
        machine.shell("", &format!("ln -sf {target} index.js"));
        let package = server.package(&[]);
        assert_eq!((package.ecosystem, &*package.name), (Ecosystem::Executable, "node"));
    }
}
