//! Finds the package that a stdio server runs, from its processes and their files.
//!
//! The server controls its command line and often its files. So the result is evidence of what is
//! installed, and no proof against a server that lies. All work is limited in size and time.

mod code;
mod folder;
mod hash;
mod npm;
mod process;
mod python;

use std::time::Duration;

use tollbook_base::clock::Clock;

use self::code::ServerCode;
use self::folder::OpenFolder;
use self::process::{ServerProcess, WORDS_MAX, file_name, is_among, operands};
use crate::package::Package;

const RESOLVE_WITHIN: Duration = Duration::from_secs(20);
/// How many of a server's processes are examined.
const EXAMINED_PROCESSES_MAX: usize = 32;

/// Executables and packages that only start another program.
const LAUNCHERS: &str = "npm npx pnpm pnpx yarn corepack bunx cross-env dotenv-cli uv uvx pipx \
    poetry pdm hatch pipenv env timeout nice stdbuf setsid tini dumb-init";
const SHELLS: &str = "sh bash dash ash zsh ksh busybox";
/// Other interpreters, whose script says more about a server than their executable.
const INTERPRETERS: &str = "ruby perl php java dotnet";

/// Returns the package that a stdio server runs. Blocks while it reads the package's files.
///
/// `processes` are the server's running processes, parents first. `command` is its command line,
/// which is used if the server has overwritten its own. The result is `None` if the processes have
/// ended, if only a launcher such as `npx` runs, or if the files cannot be read in time.
pub fn resolve(processes: &[u32], command: &[String]) -> Option<Package> {
    let deadline = Clock::default().moment().after(RESOLVE_WITHIN);
    let pids = processes.iter().copied().take(EXAMINED_PROCESSES_MAX);
    let root = (pids.clone()).find_map(|pid| OpenFolder::root_of(pid, deadline).ok())?;
    let processes = Vec::from_iter(pids.filter_map(|pid| ServerProcess::read(&root, pid)));
    server_code(&processes, command)?.hashed(&root).ok()
}

/// The code of the first process that does more than start another. Later ones are its helpers.
fn server_code(processes: &[ServerProcess<'_>], command: &[String]) -> Option<ServerCode> {
    // A shell is the server itself only if it has started nothing but the system's tools.
    let mut shell = None;
    for process in processes {
        let binary = || ServerCode::Binary(process.pid, process.executable.clone());
        let name = file_name(&process.executable);
        let title = process.arguments.first().and_then(|it| it.split(' ').next());
        if is_among(name, LAUNCHERS) || title.is_some_and(|it| is_among(it, LAUNCHERS)) {
            continue;
        }
        let code = if let Some(runtime) = ScriptRuntime::of(name) {
            let parent = processes.iter().find(|it| Some(it.pid) == process.parent);
            let found = runtime.code(process, parent, command);
            found.unwrap_or_else(binary)
        } else if is_among(name, SHELLS) {
            shell = shell.or_else(|| Some(script_operand(process).unwrap_or_else(binary)));
            continue;
        } else if is_among(without_version(name), INTERPRETERS) {
            script_operand(process).unwrap_or_else(binary)
        } else if shell.is_some() && is_system_tool(process) {
            continue;
        } else {
            binary()
        };
        if !code.package_name().is_some_and(|it| is_among(it, LAUNCHERS)) {
            return Some(code);
        }
    }
    shell
}

fn is_system_tool(process: &ServerProcess<'_>) -> bool {
    ["/usr/bin", "/bin"].iter().any(|it| process.executable.starts_with(it))
}

/// `python` for `python3.12`.
fn without_version(name: &str) -> &str {
    name.split(|it: char| it.is_ascii_digit()).next().unwrap_or(name)
}

fn script_operand(process: &ServerProcess<'_>) -> Option<ServerCode> {
    let mut operands = operands(process.arguments.get(1..)?, "-c -e -cp -classpath");
    let script = operands.find_map(|operand| process.script(operand))?;
    Some(if script.iter().any(|name| name == "node_modules") {
        npm::from_script(process, script)
    } else {
        ServerCode::Script(script)
    })
}

/// An interpreter whose scripts come in packages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScriptRuntime {
    JavaScript,
    Python,
}

impl ScriptRuntime {
    fn of(executable: &str) -> Option<Self> {
        match without_version(executable) {
            "node" | "nodejs" | "bun" | "deno" => Some(Self::JavaScript),
            "python" | "pypy" => Some(Self::Python),
            _ => None,
        }
    }

    /// Reads the process's own command line. If the process has replaced that by a title, the
    /// command that started it remains: in its parent's `sh -c`, or in the configuration.
    fn code(
        self,
        process: &ServerProcess<'_>,
        parent: Option<&ServerProcess<'_>>,
        command: &[String],
    ) -> Option<ServerCode> {
        if let [executable, _, ..] = process.arguments.as_slice()
            && Self::of(file_name(executable)) == Some(self)
        {
            return self.in_command(process, &process.arguments);
        }
        let in_parent = match parent.map(|parent| parent.arguments.as_slice()) {
            Some([_, option, script, ..]) if option == "-c" => {
                let words = script.split([' ', '"', '\'']).filter(|it| !it.is_empty());
                self.in_command(process, &Vec::from_iter(words.map(str::to_owned)))
            }
            Some(_) | None => None,
        };
        in_parent.or_else(|| self.in_command(process, command))
    }

    /// The code that a command line starts, behind any launchers.
    fn in_command(self, process: &ServerProcess<'_>, command: &[String]) -> Option<ServerCode> {
        for (at, word) in command.iter().enumerate().take(WORDS_MAX) {
            let name = file_name(word);
            let arguments = command.get(at + 1..)?;
            if Self::of(name) == Some(self) {
                return match self {
                    Self::JavaScript => npm::from_arguments(process, arguments),
                    Self::Python => python::from_command(process, command.get(at..)?),
                };
            } else if self == Self::JavaScript && name == "npx" {
                return npm::from_npx(process, arguments);
            } else if is_among(name, LAUNCHERS) || is_among(name, SHELLS) {
                continue;
            }
            if let Some(script) = process.which(word).and_then(|path| process.code(&path)) {
                return match self {
                    // The script may be a runner such as `tsx`, so its arguments matter too.
                    Self::JavaScript => {
                        let script = [script.to_str()?.to_owned()];
                        npm::from_arguments(process, &[&script, arguments].concat())
                    }
                    Self::Python => Some(python::from_script(process, None, script)),
                };
            }
        }
        None
    }
}
