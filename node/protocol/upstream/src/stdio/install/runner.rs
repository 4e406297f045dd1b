//! Understands `npx` and `uvx` command lines.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use serde_json::Value;
use url::Url;

/// The options that mean the same to the installer, without and with a value. A command with any
/// other option is run as it is.
const NPX_SWITCHES: &str = "-y --yes -q --quiet -s --silent --prefer-online --prefer-offline \
                            --ignore-scripts";
const NPX_VALUES: &str = "-p --package --registry";
const UVX_SWITCHES: &str = "-q --quiet --isolated --native-tls --system-certs --no-progress \
                            --refresh --no-build --no-python-downloads";
const UVX_VALUES: &str = "--from -w --with -p --python -i --index --index-url --default-index \
                          --extra-index-url --index-strategy --prerelease --exclude-newer";
/// The hosts of the public registries.
const NPM_HOSTS: [&str; 1] = ["registry.npmjs.org"];
const PYPI_HOSTS: [&str; 2] = ["pypi.org", "files.pythonhosted.org"];
/// Makes the environment that `uvx` has created available under a fixed name.
const LINK_ENVIRONMENT: &str = "import os, sys; os.symlink(sys.prefix, 'environment')";
/// The size limit for a `package.json`.
const MANIFEST_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Runner {
    Npx,
    Uvx,
}

/// A command that downloads a package and runs one of its executables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::stdio) struct PackageCommand {
    runner: Runner,
    /// The runner as the command names it.
    path: PathBuf,
    options: Vec<String>,
    packages: Vec<String>,
    /// The first argument that is no option.
    pub(in crate::stdio) target: String,
    /// Whether an option names the package, so that `target` is the executable's name.
    names_executable: bool,
    pub(super) arguments: Vec<String>,
}

fn runner(command: &[String]) -> Option<Runner> {
    match Path::new(command.first()?).file_name()?.to_str()? {
        "npx" => Some(Runner::Npx),
        "uvx" => Some(Runner::Uvx),
        _ => None,
    }
}

/// Whether the command is `npx` or `uvx`.
pub(in crate::stdio) fn is_runner(command: &[String]) -> bool {
    runner(command).is_some()
}

impl PackageCommand {
    /// `None` for another command, an unknown option or a local package.
    pub(in crate::stdio) fn parse(command: &[String]) -> Option<Self> {
        let runner = runner(command)?;
        let (switches, values) = match runner {
            Runner::Npx => (NPX_SWITCHES, NPX_VALUES),
            Runner::Uvx => (UVX_SWITCHES, UVX_VALUES),
        };
        let is_among = |word: &str, list: &str| list.split(' ').any(|it| it == word);
        let mut options = Vec::new();
        let mut packages = Vec::new();
        let mut words = command.iter().map(String::as_str);
        let path = words.next()?.into();
        let target = loop {
            let word = words.next()?;
            let (name, value) = word.split_once('=').unzip();
            let name = name.unwrap_or(word);
            if word == "--" {
                break words.next()?;
            } else if !word.starts_with('-') {
                break word;
            } else if is_among(word, switches) {
                options.push(word.to_owned());
            } else if !is_among(name, values) {
                return None;
            } else {
                let value = value.or_else(|| words.next())?.to_owned();
                match (runner, name) {
                    (Runner::Npx, "-p" | "--package") | (_, "--from") => packages.push(value),
                    _ => options.extend([name.to_owned(), value]),
                }
            }
        };
        let names_executable = !packages.is_empty();
        if !names_executable {
            packages.push(target.to_owned());
        }
        let is_local = |it: &String| it.starts_with(['.', '/', '~', '-']) || it.contains("file:");
        (!packages.iter().any(is_local)).then(|| Self {
            runner,
            path,
            options,
            packages,
            target: target.to_owned(),
            names_executable,
            arguments: words.map(str::to_owned).collect(),
        })
    }

    /// Whether `npx` prefers an executable that is installed on the machine to a download.
    pub(in crate::stdio) fn prefers_installed(&self) -> bool {
        self.runner == Runner::Npx && !self.names_executable && !self.target.contains('/')
    }

    /// Whether each package is named with one exact version, or with a URL.
    pub(in crate::stdio) fn is_pinned(&self) -> bool {
        self.packages.iter().all(|package| {
            let version = package.rsplit_once(['@', '=']).map_or("", |it| it.1);
            let is_exact = version.starts_with(|c: char| c.is_ascii_digit());
            (is_exact && !package.contains(['>', '<', '~', '*'])) || package.contains("://")
        })
    }

    /// The command that installs the package into its working directory.
    pub(in crate::stdio) fn installer(&self) -> Vec<String> {
        let (executable, before, after) = match self.runner {
            Runner::Npx => (
                self.path.with_file_name("npm"),
                "install --prefix . --cache tmp/npm --no-audit --no-fund --no-update-notifier --",
                &[][..],
            ),
            Runner::Uvx => (
                self.path.clone(),
                "--compile-bytecode --from",
                &["python", "-c", LINK_ENVIRONMENT][..],
            ),
        };
        let mut command = vec![executable.to_string_lossy().into_owned()];
        command.extend(self.options.iter().cloned());
        command.extend(before.split(' ').map(str::to_owned));
        command.extend(self.packages.iter().cloned());
        command.extend(after.iter().copied().map(str::to_owned));
        command
    }

    /// The hosts that the installer needs: the public registry, and those in the command's URLs
    /// and in `settings`.
    pub(in crate::stdio) fn registries<'a>(
        &'a self,
        settings: impl Iterator<Item = &'a str>,
    ) -> Vec<String> {
        let public = match self.runner {
            Runner::Npx => &NPM_HOSTS[..],
            Runner::Uvx => &PYPI_HOSTS[..],
        };
        let words = self.options.iter().chain(&self.packages);
        let words = words.map(String::as_str).chain(settings);
        let named = words.flat_map(str::split_ascii_whitespace).filter_map(|word| {
            let start = word.find("https://").or_else(|| word.find("http://"))?;
            let url = Url::parse(word.get(start..)?).ok()?;
            Some(format!("{}:{}", url.host_str()?, url.port_or_known_default()?))
        });
        public.iter().copied().map(str::to_owned).chain(named).collect()
    }

    /// The executable in the installer's home, as the runner would choose it.
    pub(super) fn executable(&self, files: &Path) -> Option<PathBuf> {
        let (folder, name) = match self.runner {
            Runner::Npx if self.names_executable => ("node_modules/.bin", self.target.clone()),
            Runner::Npx => ("node_modules/.bin", npm_executable(files)?),
            Runner::Uvx => {
                let name = self.target.split(|c| "@=<>[!~; ".contains(c)).next()?;
                ("environment/bin", name.to_owned())
            }
        };
        (!name.contains('/')).then(|| files.join(folder).join(name))
    }
}

/// The installed package's only executable, or else the one with the package's name.
fn npm_executable(files: &Path) -> Option<String> {
    let manifest = |folder: &Path| {
        let file = File::open(folder.join("package.json")).ok()?;
        let reader = std::io::BufReader::new(file.take(MANIFEST_BYTES_MAX));
        serde_json::from_reader::<_, Value>(reader).ok()
    };
    let root = manifest(files)?;
    let package = root.get("dependencies")?.as_object()?.keys().next()?;
    let own = manifest(&files.join("node_modules").join(package))?;
    let name = own.get("name")?.as_str()?;
    let only = own.get("bin")?.as_object().and_then(|all| {
        let (name, file) = all.iter().next()?;
        all.values().all(|other| other == file).then_some(name.as_str())
    });
    only.unwrap_or(name).rsplit('/').next().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<PackageCommand> {
        PackageCommand::parse(&Vec::from_iter(line.split(' ').map(str::to_owned)))
    }

    #[test]
    fn the_package_and_the_servers_arguments_are_told_apart() {
        for (line, packages, arguments, is_pinned) in [
            ("npx -y @a/b@1.2.3 -p 1 /srv", "@a/b@1.2.3", "-p 1 /srv", true),
            ("/opt/bin/npx --package=a@latest -p b@1.0.0 -- run x", "a@latest b@1.0.0", "x", false),
            ("uvx -p 3.12 --from a[x]==2.0 b --from c", "a[x]==2.0", "--from c", true),
            ("uvx a>=2", "a>=2", "", false),
        ] {
            let found = parse(line).unwrap();
            let words = (found.packages.join(" "), found.arguments.join(" "));
            assert_eq!((&*words.0, &*words.1, found.is_pinned()), (packages, arguments, is_pinned));
        }
        for line in ["node a.js", "npx --no a", "npx -y", "npx ./a", "uvx --from /srv/a a"] {
            assert_eq!(parse(line), None, "{line}");
        }
    }

    #[test]
    fn the_installer_reaches_the_registries_that_the_server_names() {
        let command =
            parse("uvx --index corp=https://a:b@mirror.example:8443/simple tool").unwrap();
        let hosts = command.registries(["1", "http://other.example/"].into_iter());
        let wanted = "pypi.org files.pythonhosted.org mirror.example:8443 other.example:80";
        assert_eq!(hosts.join(" "), wanted);
    }
}
