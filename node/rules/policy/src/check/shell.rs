//! Validates the `value` of a `shell` condition.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use tollbook_shell::{BlockedCommand, ShellRule, Synopsis, is_variable_name};

use super::fields::{Checker, quoted};
use crate::finding::code;
use crate::json::{Kind, Value};
use crate::model::{Operator, Predicate};
use crate::parsed::shell::{ShellCondition, ShellPattern};
use crate::place::Directories;

impl<'d> Checker<'d> {
    /// Invalid entries are reported and left out. A policy with an error does not load.
    pub(super) fn shell(&mut self, value: Value<'d>) -> Option<ShellCondition> {
        let what = "the `value` of a shell condition";
        let known = [
            "commands",
            "blocked",
            "expand",
            "read",
            "write",
            "exclude",
            "read_only",
            "variables",
            "patterns",
            "flags",
        ];
        let [fields @ .., patterns, flags] = self.fields(value, what, known)?;
        let [commands, blocked, expand, read, write, exclude, read_only, variables] = fields;
        let name = if blocked.is_some() { "`blocked`" } else { "`commands`" };
        match blocked.or(commands) {
            Some(list) if list.kind() == Kind::Array => drop(self.filled_list(list, name)),
            Some(_) => {}
            None => self.missing(value, what, "commands"),
        }
        let of_allowlist = commands.or(expand).or(read).or(variables);
        if let Some(other) = blocked.and(of_allowlist) {
            let message = "`blocked` allows all that it does not list, so it cannot be combined \
                           with `commands`, `expand`, `read` or `variables`";
            self.findings.error(code::VALUE, other, message.into());
        }
        if let Some(flags) = flags
            && blocked.is_none()
        {
            let message = "`flags` needs `blocked`; an entry of `commands` lists its own flags";
            self.findings.error(code::VALUE, flags, message.into());
        }
        let patterns = patterns.map(|it| self.shell_patterns(it)).unwrap_or_default();
        let expands = self.flag(expand, "`expand`").unwrap_or_default();
        let mut rule = ShellRule { expands, ..ShellRule::default() };
        self.shell_entries(blocked, "`blocked`", |text| {
            rule.blocked.push(BlockedCommand::parse(text, &|name| patterns.contains_key(name))?);
            Ok(())
        });
        self.shell_entries(commands, "`commands`", |text| {
            rule.commands.push(Synopsis::parse(text, &|name| patterns.contains_key(name))?);
            Ok(())
        });
        self.shell_entries(flags, "`flags`", |text| {
            rule.flags.push(Synopsis::of_flags(text, &|name| patterns.contains_key(name))?);
            Ok(())
        });
        self.shell_entries(exclude, "`exclude`", |text| Ok(rule.exclude.add(text)?));
        self.shell_entries(read_only, "`read_only`", |text| Ok(rule.read_only.add(text)?));
        self.shell_entries(variables, "`variables`", |text| {
            if !is_variable_name(text) {
                return Err("write a name such as `CI`, without a value".into());
            }
            rule.variables.insert(text.into());
            Ok(())
        });
        Some(ShellCondition {
            rule,
            read: read.and_then(|list| self.shell_directories(list, "`read`")),
            write: write.and_then(|list| self.shell_directories(list, "`write`")),
            patterns: patterns
                .into_iter()
                .map(|(name, it)| Some((name, it?)))
                .collect::<Option<_>>()?,
        })
    }

    fn shell_entries(
        &mut self,
        list: Option<Value<'d>>,
        what: &str,
        mut add: impl FnMut(&str) -> Result<(), String>,
    ) {
        let entry = format!("an entry of {what}");
        for element in list.map(|list| self.list(list, what)).unwrap_or_default() {
            if let Some(text) = self.text(element, &entry)
                && let Err(fault) = add(&text)
            {
                let message = format!("{} is not valid in {what}: {fault}", quoted(&text));
                self.findings.error(code::VALUE, element, message);
            }
        }
    }

    fn shell_directories(&mut self, list: Value<'d>, what: &str) -> Option<Directories> {
        if self.list(list, what).is_empty() {
            return None;
        }
        let Predicate::PathIn(directories) = self.directories(Operator::PathIn, list)? else {
            return None;
        };
        Some(directories)
    }

    /// The patterns by name. An invalid one has been reported, and is `None`.
    fn shell_patterns(&mut self, object: Value<'d>) -> BTreeMap<String, Option<ShellPattern>> {
        if object.kind() != Kind::Object {
            self.wrong_type(object, "`patterns`", "an object");
        }
        let mut compile = |pattern: Value<'d>| {
            if pattern.kind() == Kind::Object {
                return Some(ShellPattern::Sql(Box::new(self.sql(pattern)?)));
            }
            self.text(pattern, "a pattern")?;
            let Predicate::Matches(regex) = self.regex(Operator::Regex, pattern)? else {
                return None;
            };
            Some(ShellPattern::Regex(regex))
        };
        let entries = object.entries();
        entries.map(|(name, it)| (name.as_str().unwrap_or_default().into(), compile(it))).collect()
    }
}
