//! Runs the `tollbook` binary and checks its result.

use std::env;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

/// `TOLLBOOK_TEST_BINARY`, which `make end-to-end` sets to the release build, or else Cargo's own.
pub fn binary() -> PathBuf {
    let variables = ["TOLLBOOK_TEST_BINARY", "CARGO_BIN_EXE_tollbook"];
    let named = variables.into_iter().find_map(env::var_os);
    // A test binary that was started without Cargo is somewhere below the built binaries.
    let built = || {
        let test = env::current_exe().unwrap();
        let mut above = test.ancestors().map(|folder| folder.join("tollbook"));
        above.find(|path| path.is_file()).expect("run `cargo build --bin tollbook` first")
    };
    named.map_or_else(built, PathBuf::from)
}

/// The commit that [`binary`] must report: `TOLLBOOK_TEST_COMMIT`, or that of a debug build.
pub fn commit() -> String {
    env::var("TOLLBOOK_TEST_COMMIT").unwrap_or_else(|_| "dev".to_owned())
}

/// A command for the binary, with an empty standard input and no node named by the environment.
pub fn tollbook() -> Command {
    let mut command = Command::new(binary());
    for name in ["ADDR", "CA_FILE", "CONFIG", "DIR", "TOKEN_FILE"] {
        command.env_remove(format!("TOLLBOOK_{name}"));
    }
    command.stdin(Stdio::null());
    command
}

/// Runs the binary to its end.
pub fn run(arguments: &[&str]) -> Output {
    output_of(tollbook().args(arguments))
}

/// Runs the binary with `input` on standard input.
pub fn run_with(arguments: &[&str], input: &[u8]) -> Output {
    output_with(tollbook().args(arguments), input)
}

/// Runs a command to its end.
pub fn output_of(command: &mut Command) -> Output {
    command.output().unwrap()
}

/// Runs a command with `input` on standard input.
pub fn output_with(command: &mut Command, input: &[u8]) -> Output {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    // The command may exit without reading all of the input.
    drop(child.stdin.take().unwrap().write_all(input));
    child.wait_with_output().unwrap()
}

/// The exit code. Panics if a signal ended the command.
pub fn code(output: &Output) -> i32 {
    output.status.code().unwrap()
}

pub fn stdout(output: &Output) -> String {
    text(&output.stdout)
}

pub fn stderr(output: &Output) -> String {
    text(&output.stderr)
}

/// Decodes bytes that must be UTF-8.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[track_caller]
pub fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no `{part}` in: {text}");
}

/// Asserts that the command failed with this exit code and error code, and left stdout empty.
#[track_caller]
pub fn assert_refused(output: &Output, exit: i32, code: &str) {
    assert_eq!(output.status.code(), Some(exit), "{output:?}");
    assert_has(&stderr(output), &format!("error[{code}]: "));
    assert!(output.stdout.is_empty(), "{output:?}");
}

/// A path in the repository.
pub fn repository(path: &str) -> PathBuf {
    let kit = Path::new(env!("CARGO_MANIFEST_DIR"));
    kit.ancestors().nth(2).unwrap().join(path)
}

/// The path of an example policy in `deploy/policies`.
pub fn policy(name: &str) -> String {
    let path = repository("deploy/policies").join(name);
    path.to_str().unwrap().to_owned()
}

/// A long-running command that reports on standard output. It is killed on drop.
#[derive(Debug)]
pub struct Process {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

impl Process {
    pub fn spawn(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        Self { child, stdout }
    }

    /// The next line of standard output, without its line break.
    pub fn line(&mut self) -> String {
        let mut line = String::new();
        let read = self.stdout.read_line(&mut line).unwrap();
        assert!(read > 0, "the process ended too early");
        line.trim_end().to_owned()
    }

    /// Skips to the next line that starts with `prefix`, and returns the rest of that line.
    pub fn after(&mut self, prefix: &str) -> String {
        loop {
            if let Some(rest) = self.line().strip_prefix(prefix) {
                return rest.trim().to_owned();
            }
        }
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn terminate(mut self) -> ExitStatus {
        terminate(&mut self.child)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

pub(crate) fn terminate(child: &mut Child) -> ExitStatus {
    kill_process(Pid::from_child(child), Signal::TERM).unwrap();
    child.wait().unwrap()
}
