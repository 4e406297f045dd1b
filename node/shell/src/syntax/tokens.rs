//! Scans operators, reserved words, redirections and here-documents, and runs the grammar.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;

use brush_parser::{ParserOptions, SourceInfo, Token, TokenLocation, parse_tokens};

use super::scanner::{ItemRole, ScannedItem, ShellScanner, ShellScript, ambiguous, unparsable};
use crate::limits;
use crate::objection::{ShellResult, over_limit, unknown};
use crate::word::WordForm;

const KEYWORDS: [&str; 8] = ["!", "{", "}", "if", "then", "elif", "else", "fi"];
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
) -> ShellResult<ShellScript<'a>> {
    if text.len() > limits::COMMAND_BYTES {
        return Err(over_limit(limits::COMMAND_BYTES, "bytes"));
    }
    // NUL ends a C string, and bash uses the next two internally to mark quoting. The last one
    // stands for invalid UTF-8, so the shell may get other bytes.
    if let Some(c) = ["\0", "\x01", "\x7f", "\u{fffd}"].iter().find(|c| text.contains(**c)) {
        return Err(ambiguous(c));
    }
    ShellScanner { rest: text, depth, tokens }.script(false)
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
        let start = self.rest;
        if let Some(operator) = AMBIGUOUS_OPERATORS.iter().find(|it| start.starts_with(**it)) {
            return Err(ambiguous(operator));
        }
        if start.starts_with('#') {
            self.rest = start.trim_start_matches(|c| c != '\n');
            return match out.is_substitution {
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
        if after_digits(start).starts_with(['<', '>']) && !start.starts_with("<(") {
            return self.redirection(out);
        }
        let item = self.word()?;
        match item.source {
            // zsh closes a group here.
            "}" if out.is_in_command => Err(ambiguous(start)),
            word if out.is_in_command || !is_reserved(word) => out.item(item),
            word if KEYWORDS.contains(&word) => {
                out.word(word.into());
                self.nest(word, out)
            }
            word => Err(unknown(word, "is syntax that cannot be checked")),
        }
    }

    /// Tracks the nesting, which bounds the grammar's recursion.
    fn nest(&mut self, token: &str, out: &mut ScriptTokens<'a>) -> ShellResult {
        for (opener, closer) in [("(", ")"), ("{", "}"), ("if", "fi")] {
            if token == opener {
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
        if self.rest.starts_with(['!', '#']) || after_range.starts_with(['<', '>']) {
            return Err(ambiguous(start));
        }
        let item = ScannedItem { role, ..self.word()? };
        // With other descriptors, `/dev/stdout` could reopen an input file for writing.
        let is_standard = match operator.starts_with('<') {
            true => matches!(descriptor, "" | "0"),
            false => matches!(descriptor, "" | "1" | "2"),
        };
        if !is_standard || (role == ItemRole::Duplicate && !matches!(item.source, "1" | "2")) {
            return Err(unknown(self.since(start), "is a redirection that cannot be checked"));
        }
        if matches!(operator, "<<" | "<<-") {
            let is_plain = item.form == WordForm::Literal
                && item.text.starts_with(|c| c != '-')
                && item.text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c));
            if !is_plain || (out.is_substitution && self.peek() != Some('\n')) {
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
                if !is_quoted && line.contains(['$', '`', '\\']) {
                    return Err(unknown(line, "is expanded; quote the here-document's delimiter"));
                }
                item.text.extend([line, "\n"]);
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
