//! Finds what lies open in the arguments, variables and settings of an entry.

use crate::address::EntryUrl;
use crate::client::Client;
use crate::entry::OpenSecret;
use crate::error::SyntaxFault;
use crate::hidden::{is_secret, is_secret_name, open_part};
use crate::secret::Secret;
use crate::tree::{TreeMember, TreeNode, TreeValue};

/// Members that may hold secrets besides headers and address, whatever else the entry has.
const SETTINGS: [&str; 4] = ["env", "settings", "auth", "oauth"];

/// A search through one entry.
pub(crate) struct EntrySearch<'t> {
    client: Client,
    /// The hosts of the gate. An address there has the id of a grant, which is no secret.
    gates: &'t [&'t str],
    /// What lies open. None of it moves.
    pub(crate) found: Vec<OpenSecret>,
    /// Whether an address leads to the gate.
    pub(crate) meets_gate: bool,
}

impl<'t> EntrySearch<'t> {
    pub(crate) fn new(client: Client, gates: &'t [&'t str]) -> Self {
        Self {
            client,
            gates,
            found: Vec::new(),
            meets_gate: false,
        }
    }

    /// Searches an entry that starts a program.
    pub(crate) fn program(&mut self, entry: &TreeNode<'_>) -> Result<(), SyntaxFault> {
        // Zed once had program, arguments and variables in one member.
        let command = entry.member("command").map(|member| &member.node);
        let command = command.filter(|node| matches!(node.value, TreeValue::Object(_)));
        if let Some(command) = command {
            self.settings(command)?;
        }
        self.settings(entry)?;
        if let Some(arguments) = command.unwrap_or(entry).member("args") {
            self.arguments(arguments.list()?);
        }
        Ok(())
    }

    /// Searches the variables and settings of any entry.
    pub(crate) fn settings(&mut self, entry: &TreeNode<'_>) -> Result<(), SyntaxFault> {
        for name in SETTINGS {
            let Some(member) = entry.member(name) else {
                continue;
            };
            // Of the others some clients take a text or a switch.
            if name == "env" {
                member.object()?;
            }
            for inside in member.node.members() {
                self.member(name, inside);
            }
        }
        Ok(())
    }

    /// Searches a member, and those inside it. `above`: the names that lead to it.
    pub(crate) fn member(&mut self, above: &str, member: &TreeMember<'_>) {
        let at = match above {
            "" => (*member.name).to_owned(),
            _ => format!("{above}.{}", &*member.name),
        };
        for inside in member.node.members() {
            self.member(&at, inside);
        }
        let Some(value) = member.node.scalar() else {
            return;
        };
        if !is_secret(&member.name, value) {
            self.address(&at, value);
        } else if !matches!(value, "true" | "false") {
            self.value(&at, value);
        }
    }

    /// Searches an address, if the text has one.
    pub(crate) fn address(&mut self, at: &str, text: &str) {
        let Some(address) = EntryUrl::find(text) else {
            return;
        };
        if address.is_one_of(self.gates) {
            self.meets_gate = true;
            return;
        }
        for secret in address.secrets {
            self.value(at, secret.value);
        }
    }

    fn arguments(&mut self, arguments: &[TreeNode<'_>]) {
        let mut before = "";
        for (index, argument) in arguments.iter().enumerate() {
            let argument = argument.scalar().unwrap_or_default();
            let at = format!("args.{index}");
            let (name, value) = named(before, argument);
            if argument.contains("://") {
                self.address(&at, argument);
            } else if is_secret_name(name) {
                self.value(&at, value);
            }
            before = argument;
        }
    }

    fn value(&mut self, at: &str, value: &str) {
        if let Some(open) = open_part(self.client, value) {
            self.found.push(OpenSecret {
                at: at.to_owned(),
                value: Secret::new(open),
                moves: false,
            });
        }
    }
}

/// What an argument sets, and to what: `--api-key=1`, `--api-key 1`, `KEY=1`, `-H "X-Key: 1"`.
fn named<'t>(before: &'t str, argument: &'t str) -> (&'t str, &'t str) {
    let is_header = |name: &str| matches!(name, "--header" | "-H");
    let is_value = before.starts_with("--") && !before.contains('=') && !argument.starts_with("--");
    let (name, value) = if is_header(before) || (is_value && is_secret_name(before)) {
        (before, argument)
    } else {
        argument.split_once('=').unwrap_or_default()
    };
    if is_header(name) {
        return value.split_once(':').unwrap_or_default();
    }
    (name, value)
}
