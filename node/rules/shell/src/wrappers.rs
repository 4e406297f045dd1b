//! Finds the commands that a command runs, for a blocklist. Where that is in doubt, every reading
//! is checked.

use alloc::string::String;
use alloc::vec::Vec;

use crate::blocklist::FlaggedCall;
use crate::builtins::SHELLS;
use crate::flags::KnownFlags;
use crate::invocation::ExecutableCall;
use crate::limits;
use crate::objection::{ShellResult, over_limit, unknown};
use crate::rule::ShellCheck;
use crate::word::{ShellWord, WordForm, assigned_name, joined};

/// Programs that run their further arguments, each after the operands that come first. `_` is any.
const WRAPPERS: [(&str, &[&str]); 6] = [
    (
        "arch builtin bunx busybox caffeinate chronic command cross-env doas dotenv env exec \
         ionice nice noglob nohup npx parallel pnpx setsid stdbuf strace sudo time unbuffer uvx \
         watch xargs xvfb-run . source",
        &[],
    ),
    ("chroot chrt flock gtimeout taskset timeout", &["_"]),
    ("bundle npm pnpm yarn", &["exec|dlx|x"]),
    ("bun", &["x"]),
    ("conda hatch op pdm pipenv pipx poetry uv", &["run"]),
    ("direnv", &["exec", "_"]),
];
/// Programs that run the arguments after one of these words.
const MARKED: [(&str, &str); 2] = [
    ("fd find", "-exec -execdir -ok -okdir -x -X --exec --exec-batch"),
    ("asdf aws-vault devbox doppler dotenvx mise nix", "-- -c --command"),
];
/// These add arguments of their own to the command.
const ADD_ARGUMENTS: [&str; 4] = ["fd", "find", "parallel", "xargs"];
const ADDED_ARGUMENTS: ShellWord<'static> =
    ShellWord { source: "the added arguments", text: "", form: WordForm::Split };

fn lists(names: &str, name: &str) -> bool {
    names.split([' ', '|']).any(|listed| listed == name)
}

impl ShellCheck<'_> {
    /// Objects if the command or one that it runs is listed, or if a program is unknown.
    pub(crate) fn check_not_blocked(&self, call: ExecutableCall<'_>) -> ShellResult {
        if call.depth > limits::DEPTH {
            return Err(over_limit(limits::DEPTH, "levels of nesting"));
        }
        let Some((first, arguments)) = call.words.split_first() else {
            return Ok(());
        };
        self.spend(call.words.len() + first.text.len())?;
        let name = executable_name(*first)?;
        let flags = self.known_flags(&name)?;
        if flags.0.is_some() {
            self.spend_on_flags(call.words)?;
        }
        self.check_entries(&name, FlaggedCall { call, flags })?;
        let inner = ExecutableCall { words: arguments, depth: call.depth + 1, ..call };
        match &*name {
            "alias" => Err(unknown(&joined(call.words), "changes which programs run")),
            "command" if arguments.first().is_some_and(|it| matches!(it.text, "-v" | "-V")) => {
                Ok(())
            }
            "eval" => self.script(arguments, inner),
            "trap" => self.script(arguments.get(..1).unwrap_or_default(), inner),
            _ if SHELLS.contains(&&*name) => self.shell(*first, inner),
            _ => wrapped(&name, flags, arguments).into_iter().try_for_each(|words| {
                let added = ADD_ARGUMENTS.contains(&&*name).then_some(ADDED_ARGUMENTS);
                let words = Vec::from_iter(words.iter().copied().chain(added));
                match words.first() {
                    // As in `watch 'ls -l'` and `env -S`.
                    Some(word) if word.text.contains(' ') => self.script(&[*word], inner),
                    Some(_) | None => {
                        self.check_not_blocked(ExecutableCall { words: &words, ..inner })
                    }
                }
            }),
        }
    }

    /// Checks the words as one command line.
    fn script(&self, words: &[ShellWord<'_>], call: ExecutableCall<'_>) -> ShellResult {
        let texts = words.iter().map(|word| word.literal()).collect::<ShellResult<Vec<_>>>()?;
        self.line(&texts.join(" "), call.directories, call.depth)
    }

    /// `call` has the arguments of a shell.
    fn shell(&self, shell: ShellWord<'_>, call: ExecutableCall<'_>) -> ShellResult {
        let mut words = call.words;
        let mut letters = String::new();
        while let Some((flag, rest)) = words.split_first().filter(|it| it.0.text.starts_with('-')) {
            if flag.text == "--version" {
                return Ok(());
            }
            let short = flag.text.strip_prefix('-').filter(|it| !it.starts_with('-'));
            letters.extend(short);
            let has_value = short.is_some_and(|it| it.ends_with(['o', 'O']));
            words = rest.get(usize::from(has_value)..).unwrap_or_default();
        }
        match (words.first(), call.stdin) {
            (Some(script), _) if letters.contains('c') => self.script(&[*script], call),
            (Some(file), _) if !letters.contains('s') && !file.text.starts_with("/dev/") => {
                self.check_not_blocked(ExecutableCall { words, ..call })
            }
            (_, Some(input)) => self.script(&[input], call),
            (_, None) => Err(unknown(shell.source, "starts a shell whose commands cannot be seen")),
        }
    }
}

/// The program's name as a file system that ignores case finds it, without directory and version.
fn executable_name(word: ShellWord<'_>) -> ShellResult<String> {
    // In `"$(go env GOPATH)/bin/lint"`, only the directory is unknown.
    let last = word.source.trim_end_matches('"').rsplit_once('/').map(|(_, name)| name);
    let is_plain =
        |name: &&str| name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    let path = match last.filter(|name| !word.is_literal() && is_plain(name)) {
        Some(name) => name,
        None => word.literal()?,
    };
    if path.starts_with(['{', '%']) || path.contains("+=") || path == "/dev/stdin" {
        return Err(word.unknown());
    }
    let name = path.rsplit(['/', '\\']).next().unwrap_or(path).to_ascii_lowercase();
    let name = name.split('@').next().unwrap_or_default();
    Ok(name.trim_end_matches(".exe").trim_end_matches(".cmd").into())
}

/// Each list of words that the program may run as a command.
fn wrapped<'w>(
    name: &str,
    flags: KnownFlags<'_>,
    arguments: &'w [ShellWord<'w>],
) -> Vec<&'w [ShellWord<'w>]> {
    if let Some((_, marks)) = MARKED.iter().find(|(names, _)| lists(names, name)) {
        let marked = arguments.split(|word| lists(marks, word.text)).skip(1);
        return marked.filter_map(|it| it.split(|word| lists("; +", word.text)).next()).collect();
    }
    let Some((_, operands)) = WRAPPERS.iter().find(|(names, _)| lists(names, name)) else {
        return Vec::new();
    };
    let mut from = 0;
    for wanted in *operands {
        let positions = flags.operand_positions(arguments, from).into_iter();
        let mut found = positions.filter_map(|at| Some((at, arguments.get(at)?.text)));
        // Of two readings, a number after the first is the duration of `timeout -k 5 60`.
        let is_wanted = |(at, text): &(usize, &str)| match *wanted {
            "_" => arguments.get(at + 1).is_none_or(|next| !starts_with_digit(next.text)),
            _ => lists(wanted, text),
        };
        let Some((at, _)) = found.find(is_wanted) else {
            return Vec::new();
        };
        from = at + 1;
    }
    let mut commands = Vec::new();
    loop {
        let positions = flags.operand_positions(arguments, from);
        let is_assignment =
            |at: &usize| arguments.get(*at).is_some_and(|it| assigned_name(it.text).is_some());
        let starts = positions.iter().filter(|at| !is_assignment(at));
        let is_placeholder =
            |it: &&[ShellWord<'_>]| matches!(it, [first, _, ..] if first.text == "{}");
        commands
            .extend(starts.filter_map(|at| arguments.get(*at..)).filter(|it| !is_placeholder(it)));
        match positions.last().filter(|at| is_assignment(at)) {
            Some(at) => from = at + 1,
            None => return commands,
        }
    }
}

fn starts_with_digit(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit())
}
