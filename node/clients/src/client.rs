//! The ten supported MCP clients: their names, configuration file locations and capabilities.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use thiserror::Error;

/// An AI client whose files are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Client {
    /// Anthropic's client for the terminal.
    ClaudeCode,
    /// Anthropic's client for the desktop. It starts programs and calls no server itself.
    ClaudeDesktop,
    /// An extension of VS Code.
    Cline,
    /// The client of `OpenAI` for the terminal. The only one that keeps TOML.
    Codex,
    /// An editor.
    Cursor,
    /// Google's client for the terminal.
    Gemini,
    /// A client of `JetBrains`.
    Junie,
    /// An editor.
    VsCode,
    /// An editor.
    Windsurf,
    /// An editor.
    Zed,
}

/// The system that a client runs on: it decides where files are and how variables are set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum System {
    /// Any Linux.
    Linux,
    /// macOS.
    Mac,
    /// Windows.
    Windows,
}

/// Where a person's files may be.
#[derive(Clone, Copy, Debug)]
pub struct Folders<'a> {
    /// The system, whose habits the paths follow.
    pub system: System,
    /// `~`, or `%USERPROFILE%` on Windows.
    pub home: &'a Path,
    /// `%APPDATA%`; only Windows has it, and without it `AppData/Roaming` in the home is taken.
    pub app_data: Option<&'a Path>,
    /// The working directory, whose project may have files of its own.
    pub project: &'a Path,
}

/// This text names no client that is known.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error(
    "unknown client `{name}`; use one of claude-code, claude-desktop, cline, codex, cursor, \
     gemini, junie, vscode, windsurf, zed"
)]
pub struct UnknownClient {
    /// What was given.
    pub name: String,
}

/// How an entry says which token to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenReference {
    /// By the name of a variable, between these two.
    Variable(&'static str, &'static str),
    /// By the name of a variable in a member of its own.
    VariableByName,
    /// By a prompt, whose answer the client keeps.
    Prompt,
    /// Not at all: the client starts `tollbook connect`, which reads the token from a file.
    Connect,
}

impl Client {
    /// All of them, in the order of their names.
    pub const ALL: [Self; 10] = [
        Self::ClaudeCode,
        Self::ClaudeDesktop,
        Self::Cline,
        Self::Codex,
        Self::Cursor,
        Self::Gemini,
        Self::Junie,
        Self::VsCode,
        Self::Windsurf,
        Self::Zed,
    ];

    /// As commands take it: `claude-code`.
    pub fn name(self) -> &'static str {
        match self {
            Self::ClaudeCode => "claude-code",
            Self::ClaudeDesktop => "claude-desktop",
            Self::Cline => "cline",
            Self::Codex => "codex",
            Self::Cursor => "cursor",
            Self::Gemini => "gemini",
            Self::Junie => "junie",
            Self::VsCode => "vscode",
            Self::Windsurf => "windsurf",
            Self::Zed => "zed",
        }
    }

    /// As its makers write it: `Claude Code`.
    pub fn title(self) -> &'static str {
        match self {
            Self::ClaudeCode => "Claude Code",
            Self::ClaudeDesktop => "Claude Desktop",
            Self::Cline => "Cline",
            Self::Codex => "Codex",
            Self::Cursor => "Cursor",
            Self::Gemini => "Gemini CLI",
            Self::Junie => "Junie",
            Self::VsCode => "VS Code",
            Self::Windsurf => "Windsurf",
            Self::Zed => "Zed",
        }
    }

    /// Whose file this is, by its name and the folder that it is in. None
    /// where neither says so, and a person must. A file may also be called by the client, a dot,
    /// and the name that it has there, as `codex.config.toml`: so people keep copies. Any other
    /// `mcp.json` counts as Cursor's, whose form most others took over.
    pub fn of(file: &Path) -> Option<Self> {
        let file = &std::path::absolute(file).ok()?;
        let name = file.file_name()?.to_str()?;
        let folder = file.parent().and_then(Path::file_name);
        let folder = folder
            .and_then(|folder| folder.to_str())
            .unwrap_or_default();
        let known = match (folder, name) {
            (_, ".mcp.json" | ".claude.json") => Self::ClaudeCode,
            (_, "claude_desktop_config.json") => Self::ClaudeDesktop,
            (_, "cline_mcp_settings.json") => Self::Cline,
            (_, "config.toml") => Self::Codex,
            (".gemini", "settings.json") => Self::Gemini,
            (".junie", "mcp.json") => Self::Junie,
            ("mcp", "mcp.json") if file.ends_with(".junie/mcp/mcp.json") => Self::Junie,
            (".vscode" | "User", "mcp.json" | "settings.json") => Self::VsCode,
            (_, "mcp_config.json") => Self::Windsurf,
            ("zed" | "Zed" | ".zed", "settings.json") => Self::Zed,
            _ => {
                let called = Self::ALL.into_iter().find(|client| {
                    let rest = name.strip_prefix(client.name());
                    rest.is_some_and(|rest| rest.starts_with(['.', '-']))
                });
                return called.or_else(|| name.ends_with("mcp.json").then_some(Self::Cursor));
            }
        };
        Some(known)
    }

    /// Where its files may be, the project's own first. Nobody has looked whether they exist.
    pub fn files(self, folders: &Folders<'_>) -> Vec<PathBuf> {
        let Folders { home, project, .. } = *folders;
        let configs = folders.configs();
        let mut files = match self {
            Self::ClaudeCode => vec![project.join(".mcp.json"), home.join(".claude.json")],
            Self::ClaudeDesktop => vec![configs.join("Claude/claude_desktop_config.json")],
            Self::Cline => {
                let name = "settings/cline_mcp_settings.json";
                let extension = "Code/User/globalStorage/saoudrizwan.claude-dev";
                vec![
                    configs.join(extension).join(name),
                    home.join(".cline/data").join(name),
                ]
            }
            Self::Codex => both(folders, ".codex/config.toml"),
            Self::Cursor => both(folders, ".cursor/mcp.json"),
            Self::Gemini => both(folders, ".gemini/settings.json"),
            Self::Junie => both(folders, ".junie/mcp/mcp.json"),
            Self::VsCode => vec![
                project.join(".vscode/mcp.json"),
                configs.join("Code/User/mcp.json"),
            ],
            Self::Windsurf => vec![home.join(".codeium/windsurf/mcp_config.json")],
            Self::Zed => match folders.system {
                System::Linux | System::Mac => vec![home.join(".config/zed/settings.json")],
                System::Windows => vec![configs.join("Zed/settings.json")],
            },
        };
        files.dedup();
        files
    }

    /// Every place where a search looks for its files: the usual ones, those that variables of the
    /// environment name, and those of other editions and earlier versions.
    pub fn searched_files(
        self,
        folders: &Folders<'_>,
        variable: &dyn Fn(&str) -> Option<PathBuf>,
    ) -> Vec<PathBuf> {
        let Folders { home, project, .. } = *folders;
        let below = |name, file: &str| variable(name).map(|folder| folder.join(file));
        let mut files = self.files(folders);
        match self {
            Self::ClaudeCode => files.extend(below("CLAUDE_CONFIG_DIR", ".claude.json")),
            Self::Codex => files.extend(below("CODEX_HOME", "config.toml")),
            Self::Gemini => files.extend(below("GEMINI_CLI_HOME", ".gemini/settings.json")),
            Self::Zed => files.insert(0, project.join(".zed/settings.json")),
            Self::Cline => {
                let name =
                    "User/globalStorage/saoudrizwan.claude-dev/settings/cline_mcp_settings.json";
                let editors = ["Code - Insiders", "VSCodium", "Cursor", "Windsurf"];
                files.extend(editors.map(|editor| folders.configs().join(editor).join(name)));
                files.push(home.join(".vscode-server/data").join(name));
            }
            Self::VsCode => {
                files.push(project.join(".vscode/settings.json"));
                let editions = ["Code", "Code - Insiders", "VSCodium"];
                let editions = editions.map(|edition| folders.configs().join(edition));
                for folder in editions
                    .into_iter()
                    .chain([home.join(".vscode-server/data")])
                {
                    files.extend(
                        ["User/mcp.json", "User/settings.json"].map(|name| folder.join(name)),
                    );
                }
            }
            Self::ClaudeDesktop | Self::Cursor | Self::Junie | Self::Windsurf => {}
        }
        if let Some(moved) = variable("XDG_CONFIG_HOME") {
            let usual = home.join(".config");
            let inside = files
                .iter()
                .filter_map(|file| file.strip_prefix(&usual).ok());
            files.extend(inside.map(|rest| moved.join(rest)).collect::<Vec<_>>());
        }
        files
    }

    /// Whether it reads a file with a comma after a last member. Those that do not hand the text
    /// to JavaScript's own reader.
    pub(crate) fn takes_comma_at_end(self) -> bool {
        match self {
            Self::ClaudeCode | Self::ClaudeDesktop | Self::Cline | Self::Gemini => false,
            Self::Codex
            | Self::Cursor
            | Self::Junie
            | Self::VsCode
            | Self::Windsurf
            | Self::Zed => true,
        }
    }

    /// The member that holds its servers.
    pub(crate) fn servers(self) -> &'static str {
        match self {
            Self::Codex => "mcp_servers",
            Self::VsCode => "servers",
            Self::Zed => "context_servers",
            Self::ClaudeCode
            | Self::ClaudeDesktop
            | Self::Cline
            | Self::Cursor
            | Self::Gemini
            | Self::Junie
            | Self::Windsurf => "mcpServers",
        }
    }

    /// The member that holds an entry's headers.
    pub(crate) fn headers(self) -> &'static str {
        if self == Self::Codex {
            "http_headers"
        } else {
            "headers"
        }
    }

    /// How it says which token to send.
    pub(crate) fn reference(self) -> TokenReference {
        match self {
            Self::ClaudeCode => TokenReference::Variable("${", "}"),
            Self::Cline | Self::Cursor | Self::Windsurf => TokenReference::Variable("${env:", "}"),
            Self::Gemini => TokenReference::Variable("$", ""),
            Self::Codex => TokenReference::VariableByName,
            Self::VsCode => TokenReference::Prompt,
            Self::ClaudeDesktop | Self::Junie | Self::Zed => TokenReference::Connect,
        }
    }

    /// What it calls a server behind HTTP whose answers come in the reply, where it names types.
    pub(crate) fn http(self) -> &'static str {
        if self == Self::Cline {
            "streamableHttp"
        } else {
            "http"
        }
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.title())
    }
}

impl FromStr for Client {
    type Err = UnknownClient;

    fn from_str(name: &str) -> Result<Self, UnknownClient> {
        let found = Self::ALL.into_iter().find(|client| client.name() == name);
        found.ok_or_else(|| UnknownClient {
            name: name.to_owned(),
        })
    }
}

impl System {
    /// The one that this program was built for.
    pub const HERE: Self = if cfg!(windows) {
        Self::Windows
    } else if cfg!(target_os = "macos") {
        Self::Mac
    } else {
        Self::Linux
    };
}

impl Folders<'_> {
    /// Where programs of the desktop keep their settings.
    fn configs(&self) -> PathBuf {
        match (self.system, self.app_data) {
            (System::Linux, _) => self.home.join(".config"),
            (System::Mac, _) => self.home.join("Library/Application Support"),
            (System::Windows, Some(folder)) => folder.to_owned(),
            (System::Windows, None) => self.home.join("AppData/Roaming"),
        }
    }
}

/// A file that a project may have, and a person for all projects.
fn both(folders: &Folders<'_>, name: &str) -> Vec<PathBuf> {
    vec![folders.project.join(name), folders.home.join(name)]
}
