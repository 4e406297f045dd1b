//! Finds what a stdio server must read in order to run: the system's libraries and its own code.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use super::SandboxedCommand;
use super::files::is_inside;
use crate::stdio::install::find_executable;

/// System files without secrets that runtimes read. `/etc/ssl/private` is not among them.
const SYSTEM: &str = "/bin /sbin /lib /lib32 /lib64 /usr/bin /usr/sbin /usr/lib /usr/lib32 \
    /usr/lib64 /usr/libexec /usr/share /usr/include /usr/local/bin /usr/local/lib /usr/local/lib64 \
    /usr/local/libexec /usr/local/share /usr/local/include /nix/store /proc /dev/random \
    /dev/urandom /sys/devices/system/cpu /sys/fs/cgroup /sys/kernel/mm/transparent_hugepage \
    /etc/alternatives /etc/ca-certificates /etc/crypto-policies /etc/debian_version /etc/fonts \
    /etc/gai.conf /etc/group /etc/host.conf /etc/hosts /etc/ld.so.cache /etc/ld.so.preload \
    /etc/localtime /etc/mime.types /etc/nsswitch.conf /etc/os-release /etc/passwd \
    /etc/pki/ca-trust /etc/pki/tls/certs /etc/pki/tls/openssl.cnf /etc/protocols /etc/resolv.conf \
    /etc/services /etc/ssl/cert.pem /etc/ssl/certs /etc/ssl/openssl.cnf /etc/timezone \
    /run/systemd/resolve";
/// Prefixes of the folders in `/etc` that belong to a runtime.
const RUNTIME_SETTINGS: [&str; 3] = ["chromium", "java", "python"];
/// The parts of an installation, such as a virtual environment, next to its `bin` folder.
const INSTALLATION: &str =
    "bin lib lib64 libexec pyvenv.cfg ssl/cacert.pem ssl/cert.pem ssl/certs ssl/openssl.cnf";
/// The parts of a version manager, such as pyenv or asdf, next to its `shims` folder.
const VERSION_MANAGER: &str = "bin installs lib libexec plugins pyenv.d shims version versions";
/// A folder with one of these files is a project.
const MANIFESTS: [&str; 2] = ["package.json", "pyproject.toml"];
const INTERPRETERS: &str = "bash bun deno java node nodejs perl python ruby sh";
const SCRIPT_EXTENSIONS: &str = "cjs jar js mjs pl py rb sh ts";
/// The longest chain of scripts and their interpreters.
const INTERPRETERS_MAX: usize = 4;
/// Linux reads this many bytes of a script's first line.
const FIRST_LINE_BYTES: u64 = 256;

/// The paths to allow under a read limit. Nothing that the server can write has a say in them.
pub(super) fn needed_by(
    command: &SandboxedCommand,
    directory: &Path,
    writes: &[PathBuf],
) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(SYSTEM.split(' ').map(PathBuf::from));
    let settings = std::fs::read_dir("/etc").into_iter().flatten().flatten();
    paths.extend(settings.map(|entry| entry.path()).filter(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        RUNTIME_SETTINGS.iter().any(|it| name.starts_with(it))
    }));
    let search = command.environment.get(OsStr::new("PATH"));
    let find = |name: &Path| find_executable(name, search.map(|it| &**it));
    let trusted = |file: &Path| {
        let real = file.canonicalize().ok()?;
        (!is_inside(file, writes) && !is_inside(&real, writes)).then_some(real)
    };
    // A server starts other programs by their names. The package's own folder comes first.
    let on_path = search.into_iter().flat_map(std::env::split_paths);
    let on_path = on_path.skip(command.package.iter().len()).filter(|it| it.is_absolute());
    paths.extend(on_path.flat_map(|it| beside(&it)).filter(|it| trusted(it).is_some()));
    let mut next = find(&command.executable);
    for _ in 0..INTERPRETERS_MAX {
        let Some((real, file)) =
            next.filter(|file| is_executable(file)).and_then(|file| Some((trusted(&file)?, file)))
        else {
            break;
        };
        let named = interpreter(&real);
        match &command.package {
            None => {
                paths.extend(installation(&file).chain(installation(&real)));
                paths.extend(named.as_ref().and_then(|_| project(&real)));
                paths.push(real);
            }
            // The package is readable anyway. Its links and scripts were written by its installer,
            // so they can only choose an interpreter.
            Some(package) if !real.starts_with(package) && is_interpreter(&real) => {
                paths.extend(installation(&real).chain([real.clone()]));
            }
            Some(_) => {}
        }
        // A virtual environment's scripts may start its Python through a shell.
        let python = file.with_file_name("python");
        let is_virtual = file.parent().is_some_and(|it| it.with_file_name("pyvenv.cfg").exists());
        next = named.and_then(|name| if is_virtual { Some(python) } else { find(&name) });
    }
    if let Some(script) = script(command).and_then(|script| trusted(&directory.join(script))) {
        paths.extend(project(&script).into_iter().chain([script]));
    }
    paths
}

fn is_executable(file: &Path) -> bool {
    let metadata = file.metadata();
    metadata.is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
}

fn is_interpreter(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let name = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
    INTERPRETERS.split(' ').any(|it| it == name)
}

/// The libraries that belong to an executable.
fn installation(file: &Path) -> impl Iterator<Item = PathBuf> {
    file.parent().map(beside).unwrap_or_default().into_iter()
}

/// A folder of programs and what these need. Nothing for a folder that may hold other files too.
fn beside(executables: &Path) -> Vec<PathBuf> {
    let parts = match executables.file_name().and_then(OsStr::to_str) {
        Some("bin") => INSTALLATION,
        Some("shims") => VERSION_MANAGER,
        Some(_) | None => return Vec::new(),
    };
    parts.split(' ').map(|part| executables.with_file_name(part)).collect()
}

/// The folder with a script's modules: the outermost `node_modules` around it, or else its folder
/// or the one above, if that has a manifest.
fn project(script: &Path) -> Option<PathBuf> {
    let modules = script.ancestors().filter(|it| it.ends_with("node_modules"));
    let has_manifest = |folder: &&Path| MANIFESTS.iter().any(|name| folder.join(name).is_file());
    let project = || script.ancestors().skip(1).take(2).find(has_manifest);
    modules.last().or_else(project).map(PathBuf::from)
}

/// The interpreter that a script's first line names, directly or through `env`.
fn interpreter(script: &Path) -> Option<PathBuf> {
    let mut start = Vec::new();
    let file = File::open(Some(script).filter(|it| it.is_file())?).ok()?;
    file.take(FIRST_LINE_BYTES).read_to_end(&mut start).ok()?;
    let line = String::from_utf8_lossy(start.strip_prefix(b"#!")?);
    let mut words = line.lines().next()?.split_ascii_whitespace();
    let is_name =
        |word: &&str| !word.ends_with("/env") && !word.starts_with('-') && !word.contains('=');
    words.find(is_name).map(PathBuf::from)
}

/// The script that the command passes to an interpreter.
fn script(command: &SandboxedCommand) -> Option<&Path> {
    if !is_interpreter(&command.executable) {
        return None;
    }
    let arguments = command.arguments.iter();
    let before_inline_code = arguments.take_while(|it| !matches!(&***it, "-c" | "-e" | "-m"));
    before_inline_code.map(Path::new).find(|path| is_script(path))
}

fn is_script(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    SCRIPT_EXTENSIONS.split(' ').any(|it| it == extension)
}

/// Whether this is a script or an executable.
pub fn is_code(path: &Path) -> bool {
    is_script(path) || is_executable(path)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[expect(clippy::disallowed_methods, reason = "a test's files")]
    fn create(root: &Path, files: &[(&str, &str)]) {
        for (name, text) in files {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        }
    }

    #[test]
    fn an_installed_package_cannot_claim_other_folders() {
        let space = tempfile::tempdir().unwrap();
        let root = space.path().canonicalize().unwrap();
        let script = format!("#!{}/other/bin/tool\n", root.display());
        create(&root, &[("package/bin/start", &script), ("other/bin/tool", "")]);
        symlink("/", root.join("package/lib")).unwrap();
        let command = SandboxedCommand {
            executable: root.join("package/bin/start"),
            arguments: Vec::new(),
            environment: [].into(),
            package: Some(root.join("package")),
        };
        let allowed = needed_by(&command, &root, &[]);
        assert_eq!(allowed.iter().find(|it| it.starts_with(&root)), None);
    }

    #[test]
    fn a_servers_own_code_is_readable_and_its_neighbours_are_not() {
        let space = tempfile::tempdir().unwrap();
        let root = space.path().canonicalize().unwrap();
        let stolen = format!("#!{}/other/bin/tool\n", root.display());
        let files = [
            ("node/bin/node", ""),
            ("node/lib/x", ""),
            ("npm/node_modules/a/dist/cli.js", "#!/usr/bin/env -S node --x\n"),
            ("npm/notes", ""),
            ("app/package.json", ""),
            ("app/dist/index.js", ""),
            ("loose/server.py", ""),
            ("loose/notes", ""),
            ("other/bin/tool", ""),
            ("work/planted", &stolen),
        ];
        create(&root, &files);
        symlink(root.join("other/bin/tool"), root.join("work/link")).unwrap();
        for (words, wanted) in [
            (
                "@/npm/node_modules/a/dist/cli.js",
                "node/bin/node node/lib/x npm/node_modules/a/dist/cli.js",
            ),
            (
                "node @/app/dist/index.js @/loose/server.py",
                "node/bin/node node/lib/x app/package.json app/dist/index.js",
            ),
            ("python3.11 loose/server.py", "node/bin/node node/lib/x loose/server.py"),
            ("python3 -m linter @/app/dist/index.js", "node/bin/node node/lib/x"),
            ("@/work/planted", "node/bin/node node/lib/x"),
            ("@/work/link", "node/bin/node node/lib/x"),
        ] {
            let words = words.replace('@', root.to_str().unwrap());
            let mut words = words.split(' ').map(str::to_owned);
            let command = SandboxedCommand {
                executable: words.next().unwrap().into(),
                arguments: words.collect(),
                environment: [("PATH".into(), root.join("node/bin").into())].into(),
                package: None,
            };
            let allowed = needed_by(&command, &root, &[root.join("work")]);
            let is_readable =
                |name: &&str| allowed.iter().any(|it| root.join(name).starts_with(it));
            let readable = Vec::from_iter(files.iter().map(|it| it.0).filter(is_readable));
            assert_eq!(readable.join(" "), wanted, "{:?}", command.arguments);
        }
    }
}
