//! Groups the commands in `tollbook --help` and `tollbook audit --help` by task.
//!
//! Only help texts change. The CLI reference, the man pages and shell completions are
//! made from the ungrouped definition, so they also have the commands that are left out here.

use clap::Command;

/// Ends the help of the commands whose jobs overlap.
const WHICH_COMMAND: &str = "Several commands copy, verify or restore the audit log. To choose \
    one, see \"Which command to use\" in the manual, in docs/reference/audit-commands.md.";

const MORE_HELP: &str = "Run `tollbook COMMAND --help` for its options and examples. Commands find \
    a node through --dir, or --addr and --token-file.";

/// How the help of one command lists its subcommands.
struct Overview {
    /// Each heading, with the names of its commands.
    groups: &'static [(&'static str, &'static str)],
    /// Whether each command has a line with its description, or each group one line of names.
    describes_commands: bool,
    /// The commands that are left out, because another one does their job.
    #[cfg(test)]
    covered: &'static str,
}

const TOP_LEVEL: Overview = Overview {
    groups: &[
        ("Try a server", "dev call demo"),
        ("Daily work", "status doctor console login logout approval lock audit"),
        ("Configure", "server policy grant credential guardrail set check"),
        ("Configure in git", "plan apply export"),
        ("Connect", "client connect hook issuer destination"),
        ("Manage users", "user team role sso scim two-person access"),
        ("Run nodes", "init join serve config cluster"),
        ("Recover", "backup archive recover"),
        ("Rotate keys", "seal signing-key log-key admin-token"),
        ("Utilities", "load completion man"),
    ],
    describes_commands: false,
    // By `--version`.
    #[cfg(test)]
    covered: "version",
};

const AUDIT: Overview = Overview {
    groups: &[
        ("Find calls and changes", "calls show changes access"),
        ("Read raw records", "tail search"),
        ("Give evidence to an auditor", "export disclose"),
        ("Check evidence", "verify recheck reconcile compare check-receipt"),
        ("Use a witness", "witness attach"),
        ("Retain and delete data", "capture retention hold prune erase"),
    ],
    describes_commands: true,
    // `export` writes the report, and `tollbook-verify` has all five under the same names.
    #[cfg(test)]
    covered: "report prove consistency check-proof check-disclosure",
};

/// Returns the command line with its two long lists of commands grouped.
pub(super) fn grouped(root: Command) -> Command {
    let root = root
        .mut_subcommand("audit", |audit| AUDIT.apply(audit))
        .mut_subcommand("archive", |archive| archive.after_help(WHICH_COMMAND))
        .mut_subcommand("backup", |backup| backup.after_help(WHICH_COMMAND));
    TOP_LEVEL.apply(root)
}

impl Overview {
    fn apply(&self, command: Command) -> Command {
        let list = self.list(&command);
        let template = format!(
            "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n\
             Commands:\n{list}\nOptions:\n{{options}}{{after-help}}"
        );
        let closing = if self.describes_commands { WHICH_COMMAND } else { MORE_HELP };
        let command = command.long_about(None).after_help(closing);
        command.help_template(template)
    }

    /// Every line is indented, so that a script that reads the `Commands:` section gets all groups.
    fn list(&self, parent: &Command) -> String {
        if !self.describes_commands {
            let width = self.groups.iter().map(|(heading, _)| heading.len()).max().unwrap_or(0);
            let line = |(heading, names): &(&str, &str)| {
                format!("  {heading:width$}  {}\n", names.replace(' ', ", "))
            };
            return self.groups.iter().map(line).collect();
        }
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
                .filter_map(|line| match overview.describes_commands {
                    true => line.split_whitespace().next(),
                    false => line.rsplit("  ").next(),
                })
                .flat_map(|names| names.split(", "))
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
    fn the_top_level_help_fits_one_screen() {
        let help = help("");
        assert!(help.lines().count() <= 24, "{help}");
    }

    #[test]
    fn the_help_of_overlapping_commands_points_to_a_table_of_the_manual() {
        for command in ["audit", "archive", "backup"] {
            assert!(help(command).contains("docs/reference/audit-commands.md"), "{command}");
        }
        let path =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/audit-commands.md");
        let page = std::fs::read_to_string(path).unwrap();
        assert!(page.contains("\n## Which command to use\n"));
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
