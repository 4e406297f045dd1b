//! Recognises each statement of a text by its first words.

use alloc::string::String;
use alloc::vec::Vec;

use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::dialect::SqlDialect::{self, MySql, Postgres, Sqlite};
use crate::functions::SCHEMA_PRAGMAS;
use crate::lexer::{tokenize, unexpected};
use crate::objection::SqlObjection;
use crate::parser::parse;
use crate::rule::{SqlEdition, SqlRule, SqlStatementKind};
use crate::{limits, tree};

/// The first words of statements that no rule can allow. Unknown words are indeterminate.
const NEVER_ALLOWED: &str = "ABORT ALTER ANALYZE ATTACH BEGIN CALL CHECKPOINT CLOSE CLUSTER \
    COMMENT COMMIT COPY CREATE DEALLOCATE DECLARE DETACH DISCARD DO DROP END EXECUTE FETCH FLUSH \
    GRANT HANDLER IMPORT INSTALL KILL LISTEN LOAD LOCK NOTIFY OPTIMIZE PREPARE REASSIGN REFRESH \
    REINDEX RELEASE RENAME REPAIR RESET REVOKE ROLLBACK SAVEPOINT SET SHUTDOWN START TRUNCATE \
    UNLOCK USE VACUUM";
const EXPLAIN_OPTIONS: &str = "ANALYZE BUFFERS COSTS EXTENDED FALSE FORMAT GENERIC_PLAN JSON \
    MEMORY OFF ON PLAN QUERY SETTINGS SUMMARY TEXT TIMING TRADITIONAL TREE TRUE VERBOSE WAL XML \
    YAML";
const MYSQL_SHOW_SUBJECTS: &str =
    "COLUMNS DATABASES FIELDS INDEX INDEXES KEYS SCHEMAS STATUS TABLE TABLES VARIABLES VIEW";
/// The subjects that the second edition adds.
const MORE_MYSQL_SHOW_SUBJECTS: &str = "CHARACTER CHARSET COLLATION DATABASE ENGINES ERRORS EVENT \
    EVENTS FUNCTION PROCEDURE SCHEMA TRIGGER TRIGGERS WARNINGS";

impl SqlRule {
    /// Checks every statement of the text, and returns the first objection.
    pub fn check(&self, text: &str) -> Result<(), SqlObjection> {
        let tokens = tokenize(text, self.dialect)?;
        limits::check_chains(&tokens)?;
        let is_separator = |each: &TokenWithSpan| each.token == Token::SemiColon;
        if tokens.iter().all(is_separator) {
            return Err(SqlObjection::indeterminate("the SQL has no statement"));
        }
        stacker::grow(limits::STACK_BYTES, || {
            tokens
                .split(is_separator)
                .filter(|tokens| !tokens.is_empty())
                .try_for_each(|tokens| self.statement(text, tokens))
        })
    }

    fn statement(&self, text: &str, tokens: &[TokenWithSpan]) -> Result<(), SqlObjection> {
        let first = first_word(tokens);
        let rest = tokens.get(1..).unwrap_or_default();
        let only_describes = match (&*first, self.dialect) {
            ("EXPLAIN", _) => {
                self.check_statement(SqlStatementKind::Explain, &first)?;
                // Even without `ANALYZE`, planning can evaluate functions and subqueries.
                return self.query(text, skip_explain_options(rest, self.dialect));
            }
            ("SHOW", Postgres) => is_plain(rest),
            ("SHOW", MySql) => {
                let subject = skip_while(rest, |each| is_among(each, "CREATE FULL GLOBAL SESSION"));
                let is_listed = |word| {
                    is_among(word, MYSQL_SHOW_SUBJECTS)
                        || (self.edition > SqlEdition::First
                            && is_among(word, MORE_MYSQL_SHOW_SUBJECTS))
                };
                is_plain(rest) && subject.first().is_some_and(is_listed)
            }
            ("DESC" | "DESCRIBE", MySql) => matches!(
                *bare(rest),
                [Token::Word(_)] | [Token::Word(_), Token::Period, Token::Word(_)]
            ),
            ("PRAGMA", Sqlite) => is_schema_pragma(self, rest)?,
            _ => return self.query(text, tokens),
        };
        self.check_statement(SqlStatementKind::Show, &first)?;
        match tokens.first() {
            Some(first) if !only_describes => Err(unexpected(text, first.span.start)),
            Some(_) | None => Ok(()),
        }
    }

    fn query(&self, text: &str, tokens: &[TokenWithSpan]) -> Result<(), SqlObjection> {
        let name = first_word(tokens);
        let mut tokens = tokens.to_vec();
        match tokens.first_mut() {
            Some(first) if is_among(first, NEVER_ALLOWED) => {
                return Err(SqlObjection::forbidden("the statement", &name));
            }
            Some(first) if name == "REPLACE" && self.dialect != Postgres => {
                self.check_statement(SqlStatementKind::Delete, &name)?;
                first.token = Token::make_keyword("INSERT");
            }
            Some(_) | None => {}
        }
        tree::check(self, text, &*parse(text, tokens, self)?)
    }
}

fn skip_explain_options(tokens: &[TokenWithSpan], dialect: SqlDialect) -> &[TokenWithSpan] {
    let is_option = |each: &TokenWithSpan| {
        matches!(each.token, Token::Comma | Token::Eq) || is_among(each, EXPLAIN_OPTIONS)
    };
    if let (Postgres, [open, options @ ..]) = (dialect, tokens)
        && open.token == Token::LParen
        && let [close, rest @ ..] = skip_while(options, is_option)
        && close.token == Token::RParen
    {
        return rest;
    }
    skip_while(tokens, is_option)
}

/// Whether the tokens after `PRAGMA` have the form `[schema.]name[(argument)]`. Fails if the pragma
/// does anything but describe the schema.
fn is_schema_pragma(rule: &SqlRule, tokens: &[TokenWithSpan]) -> Result<bool, SqlObjection> {
    let tokens = bare(tokens);
    let ([Token::Word(_), Token::Period, Token::Word(name), argument @ ..]
    | [Token::Word(name), argument @ ..]) = &*tokens
    else {
        return Ok(false);
    };
    let folded = name.value.to_ascii_lowercase();
    let only_reads = argument.is_empty() && rule.is_value_pragma(&folded);
    if !only_reads && !SCHEMA_PRAGMAS.contains(&&*folded) {
        return Err(SqlObjection::forbidden("the pragma", &name.value));
    }
    Ok(matches!(argument, [] | [Token::LParen, _, Token::RParen]))
}

/// Whether the tokens after `SHOW` are only names and patterns, without an expression.
fn is_plain(tokens: &[TokenWithSpan]) -> bool {
    !tokens.is_empty()
        && tokens.iter().all(|each| {
            matches!(each.token, Token::Word(_) | Token::Period | Token::SingleQuotedString(_))
                && !is_among(each, "WHERE")
        })
}

fn unquoted(token: &TokenWithSpan) -> Option<&str> {
    let Token::Word(word) = &token.token else {
        return None;
    };
    word.quote_style.is_none().then_some(&word.value)
}

fn first_word(tokens: &[TokenWithSpan]) -> String {
    tokens.first().and_then(unquoted).unwrap_or_default().to_ascii_uppercase()
}

fn is_among(token: &TokenWithSpan, words: &str) -> bool {
    unquoted(token).is_some_and(|word| words.split(' ').any(|each| each.eq_ignore_ascii_case(word)))
}

fn skip_while(tokens: &[TokenWithSpan], test: impl Fn(&TokenWithSpan) -> bool) -> &[TokenWithSpan] {
    let count = tokens.iter().take_while(|each| test(each)).count();
    tokens.get(count..).unwrap_or_default()
}

fn bare(tokens: &[TokenWithSpan]) -> Vec<&Token> {
    tokens.iter().map(|each| &each.token).collect()
}
