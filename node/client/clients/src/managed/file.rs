//! Which files an administrator installs for each client, and where.

use tollbook_hooks::{HookClient, RolloutStage};

use crate::client::System;

/// One of the administrator's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ManagedFile {
    ClaudeSettings,
    ClaudeServers,
    CodexRequirements,
    CodexServers,
    GeminiSettings,
    CopilotPolicy,
    CopilotSettings,
    CursorHooks,
}

/// The machines that a set of files is for.
#[derive(Clone, Copy, Debug)]
pub struct ManagedTarget {
    pub system: System,
    pub stage: RolloutStage,
}

impl System {
    /// The directory to which the paths of managed files are relative.
    pub const fn managed_root(self) -> &'static str {
        match self {
            Self::Linux => "/etc",
            Self::Mac => "/",
            Self::Windows => "C:\\",
        }
    }
}

impl ManagedFile {
    pub fn of(client: HookClient, stage: RolloutStage) -> &'static [Self] {
        match client {
            // That this file exists turns the user's own servers off.
            HookClient::ClaudeCode if stage == RolloutStage::Pilot => &[Self::ClaudeSettings],
            HookClient::ClaudeCode => &[Self::ClaudeSettings, Self::ClaudeServers],
            HookClient::Codex => &[Self::CodexRequirements, Self::CodexServers],
            HookClient::GeminiCli => &[Self::GeminiSettings],
            HookClient::CopilotCli if stage == RolloutStage::Pilot => &[Self::CopilotPolicy],
            HookClient::CopilotCli => &[Self::CopilotPolicy, Self::CopilotSettings],
            HookClient::Cursor => &[Self::CursorHooks],
        }
    }

    /// The path below [`System::managed_root`].
    pub fn path(self, system: System) -> String {
        let name = match self {
            Self::ClaudeSettings => "managed-settings.d/50-tollbook.json",
            Self::ClaudeServers => "managed-mcp.json",
            Self::CodexRequirements => "requirements.toml",
            Self::CodexServers if system == System::Windows => "config.toml",
            Self::CodexServers => "managed_config.toml",
            Self::GeminiSettings => "settings.json",
            Self::CopilotPolicy => "policy.d/50-tollbook.json",
            Self::CopilotSettings => "managed-settings.json",
            Self::CursorHooks => "hooks.json",
        };
        format!("{}/{name}", self.folder(system))
    }

    /// Claude Code reads this file, and then those in the folder of [`Self::ClaudeSettings`].
    pub fn claude_base(system: System) -> String {
        format!("{}/managed-settings.json", Self::ClaudeSettings.folder(system))
    }

    fn folder(self, system: System) -> &'static str {
        let [linux, mac, windows] = match self {
            Self::ClaudeSettings | Self::ClaudeServers => [
                "claude-code",
                "Library/Application Support/ClaudeCode",
                "Program Files/ClaudeCode",
            ],
            Self::CodexRequirements | Self::CodexServers => {
                ["codex", "private/etc/codex", "ProgramData/OpenAI/Codex"]
            }
            Self::GeminiSettings => {
                ["gemini-cli", "Library/Application Support/GeminiCli", "ProgramData/gemini-cli"]
            }
            Self::CopilotPolicy => {
                ["github-copilot", "private/etc/github-copilot", "ProgramData/GitHub/Copilot"]
            }
            Self::CopilotSettings => [
                "github-copilot",
                "Library/Application Support/GitHubCopilot",
                "Program Files/GitHubCopilot",
            ],
            Self::CursorHooks => {
                ["cursor", "Library/Application Support/Cursor", "ProgramData/Cursor"]
            }
        };
        match system {
            System::Linux => linux,
            System::Mac => mac,
            System::Windows => windows,
        }
    }

    pub(super) fn is_toml(self) -> bool {
        matches!(self, Self::CodexRequirements | Self::CodexServers)
    }

    /// The client, if its hooks are in this file.
    pub(super) fn hooks_of(self) -> Option<HookClient> {
        match self {
            Self::ClaudeSettings => Some(HookClient::ClaudeCode),
            Self::CodexRequirements => Some(HookClient::Codex),
            Self::GeminiSettings => Some(HookClient::GeminiCli),
            Self::CopilotPolicy => Some(HookClient::CopilotCli),
            Self::CursorHooks => Some(HookClient::Cursor),
            Self::ClaudeServers | Self::CodexServers | Self::CopilotSettings => None,
        }
    }
}
