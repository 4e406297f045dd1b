//! Scans operators, reserved words, redirections and here-documents, and runs the grammar.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;

use brush_parser::{ParserOptions, SourceInfo, Token, TokenLocation, parse_tokens};

use super::scanner::{
    ItemRole, ScannedItem, ShellScanner, ShellScript, ShellSyntax, ambiguous, unparsable,
};
use crate::limits;
use crate::objection::{ShellResult, over_limit, unknown};
use crate::word::WordForm;

const KEYWORDS: [&str; 8] = ["!", "{", "}", "if", "then", "elif", "else", "fi"];
const LOOP_KEYWORDS: [&str; 5] = ["for", "while", "until", "do", "done"];
const UNSUPPORTED_KEYWORDS: [&str; 17] = [
    "[[",
    "]]",
    "case",
    "coproc",
    "do",
    "done",
    "end",
    "esac",
    "for",
    "foreach",
    "function",
    "in",
    "nocorrect",
    "repeat",
    "select",
    "until",
    "while",
];
/// For example, dash reads `a &>b c` as two commands, and zsh has the operator `&!`.
const AMBIGUOUS_OPERATORS: [&str; 7] = ["&>", "&!", "&|", "((", ";;", ";&", ";|"];
/// An operator comes before its prefixes.
const OPERATORS: [&str; 9] = ["&&", "||", "|&", "|", "&", ";", "\n", "(", ")"];
const REDIRECTIONS: [(&str, ItemRole); 8] = [
    ("<<<", ItemRole::InputText),
    ("<<-", ItemRole::InputText),
    ("<<", ItemRole::InputText),
    ("<", ItemRole::InputFile),
    (">&", ItemRole::Duplicate),
    (">>", ItemRole::OutputFile),
    (">|", ItemRole::OutputFile),
    (">", ItemRole::OutputFile),
];

pub(crate) fn is_reserved(word: &str) -> bool {
    KEYWORDS.contains(&word) || UNSUPPORTED_KEYWORDS.contains(&word)
}

/// Parses a command line at a depth of nesting, and adds to the count of tokens.
pub(crate) fn parse<'a>(
    text: &'a str,
    depth: usize,
    tokens: &'a Cell<usize>,
    syntax: ShellSyntax,
) -> ShellResult<ShellScript<'a>> {
    if text.len() > limits::COMMAND_BYTES {
        return Err(over_limit(limits::COMMAND_BYTES, "bytes"));
    }
    // NUL ends a C string, and bash uses the next two internally to mark quoting. The last one
    // stands for invalid UTF-8, so the shell may get other bytes.
    if let Some(c) = ["\0", "\x01", "\x7f", "\u{fffd}"].iter().find(|c| text.contains(**c)) {
        return Err(ambiguous(c));
    }
    ShellScanner { rest: text, depth, tokens, syntax }.script(false)
}

/// The tokens of one script so far.
#[derive(Default)]
struct ScriptTokens<'a> {
    tokens: Vec<Token>,
    items: Vec<ScannedItem<'a>>,
    /// The here-documents that begin on the next line: each item, and whether to strip tabs.
    documents: Vec<(usize, bool)>,
    /// The tokens that will close the open groups.
    closers: Vec<&'static str>,
    /// Whether a simple command has begun, in which reserved words are ordinary words.
    is_in_command: bool,
    is_substitution: bool,
    location: TokenLocation,
}

impl<'a> ScriptTokens<'a> {
    fn operator(&mut self, text: &str) {
        self.tokens.push(Token::Operator(text.into(), self.location.clone()));
    }

    fn word(&mut self, text: String) {
        self.tokens.push(Token::Word(text, self.location.clone()));
    }

    fn item(&mut self, item: ScannedItem<'a>) -> ShellResult {
        if !self.documents.is_empty() && item.source.contains('\n') {
            return Err(ambiguous(item.source));
        }
        if item.role != ItemRole::Word {
            self.operator(">");
        }
        // Without the sign, the grammar would take the index for a file descriptor.
        self.word(alloc::format!("+{}", self.items.len()));
        self.items.push(item);
        self.is_in_command = true;
        Ok(())
    }
}

impl<'a> ShellScanner<'a> {
    /// Scans to the end of the text, or past the `)` that ends a substitution.
    pub(super) fn script(&mut self, is_substitution: bool) -> ShellResult<ShellScript<'a>> {
        let start = self.rest;
        let mut out = ScriptTokens { is_substitution, ..ScriptTokens::default() };
        self.skip_blanks();
        while self.peek().is_some_and(|c| c != ')' || !out.closers.is_empty()) {
            self.count_token()?;
            self.token(&mut out)?;
            self.skip_blanks();
        }
        let source = self.since(start);
        if self.eat(")") != is_substitution || !out.documents.is_empty() {
            return Err(unparsable(start));
        }
        let options = ParserOptions { sh_mode: true, ..ParserOptions::default() };
        let tree = parse_tokens(&out.tokens, &options, &SourceInfo::default());
        Ok(ShellScript { source, tree: tree.map_err(|_| unparsable(source))?, items: out.items })
    }

    fn token(&mut self, out: &mut ScriptTokens<'a>) -> ShellResult {
        if self.is_bash() && self.rest.starts_with("&>") {
            self.advance();
        }
        let start = self.rest;
        if let Some(operator) = AMBIGUOUS_OPERATORS.iter().find(|it| start.starts_with(**it)) {
            return Err(ambiguous(operator));
        }
        if start.starts_with('#') {
            self.rest = start.trim_start_matches(|c| c != '\n');
            return match out.is_substitution && !self.is_bash() {
                true => Err(ambiguous(self.since(start))),
                false => Ok(()),
            };
        }
        if let Some(operator) = OPERATORS.into_iter().find(|it| self.eat(it)) {
            out.operator(if operator == "|&" { "|" } else { operator });
            out.is_in_command = false;
            return match operator {
                "\n" => self.documents(out),
                _ => self.nest(operator, out),
            };
        }
        let is_process = start.starts_with("<(") || (self.is_bash() && start.starts_with(">("));
        if after_digits(start).starts_with(['<', '>']) && !is_process {
            return self.redirection(out);
        }
        let mut item = self.word()?;
        match item.source {
            // zsh closes a group here.
            "}" if out.is_in_command && !self.is_bash() => Err(ambiguous(start)),
            word if out.is_in_command || !is_reserved(word) => out.item(item),
            word if KEYWORDS.contains(&word) => {
                out.word(word.into());
                self.nest(word, out)
            }
            word if LOOP_KEYWORDS.contains(&word) && self.syntax > ShellSyntax::Literal => {
                out.word(word.into());
                self.nest(word, out)?;
                if word == "for" { self.loop_variable(out) } else { Ok(()) }
            }
            "[[" if self.is_bash() => {
                self.words_until("]]", &mut item)?;
                let text = "test".into();
                let form = WordForm::Literal;
                out.item(ScannedItem { text, form, parts: None, ..item })
            }
            word => Err(unknown(word, "is syntax that cannot be checked")),
        }
    }

    /// Scans `NAME in`. The other forms of `for` differ between shells, or read the arguments.
    fn loop_variable(&mut self, out: &mut ScriptTokens<'a>) -> ShellResult {
        let start = self.rest;
        self.skip_blanks();
        out.item(self.word()?)?;
        self.skip_blanks();
        out.word("in".into());
        if self.word()?.source == "in" { Ok(()) } else { Err(ambiguous(start)) }
    }

    /// Tracks the nesting, which bounds the grammar's recursion.
    fn nest(&mut self, token: &str, out: &mut ScriptTokens<'a>) -> ShellResult {
        let loops: &[&str] = &["for", "while", "until"];
        for (openers, closer) in [(loops, "done"), (&["("], ")"), (&["{"], "}"), (&["if"], "fi")] {
            if openers.contains(&token) {
                out.closers.push(closer);
                self.descend()?;
            } else if token == closer {
                out.closers.pop_if(|last| *last == closer).ok_or_else(|| unparsable(token))?;
                self.depth -= 1;
            }
        }
        Ok(())
    }

    fn redirection(&mut self, out: &mut ScriptTokens<'a>) -> ShellResult {
        let start = self.rest;
        self.rest = after_digits(start);
        let descriptor = self.since(start);
        let found = REDIRECTIONS.into_iter().find(|(it, _)| self.eat(it));
        let (operator, role) = found.ok_or_else(|| unparsable(start))?;
        self.skip_blanks();
        // zsh has the operator `>!` and the glob `<1-9>`. Digits may begin the next redirection.
        let after_range = self.rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == '-');
        let is_process = self.is_bash() && self.rest.get(1..2) == Some("(");
        if self.rest.starts_with(['!', '#']) || (after_range.starts_with(['<', '>']) && !is_process)
        {
            return Err(ambiguous(start));
        }
        let item = ScannedItem { role, ..self.word()? };
        // With other descriptors, `/dev/stdout` could reopen an input file for writing.
        let is_standard = match operator.starts_with('<') {
            true => matches!(descriptor, "" | "0"),
            false => matches!(descriptor, "" | "1" | "2"),
        };
        let is_known = match role {
            ItemRole::Duplicate if self.is_bash() => matches!(after_digits(item.source), "" | "-"),
            ItemRole::Duplicate => is_standard && matches!(item.source, "1" | "2"),
            ItemRole::Word | ItemRole::InputFile | ItemRole::OutputFile | ItemRole::InputText => {
                is_standard || self.is_bash()
            }
        };
        if !is_known {
            return Err(unknown(self.since(start), "is a redirection that cannot be checked"));
        }
        if matches!(operator, "<<" | "<<-") {
            let is_plain = item.form == WordForm::Literal
                && item.text.starts_with(|c| c != '-')
                && item.text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c));
            let goes_on = out.is_substitution && self.peek() != Some('\n');
            if !is_plain || (goes_on && !self.is_bash()) {
                return Err(ambiguous(start));
            }
            out.documents.push((out.items.len(), operator == "<<-"));
        }
        out.item(item)
    }

    /// Reads the pending here-documents. Each one replaces the text of its delimiter.
    fn documents(&mut self, out: &mut ScriptTokens<'a>) -> ShellResult {
        for (index, strips_tabs) in out.documents.drain(..) {
            let item = out.items.get_mut(index).ok_or_else(|| unparsable("<<"))?;
            let delimiter = core::mem::take(&mut item.text);
            let is_quoted = item.source != delimiter;
            let body = self.rest;
            item.parts = None;
            loop {
                if self.rest.is_empty() {
                    return Err(unknown(&delimiter, "is missing at the end of its here-document"));
                }
                let (line, rest) = self.rest.split_once('\n').unwrap_or((self.rest, ""));
                self.rest = rest;
                let line = line.trim_start_matches(|c| strips_tabs && c == '\t');
                if line == delimiter {
                    break;
                }
                // bash also ends the document at `EOF)`.
                if out.is_substitution && line.starts_with(&delimiter) && line.contains(')') {
                    return Err(ambiguous(line));
                }
                if !is_quoted && line.contains(['$', '`', '\\']) && !self.is_bash() {
                    return Err(unknown(line, "is expanded; quote the here-document's delimiter"));
                }
                item.text.extend([line, "\n"]);
            }
            if !is_quoted && self.is_bash() {
                self.expand_document(item, self.since(body))?;
            }
            // bash 5.2 can lose the separators of later commands in the substitution.
            if out.is_substitution
                && !(out.closers.is_empty() && self.rest.trim_ascii_start().starts_with(')'))
            {
                return Err(ambiguous(self.rest));
            }
        }
        Ok(())
    }
}

fn after_digits(text: &str) -> &str {
    text.trim_start_matches(|c: char| c.is_ascii_digit())
}
