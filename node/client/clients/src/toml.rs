//! Parses Codex's TOML into the same tree as JSON.

use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::error::{FileFault, SyntaxFault};
use crate::limits::TOML_BYTES_MAX;
use crate::tree::{TreeMember, TreeNode, TreeText, TreeValue};

/// Parses a whole file. The `toml` crate rejects duplicate keys and limits the depth.
pub(crate) fn parse(text: &str) -> Result<TreeNode<'_>, SyntaxFault> {
    if text.len() > TOML_BYTES_MAX {
        let most = TOML_BYTES_MAX;
        let cause = FileFault::Large { most };
        return Err(SyntaxFault { at: 0, cause });
    }
    let root = DeTable::parse(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        // The error's own text would show the line, and with it a secret.
        let said = error.message().to_owned();
        let cause = FileFault::Toml { said };
        SyntaxFault { at, cause }
    })?;
    Ok(TreeNode { place: 0..text.len(), value: table(text, root.into_inner()) })
}

fn table<'a>(text: &'a str, table: DeTable<'a>) -> TreeValue<'a> {
    let members = table.into_iter().map(|(name, value)| TreeMember {
        start: name.span().start,
        name: TreeText::from(name.into_inner()),
        node: node(text, value),
    });
    let mut members: Vec<_> = members.collect();
    members.sort_by_key(|member| member.start);
    TreeValue::Object(members)
}

fn node<'a>(text: &'a str, value: Spanned<DeValue<'a>>) -> TreeNode<'a> {
    let place = value.span();
    let value = match value.into_inner() {
        DeValue::String(said) => TreeValue::Text(TreeText::from(said)),
        DeValue::Integer(_) | DeValue::Float(_) | DeValue::Boolean(_) | DeValue::Datetime(_) => {
            TreeValue::Plain(text.get(place.clone()).unwrap_or_default())
        }
        DeValue::Array(list) => {
            TreeValue::List(list.into_iter().map(|value| node(text, value)).collect())
        }
        DeValue::Table(inside) => table(text, inside),
    };
    TreeNode { place, value }
}

/// The byte ranges of the comments in a valid file.
pub(crate) fn comments(text: &str) -> Vec<Range<usize>> {
    let mut comments = Vec::new();
    let mut at = 0;
    while let Some(rest) = text.get(at..) {
        let Some(found) = rest.find(['#', '"', '\'']) else {
            break;
        };
        at += found;
        let rest = rest.get(found..).unwrap_or_default();
        if rest.starts_with('#') {
            let end = at + rest.find('\n').unwrap_or(rest.len());
            comments.push(at..end);
            at = end;
        } else {
            at += string(rest);
        }
    }
    comments
}

/// The length in bytes of the string at the start of `text`, including its quotes.
fn string(text: &str) -> usize {
    let quote = if text.starts_with('"') { "\"" } else { "'" };
    let long = quote.repeat(3);
    let end = if text.starts_with(&long) { &*long } else { quote };
    let mut at = end.len();
    while let Some(rest) = text.get(at..).filter(|rest| !rest.is_empty()) {
        if rest.starts_with(end) {
            at += end.len();
            // A multi-line string may end with quotes of its own.
            let more = text.get(at..).unwrap_or_default();
            let more = more.len() - more.trim_start_matches(quote).len();
            return at + if end.len() == 3 { more } else { 0 };
        }
        let mut chars = rest.chars();
        let is_escape = chars.next() == Some('\\') && quote == "\"";
        if is_escape {
            chars.next();
        }
        at += rest.len() - chars.as_str().len();
    }
    text.len()
}
