//! Finds plaintext secrets in an entry's arguments, environment variables and settings.

use zeroize::Zeroizing;

use crate::address::EntryUrl;
use crate::client::Client;
use crate::entry::PlaintextSecret;
use crate::error::SyntaxFault;
use crate::json;
use crate::secret::Secret;
use crate::sensitive::{detected, is_key_file, is_secret, is_secret_name, plaintext_part};
use crate::tree::{TreeMember, TreeNode, TreeValue};

/// Fields of any entry that may hold secrets, besides the headers and the URL.
const SETTINGS: [&str; 5] = ["env", "environment", "settings", "auth", "oauth"];

/// The maximum depth of texts inside texts, such as JSON in an argument of a shell command.
const NESTING_MAX: u8 = 3;

/// A search through one entry.
pub(crate) struct EntrySearch<'t> {
    client: Client,
    /// The gateway's hosts. Its URLs contain an ID, which is not a secret.
    gateways: &'t [&'t str],
    /// The plaintext secrets found. An import moves none of them.
    pub(crate) found: Vec<PlaintextSecret>,
    /// Whether a URL points to the gateway.
    pub(crate) meets_gateway: bool,
    nesting: u8,
}

impl<'t> EntrySearch<'t> {
    pub(crate) fn new(client: Client, gateways: &'t [&'t str]) -> Self {
        Self { client, gateways, found: Vec::new(), meets_gateway: false, nesting: 0 }
    }

    /// Searches the entry of a stdio server.
    pub(crate) fn executable(&mut self, entry: &TreeNode<'_>) -> Result<(), SyntaxFault> {
        // Older Zed versions have the command, arguments and variables in one field.
        let command = entry.member("command").map(|member| &member.node);
        let command = command.filter(|node| matches!(node.value, TreeValue::Object(_)));
        if let Some(command) = command {
            self.settings(command)?;
        }
        self.settings(entry)?;
        if let Some(arguments) = command.unwrap_or(entry).member("args") {
            let arguments = arguments.list()?.iter().map(|one| one.scalar().unwrap_or_default());
            self.arguments(&|index| format!("args.{index}"), arguments);
        }
        if let Some(TreeMember { node, .. }) = entry.member("command") {
            self.text("command", node.scalar().unwrap_or_default());
            let words = node.elements().iter().filter_map(TreeNode::scalar);
            self.arguments(&|index| format!("command.{index}"), words);
        }
        Ok(())
    }

    /// Searches the variables and settings of any entry.
    pub(crate) fn settings(&mut self, entry: &TreeNode<'_>) -> Result<(), SyntaxFault> {
        for name in SETTINGS {
            let Some(member) = entry.member(name) else {
                continue;
            };
            // Only `env` must be an object; some clients accept a string or a boolean for the
            // others.
            if name == "env" {
                member.object()?;
            }
            for inside in member.node.members() {
                self.member(name, inside);
            }
        }
        Ok(())
    }

    /// Searches a field recursively. `above` is the path of its parent.
    pub(crate) fn member(&mut self, above: &str, member: &TreeMember<'_>) {
        let at = match above {
            "" => (*member.name).to_owned(),
            _ => format!("{above}.{}", &*member.name),
        };
        for inside in member.node.members() {
            self.member(&at, inside);
        }
        for (index, element) in member.node.elements().iter().enumerate() {
            let at = format!("{at}.{index}");
            element.members().iter().for_each(|one| self.member(&at, one));
            self.text(&at, element.scalar().unwrap_or_default());
        }
        let Some(value) = member.node.scalar() else {
            return;
        };
        if !is_secret(&member.name, value) {
            self.text(&at, value);
        } else if !matches!(value, "true" | "false") && !is_key_file(value) {
            self.value(&at, value);
        }
    }

    /// Searches a URL, if the text has one.
    pub(crate) fn address(&mut self, at: &str, text: &str) {
        let Some(address) = EntryUrl::find(text) else {
            return;
        };
        if address.is_one_of(self.gateways) {
            self.meets_gateway = true;
            return;
        }
        for secret in address.secrets {
            self.value(at, secret.value);
        }
    }

    /// Searches inside a text that is not itself a secret: JSON, a command line or a connection
    /// string.
    fn text(&mut self, at: &str, text: &str) {
        let before = self.found.len();
        if self.nesting < NESTING_MAX {
            self.nesting += 1;
            if let Some(Ok(parsed)) = text.trim_start().starts_with('{').then(|| json::parse(text))
            {
                // The names inside are part of a value, so they are not printed.
                parsed.root.members().iter().for_each(|one| self.member(at, one));
                for found in self.found.iter_mut().skip(before) {
                    at.clone_into(&mut found.at);
                }
            } else if text.contains([' ', ';']) {
                let words = text.split([' ', ';']).map(|word| word.trim_matches(['"', '\'']));
                self.arguments(&|_| at.to_owned(), words.filter(|word| !word.is_empty()));
            }
            self.nesting -= 1;
        }
        if self.found.len() == before {
            self.address(at, text);
        }
    }

    /// Searches every string below `node` for secrets that are recognizable by their format or
    /// their field's name, so that no field is missed. `name` is the last part of `at`.
    pub(crate) fn sweep(&mut self, at: &str, name: &str, node: &TreeNode<'_>) {
        let below = |step: &str| {
            if at.is_empty() { step.to_owned() } else { format!("{at}.{step}") }
        };
        for member in node.members() {
            self.sweep(&below(&member.name), &member.name, &member.node);
        }
        for (index, element) in node.elements().iter().enumerate() {
            self.sweep(&below(&index.to_string()), name, element);
        }
        if let TreeValue::Text(text) = &node.value {
            let alone = detected(text);
            let named = Zeroizing::new(format!("{name} = \"{}\"", &**text));
            let secrets = if alone.is_empty() { detected(&named) } else { alone };
            for secret in secrets {
                self.value(at, secret);
            }
        }
    }

    fn arguments<'a>(
        &mut self,
        place: &dyn Fn(usize) -> String,
        arguments: impl Iterator<Item = &'a str>,
    ) {
        let mut before = "";
        for (index, argument) in arguments.enumerate() {
            let at = place(index);
            let (name, value) = named(before, argument);
            let is_name = !name.contains([' ', '{', '?', '/', ';']);
            if is_name && is_secret_name(name) && !argument.contains("://") {
                if !is_key_file(value) {
                    self.value(&at, value);
                }
            } else if is_name && value.starts_with('{') {
                self.text(&at, value);
            } else {
                self.text(&at, argument);
            }
            before = argument;
        }
    }

    fn value(&mut self, at: &str, value: &str) {
        if let Some(open) = plaintext_part(self.client, value) {
            self.found.push(PlaintextSecret {
                at: at.to_owned(),
                value: Secret::new(open),
                moves: false,
            });
        }
    }
}

/// The name and value that an argument sets: `--api-key=1`, `--api-key 1`, `KEY=1`, `-H "X-Key:
/// 1"`.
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
