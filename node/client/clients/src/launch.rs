//! Understands the command line of a stdio server: shells, package runners and containers.

use crate::tree::TreeNode;

const SHELLS: [&str; 9] = ["sh", "bash", "zsh", "dash", "ksh", "fish", "cmd", "powershell", "pwsh"];
const DOWNLOADS: [&str; 6] =
    ["curl", "wget", "iwr", "irm", "invoke-webrequest", "invoke-restmethod"];
/// Commands that connect a stdio client to a URL.
const BRIDGES: [&str; 4] = ["mcp-remote", "mcp-proxy", "supergateway", "tollbook"];
/// Options of `uvx` and `pipx run` that take a value, and those of `docker run` that take none.
const PYTHON_VALUES: &str = "--python -p --with --with-requirements --index --index-url -i \
    --default-index \
                             --extra-index-url --directory --env-file --pip-args --constraints -c";
const NODE_VALUES: &str = "--registry --cache --prefix --userconfig --node-options";
/// Options of `mcp-proxy` that take one value.
const PROXY_VALUES: &str = "--transport --client-id --client-secret --token-url --log-level \
                            --port --host --sse-port --sse-host --allow-origin --cwd";
const DOCKER_SWITCHES: &str =
    "--rm --interactive --tty --init --privileged --read-only --detach --quiet";

/// A package or image that is downloaded when the server starts.
#[derive(Debug)]
pub(crate) struct LaunchedPackage<'t> {
    /// None if it is a URL, which may hold a secret.
    pub(crate) name: Option<&'t str>,
    pub(crate) is_pinned: bool,
}

/// A command line, with the words of a shell's script among its own.
#[derive(Debug, Default)]
pub(crate) struct Launch<'t> {
    words: Vec<&'t str>,
    pub(crate) uses_shell: bool,
    pub(crate) runs_download: bool,
}

/// The name of an executable without its folder and extension, in lower case.
fn executable(word: &str) -> String {
    let name = word.rsplit(['/', '\\']).next().unwrap_or(word).to_ascii_lowercase();
    let stem = [".exe", ".cmd", ".bat"].iter().find_map(|ending| name.strip_suffix(ending));
    stem.unwrap_or(&name).to_owned()
}

fn is_among(word: &str, list: &str) -> bool {
    list.split(' ').any(|one| one == word)
}

impl<'t> Launch<'t> {
    pub(crate) fn of(entry: &'t TreeNode<'_>) -> Self {
        let member = |node: &'t TreeNode<'_>, name| node.member(name).map(|member| &member.node);
        let Some(command) = member(entry, "command") else {
            return Self::default();
        };
        // Older Zed versions have the command and its arguments in one field.
        let path = command.scalar().or_else(|| member(command, "path")?.scalar());
        let arguments = [Some(command), member(command, "args"), member(entry, "args")];
        let arguments = arguments.into_iter().flatten().flat_map(TreeNode::elements);
        let texts = Vec::from_iter(path.into_iter().chain(arguments.filter_map(TreeNode::scalar)));
        let words = texts.iter().flat_map(|text| {
            text.split([' ', '\t', '\n', ';', '|', '&', '(', ')', '"', '\'', '`'])
        });
        let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
        let has_operator = texts
            .iter()
            .any(|text| text.contains(['|', '&', ';', '`', '>']) || text.contains("$("));
        // `cmd /c npx …` is how Windows starts any npm package, and a shell inside a container is
        // not on this machine.
        let outside =
            words.iter().take_while(|word| !matches!(&*executable(word), "docker" | "podman"));
        let uses_shell =
            outside.zip(words.iter().skip(1)).any(|(word, next)| match &*executable(word) {
                "cmd" => has_operator,
                name => {
                    SHELLS.contains(&name)
                        && next.starts_with('-')
                        && (name.starts_with('p') || words.iter().any(|it| is_command_flag(it)))
                }
            });
        let downloads = words.iter().any(|word| DOWNLOADS.contains(&&*executable(word)));
        Self { runs_download: uses_shell && downloads, uses_shell, words }
    }

    /// Whether it is `tollbook connect`.
    pub(crate) fn is_tollbook(&self) -> bool {
        let mut pairs = self.words.iter().zip(self.words.iter().skip(1));
        pairs.any(|(word, next)| executable(word) == "tollbook" && *next == "connect")
    }

    /// The URL that a bridge connects to.
    pub(crate) fn remote(&self) -> Option<&'t str> {
        let is_bridge = |word: &str| {
            BRIDGES.contains(&executable(word).split(['@', '=']).next().unwrap_or_default())
        };
        let mut after = self.words.iter().skip_while(|word| !is_bridge(word));
        // With this option, a bridge serves a local stdio server.
        let serves = self.words.iter().any(|word| word.starts_with("--stdio"));
        let url = if after.clone().next().is_some_and(|it| it.contains("mcp-proxy")) {
            proxy_target(after.copied())
        } else {
            after.find(|word| word.contains("://")).copied()
        };
        url.filter(|url| url.contains("://") && !serves)
    }

    /// Whether it starts a command that is not a bridge to a URL.
    pub(crate) fn is_local_server(&self) -> bool {
        !self.words.is_empty() && !self.is_tollbook() && self.remote().is_none()
    }

    /// The packages and images that its package runners and container engines download.
    pub(crate) fn packages(&self) -> Vec<LaunchedPackage<'t>> {
        let mut words = self.words.iter().copied().peekable();
        let mut found = Vec::new();
        while let Some(word) = words.next() {
            let mut then = |verbs: &str| words.next_if(|next| is_among(next, verbs)).is_some();
            let package = match &*executable(word) {
                "npx" | "bunx" | "pnpx" => {
                    operand(&mut words, "-p --package", NODE_VALUES).and_then(npm)
                }
                "npm" | "pnpm" | "yarn" | "bun" if then("dlx exec x") => {
                    operand(&mut words, "-p --package", NODE_VALUES).and_then(npm)
                }
                "uvx" => operand(&mut words, "--from", PYTHON_VALUES).and_then(python),
                "pipx" if then("run") => {
                    operand(&mut words, "--spec", PYTHON_VALUES).and_then(python)
                }
                "uv" if then("tool") && then("run") => {
                    operand(&mut words, "--from", PYTHON_VALUES).and_then(python)
                }
                "docker" | "podman" if then("run") => image(&mut words),
                _ => None,
            };
            found.extend(package);
        }
        found
    }
}

/// The first operand of `mcp-proxy`: the URL that it connects to, or the command that it starts.
fn proxy_target<'t>(words: impl Iterator<Item = &'t str>) -> Option<&'t str> {
    let mut words = words.skip_while(|word| executable(word).starts_with("mcp-proxy")).peekable();
    loop {
        let word = words.next()?;
        if is_among(word, "-H --headers --verify-ssl") {
            // These take any number of words.
            let is_value = |it: &&str| !it.starts_with('-') && !it.contains("://");
            while words.next_if(is_value).is_some() {}
        } else if is_among(word, PROXY_VALUES) {
            words.next();
        } else if word.starts_with("--named-server") {
            return None;
        } else if !word.starts_with('-') {
            return Some(word);
        }
    }
}

/// `-c`, alone or as in `-lc`.
fn is_command_flag(word: &str) -> bool {
    let letters = word.strip_prefix('-').unwrap_or_default();
    letters.len() <= 4 && letters.contains('c') && letters.bytes().all(|it| it.is_ascii_lowercase())
}

/// The value of one of the `naming` options, or else the first word that is no option.
fn operand<'t>(
    words: &mut impl Iterator<Item = &'t str>,
    naming: &str,
    with_values: &str,
) -> Option<&'t str> {
    loop {
        let word = words.next()?;
        match word.split_once('=') {
            _ if !word.starts_with('-') => return Some(word),
            Some((option, value)) if is_among(option, naming) => return Some(value),
            None if is_among(word, naming) => return words.next(),
            None if is_among(word, with_values) => _ = words.next(),
            Some(_) | None => {}
        }
    }
}

fn is_local(spec: &str) -> bool {
    spec.starts_with(['.', '/', '~', '$'])
        || spec.starts_with("file:")
        || spec.get(1..2) == Some(":")
}

/// A repository or an archive is pinned by a full commit ID.
fn remote_source<'t>(spec: &str) -> Option<LaunchedPackage<'t>> {
    let reference = spec.rsplit(['#', '@']).next().unwrap_or_default();
    let is_pinned = reference.len() >= 40 && reference.bytes().all(|it| it.is_ascii_hexdigit());
    spec.contains(':').then_some(LaunchedPackage { name: None, is_pinned })
}

fn is_exact(version: &str, parts: usize) -> bool {
    let numbers = version.trim_start_matches('v').split(['-', '+']).next().unwrap_or_default();
    let is_number = |part: &str| part.starts_with(|c: char| c.is_ascii_digit());
    numbers.split('.').take(parts).filter(|part| is_number(part)).count() == parts
        && !version.contains('*')
}

fn npm(spec: &str) -> Option<LaunchedPackage<'_>> {
    let (name, version) =
        spec.rsplit_once('@').filter(|(name, _)| !name.is_empty()).unwrap_or((spec, ""));
    let plain = LaunchedPackage { name: Some(name), is_pinned: is_exact(version, 3) };
    (!is_local(spec)).then(|| remote_source(spec).unwrap_or(plain))
}

fn python(spec: &str) -> Option<LaunchedPackage<'_>> {
    let name = spec.split(['=', '@', '[', '<', '>', '~', '!']).next();
    let version = spec.split_once("==").or_else(|| spec.split_once('@'));
    let plain = LaunchedPackage { name, is_pinned: version.is_some_and(|(_, it)| is_exact(it, 1)) };
    (!is_local(spec)).then(|| remote_source(spec).unwrap_or(plain))
}

fn image<'t>(words: &mut impl Iterator<Item = &'t str>) -> Option<LaunchedPackage<'t>> {
    let image = loop {
        let word = words.next()?;
        let is_letters =
            word.strip_prefix('-').is_some_and(|it| it.bytes().all(|it| b"itdqP".contains(&it)));
        if !word.starts_with('-') {
            break word;
        } else if !word.contains('=') && !is_letters && !is_among(word, DOCKER_SWITCHES) {
            words.next();
        }
    };
    let tagged = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let (name, tag) = tagged.unwrap_or((image, ""));
    let is_pinned = image.contains("@sha256:") || is_exact(tag, 2);
    (!image.contains(['$', '='])).then_some(LaunchedPackage { name: Some(name), is_pinned })
}
