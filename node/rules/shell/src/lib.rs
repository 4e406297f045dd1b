//! Checks a shell command line against a rule: which programs it runs, with which flags, and which
//! paths it names. The crate is pure, and knows neither JSON nor policies.
//!
//! `syntax` reads the part of the language on which bash, dash and zsh agree. `walk` visits every
//! simple command with the directories in which it may run, `binding` matches its arguments to a
//! [`Synopsis`], and `paths` checks the paths among them. `variables` expands what a line has set.
//!
//! A rule can instead list each [`BlockedCommand`]. It then reads a line as bash does, and
//! `wrappers` finds the commands that other commands run.
//!
//! Audits repeat old decisions, so no verdict of a [`ShellEdition`] may change. The corpus in
//! `node/rules/policy/tests/corpus/shell.txt` records them.
#![no_std]

extern crate alloc;

mod binding;
mod blocked;
mod blocklist;
mod builtins;
mod edition;
mod effects;
mod exemption;
mod flags;
mod flow;
mod invocation;
pub mod limits;
mod names;
mod objection;
mod paths;
mod rule;
mod synopsis;
mod syntax;
mod variables;
mod walk;
mod windows;
mod word;
mod wrappers;

pub use self::blocked::BlockedCommand;
pub use self::edition::ShellEdition;
pub use self::names::NameList;
pub use self::objection::ShellObjection;
pub use self::rule::{PathAccess, ShellMatchers, ShellRule, ShellStart};
pub use self::synopsis::Synopsis;
pub use self::walk::check;
pub use self::windows::{from_windows_path, is_windows_path};
pub use self::word::is_variable_name;
