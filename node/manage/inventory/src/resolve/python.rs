//! Finds the script or module that Python runs, and the distribution that installed it.

use std::path::{Path, PathBuf};

use super::code::{InstalledPackage, PackageFiles, ServerCode};
use super::process::{ServerProcess, WORDS_MAX, file_name, is_among, operands};
use crate::package::{Ecosystem, is_package_name, is_package_version};

/// Distributions whose command runs the script that its arguments name.
const SCRIPT_RUNNERS: &str = "mcp fastmcp";

/// The code that Python runs with this command line.
pub(super) fn from_command(process: &ServerProcess<'_>, command: &[String]) -> Option<ServerCode> {
    let (interpreter, arguments) = command.split_first()?;
    let interpreter = process.which(interpreter);
    let mut rest = arguments.iter();
    let code = loop {
        let argument = rest.next()?;
        let Some(options) = argument.strip_prefix('-') else {
            break from_script(process, interpreter.as_deref(), process.script(argument)?);
        };
        // Short options can be combined, as in `-um module`. Only these take a value.
        let Some((at, option)) = options.match_indices(['m', 'c', 'W', 'X']).next() else {
            continue;
        };
        let value = match options.get(at + 1..)? {
            _ if options.starts_with('-') => continue,
            "" => rest.next()?,
            value => value,
        };
        match option {
            "m" => break from_module(process, interpreter.as_deref(), value)?,
            "c" => return None,
            _ => {}
        }
    };
    if code.package_name().is_some_and(|name| is_among(name, SCRIPT_RUNNERS)) {
        // The script may be followed by the name of an object, as in `server.py:app`.
        let mut paths = operands(rest.as_slice(), "").filter_map(|it| it.split(':').next());
        if let Some(script) = paths.find_map(|path| process.script(path)) {
            return Some(from_script(process, interpreter.as_deref(), script));
        }
    }
    Some(code)
}

/// The distribution that has a script as a console script or as one of its files, or else the
/// script.
pub(super) fn from_script(
    process: &ServerProcess<'_>,
    interpreter: Option<&Path>,
    script: PathBuf,
) -> ServerCode {
    let is_site = |folder: &&Path| is_among(file_name(folder), "site-packages dist-packages");
    let package = if let Some(site) = script.ancestors().find(is_site) {
        owner(process, site, &script).and_then(|owner| owner.package(&script))
    } else if script.parent().map(file_name) == Some("bin") {
        let sites = sites(process, [Some(&*script), interpreter]);
        let mut all = sites.iter().flat_map(|site| distributions(process, site));
        all.find_map(|distribution| {
            let module = distribution.console_script(file_name(&script))?;
            let mut folders = [distribution.site.clone()].into_iter().chain(distribution.sources());
            let file = folders.find_map(|it| module_file(process, &it, &module, "__init__.py"));
            distribution.package(&file.unwrap_or_default())
        })
    } else {
        None
    };
    match package {
        Some(package) => ServerCode::Package(package, script),
        None => ServerCode::Script(script),
    }
}

/// The code of `python -m module`, searched in the order of Python's `sys.path`.
fn from_module(
    process: &ServerProcess<'_>,
    interpreter: Option<&Path>,
    module: &str,
) -> Option<ServerCode> {
    let sites = sites(process, [interpreter, None]);
    let main = |folder: &Path| module_file(process, folder, module, "__main__.py");
    let mut folders = process.directories.first().into_iter().chain(&sites);
    let found = folders.find_map(|folder| Some((folder, main(folder)?)));
    let installed = found
        .as_ref()
        .and_then(|(site, file)| Some((owner(process, site, file)?.package(file)?, file.clone())));
    let editable = || {
        let mut all = sites.iter().flat_map(|site| distributions(process, site));
        all.find_map(|distribution| {
            let file = distribution.sources().iter().find_map(|it| main(it))?;
            let is_hidden = found.as_ref().is_some_and(|(_, first)| *first != file);
            (!is_hidden).then_some((distribution.package(&file)?, file))
        })
    };
    match installed.or_else(editable) {
        Some((package, file)) => Some(ServerCode::Package(package, file)),
        None => found.map(|(_, file)| ServerCode::Script(file)),
    }
}

/// The real path of a module below `folder`. `entry` is the file that stands for a package.
fn module_file(
    process: &ServerProcess<'_>,
    folder: &Path,
    module: &str,
    entry: &str,
) -> Option<PathBuf> {
    let path = module.replace('.', "/");
    let files = [format!("{path}/{entry}"), format!("{path}.py")];
    files.iter().find_map(|it| process.code(&folder.join(it)))
}

/// The real paths of the folders that may hold distributions. `commands` are in the `bin` folder of
/// an environment, which comes before the user's and the system's folders.
fn sites(process: &ServerProcess<'_>, commands: [Option<&Path>; 2]) -> Vec<PathBuf> {
    let prefix = |command: &Path| Some(command.parent()?.join(".."));
    let mut prefixes = Vec::from_iter(commands.into_iter().flatten().filter_map(prefix));
    // `uv run --with` combines several environments, and lists them only in `PATH`.
    let on_path = process.folders_in("PATH").into_iter().map(|it| it.join(".."));
    prefixes.extend(on_path.chain(prefix(&process.executable)));
    let mut prefixes = Vec::from_iter(prefixes.iter().filter_map(|it| process.root.real_path(it)));
    let is_virtual = |it: &PathBuf| process.root.has_file(&it.join("pyvenv.cfg"));
    let virtual_count = prefixes.iter().take_while(|it| is_virtual(it)).count();
    let users = process.folders_in("HOME").into_iter().map(|it| it.join(".local"));
    prefixes.splice(virtual_count..virtual_count, users);
    if let Some(at) = prefixes.iter().position(|it| it == Path::new("/usr")) {
        prefixes.insert(at, "/usr/local".into());
    }

    let own = file_name(&process.executable);
    let is_own = |name: &str| match own.strip_prefix("python3.") {
        Some(_) => name == own || name == "python3",
        None => name.starts_with("python") || name.starts_with("pypy"),
    };
    let mut folders = process.folders_in("PYTHONPATH");
    let libraries = (prefixes.iter()).flat_map(|prefix| ["lib", "lib64"].map(|it| prefix.join(it)));
    for library in libraries.filter_map(|it| process.root.real_path(&it)) {
        let names = process.root.names(&library).unwrap_or_default();
        for name in names.iter().filter(|it| is_own(file_name(it))).take(WORDS_MAX) {
            folders
                .extend(["site-packages", "dist-packages"].map(|it| library.join(name).join(it)));
        }
    }
    let mut sites = Vec::new();
    for site in folders.iter().filter_map(|it| process.root.real_path(it)) {
        if !sites.contains(&site) {
            sites.push(site);
        }
    }
    sites
}

fn distributions<'p>(
    process: &'p ServerProcess<'p>,
    site: &Path,
) -> impl Iterator<Item = Distribution<'p>> + use<'p> {
    let names = process.root.names(site).unwrap_or_default();
    let site = site.to_owned();
    let names = names.into_iter().filter_map(|name| name.into_string().ok());
    names
        .filter(|name| name.ends_with(".dist-info") || name.ends_with(".egg-info"))
        .map(move |folder| Distribution { process, site: site.clone(), folder })
}

/// The distribution in `site` that installed a file.
fn owner<'p>(process: &'p ServerProcess<'p>, site: &Path, file: &Path) -> Option<Distribution<'p>> {
    let file = file.strip_prefix(site).ok()?;
    let top = file.iter().next()?.to_str()?.trim_end_matches(".py");
    distributions(process, site).find(|distribution| match distribution.record() {
        Some(files) => files.iter().any(|listed| listed == file),
        // Linux distributions remove the list of files.
        None => {
            (distribution.text("top_level.txt")).is_some_and(|it| it.lines().any(|it| it == top))
        }
    })
}

/// The metadata folder of an installed distribution.
struct Distribution<'p> {
    process: &'p ServerProcess<'p>,
    site: PathBuf,
    folder: String,
}

impl Distribution<'_> {
    fn text(&self, name: &str) -> Option<String> {
        (self.process.root).text(&self.site.join(&self.folder).join(name))
    }

    /// The installed files, without the metadata, which names the installer and its paths.
    fn record(&self) -> Option<Vec<PathBuf>> {
        let text = self.text("RECORD")?;
        // Each line has a path, a hash and a size. Only the path can contain a comma.
        let paths = text.lines().filter_map(|line| line.rsplitn(3, ',').nth(2));
        let paths = paths.map(|path| PathBuf::from(path.trim_matches('"').replace("\"\"", "\"")));
        Some(paths.filter(|it| !it.starts_with(&self.folder)).collect())
    }

    /// The module that a console script calls.
    fn console_script(&self, name: &str) -> Option<String> {
        let text = self.text("entry_points.txt")?;
        let lines = text.lines().map(str::trim);
        let section = lines.skip_while(|line| *line != "[console_scripts]").skip(1);
        section.take_while(|line| !line.starts_with('[')).find_map(|line| {
            let (script, target) = line.split_once('=')?;
            let module = target.split(':').next()?.trim();
            (script.trim() == name).then(|| module.to_owned())
        })
    }

    /// The source folders of an editable installation, which its `.pth` files name.
    fn sources(&self) -> Vec<PathBuf> {
        let files = self.record().unwrap_or_default().into_iter();
        let files = files.filter(|file| file.extension().is_some_and(|ending| ending == "pth"));
        let texts = files.filter_map(|file| self.process.root.text(&self.site.join(file)));
        let text = texts.take(1).collect::<String>();
        let folders = text.lines().filter(|line| line.starts_with('/')).take(WORDS_MAX);
        (folders.filter_map(|it| self.process.root.real_path(it.as_ref()))).collect()
    }

    /// `module` is the real path of the file that is run. If the distribution does not list it, the
    /// top-level package that contains the file is hashed.
    fn package(&self, module: &Path) -> Option<InstalledPackage> {
        let metadata = self.text("METADATA").or_else(|| self.text("PKG-INFO"))?;
        let header = |name: &str| {
            let mut headers = metadata.lines().take_while(|line| !line.is_empty());
            headers.find_map(|line| Some(line.strip_prefix(name)?.trim()))
        };
        let top_level = |base: PathBuf| {
            let top = module.strip_prefix(&base).ok()?.iter().next()?;
            Some((base, PackageFiles::Below(top.into())))
        };
        let editable = (self.sources().into_iter()).find_map(top_level);
        let (base, files) = match (editable, self.record()) {
            (Some(editable), _) if !module.starts_with(&self.site) => editable,
            (_, Some(files)) => (self.site.clone(), PackageFiles::Listed(files)),
            (_, None) => top_level(self.site.clone())?,
        };
        let name = Ecosystem::PyPi.normalize(header("Name:")?);
        Some(InstalledPackage {
            ecosystem: Ecosystem::PyPi,
            name: is_package_name(&name).then_some(name)?,
            version: (header("Version:").filter(|it| is_package_version(it))).map(str::to_owned),
            base,
            files,
        })
    }
}
