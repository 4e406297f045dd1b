//! What a command finds when its user starts it in a terminal, and must find under `tollbook dev`
//! too: the project, installed packages and the Git identity. The rest of the home stays hidden.

use std::env;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tollbook_verify::failure::CommandFailure;

use crate::commands::{Failure, note};

/// Settings without secrets: of a company's proxy or mirror, and of the runtime's version.
const PASSED_ON: &str = "HTTPS_PROXY https_proxy NO_PROXY no_proxy NPM_CONFIG_REGISTRY \
    npm_config_registry UV_DEFAULT_INDEX UV_INDEX_URL UV_NATIVE_TLS PYENV_VERSION RBENV_VERSION \
    RUSTUP_TOOLCHAIN";
/// Variables that name code or certificates, each with the place in the home that it replaces.
/// Installations are listed only if they keep no credentials.
const LOCATIONS: [(&str, Option<&str>); 18] = [
    ("SSL_CERT_FILE", None),
    ("SSL_CERT_DIR", None),
    ("NODE_EXTRA_CA_CERTS", None),
    ("REQUESTS_CA_BUNDLE", None),
    ("VIRTUAL_ENV", None),
    ("CONDA_PREFIX", None),
    ("JAVA_HOME", None),
    (USER_PACKAGES, Some(".local")),
    ("PYENV_ROOT", Some(".pyenv")),
    ("RBENV_ROOT", Some(".rbenv")),
    ("NVM_DIR", Some(".nvm")),
    ("VOLTA_HOME", Some(".volta")),
    ("ASDF_DATA_DIR", Some(".asdf")),
    ("MISE_DATA_DIR", Some(".local/share/mise")),
    ("RUSTUP_HOME", Some(".rustup")),
    ("UV_PYTHON_INSTALL_DIR", Some(".local/share/uv/python")),
    ("PLAYWRIGHT_BROWSERS_PATH", Some(".cache/ms-playwright")),
    ("PUPPETEER_CACHE_DIR", Some(".cache/puppeteer")),
];
/// Only `lib` below it has packages. `share` has keyrings.
const USER_PACKAGES: &str = "PYTHONUSERBASE";

/// A variable for the server.
pub(super) struct UserSetting {
    pub(super) name: &'static str,
    pub(super) value: String,
    /// What the server must be able to read because of it.
    pub(super) readable: Option<String>,
}

/// The current directory, unless it contains the user's keys and the user does not allow that.
pub(super) fn current_directory() -> Result<String, Failure> {
    let usage = |text: &str| Failure::from(CommandFailure::usage(text));
    let current = env::current_dir().ok().and_then(|path| text_of(&path));
    let current = current.ok_or_else(|| {
        usage("the current directory is gone, or its name is not UTF-8; pass `--directory DIR`")
    })?;
    if !contains_home(Path::new(&current)) {
        return Ok(current);
    }
    let risk =
        format!("the server would start in `{current}`, and could read the keys in your home");
    if io::stdin().is_terminal() {
        note(&format!("In this directory, {risk}. Go on? [y/N]"));
        let answer = io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
        if ["y", "yes"].contains(&&*answer.trim().to_lowercase()) {
            return Ok(current);
        }
    }
    Err(usage(&format!("{risk}; change to your project's directory, or pass `--directory DIR`")))
}

/// Whether `tollbook dev` itself sets this variable to a path.
pub(super) fn is_location(variable: &str) -> bool {
    LOCATIONS.iter().any(|(name, _)| *name == variable)
}

pub(super) fn contains_home(folder: &Path) -> bool {
    let home = env::home_dir().and_then(|home| home.canonicalize().ok());
    folder == Path::new("/") || home.is_some_and(|home| home.starts_with(folder))
}

fn text_of(path: &Path) -> Option<String> {
    path.canonicalize().ok()?.into_os_string().into_string().ok()
}

/// The user's settings that the server gets.
pub(super) fn settings() -> Vec<UserSetting> {
    let passed_on = PASSED_ON.split(' ').filter_map(|name| {
        // An address with a password is a secret, which only `--env` passes on.
        let value = env::var(name).ok().filter(|it| !it.is_empty() && !it.contains('@'))?;
        Some(UserSetting { name, value, readable: None })
    });
    let locations = LOCATIONS.into_iter().filter_map(|(name, in_home)| location(name, in_home));
    passed_on.chain(locations).chain(git_identity()).collect()
}

fn location(name: &'static str, in_home: Option<&str>) -> Option<UserSetting> {
    let set = env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let path = set.or_else(|| Some(env::home_dir()?.join(in_home?)))?;
    let readable = if name == USER_PACKAGES { path.join("lib") } else { path.clone() };
    let readable = text_of(&readable).filter(|it| !contains_home(Path::new(it)))?;
    Some(UserSetting { name, value: text_of(&path)?, readable: Some(readable) })
}

/// Git's own files can hold tokens, so the server gets only these values from them.
fn git_identity() -> Vec<UserSetting> {
    let mut settings = Vec::new();
    let mut parameters = Vec::new();
    for (key, variables) in [
        ("user.name", ["GIT_AUTHOR_NAME", "GIT_COMMITTER_NAME"]),
        ("user.email", ["GIT_AUTHOR_EMAIL", "GIT_COMMITTER_EMAIL"]),
    ] {
        let Some(value) = git_setting(key) else {
            continue;
        };
        parameters.push(format!("'{key}={}'", value.replace('\'', r"'\''")));
        // Libraries that commit without the `git` program read these.
        settings.extend(variables.map(|name| {
            let value = env::var(name).unwrap_or_else(|_| value.clone());
            UserSetting { name, value, readable: None }
        }));
    }
    if !parameters.is_empty() {
        let value = parameters.join(" ");
        settings.push(UserSetting { name: "GIT_CONFIG_PARAMETERS", value, readable: None });
    }
    settings
}

fn git_setting(key: &str) -> Option<String> {
    let output = Command::new("git").args(["config", "--get", key]).stdin(Stdio::null()).output();
    let value = String::from_utf8(output.ok()?.stdout).ok()?;
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}
