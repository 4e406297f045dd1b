//! Finds the script and the npm package that a JavaScript runtime runs.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::code::{InstalledPackage, PackageFiles, ServerCode};
use super::process::{ServerProcess, file_name, is_among, operands};
use crate::package::{Ecosystem, is_package_name, is_package_version};

const NODE_OPTIONS_WITH_VALUE: &str = "-r --require --import --loader --experimental-loader -C \
    --conditions --env-file --title --preload --tsconfig --project -P -e --eval -p --print";
const NPX_OPTIONS_WITH_VALUE: &str = "--registry --cache --prefix --userconfig --node-options";
/// Packages that run the script which their arguments name.
const SCRIPT_RUNNERS: &str = "tsx ts-node ts-node-dev jiti vite-node esno nodemon @babel/node";

/// The code that a runtime runs with these arguments.
pub(super) fn from_arguments(
    process: &ServerProcess<'_>,
    arguments: &[String],
) -> Option<ServerCode> {
    let mut operands = operands(arguments, NODE_OPTIONS_WITH_VALUE);
    // Bun and Deno have this subcommand.
    let first = operands.find(|operand| *operand != "run")?;
    let code = from_script(process, entry_point(process, first)?);
    if code.package_name().is_some_and(|name| is_among(name, SCRIPT_RUNNERS)) {
        let script = operands.find_map(|operand| process.script(operand))?;
        return Some(from_script(process, script));
    }
    Some(code)
}

/// The file that Node.js loads for a path, which may lack its ending or be a folder.
fn entry_point(process: &ServerProcess<'_>, path: &str) -> Option<PathBuf> {
    let file = |path: &str| {
        let mut endings = ["", ".js", "/index.js"].into_iter();
        endings.find_map(|ending| process.script(&format!("{path}{ending}")))
    };
    let main = || {
        process.directories.iter().find_map(|start| {
            let manifest = manifest(process, &process.root.real_path(&start.join(path))?)?;
            file(&format!("{path}/{}", manifest.get("main")?.as_str()?))
        })
    };
    process.script(path).or_else(main).or_else(|| file(path))
}

/// The package that contains a script, or else the script.
pub(super) fn from_script(process: &ServerProcess<'_>, script: PathBuf) -> ServerCode {
    let is_installed = |folder: &&Path| {
        let mut outer = folder.ancestors().skip(1).map(file_name);
        match outer.next() {
            Some(scope) if scope.starts_with('@') => outer.next() == Some("node_modules"),
            parent => parent == Some("node_modules") && !file_name(folder).starts_with('@'),
        }
    };
    // A package may have further manifests in its subfolders, such as `dist/package.json`.
    let mut folders = script.ancestors().skip(1);
    let package = match folders.clone().find(is_installed) {
        Some(folder) => package_in(process, folder),
        None => folders.find_map(|folder| package_in(process, folder)),
    };
    match package {
        Some(package) => ServerCode::Package(package, script),
        None => ServerCode::Script(script),
    }
}

/// The package that `npx` starts with these arguments, if only one installation has that name and
/// version.
pub(super) fn from_npx(process: &ServerProcess<'_>, arguments: &[String]) -> Option<ServerCode> {
    let mut options = arguments.iter();
    let named = options.find_map(|argument| argument.strip_prefix("--package="));
    let wanted = named.or_else(|| operands(arguments, NPX_OPTIONS_WITH_VALUE).next())?;
    let (name, version) = match wanted.rsplit_once('@') {
        Some((name, version)) if !name.is_empty() => (name, Some(version)),
        Some(_) | None => (wanted, None),
    };
    let exact = version.filter(|it| it.starts_with(char::is_numeric) && it.split('.').count() > 2);
    let installed = |modules: PathBuf| {
        let folder = process.root.real_path(&modules.join(name))?;
        let package = package_in(process, &folder)?;
        (exact.is_none() || exact == package.version.as_deref()).then_some(package)
    };
    let path = process.folders_in("PATH").into_iter();
    let mut on_path = path.filter(|folder| folder.ends_with("node_modules/.bin"));
    let package = on_path.find_map(|folder| installed(folder.join(".."))).or_else(|| {
        let mut cached = npx_installations(process).into_iter().filter_map(installed);
        match (cached.next(), cached.next()) {
            (Some(only), None) => Some(only),
            _ => None,
        }
    })?;
    let manifest = package.base.join("package.json");
    Some(ServerCode::Package(package, manifest))
}

/// The `node_modules` folders in the cache of `npx`.
fn npx_installations(process: &ServerProcess<'_>) -> Vec<PathBuf> {
    let homes = process.folders_in("HOME").into_iter();
    let caches = process.folders_in("npm_config_cache").into_iter();
    let cache = caches.chain(homes.map(|home| home.join(".npm"))).next();
    let Some(cache) = cache.and_then(|cache| process.root.real_path(&cache.join("_npx"))) else {
        return Vec::new();
    };
    let names = process.root.names(&cache).unwrap_or_default().into_iter();
    (names.map(|name| cache.join(name).join("node_modules"))).collect()
}

fn manifest(process: &ServerProcess<'_>, folder: &Path) -> Option<Value> {
    serde_json::from_str(&process.root.text(&folder.join("package.json"))?).ok()
}

fn package_in(process: &ServerProcess<'_>, folder: &Path) -> Option<InstalledPackage> {
    let manifest = manifest(process, folder)?;
    let text = |field: &str| manifest.get(field)?.as_str();
    Some(InstalledPackage {
        ecosystem: Ecosystem::Npm,
        name: text("name").filter(|it| is_package_name(it))?.to_owned(),
        version: (text("version").filter(|it| is_package_version(it))).map(str::to_owned),
        base: folder.to_owned(),
        files: PackageFiles::Below(PathBuf::new()),
    })
}
