//! Groups the commands in `tollbook --help` and `tollbook audit --help` by task.
//!
//! Only these two help texts change. The CLI reference, the man pages and shell completions are
//! made from the ungrouped definition, so they also have the commands that are left out here.

use clap::Command;

/// How the help of one command lists its subcommands.
struct Overview {
    /// Each heading, with the names of its commands.
    groups: &'static [(&'static str, &'static str)],
    /// The commands that are left out, because another one does their job.
    #[cfg(test)]
    covered: &'static str,
}

const TOP_LEVEL: Overview = Overview {
    groups: &[
        ("Try Tollbook", "demo dev"),
        ("Run a node", "init join serve config status doctor"),
        ("Administer a gateway", "console login logout export plan apply"),
        (
            "Control access to tools",
            "server credential policy guardrail check set grant issuer approval lock",
        ),
        ("Connect clients", "client connect hook"),
        ("Manage users", "user team role sso scim two-person"),
        ("Audit calls and changes", "audit access destination"),
        (
            "Maintain a cluster",
            "cluster backup archive recover seal signing-key log-key admin-token",
        ),
        ("Utilities", "load completion man"),
    ],
    // By `--version`.
    #[cfg(test)]
    covered: "version",
};

const AUDIT: Overview = Overview {
    groups: &[
        ("Find calls and changes", "calls show changes access"),
        ("Read raw records", "tail search"),
        ("Give evidence to an auditor", "export disclose"),
        ("Check evidence", "verify recheck compare check-receipt"),
        ("Use a witness", "witness attach"),
        ("Retain and delete data", "capture retention hold prune erase"),
    ],
    // `export` writes the report, and `tollbook-verify` has all five under the same names.
    #[cfg(test)]
    covered: "report prove consistency check-proof check-disclosure",
};

/// Returns the command line with its two long lists of commands grouped.
pub(super) fn grouped(root: Command) -> Command {
    TOP_LEVEL.apply(root.mut_subcommand("audit", |audit| AUDIT.apply(audit)))
}

impl Overview {
    fn apply(&self, command: Command) -> Command {
        let list = self.list(&command);
        command.help_template(format!(
            "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n\
             Commands:\n{list}\nOptions:\n{{options}}"
        ))
    }

    /// Every line is indented, so that a script that reads the `Commands:` section gets all groups.
    fn list(&self, parent: &Command) -> String {
        let names = || self.groups.iter().flat_map(|(_, names)| names.split(' '));
        let width = names().map(str::len).max().unwrap_or(0);
        let mut lines = Vec::new();
        for (heading, names) in self.groups {
            lines.push(format!("\n  {}\n", heading.to_uppercase()));
            for command in names.split(' ').filter_map(|name| parent.find_subcommand(name)) {
                let about = command.get_about().cloned().unwrap_or_default();
                lines.push(format!("  {:width$}  {about}\n", command.get_name()));
            }
        }
        lines.concat()
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::commands::Cli;

    const OVERVIEWS: [(&str, Overview); 2] = [("", TOP_LEVEL), ("audit", AUDIT)];

    fn help(command: &str) -> String {
        let line = format!("tollbook {command} --help");
        let parsed = grouped(Cli::command()).try_get_matches_from(line.split_whitespace());
        parsed.unwrap_err().render().to_string()
    }

    #[test]
    fn every_command_is_either_listed_once_or_covered() {
        let root = Cli::command();
        for (name, overview) in OVERVIEWS {
            let help = help(name);
            let (_, list) = help.split_once("\nCommands:\n").unwrap();
            let (list, _) = list.split_once("\nOptions:\n").unwrap();
            let mut named: Vec<&str> = list
                .lines()
                .filter_map(|line| line.split_whitespace().next())
                .filter(|word| word.starts_with(char::is_lowercase))
                .collect();
            let groups = overview.groups.iter();
            let wanted: Vec<&str> = groups.flat_map(|(_, names)| names.split(' ')).collect();
            assert_eq!(named, wanted, "a group names an unknown command");
            named.extend(overview.covered.split(' '));
            named.sort_unstable();
            let parent = root.find_subcommand(name).unwrap_or(&root);
            let mut defined: Vec<&str> = parent.get_subcommands().map(Command::get_name).collect();
            defined.sort_unstable();
            assert_eq!(named, defined, "add each new command to a group");
            assert!(help.lines().all(|line| line.len() <= 100), "{help}");
        }
    }

    #[test]
    fn a_covered_command_keeps_its_help_and_its_man_page() {
        let root = Cli::command();
        for (parent, overview) in OVERVIEWS {
            for name in overview.covered.split(' ') {
                let full = format!("{parent} {name}");
                assert!(help(&full).contains(&format!("Usage: tollbook {}", full.trim())));
                // The reference and the man pages skip only commands that clap hides.
                let parent = root.find_subcommand(parent).unwrap_or(&root);
                assert!(!parent.find_subcommand(name).unwrap().is_hide_set());
            }
        }
    }
}
