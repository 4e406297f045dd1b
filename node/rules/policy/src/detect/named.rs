//! Secrets without a format of their own: a value after the name of a secret, or the password in
//! a URL. Source code has the same names, so the value must not look like code or a placeholder.

use core::ops::Range;

use regex_automata::util::lazy::Lazy;

use super::names::{
    NAME_BYTES_MAX, NameEndings, SecretKind, contains_in_any_case, has_small_letter, kind_at,
    may_end_name, name_before, skip, skip_back,
};
use super::secrets::{SearchHints, SecretList};
use super::words::{SAMPLE_BYTES, has_both_cases, is_words, percent_in_words};
use super::{
    Literals, Show, after, before, contains, is_base64url, is_unspaced, part, run_end, run_start,
};
use crate::scan::{self, ByteClass};

const KEY_BYTES_MIN: usize = 16;
pub(super) const PASSWORD_BYTES: Range<usize> = 6..129;
const ID_BYTES_MAX: usize = 64;
const USER_BYTES_MAX: usize = 256;
const NO_BREAK_SPACE: &[u8] = "\u{a0}".as_bytes();
const DJANGO_PREFIX: &[u8] = b"django-insecure-";

const SCHEMES: [&str; 7] = ["bearer", "basic", "token", "bot", "apikey", "ssws", "key"];
const PLACEHOLDERS: [&str; 12] = [
    "pass", "pwd", "secret", "your", "example", "change", "redacted", "none", "null", "true",
    "false", "string",
];
/// Words in the names of UI strings, as in `CONFIRM_PASSWORD`.
const LABELS: &str =
    "CHANGE CONFIRM ENTER FORGOT HIDE INCORRECT INVALID LABEL REPEAT RESET SHOW UPDATE WRONG";
/// Technical terms whose digits do not make an identifier a password.
const TERMS: &str = "aes128 aes256 argon2 base32 base58 base64 bytes32 ed25519 int8 int16 int32 \
    int64 md5 oauth2 pbkdf2 sha1 sha256 sha512 utf8 utf16 x509";

/// What marks a password that has no separator, or no name.
static MARKERS: Lazy<Literals> =
    Lazy::new(|| Literals::new(&["assword", "ASSWORD", "@tcp(", "@unix(", " -u", " --user"]));

/// Reports the secrets after `=`, `:` or an XML tag, then the passwords without such a separator.
pub(super) fn each(text: &[u8], list: SecretList, hints: &mut SearchHints, show: Show<'_>) {
    let has_marker = Lazy::get(&MARKERS).find(text, 0).is_some();
    let mut from = 0;
    for at in separators(text, has_marker) {
        note_json_key(text, at, hints);
        let found = match after(text, at) {
            _ if at < from => None,
            [b':', b'/', b'/', ..] => in_url(text, at + 3),
            [b':', ..] => assigned(text, at, list).or_else(|| after_user_flag(text, at)),
            _ => assigned(text, at, list),
        };
        if let Some(found) = found {
            from = found.end;
            show(found);
        }
    }
    for at in has_marker.then(|| Lazy::get(&MARKERS).places(text)).into_iter().flatten() {
        let found = match text.get(at) {
            Some(b'a' | b'A') => after_word(text, at, list),
            Some(b'@') => in_go_dsn(text, at),
            Some(_) | None => None,
        };
        found.into_iter().for_each(&mut *show);
    }
}

/// The number of places at which [`each`] may find a secret.
pub(super) fn candidates(text: &[u8], hints: &mut SearchHints) -> usize {
    let mut count = Lazy::get(&MARKERS).places(text).count();
    for at in separators(text, count > 0) {
        note_json_key(text, at, hints);
        count += 1;
    }
    count
}

/// Notes what kind of JSON key is before a separator, if any.
fn note_json_key(text: &[u8], separator: usize, hints: &mut SearchHints) {
    let key_end = skip_back(text, separator, b" \t\r\n");
    let ends_with = |word: &str| {
        part(text, key_end.saturating_sub(word.len())..key_end)
            .eq_ignore_ascii_case(word.as_bytes())
    };
    if ends_with("\"") {
        let opens_list = text.get(skip(text, separator + 1, b" \t\r\n")) == Some(&b'[');
        hints.has_secret_key = true;
        hints.has_list |= opens_list;
        hints.has_distant_name |= ends_with("value\"");
    } else if text.get(separator) == Some(&b'=') {
        // In a list of cookies, the header's name can be on an earlier line.
        hints.has_distant_name |= ends_with("sid") || ends_with("session");
    }
}

/// The separators that may be followed by a secret.
fn separators(text: &[u8], has_marker: bool) -> impl Iterator<Item = usize> {
    let endings = NameEndings::get();
    // Most separators follow a key of JSON, and three letters rule out nearly all of those.
    let is_ruled_out = move |at: usize| match text.get(at.wrapping_sub(5)..at + 2) {
        Some(
            &[
                first @ b'a'..=b'z',
                b'_',
                second @ b'a'..=b'z',
                third @ b'a'..=b'z',
                b'"',
                b':',
                next,
            ]
            | &[_, first, second, third @ b'a'..=b'z', b'"', b':', next],
        ) => next != b'/' && !has_marker && !endings.may_have([first, second, third]),
        Some(_) | None => false,
    };
    let all = scan::places(text, &const { ByteClass::of(b"=:>") });
    all.filter(move |&at| !is_ruled_out(at)).filter(move |&at| match after(text, at) {
        [b':', b'/', b'/', rest @ ..] => before(rest, USER_BYTES_MAX).contains(&b'@'),
        [b':', b':', ..] => false,
        [b':', ..] if has_marker && follows_user_flag(text, at) => true,
        _ => may_end_name(text, name_end_before_sign(text, at)),
    })
}

/// The password of `--password …`, `.netrc`, SQL's `PASSWORD '…'` and `define('PASSWORD', '…')`.
/// `marker` is the place of the word's second letter.
fn after_word(text: &[u8], marker: usize, list: SecretList) -> Option<Range<usize>> {
    let name = name_before(text, marker + "assword".len());
    let written = part(text, name.clone());
    let is_listed_flag = list >= SecretList::Third
        && written.starts_with(b"--")
        && after(text, name.end).starts_with(b"\",");
    let at = skip(text, name.end, if is_listed_flag { b" \t\r\n\"," } else { b" \t\"'," });
    let gap = part(text, name.end..at);
    let quote = gap.last().copied().filter(|b| b"\"'".contains(b));
    let fits = match gap {
        [.., b'"'] if is_listed_flag => true,
        [b'"' | b'\'', b',', .., b'"' | b'\''] => {
            let is_argument = before(text, skip_back(text, name.start, b" \"'")).ends_with(b"(");
            is_argument && !has_small_letter(written)
        }
        [b' ', b'"' | b'\''] => true,
        [_, ..] if gap.trim_ascii().is_empty() => {
            written.starts_with(b"--") || (written == b"password" && is_netrc(text, name.start))
        }
        _ => false,
    };
    // Another flag, or the code between two strings.
    if !fits || b"-+.;)".contains(text.get(at)?) {
        return None;
    }
    let found = password_at(text, at, quote)?;
    let opens_string = quote.is_some() && text.get(found.end + 1).is_some_and(|b| is_base64url(*b));
    (!opens_string && is_password(part(text, found.clone()), quote, false)).then_some(found)
}

/// Whether `login NAME` or `machine NAME` precedes `at`.
fn is_netrc(text: &[u8], at: usize) -> bool {
    let near = part(text, at.saturating_sub(2 * NAME_BYTES_MAX)..at);
    let words = near.rsplit(u8::is_ascii_whitespace);
    let keyword = words.filter(|word| !word.is_empty()).nth(1);
    matches!(keyword, Some(b"login" | b"machine"))
}

/// The password of `user:password@tcp(host)/database`, whose `@` is at `sign`.
fn in_go_dsn(text: &[u8], sign: usize) -> Option<Range<usize>> {
    let near = sign.saturating_sub(USER_BYTES_MAX);
    let user = run_start(text, near..sign, |b| b > b' ' && !b"\"'`".contains(&b));
    let start = user + part(text, user..sign).iter().position(|b| *b == b':')? + 1;
    let password = part(text, start..sign);
    let is_url = password.starts_with(b"//");
    (password.len() >= 3 && !is_url && !is_placeholder(password)).then_some(start..sign)
}

/// Reports the key at `at` if only spaces, quotes or brackets separate it from its name, as in
/// `Bearer …`, `--token …`, `setApiKey("…")` or a table.
pub(super) fn after_space(text: &[u8], at: usize, list: SecretList, show: Show<'_>) {
    let Some(end) = name_end_before_space(text, at, list) else { return };
    let kind = if is_bearer(text, end) { Some(SecretKind::Key) } else { kind_at(text, end, list) };
    if let Some(kind) = kind
        && let Some(found) = key(text, at)
        && !is_ordinary_id(kind, part(text, found.clone()))
    {
        show(found);
    }
}

/// Whether a value only identifies something, although a secret could have its name.
fn is_ordinary_id(kind: SecretKind, value: &[u8]) -> bool {
    match kind {
        SecretKind::Key | SecretKind::Password => false,
        SecretKind::SessionId => {
            value.len() <= ID_BYTES_MAX && value.iter().all(|b| is_base64url(*b))
        }
        SecretKind::Token => match value {
            // The address of a currency's contract on a blockchain.
            [b'0', b'x', digits @ ..] => {
                digits.len() == 40 && digits.iter().all(u8::is_ascii_hexdigit)
            }
            // A time, as in a row of a table.
            [b'1' | b'2', _, _, _, b'-', _, _, b'-', _, _, b'T', _, _, b':', ..] => true,
            _ => false,
        },
        SecretKind::Listed => !value.split(|b| !b.is_ascii_alphanumeric()).any(|run| {
            run.len() >= KEY_BYTES_MIN
                && run.iter().any(u8::is_ascii_digit)
                && run.iter().any(u8::is_ascii_alphabetic)
        }),
    }
}

/// Whether [`after_space`] may find a key.
pub(super) fn may_follow_name(text: &[u8], at: usize) -> bool {
    name_end_before_space(text, at, SecretList::Third)
        .is_some_and(|end| is_bearer(text, end) || may_end_name(text, end))
}

fn is_bearer(text: &[u8], end: usize) -> bool {
    part(text, end.saturating_sub(6)..end).eq_ignore_ascii_case(b"bearer")
}

fn name_end_before_space(text: &[u8], at: usize, list: SecretList) -> Option<usize> {
    let is_gap = |b| matches!(b, b' ' | b'\t' | b'"' | b'\'' | b'`' | b'(' | b'|');
    let mut end = run_start(text, at.saturating_sub(NAME_BYTES_MAX)..at, is_gap);
    // A list can have a line for each word of a command.
    if list >= SecretList::Third
        && let [.., b'"', b',', b'\n'] | [.., b'"', b',', b'\r', b'\n'] = before(text, end)
        && before(text, at).ends_with(b"\"")
    {
        end = skip_back(text, end, b"\r\n");
    }
    // `define('API_KEY', '…')`
    if let [.., b'"' | b'\'', b','] = before(text, end)
        && matches!(before(text, at), [.., b'"' | b'\''])
    {
        end -= 2;
    } else if before(text, end).ends_with(b" is") {
        end -= " is".len();
    }
    (!matches!(part(text, end..at), [] | [b'"' | b'\'' | b'`'] | [.., b'('])).then_some(end)
}

#[inline]
fn name_end_before_sign(text: &[u8], separator: usize) -> usize {
    let is_gap = |b| matches!(b, b' ' | b'\t' | b'"' | b'\'' | b'`' | b']' | b'*');
    match before(text, separator) {
        // A key of JSON, for which the loop's end would be mispredicted.
        [.., b'a'..=b'z', b'"'] => separator - 1,
        _ => run_start(text, separator.saturating_sub(NAME_BYTES_MAX)..separator, is_gap),
    }
}

fn assigned(text: &[u8], separator: usize, list: SecretList) -> Option<Range<usize>> {
    let mut name_end = name_end_before_sign(text, separator);
    if !may_end_name(text, name_end) {
        return None;
    }
    let name = part(text, name_before(text, name_end));
    let sign = *text.get(separator)?;
    let opening = before(text, name_end - name.len());
    // A tag is followed by its text, and `arn:aws:…:secret:name` has no value.
    let is_tag = opening.ends_with(b"<") && text.get(separator + 1) != Some(&b'@');
    let is_path = opening.ends_with(b":") && text.get(separator + 1).is_some_and(|b| *b > b'"');
    if (sign == b'>' && !is_tag) || (sign == b':' && is_path) {
        return None;
    }
    // `TOKEN: str = …`, and `name: TOKEN, value: …`.
    let is = |word: &str| name.eq_ignore_ascii_case(word.as_bytes());
    if is("value") || (sign == b'=' && (is("str") || is("string"))) {
        name_end = skip_back(text, name_end - name.len(), b" \t\r\n\"':,&");
    }
    let kind = kind_at(text, name_end, list)?;
    let near = before(text, separator + NAME_BYTES_MAX);
    let signs_end = run_end(before(text, separator + 2), separator + 1, |b| b"=>".contains(&b));
    let bold_end = signs_end + if after(text, signs_end).starts_with(b"** ") { 2 } else { 0 };
    let mut at = run_end(near, bold_end, |b| matches!(b, b' ' | b'\t'));
    if list >= SecretList::Third && after(text, at).starts_with(NO_BREAK_SPACE) {
        at += NO_BREAK_SPACE.len();
    }
    if let Some(found) = on_next_line(text, at, sign) {
        let is_name = kind == SecretKind::Listed && is_ordinary_id(kind, part(text, found.clone()));
        return (!is_name).then_some(found);
    }
    let quote = text.get(at).copied().filter(|b| b"\"'`".contains(b));
    at += usize::from(quote.is_some());
    if let Some(found) = django_key(text, at) {
        return Some(found);
    }
    let whole = password_at(text, at, quote);
    let is_setting =
        whole.as_ref().is_some_and(|whole| is_setting(text, name_before(text, name_end), whole));
    if kind == SecretKind::Password
        && let Some(found) = whole.clone()
    {
        let value = part(text, found.clone());
        let ends_statement =
            matches!(after(text, found.end), [b',' | b';' | b')', ..] | [b' ', b'=', ..]);
        let is_variable = quote.is_none() && !is_setting && ends_statement && is_words(value);
        if !is_variable && is_password(value, quote, is_setting) {
            return Some(found);
        }
    }
    let word = part(text, at..run_end(near, at, |b| b.is_ascii_alphabetic()));
    let is_scheme = |scheme: &&str| word.eq_ignore_ascii_case(scheme.as_bytes());
    if SCHEMES.iter().any(is_scheme) && text.get(at + word.len()) == Some(&b' ') {
        return key(text, at + word.len() + 1);
    }
    whole
        .filter(|whole| is_key_with_symbols(text, whole, quote, is_setting))
        .or_else(|| key(text, at))
        .filter(|found| !is_ordinary_id(kind, part(text, found.clone())))
}

/// The key that fills the next line, if nothing but YAML's `|` or `>-` follows the sign.
fn on_next_line(text: &[u8], at: usize, sign: u8) -> Option<Range<usize>> {
    let line_end = skip(text, at, b"|>-\r");
    if text.get(line_end) != Some(&b'\n') {
        return None;
    }
    let start = skip(text, line_end + 1, b" \t");
    let is_quoted = matches!(text.get(start), Some(b'"' | b'\''));
    // After an empty variable comes the next variable.
    if sign == b'=' && !is_quoted {
        return None;
    }
    key(text, start + usize::from(is_quoted)).filter(|found| match after(text, found.end) {
        [b'"' | b'\'', b':', ..] => false,
        [] | [b'\r' | b'\n' | b'"' | b'\'', ..] => true,
        _ => false,
    })
}

fn django_key(text: &[u8], at: usize) -> Option<Range<usize>> {
    let rest = after(text, at).strip_prefix(DJANGO_PREFIX)?;
    let length = run_end(rest, 0, |b| is_base64url(b) || b"!@#$%^&*(=+)".contains(&b));
    (length >= KEY_BYTES_MIN).then_some(at..at + DJANGO_PREFIX.len() + length)
}

/// Whether the whole value is a generated string, although it has symbols that end a [`key`].
fn is_key_with_symbols(
    text: &[u8],
    whole: &Range<usize>,
    quote: Option<u8>,
    is_setting: bool,
) -> bool {
    let value = part(text, whole.clone());
    let head = run_end(value, 0, is_of_key);
    let tail = after(value, head);
    let has = |class: fn(&u8) -> bool| value.iter().any(class);
    if !tail.iter().any(u8::is_ascii_alphanumeric) || has(|b| !b.is_ascii_graphic()) {
        return false;
    }
    if key(value, 0).is_some() {
        // In a URL, a host or a fragment follows.
        return match tail {
            [b'#' | b'$' | b'^' | b'*', ..] => is_setting || (tail.len() > 8 && !is_words(tail)),
            [b'@' | b'?' | b'&' | b')', ..] => is_setting,
            _ => false,
        };
    }
    (quote.is_some() || (is_setting && !is_expression(value)))
        && value.len() >= KEY_BYTES_MIN
        && has(u8::is_ascii_digit)
        && has(u8::is_ascii_alphabetic)
        && !has(|b| b"[]{}<>\\/,\"'".contains(b))
        && !is_placeholder(value)
        && percent_in_words(value) < 50
}

/// Whether name and value are written as in a shell, a connection string or YAML variables.
fn is_setting(text: &[u8], name: Range<usize>, value: &Range<usize>) -> bool {
    let is_variable = !has_small_letter(part(text, name.clone()));
    let in_list = before(text, skip_back(text, name.start, b" ")).ends_with(b";");
    let is_label = || {
        let mut words = part(text, name.clone()).split(|b| *b == b'_');
        words.any(|word| LABELS.split(' ').any(|label| label.as_bytes() == word))
    };
    match part(text, name.end..value.start) {
        [b':', ..] | [b'"', b':', ..] if is_variable && is_label() => false,
        b"=" | b"=\"" | b"='" => is_variable || in_list,
        b": " => is_variable && matches!(text.get(value.end), None | Some(b'\r' | b'\n')),
        b": \"" | b": '" | b"\": \"" | b"\":\"" => is_variable,
        _ => false,
    }
}

fn is_of_key(byte: u8) -> bool {
    is_base64url(byte) || b"+/=.~%:|!".contains(&byte)
}

/// The randomly generated key at `at`, if there is one.
fn key(text: &[u8], at: usize) -> Option<Range<usize>> {
    let sampled = run_end(before(text, at + SAMPLE_BYTES), at, is_of_key);
    let sample = part(text, at..sampled);
    let member = sample.rsplit(|b| *b == b'.').next().unwrap_or_default();
    let is_code = contains(sample, b"::")
        || (member.len() >= KEY_BYTES_MIN && is_words(member))
        || contains(sample, b"://")
        || matches!(text.get(sampled), Some(b'(' | b'['));
    let has_digit = sample.iter().any(u8::is_ascii_digit);
    let is_mixed = if has_digit {
        sample.iter().any(u8::is_ascii_alphabetic)
    } else {
        has_both_cases(sample) && !sample.contains(&b'.')
    };
    // Use a lower threshold of words if the sample is spelt like an identifier.
    let is_identifier = !has_digit || (sample.contains(&b'_') && !has_both_cases(sample));
    let is_name = || percent_in_words(sample) >= if is_identifier { 50 } else { 75 };
    if sample.len() < KEY_BYTES_MIN || is_code || !is_mixed || is_name() {
        return None;
    }
    // Skip the path of a key file. The bound keeps a search through many such names linear.
    let path = part(text, at..run_end(before(text, at + USER_BYTES_MAX), at, is_of_key));
    let is_path = matches!(path, [b'/', ..] | [b'.' | b'~', b'/', ..]);
    if is_path && (path.ends_with(b".json") || path.ends_with(b".pem")) {
        return None;
    }
    let end = run_end(text, sampled, is_of_key);
    Some(at..run_start(text, at..end, |b| b".:|!".contains(&b)))
}

/// The value at `at`, up to its closing quote or, if unquoted, up to the next delimiter.
fn password_at(text: &[u8], at: usize, quote: Option<u8>) -> Option<Range<usize>> {
    let mut end = at;
    while end < at + PASSWORD_BYTES.end {
        match (after(text, end), quote) {
            ([b'\\', _, ..], Some(_)) => end += 1,
            ([byte, ..], Some(quote)) if *byte == quote => return Some(at..end),
            ([] | [b'\n' | b'\r', ..], Some(_)) => return None,
            (_, Some(_)) => {}
            (rest, None) if ends_bare_value(rest) => {
                return Some(at..run_start(text, at..end, |b| b".,:)]}".contains(&b)));
            }
            (_, None) => {}
        }
        end += 1;
    }
    None
}

fn ends_bare_value(rest: &[u8]) -> bool {
    match rest {
        [b';' | b'&' | b',', next @ ..] => {
            let next = before(next, NAME_BYTES_MAX);
            let name_end = run_end(next, 0, |b| is_base64url(b) || b == b' ');
            next.first().is_none_or(|b| *b <= b' ' || b"\"'\\<".contains(b))
                || next.get(name_end) == Some(&b'=')
        }
        [b'<', b'/', ..] | [] => true,
        [0xc0..=0xff, ..] => {
            let chunk = before(rest, 4).utf8_chunks().next();
            let first = chunk.and_then(|chunk| chunk.valid().chars().next());
            first.is_none_or(|c| !is_of_password(c))
        }
        [byte, ..] => *byte <= b' ' || b"\"'`\\".contains(byte),
    }
}

/// ASCII, symbols on European keyboards, and the letters of scripts that put spaces between words.
fn is_of_password(c: char) -> bool {
    let is_accent = matches!(u32::from(c), 0x300..=0x36f);
    c.is_ascii()
        || is_accent
        || "§£€¥°¡¿´¬¤".contains(c)
        || (c.is_alphanumeric() && !is_unspaced(c))
}

/// Whether the only number of an identifier belongs to a term, as in `Uint8Array`.
fn has_only_term(value: &[u8]) -> bool {
    let numbers = value.split(|b| !b.is_ascii_digit());
    let mut numbers = numbers.filter(|number| !number.is_empty());
    let (Some(number), None) = (numbers.next(), numbers.next()) else {
        return false;
    };
    let is_it = |term: &str| term.as_bytes().ends_with(number) && contains_in_any_case(value, term);
    value.iter().all(|b| is_base64url(*b)) && TERMS.split(' ').any(is_it)
}

/// `is_setting` means that the value is in a settings context, where it cannot be an expression.
fn is_password(value: &[u8], quote: Option<u8>, is_setting: bool) -> bool {
    let has = |bytes: &[u8]| value.iter().any(|b| bytes.contains(b));
    let is_code = quote.is_none() && (is_expression(value) || contains(value, b"::"));
    if value.len() < PASSWORD_BYTES.start || is_code || is_placeholder(value) || has(b" ") {
        return false;
    }
    let has_digit = value.iter().any(u8::is_ascii_digit);
    let has_letter = value.iter().any(u8::is_ascii_alphabetic);
    let is_name = value.iter().all(|b| is_base64url(*b) || b"./:".contains(b)) && has(b"_./:");
    if is_name && percent_in_words(value) >= if value.starts_with(b"/") { 30 } else { 60 } {
        return is_setting && has_digit && !has(b"/");
    }
    if is_setting || has_only_term(value) {
        return is_setting;
    }
    let is_typed = str::from_utf8(value).is_ok_and(|text| text.chars().all(is_of_password));
    // `is_words` does not recognise the words of other languages.
    let may_be_word = quote.is_none() && !value.is_ascii();
    (has_letter && (has_digit || has(b"!@#^")) && (value.is_ascii() || (is_typed && has_digit)))
        || (value.len() >= 12 && has_both_cases(value) && !is_words(value) && !may_be_word)
}

/// Whether the value starts like a call, an index expression or a generic type.
fn is_expression(value: &[u8]) -> bool {
    let start = run_end(value, 0, |b| matches!(b, b'&' | b'*' | b'!' | b'('));
    let end = run_end(value, start, |b| is_base64url(b) || matches!(b, b'.' | b':'));
    let name = part(value, start..end);
    matches!(value.get(end), Some(b'(' | b'[' | b'<' | b'{'))
        && (name.len() < 4 || name.contains(&b'.') || percent_in_words(value) >= 50)
}

fn is_placeholder(value: &[u8]) -> bool {
    let is_reference = match value {
        [b'$', b'{' | b'(', ..] | [b'%', b'(', ..] | [b'{' | b'<' | b'[', ..] => true,
        [b'$' | b'%', name @ ..] => name.len() < 3 || is_words(name),
        _ => contains(value, b"${") || contains(value, b"{{") || contains(value, b"://"),
    };
    let is_plain = value.iter().all(|b| b.is_ascii_alphabetic() || b"_-".contains(b));
    let names_itself = |word: &&str| contains_in_any_case(value, word);
    is_reference
        || value.iter().all(|b| b"xX*.-_".contains(b))
        || (is_plain
            && PLACEHOLDERS.iter().any(names_itself)
            && (value.len() < 20 || is_words(value)))
}

/// The password, or a token used as the user name, in the URL whose authority begins at `at`.
fn in_url(text: &[u8], at: usize) -> Option<Range<usize>> {
    let text = before(text, at + USER_BYTES_MAX);
    let is_of_url = |b: u8| b > b' ' && !b"\"'`<>\\".contains(&b);
    let user_end = run_end(text, at, |b| is_of_url(b) && !b":/?#".contains(&b));
    let user = part(text, at..user_end);
    let start = user_end + 1;
    let port_end = run_end(text, start, |b| b.is_ascii_digit());
    if text.get(user_end) != Some(&b':') || matches!(text.get(port_end), Some(b'/' | b'?' | b',')) {
        let sign = at + user.iter().position(|b| *b == b'@')?;
        return key(text, at).filter(|found| found.end == sign && found.len() >= 20);
    }
    // Passwords often contain unescaped `/`, `#` and `@`.
    let mut first = start;
    while text.get(first).is_some_and(|b| is_of_url(*b) && *b != b'@') {
        if after(text, first).starts_with(b"://") {
            return None;
        }
        first += 1;
    }
    let host_end = run_end(text, first, |b| is_of_url(b) && !b"/?,;".contains(&b));
    let end = first + part(text, first..host_end).iter().rposition(|b| *b == b'@')?;
    let password = part(text, start..end);
    (password.len() >= 3 && !is_placeholder(password) && !user.starts_with(b"["))
        .then_some(start..end)
}

/// The password of `curl -u user:password`.
fn after_user_flag(text: &[u8], colon: usize) -> Option<Range<usize>> {
    let found = follows_user_flag(text, colon).then(|| password_at(text, colon + 1, None))?;
    found.filter(|at| is_password(part(text, at.clone()), None, false))
}

fn follows_user_flag(text: &[u8], colon: usize) -> bool {
    let near = colon.saturating_sub(NAME_BYTES_MAX);
    let user = run_start(text, near..colon, |b| is_base64url(b) || b"@.".contains(&b));
    let flag = before(text, skip_back(text, user, b" =\"'"));
    flag.ends_with(b" -u") || flag.ends_with(b" --user")
}
