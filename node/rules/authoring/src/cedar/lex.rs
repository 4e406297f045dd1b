//! Splits Cedar into tokens.

/// Operators and punctuation. Longer ones come first, so that the longest match wins.
const SIGNS: [&str; 25] = [
    "::", "==", "!=", "<=", ">=", "&&", "||", "(", ")", "[", "]", "{", "}", ",", ";", ".", "<",
    ">", "!", "+", "-", "*", "@", ":", "?",
];

/// A byte offset, and what is wrong there.
pub(super) type CedarSyntaxError = (usize, String);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CedarToken<'t> {
    Word(&'t str),
    Digits(&'t str),
    /// What is between the quotes, with its escapes.
    Quoted(&'t str),
    Sign(&'static str),
    End,
}

/// Each token with its offset. The last one is `End`.
pub(super) fn tokens(text: &str) -> Result<Vec<(usize, CedarToken<'_>)>, CedarSyntaxError> {
    let mut all = Vec::new();
    let mut rest = text;
    loop {
        rest = rest.trim_start();
        let at = text.len() - rest.len();
        let run =
            |is_part: fn(char) -> bool| rest.split(|c| !is_part(c)).next().unwrap_or_default();
        let (token, length) = match rest.chars().next() {
            None => break,
            Some('/') if rest.starts_with("//") => {
                rest = rest.split_once(['\n', '\r']).map_or("", |(_, after)| after);
                continue;
            }
            Some('"') => {
                let inner = quoted(rest)
                    .ok_or_else(|| (at, "this string has no closing quote".to_owned()))?;
                (CedarToken::Quoted(inner), inner.len() + 2)
            }
            Some('0'..='9') => {
                let digits = run(|c| c.is_ascii_digit());
                (CedarToken::Digits(digits), digits.len())
            }
            Some('a'..='z' | 'A'..='Z' | '_') => {
                let word = run(|c| c.is_ascii_alphanumeric() || c == '_');
                (CedarToken::Word(word), word.len())
            }
            Some(other) => {
                let sign = SIGNS.into_iter().find(|sign| rest.starts_with(sign));
                let sign =
                    sign.ok_or_else(|| (at, format!("unexpected `{}`", other.escape_debug())))?;
                (CedarToken::Sign(sign), sign.len())
            }
        };
        all.push((at, token));
        rest = rest.get(length..).unwrap_or_default();
    }
    all.push((text.len(), CedarToken::End));
    Ok(all)
}

fn quoted(text: &str) -> Option<&str> {
    let mut is_escaped = false;
    let end = text.bytes().skip(1).position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    });
    text.get(1..=end?)
}

/// The text between the wildcards of a pattern. A plain string has no wildcards, so it is one part.
/// None if an escape is invalid.
pub(super) fn unescaped(text: &str, is_pattern: bool) -> Option<Vec<String>> {
    let mut parts = Vec::new();
    let mut part = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let c = match c {
            '*' if is_pattern => {
                parts.push(std::mem::take(&mut part));
                continue;
            }
            '\r' => return None,
            '\\' => match chars.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                '0' => '\0',
                '*' if is_pattern => '*',
                c @ ('\\' | '"' | '\'') => c,
                // Cedar reads an escaped `*` in a pattern as a wildcard too.
                kind @ ('x' | 'u') => {
                    numbered(kind, &mut chars).filter(|c| !is_pattern || *c != '*')?
                }
                _ => return None,
            },
            c => c,
        };
        part.push(c);
    }
    parts.push(part);
    Some(parts)
}

/// `\x41` or `\u{41}`, after its letter.
fn numbered(kind: char, chars: &mut std::str::Chars<'_>) -> Option<char> {
    let (digits, rest) = match kind {
        'x' => chars.as_str().split_at_checked(2)?,
        _ => chars.as_str().strip_prefix('{')?.split_once('}')?,
    };
    let is_hex = digits.len() <= 6 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let number = u32::from_str_radix(digits, 16).ok()?;
    if !is_hex {
        return None;
    }
    *chars = rest.chars();
    char::from_u32(number).filter(|c| kind == 'u' || c.is_ascii())
}

/// A string literal, or with `is_pattern` the part of a pattern that matches this text.
pub(super) fn escaped(text: &str, is_pattern: bool) -> String {
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        '*' if is_pattern => "\\*".to_owned(),
        '\'' => c.to_string(),
        c => c.escape_debug().to_string(),
    };
    text.chars().map(escape).collect()
}

pub(super) fn string_literal(text: &str) -> String {
    format!("\"{}\"", escaped(text, false))
}
