//! Turns a JSON syntax error into a precise message with a suggested fix.

use alloc::borrow::ToOwned as _;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::ops::Range;

use super::fields::{quoted, shortened};
use super::profile_code;
use crate::finding::{Finding, Severity, code, push_index, push_token};
use crate::json::{
    Expected, ParseError, ParseErrorKind, ProfileErrorKind, ProfileLimits, line_and_column,
    parse_syntax,
};

/// A syntax error's location, message and suggested fix.
struct SyntaxProblem {
    span: Range<usize>,
    message: String,
    help: Option<String>,
}

impl SyntaxProblem {
    fn new(span: Range<usize>, message: impl Into<String>) -> Self {
        Self { span, message: message.into(), help: None }
    }

    fn help(self, help: impl Into<String>) -> Self {
        Self { help: Some(help.into()), ..self }
    }
}

/// The finding for a text that does not parse. It is the only one, since parsing stops there.
pub(super) fn finding(text: &str, error: ParseError) -> Finding {
    let at = error.at.min(text.len());
    let oversize =
        matches!(error.kind, ParseErrorKind::Profile(ProfileErrorKind::DocumentBytes { .. }));
    // An oversized text was not parsed, so there is no location to point to.
    let before = if oversize { "" } else { text.get(..at).unwrap_or_default() };
    let open = UnclosedBracket::of(before);
    let code = match error.kind {
        ParseErrorKind::Profile(kind) => profile_code(kind),
        ParseErrorKind::ByteOrderMark
        | ParseErrorKind::ControlInString
        | ParseErrorKind::End
        | ParseErrorKind::Escape
        | ParseErrorKind::Expected(_)
        | ParseErrorKind::Number
        | ParseErrorKind::Trailing => code::SYNTAX,
    };
    let of_yaml = if code == code::SYNTAX { yaml(text) } else { None };
    let SyntaxProblem { span, message, help } = of_yaml.unwrap_or_else(|| {
        let open = &open;
        StopPosition { text, at, open }.fault(error.kind)
    });
    let (line, column) = line_and_column(text, span.start);
    let (end_line, end_column) = line_and_column(text, span.end);
    Finding {
        code,
        severity: Severity::Error,
        line,
        column,
        end_line,
        end_column,
        pointer: pointer(&open),
        message,
        help,
    }
}

/// Reports YAML if the first line after any comments is `---` or `key:`.
fn yaml(text: &str) -> Option<SyntaxProblem> {
    let mut rest = text.trim_start();
    while rest.starts_with('#') {
        rest = rest.split_once('\n')?.1.trim_start();
    }
    let line = rest.lines().next()?.trim_end();
    let is_key = |key: &str| {
        key.starts_with(|c: char| c.is_ascii_alphabetic() || c == '$')
            && key.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '$' | '_' | '-'))
    };
    let is_mapping = line
        .split_once(':')
        .is_some_and(|(key, value)| is_key(key) && (value.is_empty() || value.starts_with(' ')));
    let start = text.len() - rest.len();
    (is_mapping || line.starts_with("---") || line.starts_with("%YAML")).then(|| {
        let message = "this looks like YAML, but a policy must be JSON";
        SyntaxProblem::new(start..start + line.len(), message)
            .help("convert the file to JSON, for example with `yq -o json`")
    })
}

/// An array or object that is not closed yet.
struct UnclosedBracket<'t> {
    at: usize,
    is_object: bool,
    /// The key that was read last, with its quotes.
    key: Option<&'t str>,
    index: usize,
}

impl<'t> UnclosedBracket<'t> {
    /// The brackets that are still open at the end of `before`, innermost last.
    fn of(before: &'t str) -> Vec<Self> {
        let mut open: Vec<Self> = Vec::new();
        let mut string = None;
        let mut last = "";
        let mut escaped = false;
        for (at, byte) in before.bytes().enumerate() {
            if let Some(start) = string {
                match byte {
                    _ if escaped => escaped = false,
                    b'\\' => escaped = true,
                    b'"' => {
                        last = before.get(start..=at).unwrap_or_default();
                        string = None;
                    }
                    _ => {}
                }
                continue;
            }
            match byte {
                b'"' => string = Some(at),
                b'{' | b'[' => open.push(Self { at, is_object: byte == b'{', key: None, index: 0 }),
                b'}' | b']' => drop(open.pop()),
                b':' | b',' => {
                    if let Some(here) = open.last_mut() {
                        here.index += usize::from(byte == b',');
                        here.key = (byte == b':').then_some(last);
                    }
                }
                _ => {}
            }
        }
        open
    }
}

fn pointer(open: &[UnclosedBracket<'_>]) -> String {
    let mut pointer = String::new();
    for here in open {
        if !here.is_object {
            push_index(&mut pointer, here.index);
            continue;
        }
        let Some(key) = here.key else { break };
        let key = parse_syntax(key.to_owned(), &ProfileLimits::CALL);
        let key = key.map(|key| key.root().as_str().unwrap_or_default().into_owned());
        push_token(&mut pointer, &key.unwrap_or_default());
    }
    pointer
}

/// The position at which parsing stopped.
struct StopPosition<'t> {
    text: &'t str,
    at: usize,
    open: &'t [UnclosedBracket<'t>],
}

impl<'t> StopPosition<'t> {
    fn fault(&self, kind: ParseErrorKind) -> SyntaxProblem {
        match kind {
            ParseErrorKind::ByteOrderMark => SyntaxProblem::new(self.char(), kind.to_string()),
            ParseErrorKind::ControlInString => self.control(),
            ParseErrorKind::End => match self.string_start(self.text.len()) {
                Some(_) => self.unclosed_string(self.text.len()),
                None => self.too_short(),
            },
            ParseErrorKind::Escape => self.escape(),
            ParseErrorKind::Expected(expected) => self.expected(expected),
            ParseErrorKind::Number => self.number(),
            ParseErrorKind::Profile(kind) => {
                let fault = SyntaxProblem::new(self.char(), kind.to_string());
                match kind {
                    ProfileErrorKind::DocumentBytes { .. } => fault
                        .help("split it into several policies; each grant can use a different one"),
                    ProfileErrorKind::LoneSurrogate => SyntaxProblem {
                        // The whole escape, `\ud83d`.
                        span: self.at..(self.at + 6).min(self.text.len()),
                        ..fault.help("write the character itself")
                    },
                    ProfileErrorKind::ControlInKey
                    | ProfileErrorKind::Depth { .. }
                    | ProfileErrorKind::DuplicateKey
                    | ProfileErrorKind::Escape
                    | ProfileErrorKind::IntegerRange
                    | ProfileErrorKind::KeyBytes { .. }
                    | ProfileErrorKind::Nodes { .. }
                    | ProfileErrorKind::NumberBytes { .. }
                    | ProfileErrorKind::NumberRange
                    | ProfileErrorKind::ObjectKeys { .. }
                    | ProfileErrorKind::Proto => fault,
                }
            }
            ParseErrorKind::Trailing => self.trailing(),
        }
    }

    fn rest(&self) -> &'t str {
        self.text.get(self.at..).unwrap_or_default()
    }

    fn char(&self) -> Range<usize> {
        let length = self.rest().chars().next().map_or(0, char::len_utf8);
        self.at..self.at + length
    }

    /// The token at this position, up to the next white space or JSON delimiter.
    fn word(&self) -> &'t str {
        let ends = |c: char| c.is_whitespace() || matches!(c, ',' | ':' | '{' | '}' | '[' | ']');
        let rest = self.rest();
        let end = rest.find(ends).unwrap_or(rest.len());
        rest.get(..end).unwrap_or_default()
    }

    fn word_span(&self) -> Range<usize> {
        let length = self.word().len();
        self.at..self.at + length
    }

    /// The offset and value of the last character before this position that is not white space.
    fn before(&self) -> Option<(usize, char)> {
        let before = self.text.get(..self.at)?.trim_end();
        let last = before.chars().next_back()?;
        Some((before.len() - last.len_utf8(), last))
    }

    fn line_of(&self, at: usize) -> u32 {
        line_and_column(self.text, at).0
    }

    /// The start of the string that is open at `end`. Strings cannot span lines, so only that line
    /// is scanned.
    fn string_start(&self, end: usize) -> Option<usize> {
        let before = self.text.get(..end).unwrap_or_default();
        let line = before.rfind('\n').map_or(0, |at| at + 1);
        let mut start = None;
        let mut escaped = false;
        for (offset, byte) in before.bytes().enumerate().skip(line) {
            match byte {
                _ if escaped => escaped = false,
                b'\\' if start.is_some() => escaped = true,
                b'"' if start.is_some() => start = None,
                b'"' => start = Some(offset),
                _ => {}
            }
        }
        start
    }

    fn unclosed_string(&self, end: usize) -> SyntaxProblem {
        let start = self.string_start(end).unwrap_or(end);
        let message = "the string that begins here is not closed on its line";
        SyntaxProblem::new(start..end, message)
            .help("add the closing `\"`; write a line break inside a string as `\\n`")
    }

    fn control(&self) -> SyntaxProblem {
        match self.rest().chars().next() {
            Some('\n' | '\r') => self.unclosed_string(self.at),
            Some('\t') => {
                SyntaxProblem::new(self.char(), "a tab in a string").help("write it as `\\t`")
            }
            Some(c) => {
                let code = u32::from(c);
                SyntaxProblem::new(self.char(), "a control character in a string")
                    .help(format!("write it as `\\u{code:04x}`, or remove it"))
            }
            None => self.unclosed_string(self.at),
        }
    }

    fn escape(&self) -> SyntaxProblem {
        let second = self.rest().chars().nth(1);
        let length = 1 + second.map_or(0, char::len_utf8);
        let given = self.rest().get(..length).unwrap_or_default();
        let message = format!("`{}` is not a valid JSON escape", shortened(given));
        let fault = SyntaxProblem::new(self.at..self.at + length, message);
        match second {
            Some('u') => fault.help("`\\u` needs four hexadecimal digits, such as `\\u00e9`"),
            Some('\'') => fault.help("`'` needs no backslash"),
            Some(_) | None => fault.help("write a backslash in a string or pattern as `\\\\`"),
        }
    }

    fn number(&self) -> SyntaxProblem {
        let word = self.word();
        let message = format!("{} is not a valid JSON number", quoted(word));
        let fault = SyntaxProblem::new(self.word_span(), message);
        let digits = word.trim_start_matches('-');
        if digits.starts_with("0x") || digits.starts_with("0X") {
            return fault.help("write it with decimal digits");
        }
        if digits.contains('_') {
            return fault.help("write it without `_`");
        }
        let second = digits.chars().nth(1);
        if digits.starts_with('0') && second.is_some_and(|c| c.is_ascii_digit()) {
            return fault.help("remove the leading zeros");
        }
        fault.help("numbers look like `100`, `-1`, `0.5` or `1e3`")
    }

    fn trailing(&self) -> SyntaxProblem {
        if let Some(fault) = self.comment() {
            return fault;
        }
        match self.rest().chars().next() {
            Some('{' | '[' | '"') => SyntaxProblem::new(
                self.char(),
                "a second document begins here; a policy is one JSON object",
            )
            .help("keep each policy in a file of its own"),
            Some(c @ ('}' | ']')) => {
                let message = format!("`{c}` closes nothing: the policy ended before it");
                SyntaxProblem::new(self.char(), message)
                    .help("remove it, or look for an extra closing bracket above")
            }
            Some(_) | None => {
                SyntaxProblem::new(self.word_span(), "unexpected text after the end of the policy")
                    .help("remove everything after the last `}`")
            }
        }
    }

    fn comment(&self) -> Option<SyntaxProblem> {
        let rest = self.rest();
        if !(rest.starts_with("//") || rest.starts_with("/*") || rest.starts_with('#')) {
            return None;
        }
        let line = rest.lines().next().unwrap_or_default();
        let fault = SyntaxProblem::new(self.at..self.at + line.len(), "JSON has no comments");
        Some(fault.help("remove the comment, or move it to `description`"))
    }

    fn expected(&self, expected: Expected) -> SyntaxProblem {
        let Some(here) = self.rest().chars().next() else {
            return self.too_short();
        };
        let trailing = self.before().filter(|(_, c)| *c == ',');
        if let (Some((comma, _)), '}' | ']') = (trailing, here) {
            let message = format!("a comma before the closing `{here}`");
            return SyntaxProblem::new(comma..comma + 1, message).help("remove the comma");
        }
        if let Some(fault) = self.comment() {
            return fault;
        }
        match here {
            '\'' | '\u{2018}' | '\u{2019}' | '\u{201c}' | '\u{201d}' | '`' => {
                let message = format!("`{here}` is not a valid quote in JSON");
                return SyntaxProblem::new(self.char(), message)
                    .help("put strings in double quotes, `\"`");
            }
            '}' | ']' if self.closes_another(here) => return self.wrong_bracket(here),
            ',' if expected == Expected::Value || expected == Expected::Key => {
                let message = "a comma with nothing before it";
                return SyntaxProblem::new(self.char(), message).help("remove the comma");
            }
            _ => {}
        }
        match expected {
            Expected::Colon => self.no_colon(here),
            Expected::CommaOrBrace | Expected::CommaOrBracket => self.no_comma(expected, here),
            Expected::Key => self.no_key(here),
            Expected::Value => self.no_value(here),
        }
    }

    fn too_short(&self) -> SyntaxProblem {
        let end = self.text.trim_end().len();
        match self.open.last() {
            None => SyntaxProblem::new(0..0, "the file is empty; a policy is one JSON object")
                .help("the shortest policy is `{\"version\": \"1\"}`, which denies everything"),
            Some(open) => {
                let (bracket, closing) = if open.is_object { ("{", "}") } else { ("[", "]") };
                let message = format!(
                    "the text ends before the `{bracket}` of line {} is closed",
                    self.line_of(open.at)
                );
                SyntaxProblem::new(end..end, message)
                    .help(format!("add `{closing}`, and anything else that is missing"))
            }
        }
    }

    fn closes_another(&self, here: char) -> bool {
        let open = self.open.last();
        open.is_none_or(|open| open.is_object != (here == '}'))
    }

    fn wrong_bracket(&self, here: char) -> SyntaxProblem {
        let Some(open) = self.open.last() else {
            return SyntaxProblem::new(self.char(), format!("`{here}` closes nothing"));
        };
        let (bracket, closing) = if open.is_object { ("{", "}") } else { ("[", "]") };
        let line = self.line_of(open.at);
        let message = format!("`{here}` does not close the `{bracket}` of line {line}");
        SyntaxProblem::new(self.char(), message).help(format!("`{closing}` must come first"))
    }

    fn no_colon(&self, here: char) -> SyntaxProblem {
        if here == '=' {
            let fault = SyntaxProblem::new(self.char(), "expected `:`, not `=`");
            return fault.help("write `\"key\": value`");
        }
        if matches!(here, ',' | '}' | ']') {
            let fault = SyntaxProblem::new(self.char(), "the key before this has no value");
            return fault.help("write `\"key\": value`");
        }
        SyntaxProblem::new(self.char(), "`:` is missing between the key and its value")
    }

    fn no_comma(&self, expected: Expected, here: char) -> SyntaxProblem {
        let what = match expected {
            Expected::CommaOrBracket => "element",
            Expected::Colon | Expected::CommaOrBrace | Expected::Key | Expected::Value => "field",
        };
        if matches!(here, '"' | '{' | '[' | '-') || here.is_alphanumeric() {
            let line = self.before().map_or(1, |(at, _)| self.line_of(at));
            let fault =
                SyntaxProblem::new(self.char(), format!("a comma is missing before this {what}"));
            return fault.help(format!("add it after the previous {what}, on line {line}"));
        }
        let message = format!("{expected}, not {}", quoted(self.word_or_char()));
        SyntaxProblem::new(self.char(), format!("expected {message}"))
    }

    fn word_or_char(&self) -> &'t str {
        match self.word() {
            "" => self.text.get(self.char()).unwrap_or_default(),
            word => word,
        }
    }

    fn no_key(&self, here: char) -> SyntaxProblem {
        if here.is_alphanumeric() || matches!(here, '_' | '$') {
            let word = self.word();
            let fault = SyntaxProblem::new(self.word_span(), "a key without quotes");
            return fault.help(format!("write `\"{}\"`", shortened(word)));
        }
        let message =
            format!("expected a key in double quotes, not {}", quoted(self.word_or_char()));
        SyntaxProblem::new(self.char(), message)
    }

    fn no_value(&self, here: char) -> SyntaxProblem {
        let word = self.word();
        let same = |name: &str| word.eq_ignore_ascii_case(name);
        let fault = SyntaxProblem::new(
            self.word_span(),
            format!("{} is not a valid JSON value", quoted(word)),
        );
        if same("true") || same("yes") || same("on") {
            return fault.help("did you mean `true`?");
        }
        if same("false") || same("no") || same("off") {
            return fault.help("did you mean `false`?");
        }
        if same("none") || same("null") || same("nil") || same("undefined") {
            return fault.help("omit the field: policies do not allow `null`");
        }
        let unsigned = word.trim_start_matches(['-', '+']);
        if ["nan", "inf", "infinity"].iter().any(|name| unsigned.eq_ignore_ascii_case(name)) {
            return fault.help("write a finite number");
        }
        let digits = unsigned.trim_start_matches('.');
        if digits.starts_with(|c: char| c.is_ascii_digit()) {
            return fault.help("numbers look like `100`, `-1`, `0.5` or `1e3`, without `+`");
        }
        if here.is_alphabetic() || matches!(here, '_' | '$' | '*' | '/') {
            let fault = SyntaxProblem::new(self.word_span(), "a string without quotes");
            return fault.help(format!("write `\"{}\"`", shortened(word)));
        }
        let message = format!("expected a value, not {}", quoted(self.word_or_char()));
        SyntaxProblem::new(self.char(), message)
    }
}
