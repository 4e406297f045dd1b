//! The supported MCP clients: their names, configuration file locations and capabilities.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use thiserror::Error;

/// An AI client whose files are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Client {
    /// Anthropic's client for the terminal.
    ClaudeCode,
    /// Anthropic's desktop client. Its file can list only stdio servers.
    ClaudeDesktop,
    /// An extension of VS Code.
    Cline,
    /// `OpenAI`'s client for the terminal. The only one that uses TOML.
    Codex,
    /// GitHub's client for the terminal.
    CopilotCli,
    Cursor,
    /// Google's client for the terminal.
    Gemini,
    /// A client of `JetBrains`.
    Junie,
    /// An open-source client for the terminal.
    Opencode,
    VsCode,
    Windsurf,
    Zed,
}

/// The operating system of a client, which determines file locations and how variables are set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum System {
    Linux,
    /// macOS.
    Mac,
    Windows,
}

/// The base directories of a user's client files.
#[derive(Clone, Copy, Debug)]
pub struct Folders<'a> {
    /// The operating system whose path conventions apply.
    pub system: System,
    /// `~`, or `%USERPROFILE%` on Windows.
    pub home: &'a Path,
    /// `%APPDATA%`, on Windows only. It defaults to `AppData/Roaming` in the home directory.
    pub app_data: Option<&'a Path>,
    /// The working directory, whose project may have files of its own.
    pub project: &'a Path,
}

/// The error for a name that is not a supported client.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error(
    "unknown client `{name}`; use one of claude-code, claude-desktop, cline, codex, copilot-cli, \
     cursor, gemini, junie, opencode, vscode, windsurf, zed"
)]
pub struct UnknownClient {
    pub name: String,
}

/// How a client's entry refers to the token to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenReference {
    /// An environment variable, written between this prefix and suffix.
    Variable(&'static str, &'static str),
    /// An environment variable, named in a dedicated field.
    VariableByName,
    /// A prompt, whose answer the client stores.
    Prompt,
    /// No reference: the client starts `tollbook connect`, which reads the token from a file.
    Connect,
}

impl Client {
    /// All clients, ordered by name.
    pub const ALL: [Self; 12] = [
        Self::ClaudeCode,
        Self::ClaudeDesktop,
        Self::Cline,
        Self::Codex,
        Self::CopilotCli,
        Self::Cursor,
        Self::Gemini,
        Self::Junie,
        Self::Opencode,
        Self::VsCode,
        Self::Windsurf,
        Self::Zed,
    ];

    /// The name on the command line, such as `claude-code`.
    pub fn name(self) -> &'static str {
        match self {
            Self::ClaudeCode => "claude-code",
            Self::ClaudeDesktop => "claude-desktop",
            Self::Cline => "cline",
            Self::Codex => "codex",
            Self::CopilotCli => "copilot-cli",
            Self::Cursor => "cursor",
            Self::Gemini => "gemini",
            Self::Junie => "junie",
            Self::Opencode => "opencode",
            Self::VsCode => "vscode",
            Self::Windsurf => "windsurf",
            Self::Zed => "zed",
        }
    }

    /// The product name, such as `Claude Code`.
    pub fn title(self) -> &'static str {
        match self {
            Self::ClaudeCode => "Claude Code",
            Self::ClaudeDesktop => "Claude Desktop",
            Self::Cline => "Cline",
            Self::Codex => "Codex",
            Self::CopilotCli => "Copilot CLI",
            Self::Cursor => "Cursor",
            Self::Gemini => "Gemini CLI",
            Self::Junie => "Junie",
            Self::Opencode => "opencode",
            Self::VsCode => "VS Code",
            Self::Windsurf => "Windsurf",
            Self::Zed => "Zed",
        }
    }

    /// Detects a file's client by its name and folder. `None` if neither identifies one. A copy may
    /// have the client's name as a prefix, as in `codex.config.toml`. Any other `mcp.json` counts
    /// as Cursor's, whose format most other clients adopted.
    pub fn of(file: &Path) -> Option<Self> {
        let file = &std::path::absolute(file).ok()?;
        let name = file.file_name()?.to_str()?;
        let folder = file.parent().and_then(Path::file_name);
        let folder = folder.and_then(|folder| folder.to_str()).unwrap_or_default();
        let known = match (folder, name) {
            (_, ".mcp.json" | ".claude.json") => Self::ClaudeCode,
            (_, "claude_desktop_config.json") => Self::ClaudeDesktop,
            (_, "cline_mcp_settings.json") => Self::Cline,
            (_, "config.toml") => Self::Codex,
            (".copilot", "mcp-config.json") => Self::CopilotCli,
            (".gemini", "settings.json") => Self::Gemini,
            (".junie", "mcp.json") => Self::Junie,
            ("mcp", "mcp.json") if file.ends_with(".junie/mcp/mcp.json") => Self::Junie,
            (_, "opencode.json" | "opencode.jsonc") | ("opencode", "config.json") => Self::Opencode,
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

    /// The usual paths of its files, the project's first. They may not exist.
    pub fn files(self, folders: &Folders<'_>) -> Vec<PathBuf> {
        let Folders { home, project, .. } = *folders;
        let configs = folders.configs();
        let mut files = match self {
            Self::ClaudeCode => vec![project.join(".mcp.json"), home.join(".claude.json")],
            Self::ClaudeDesktop => vec![configs.join("Claude/claude_desktop_config.json")],
            Self::Cline => {
                let name = "settings/cline_mcp_settings.json";
                let extension = "Code/User/globalStorage/saoudrizwan.claude-dev";
                vec![configs.join(extension).join(name), home.join(".cline/data").join(name)]
            }
            Self::Codex => both(folders, ".codex/config.toml"),
            Self::CopilotCli => vec![home.join(".copilot/mcp-config.json")],
            Self::Cursor => both(folders, ".cursor/mcp.json"),
            Self::Gemini => both(folders, ".gemini/settings.json"),
            Self::Junie => both(folders, ".junie/mcp/mcp.json"),
            Self::Opencode => {
                vec![project.join("opencode.json"), home.join(".config/opencode/opencode.json")]
            }
            Self::VsCode => {
                vec![project.join(".vscode/mcp.json"), configs.join("Code/User/mcp.json")]
            }
            Self::Windsurf => vec![home.join(".codeium/windsurf/mcp_config.json")],
            Self::Zed => match folders.system {
                System::Linux | System::Mac => vec![home.join(".config/zed/settings.json")],
                System::Windows => vec![configs.join("Zed/settings.json")],
            },
        };
        files.dedup();
        files
    }

    /// All paths to search for its files: the usual ones, those set by environment variables, and
    /// those of other editions and earlier versions.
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
            Self::Opencode => {
                let global = home.join(".config/opencode");
                files.push(global.join("config.json"));
                files.extend(variable("OPENCODE_CONFIG"));
                let hidden = both(folders, ".opencode");
                let all = [project.to_owned(), global].into_iter().chain(hidden);
                for folder in all.chain(variable("OPENCODE_CONFIG_DIR")) {
                    files.extend(["opencode.json", "opencode.jsonc"].map(|name| folder.join(name)));
                }
            }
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
                for folder in editions.into_iter().chain([home.join(".vscode-server/data")]) {
                    files.extend(
                        ["User/mcp.json", "User/settings.json"].map(|name| folder.join(name)),
                    );
                }
            }
            Self::ClaudeDesktop
            | Self::CopilotCli
            | Self::Cursor
            | Self::Junie
            | Self::Windsurf => {}
        }
        if let Some(moved) = variable("XDG_CONFIG_HOME") {
            let usual = home.join(".config");
            let inside = files.iter().filter_map(|file| file.strip_prefix(&usual).ok());
            files.extend(inside.map(|rest| moved.join(rest)).collect::<Vec<_>>());
        }
        files
    }

    /// Whether it accepts trailing commas. Clients that parse with JavaScript's built-in JSON
    /// parser do not.
    pub(crate) fn accepts_trailing_comma(self) -> bool {
        match self {
            Self::ClaudeCode
            | Self::ClaudeDesktop
            | Self::Cline
            | Self::CopilotCli
            | Self::Gemini => false,
            Self::Codex
            | Self::Cursor
            | Self::Junie
            | Self::Opencode
            | Self::VsCode
            | Self::Windsurf
            | Self::Zed => true,
        }
    }

    /// The field that holds its servers.
    pub(crate) fn servers(self) -> &'static str {
        match self {
            Self::Codex => "mcp_servers",
            Self::Opencode => "mcp",
            Self::VsCode => "servers",
            Self::Zed => "context_servers",
            Self::ClaudeCode
            | Self::ClaudeDesktop
            | Self::Cline
            | Self::CopilotCli
            | Self::Cursor
            | Self::Gemini
            | Self::Junie
            | Self::Windsurf => "mcpServers",
        }
    }

    /// The field that holds an entry's headers.
    pub(crate) fn headers(self) -> &'static str {
        if self == Self::Codex { "http_headers" } else { "headers" }
    }

    /// How its entries refer to the token.
    pub(crate) fn reference(self) -> TokenReference {
        match self {
            Self::ClaudeCode | Self::CopilotCli => TokenReference::Variable("${", "}"),
            Self::Cline | Self::Cursor | Self::Windsurf => TokenReference::Variable("${env:", "}"),
            Self::Gemini => TokenReference::Variable("$", ""),
            Self::Opencode => TokenReference::Variable("{env:", "}"),
            Self::Codex => TokenReference::VariableByName,
            Self::VsCode => TokenReference::Prompt,
            Self::ClaudeDesktop | Self::Junie | Self::Zed => TokenReference::Connect,
        }
    }

    /// Its `type` value for Streamable HTTP, if its entries have that field.
    pub(crate) fn http(self) -> &'static str {
        if self == Self::Cline {
            "streamableHttp"
        } else if self == Self::Opencode {
            "remote"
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
        found.ok_or_else(|| UnknownClient { name: name.to_owned() })
    }
}

impl System {
    /// The system that this binary was built for.
    pub const HERE: Self = if cfg!(windows) {
        Self::Windows
    } else if cfg!(target_os = "macos") {
        Self::Mac
    } else {
        Self::Linux
    };
}

impl Folders<'_> {
    /// The directory in which desktop applications store their settings.
    fn configs(&self) -> PathBuf {
        match (self.system, self.app_data) {
            (System::Linux, _) => self.home.join(".config"),
            (System::Mac, _) => self.home.join("Library/Application Support"),
            (System::Windows, Some(folder)) => folder.to_owned(),
            (System::Windows, None) => self.home.join("AppData/Roaming"),
        }
    }
}

/// The project-level and user-level paths of a file.
fn both(folders: &Folders<'_>, name: &str) -> Vec<PathBuf> {
    vec![folders.project.join(name), folders.home.join(name)]
}
