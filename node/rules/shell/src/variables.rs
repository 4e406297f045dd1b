//! The variables that a command line sets for itself, and the words that use them.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::string::String;

use crate::objection::{ShellResult, unknown};
use crate::rule::ShellCheck;
use crate::syntax::{ScannedItem, WordPart};
use crate::word::{ShellWord, WILDCARDS, WordForm, assigned_name, is_variable_name};

/// Stands for the home directory, which is unknown. Only a rule that lists `/` contains it.
pub(crate) const HOME: &str = "/~";
const EXIT_STATUS: &str = "$?";
/// The steps for copying one variable from a state to the next.
pub(crate) const VARIABLE_STEPS: usize = 16;

/// The variables that bash, dash or zsh use themselves, and those that are usually exported.
const RESERVED: &str = "_ ARGC ARGV0 BAUD BROWSER CC CXX CHILD_MAX COLUMNS DIRSTACK DIRSTACKSIZE \
    DISPLAY EDITOR EGID ENV ERRNO EUID EXECIGNORE FCEDIT FIGNORE FUNCNEST GID GLOBIGNORE GLOBSORT \
    GOBIN GOENV GOPROXY GOROOT GROUPS HOME HOST IFS KEYTIMEOUT KUBECONFIG LANG LANGUAGE LINENO \
    LINES LISTMAX LOGCHECK LOGNAME NULLCMD OLDPWD PAGER PERIOD POSIXLY_CORRECT PPID PWD RANDOM \
    READNULLCMD REPORTMEMORY REPORTTIME SAVEHIST SECONDS SHELL SHELLOPTS SHLVL SRANDOM STTY TERM \
    TERMINFO TIMEFMT TIMEFORMAT TMOUT TMPDIR TMPPREFIX TMPSUFFIX TTYIDLE TZ UID USER USERNAME \
    VISUAL WATCH ZDOTDIR aliases argv builtins cdpath commands dirstack fignore fpath functions \
    galiases histchars history keymaps mailpath manpath module_path modules nameddirs options \
    parameters path pipestatus prompt psvar reswords saliases signals status termcap terminfo \
    userdirs watch widgets";
const RESERVED_STARTS: &str = "AWS_ BASH CARGO_ COMP_ DOCKER_ DYLD_ EPOCH GH_ GIT_ HIST LC_ LD_ \
    LESS MAIL NODE_ NPM_ OPT PERL PIP_ PROMPT PS1 PS2 PS3 PS4 PYTHON RPROMPT RPS RUBY RUST SSH_ \
    SSL_ TRY_BLOCK_ XDG_ ZLE_ ZSH_ dis_ func job npm_config_ zle_ zsh_";
const RESERVED_ENDS: &str = "PATH FLAGS _ENV _HOME _OPTIONS _OPTS _PROXY _proxy";

/// The variables of the environment that hold no secret.
const PUBLIC: [&str; 5] = ["PATH", "PWD", "SHELL", "TMPDIR", "USER"];

/// The variables that the line has certainly set. Any other may have any value, also a secret.
pub(crate) type KnownVariables = BTreeMap<Rc<str>, Rc<VariableValue>>;

#[derive(PartialEq, Eq)]
pub(crate) struct VariableValue {
    text: String,
    /// With `Glob`, the value is one of the paths that the text matches.
    form: WordForm,
    is_exit_status: bool,
    /// Makes two assignments of one value differ, because `break` can leave a loop between them.
    serial: usize,
}

/// A word with the values of its variables.
pub(crate) struct ExpandedWord<'a> {
    source: &'a str,
    text: Cow<'a, str>,
    form: WordForm,
}

impl ExpandedWord<'_> {
    pub(crate) fn word(&self) -> ShellWord<'_> {
        ShellWord { source: self.source, text: &self.text, form: self.form }
    }

    fn push(&mut self, text: &str) {
        if self.form == WordForm::Literal {
            self.text.to_mut().push_str(text);
        }
    }

    /// Returns whether the value has added a wildcard.
    fn push_value(&mut self, value: Option<&VariableValue>, is_quoted: bool) -> bool {
        // bash splits and globs a value without quotes, and zsh does not.
        let is_one_word = |text: &str| {
            let is_special = |c: char| c.is_whitespace() || c == '\\' || WILDCARDS.contains(&c);
            !text.is_empty() && !text.contains(is_special)
        };
        let Some(VariableValue { text, form, is_exit_status, .. }) = value else {
            self.form = self.form.with_unknown(is_quoted);
            return false;
        };
        let is_exact = is_quoted || (*form == WordForm::Literal && is_one_word(text));
        self.push(text);
        if !is_exact || matches!(form, WordForm::Unknown | WordForm::Split) {
            self.form = self.form.with_unknown(is_quoted || *is_exit_status);
        }
        *form == WordForm::Glob
    }
}

impl ShellCheck<'_> {
    /// In an assignment, nothing is split or globbed.
    pub(crate) fn expanded<'i>(
        &self,
        item: &'i ScannedItem<'_>,
        variables: &KnownVariables,
        is_assignment: bool,
    ) -> ShellResult<ExpandedWord<'i>> {
        let ShellWord { source, text, form } = item.word();
        let Some(parts) = &item.parts else {
            return Ok(ExpandedWord { source, text: text.into(), form });
        };
        let mut word = ExpandedWord { source, text: "".into(), form: WordForm::Literal };
        let mut has_wildcard = item.has_wildcard && !is_assignment;
        for (at, part) in parts.iter().enumerate() {
            let before = word.text.len();
            match part {
                WordPart::Text(text) => word.push(text),
                WordPart::Variable { name: "HOME", .. } => word.push(HOME),
                WordPart::Tilde if at == 0 || (is_assignment && is_only_a_name(&word.text)) => {
                    word.push(HOME);
                }
                WordPart::Tilde => word.form = word.form.with_unknown(true),
                WordPart::Unknown { is_single } => {
                    word.form = word.form.with_unknown(*is_single || is_assignment);
                }
                WordPart::Variable { name, is_quoted } => {
                    let value = variables.get(*name).map(|value| &**value);
                    if value.is_none() && !self.may_read(name) {
                        return Err(unknown(name, "is a variable whose value may be a secret"));
                    }
                    has_wildcard |= word.push_value(value, *is_quoted || is_assignment);
                    if parts.len() == 1 && value.is_some_and(|value| value.is_exit_status) {
                        word.source = EXIT_STATUS;
                    }
                }
            }
            self.spend(1 + word.text.len() - before)?;
        }
        if has_wildcard {
            word.form = word.form.with_wildcard();
        }
        Ok(word)
    }

    fn may_read(&self, name: &str) -> bool {
        self.rule.is_blocklist() || self.rule.variables.contains(name) || PUBLIC.contains(&name)
    }

    /// Follows `NAME=value`, in which the name is not one of the rule's `variables`.
    pub(crate) fn assign(
        &self,
        word: ShellWord<'_>,
        variables: &mut KnownVariables,
    ) -> ShellResult {
        let (name, text) = word.text.split_once('=').ok_or_else(|| word.unknown())?;
        let source = word.source.split_once('=').map_or("", |(_, source)| source);
        self.set(name, Some(ShellWord { source, text, form: word.form }), variables)
    }

    /// Without a `value`, the variable becomes unknown.
    pub(crate) fn set(
        &self,
        name: &str,
        value: Option<ShellWord<'_>>,
        variables: &mut KnownVariables,
    ) -> ShellResult {
        let is_listed = self.rule.variables.contains(name);
        let may_be_set = is_listed || self.rule.is_blocklist() || !is_reserved(name);
        if !is_variable_name(name) || !may_be_set {
            return Err(unknown(name, "is not a variable that may be set"));
        }
        self.spend(RESERVED.len())?;
        // `export` and `env` can change a listed variable too.
        if is_listed {
            return Ok(());
        }
        let any = ShellWord { source: "", text: "", form: WordForm::Unknown };
        let word = value.filter(|word| word.form != WordForm::Split).unwrap_or(any);
        let is_temporary = self.rule.is_blocklist() && makes_temporary_file(word.source);
        let value = VariableValue {
            text: if is_temporary { "/tmp/mktemp" } else { word.text }.into(),
            form: if is_temporary { WordForm::Literal } else { word.form },
            is_exit_status: word.source == EXIT_STATUS,
            serial: self.steps.get(),
        };
        variables.insert(name.into(), value.into());
        Ok(())
    }
}

/// Whether the text is `NAME=`.
fn is_only_a_name(text: &str) -> bool {
    assigned_name(text).is_some_and(|name| name.len() + 1 == text.len())
}

fn is_reserved(name: &str) -> bool {
    RESERVED.split(' ').any(|reserved| reserved == name)
        || RESERVED_STARTS.split(' ').any(|start| name.starts_with(start))
        || RESERVED_ENDS.split(' ').any(|end| name.ends_with(end))
}

/// Whether the word is just `$(mktemp …)`, for a file in the usual directory.
fn makes_temporary_file(source: &str) -> bool {
    let inner =
        source.trim_matches('"').strip_prefix("$(mktemp").and_then(|it| it.strip_suffix(')'));
    inner.is_some_and(|arguments| {
        let mut arguments = arguments.split_whitespace().map(|it| it.trim_matches('"'));
        arguments.all(|it| !it.contains(['/', '$', ')']) || it.starts_with("/tmp/"))
    })
}
