//! Splits text into the parser's tokens.
//!
//! `sqlparser`'s own tokenizer differs from the databases on where some strings, comments, numbers
//! and operators end, and each difference could hide a statement. This one accepts only the forms
//! on which a database's versions and modes agree.

use alloc::string::String;
use alloc::vec::Vec;

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Word};

use crate::dialect::SqlDialect::{self, MySql, Postgres, Sqlite};
use crate::keywords::{is_reserved, keyword, keyword_of};
use crate::limits;
use crate::objection::{SqlObjection, at_most, is_invisible};

/// The quote style of an unquoted word whose position makes it a name, such as `from` in `t.from`.
pub(crate) const NAME_BY_POSITION: char = '[';
const OPERATOR_BYTES: usize = 8;

/// The tokens of the text, without spaces and comments. A token's column is its byte offset.
pub(crate) fn tokenize(
    text: &str,
    dialect: SqlDialect,
) -> Result<Vec<TokenWithSpan>, SqlObjection> {
    at_most(text.len(), limits::TEXT_BYTES, "bytes")?;
    if text.contains('\0') {
        return Err(SqlObjection::ambiguous("\0", "remove it"));
    }
    let mut lexer = SqlLexer { dialect, rest: text, tokens: Vec::new(), brackets: Vec::new() };
    while let Some(first) = lexer.skip_blank()? {
        let start = Location::new(1, (text.len() - lexer.rest.len()) as u64);
        let token = lexer.token(first)?;
        lexer.tokens.push(TokenWithSpan::new(token, Span::new(start, start)));
        at_most(lexer.tokens.len(), limits::TOKENS, "tokens")?;
    }
    match lexer.brackets.is_empty() {
        true => Ok(lexer.tokens),
        false => Err(SqlObjection::syntax("")),
    }
}

/// The objection to the token at this location.
pub(crate) fn unexpected(text: &str, at: Location) -> SqlObjection {
    let offset = if at.line == 0 { None } else { usize::try_from(at.column).ok() };
    SqlObjection::syntax(offset.map_or("", |offset| after(text, offset)))
}

struct SqlLexer<'a> {
    dialect: SqlDialect,
    rest: &'a str,
    tokens: Vec<TokenWithSpan>,
    /// The brackets that are open.
    brackets: Vec<char>,
}

impl<'a> SqlLexer<'a> {
    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(bytes).unwrap_or((self.rest, ""));
        self.rest = rest;
        taken
    }

    fn take_while(&mut self, test: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.len() - self.rest.trim_start_matches(test).len())
    }

    fn skip(&mut self, one_of: &[char]) -> bool {
        self.rest.starts_with(one_of) && !self.take(1).is_empty()
    }

    /// Skips spaces and comments, and returns the character after them.
    fn skip_blank(&mut self) -> Result<Option<char>, SqlObjection> {
        loop {
            self.take_while(is_space);
            if self.rest.starts_with("/*") {
                self.block_comment()?;
            } else if self.rest.starts_with("--")
                || (self.dialect == MySql && self.rest.starts_with('#'))
            {
                self.line_comment()?;
            } else {
                return Ok(self.rest.chars().next());
            }
        }
    }

    fn line_comment(&mut self) -> Result<(), SqlObjection> {
        let line = self.take_while(|next| next != '\n');
        let body = line.strip_prefix("--").unwrap_or_default();
        if self.dialect == MySql && body.starts_with(|next| !is_space(next)) {
            return Err(SqlObjection::ambiguous(line, "put a space after `--`"));
        }
        if line.trim_end_matches('\r').contains('\r') {
            return Err(SqlObjection::ambiguous(line, "end the comment with a line feed"));
        }
        Ok(())
    }

    fn block_comment(&mut self) -> Result<(), SqlObjection> {
        let length = after(self.rest, 2).find("*/");
        let comment = self.take(length.ok_or_else(|| SqlObjection::syntax(self.rest))? + 4);
        let body = after(comment, 2);
        // Executable comments, optimizer hints (which can change settings) and nested comments.
        if ["!", "M!", "+"].iter().any(|mark| body.starts_with(mark)) || body.contains("/*") {
            return Err(SqlObjection::ambiguous(comment, "remove the comment"));
        }
        Ok(())
    }

    fn token(&mut self, first: char) -> Result<Token, SqlObjection> {
        let start = self.rest;
        let is_digit_next = after(start, 1).starts_with(is_digit);
        match (first, self.dialect) {
            ('\'', _) => self.string(),
            // In MySQL, `"a"` is a string or a name, depending on the mode. A name has more checks.
            ('"', _) | ('`', MySql | Sqlite) => {
                let name = self.quoted(first)?;
                self.name(name, Some('"'), Keyword::NoKeyword)
            }
            ('[', Sqlite) => {
                let name = after(self.take_while(|next| next != ']'), 1);
                if !self.skip(&[']']) {
                    return Err(SqlObjection::syntax(start));
                }
                self.name(name.into(), Some('"'), Keyword::NoKeyword)
            }
            ('0'..='9', _) => self.number(),
            ('.', _) if is_digit_next => self.number(),
            ('$', Postgres) if is_digit_next => self.parameter(),
            ('?', MySql | Sqlite) => self.parameter(),
            _ if first != '$' && is_name_part(first) => self.word(),
            _ => self.punctuation(first).ok_or_else(|| SqlObjection::syntax(start)),
        }
    }

    /// No check reads a string's content, so it is left out.
    fn string(&mut self) -> Result<Token, SqlObjection> {
        self.quoted('\'')?;
        Ok(Token::SingleQuotedString(String::new()))
    }

    fn quoted(&mut self, quote: char) -> Result<String, SqlObjection> {
        let start = self.rest;
        let may_escape = matches!((self.dialect, quote), (Postgres, '\'') | (MySql, '\'' | '"'));
        let mut content = String::new();
        self.take(1);
        loop {
            let part = self.take_while(|next| next != quote);
            if !self.skip(&[quote]) {
                return Err(SqlObjection::syntax(start));
            }
            // A server setting decides whether a backslash escapes. Only here does that change
            // where the string ends.
            if may_escape && (part.len() - part.trim_end_matches('\\').len()) % 2 == 1 {
                return Err(SqlObjection::ambiguous(
                    start,
                    "do not put a backslash before a quote",
                ));
            }
            content.push_str(part);
            if !self.skip(&[quote]) {
                return Ok(content);
            }
            content.push(quote);
        }
    }

    fn word(&mut self) -> Result<Token, SqlObjection> {
        let start = self.rest;
        let word = self.take_while(is_name_part);
        match (self.dialect, word, self.rest.as_bytes()) {
            (_, "x" | "X", [b'\'', ..])
            | (Postgres | MySql, "b" | "B" | "n" | "N", [b'\'', ..])
            | (Postgres, "e" | "E", [b'\'', ..]) => return self.string(),
            // Unicode escapes, and a qualified name that looks like a fraction.
            (Postgres, "u" | "U", [b'&', b'\'' | b'"', ..]) | (_, _, [b'.', b'0'..=b'9', ..]) => {
                return Err(SqlObjection::syntax(start));
            }
            _ => {}
        }
        let keyword = keyword(word, self.dialect);
        let previous = self.tokens.last().map_or(&Token::EOF, |last| &last.token);
        let is_label = self.dialect == Postgres
            && keyword_of(previous) == Keyword::AS
            && is_reserved(keyword)
            && keyword != Keyword::NOT;
        if is_label || *previous == Token::Period {
            return self.name(word.into(), Some(NAME_BY_POSITION), Keyword::NoKeyword);
        }
        self.name(word.into(), None, keyword)
    }

    fn name(
        &self,
        value: String,
        quote_style: Option<char>,
        keyword: Keyword,
    ) -> Result<Token, SqlObjection> {
        let limit = match self.dialect {
            Postgres => limits::POSTGRES_NAME_BYTES,
            MySql | Sqlite => limits::NAME_BYTES,
        };
        at_most(value.len(), limit, "bytes in one name")?;
        Ok(Token::Word(Word { value, quote_style, keyword }))
    }

    fn number(&mut self) -> Result<Token, SqlObjection> {
        let start = self.rest;
        let mut is_complete = true;
        if self.dialect != Postgres && start.starts_with("0x") {
            self.take(2);
            is_complete = !self.take_while(|next| next.is_ascii_hexdigit()).is_empty();
        } else {
            self.take_while(is_digit);
            self.skip(&['.']);
            self.take_while(is_digit);
            if self.skip(&['e', 'E']) {
                self.skip(&['+', '-']);
                is_complete = !self.take_while(is_digit).is_empty();
            }
        }
        if !is_complete || self.is_joined() {
            return Err(SqlObjection::ambiguous(
                start,
                "put a space after a number, or quote a name",
            ));
        }
        // No check reads the value.
        Ok(Token::Number("1".into(), false))
    }

    fn parameter(&mut self) -> Result<Token, SqlObjection> {
        let start = self.rest;
        self.take(1);
        self.take_while(is_digit);
        match self.is_joined() {
            true => Err(SqlObjection::syntax(start)),
            false => Ok(Token::Placeholder("?".into())),
        }
    }

    /// Whether the database might take the next character for a part of the previous token.
    fn is_joined(&self) -> bool {
        self.rest.starts_with(|next| next == '.' || is_name_part(next))
    }

    fn punctuation(&mut self, first: char) -> Option<Token> {
        let token = match (first, self.dialect, self.brackets.last()) {
            ('(', ..) => Token::LParen,
            (')', _, Some('(')) => Token::RParen,
            ('[', Postgres, _) => Token::LBracket,
            (']', _, Some('[')) => Token::RBracket,
            (',', ..) => Token::Comma,
            ('.', ..) => Token::Period,
            (';', _, None) => Token::SemiColon,
            (':', Postgres, _) if self.rest.starts_with("::") => Token::DoubleColon,
            (':', _, Some('[')) => Token::Colon,
            _ => return self.operator(),
        };
        match first {
            '(' | '[' => self.brackets.push(first),
            ')' | ']' => _ = self.brackets.pop(),
            _ => {}
        }
        self.take(if token == Token::DoubleColon { 2 } else { 1 });
        Some(token)
    }

    fn operator(&mut self) -> Option<Token> {
        let length = match self.dialect {
            Postgres => postgres_operator(self.rest)?.len(),
            MySql | Sqlite => (1..=3).rev().find(|length| {
                let symbol = self.rest.get(..*length).unwrap_or_default();
                operator(symbol, self.dialect).is_some()
            })?,
        };
        operator(self.take(length), self.dialect)
    }
}

/// The operator at the start of the text. Users can define operators in Postgres, so any run of
/// symbols is one. Final signs belong to the operand if the run has only standard symbols.
fn postgres_operator(text: &str) -> Option<&str> {
    let is_special = |symbol| "~!@#%^&|`?".contains(symbol);
    let length = (0..=OPERATOR_BYTES).find(|at| {
        let rest = after(text, *at);
        !rest.starts_with(|next| "+-*/<>=".contains(next) || is_special(next))
            || rest.starts_with("--")
            || rest.starts_with("/*")
    })?;
    let run = text.get(..length)?;
    match run.contains(is_special) {
        true => Some(run),
        false => run.get(..run.trim_end_matches(['+', '-']).len().max(1)),
    }
}

/// The token for a built-in operator. Those that only combine two values share tokens, because
/// their meaning does not affect a decision.
fn operator(symbol: &str, dialect: SqlDialect) -> Option<Token> {
    Some(match (symbol, dialect) {
        ("+", _) => Token::Plus,
        ("-", _) => Token::Minus,
        ("*", _) => Token::Mul,
        ("=", _) => Token::Eq,
        ("~", _) | ("!", MySql) => Token::Tilde,
        ("=>", Postgres) => Token::RArrow,
        ("<" | "<=" | ">" | ">=" | "<>" | "!=", _)
        | ("==", Sqlite)
        | ("<=>" | "&&", Postgres | MySql)
        | ("~*" | "!~" | "!~*" | "~~" | "~~*" | "!~~" | "!~~*" | "^@" | "@@", Postgres)
        | ("@>" | "<@" | "?" | "?|" | "?&" | "@?" | "&<" | "&>" | "-|-", Postgres)
        | ("<<=" | ">>=", Postgres) => Token::Neq,
        ("/" | "%" | "||" | "&" | "|" | "<<" | ">>" | "->" | "->>", _)
        | ("^", Postgres | MySql)
        | ("#" | "#>" | "#>>" | "#-" | "<->" | "<#>", Postgres) => Token::Div,
        _ => return None,
    })
}

fn after(text: &str, bytes: usize) -> &str {
    text.get(bytes..).unwrap_or_default()
}

fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\n' | '\r')
}

fn is_digit(character: char) -> bool {
    character.is_ascii_digit()
}

fn is_name_part(character: char) -> bool {
    character.is_ascii_alphanumeric()
        || matches!(character, '_' | '$')
        || !(character.is_ascii() || is_invisible(character))
}
