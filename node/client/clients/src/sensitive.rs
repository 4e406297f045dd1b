//! Heuristics for detecting secrets. A doubtful value counts as a secret, because storing a
//! harmless ID in the gateway costs nothing.

use tollbook_policy::Detector;

use crate::client::{Client, TokenReference};

/// A name with one of these words names a secret…
const SECRET: [&str; 15] = [
    "apikey",
    "auth",
    "authorization",
    "cookie",
    "credential",
    "credentials",
    "key",
    "pass",
    "passphrase",
    "passwd",
    "password",
    "pat",
    "pw",
    "secret",
    "token",
];
/// … as does one whose last word ends in one of these, as `PGPASSWORD` and `MYSQL_PWD`…
const SECRET_ENDINGS: [&str; 9] = [
    "accesskey",
    "apikey",
    "passwd",
    "password",
    "privatekey",
    "pwd",
    "secret",
    "secretkey",
    "token",
];
/// … unless the last word says that it names something else, as `KEY_PATH` does.
const NOT_SECRET: [&str; 8] = ["dir", "file", "host", "id", "name", "path", "url", "var"];
/// Extensions of files that hold keys, besides `json`.
const KEY_FILES: [&str; 8] = ["key", "p12", "p8", "pem", "pfx", "txt", "yaml", "yml"];
/// A URL path segment of at least this length, with letters and digits, counts as a secret.
const PATH_SECRET_CHARS: usize = 20;
/// A shorter word after `Bearer` in a comment counts as prose.
const COMMENT_SECRET_CHARS: usize = 12;
/// A shorter value is taken for a setting, such as `false`.
const LITERAL_SECRET_CHARS: usize = 8;
/// The most letters, and the most digits after them, in one word of a server's name.
const WORD_LETTERS_MAX: usize = 14;
const WORD_DIGITS_MAX: usize = 4;
/// The prefixes of the gateway's references to secrets.
const REFERENCES: [&str; 6] = ["cred:", "env:", "exchange:", "file:", "own:", "stored:"];

/// Whether a header, variable, argument or parameter of this name holds a secret.
pub(crate) fn is_secret_name(name: &str) -> bool {
    let is_of = |list: &[&str], word: &str| list.iter().any(|one| one.eq_ignore_ascii_case(word));
    let words = words(name);
    let last = words.last().copied().unwrap_or_default();
    let ending = last.to_ascii_lowercase();
    let is_directory = matches!(name, "PWD" | "OLDPWD");
    let has_ending = SECRET_ENDINGS.iter().any(|one| ending.ends_with(one)) && !is_directory;
    (has_ending || words.iter().any(|word| is_of(&SECRET, word))) && !is_of(&NOT_SECRET, last)
}

/// The secrets that are recognizable by format alone, such as API keys and connection strings.
pub(crate) fn detected(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    Detector::Secrets.each(text, &mut |one| found.extend(text.get(one)));
    found
}

/// The parts of a value that are almost certainly secrets, and not references to them. `name` is
/// its header, variable or flag. Unlike the import's heuristics, this leaves doubtful values alone.
#[must_use]
pub fn literal_secrets<'v>(name: &str, value: &'v str) -> Vec<&'v str> {
    let assigned = value.split(['?', '&', ';']).filter_map(|part| part.split_once('='));
    let named = assigned.chain([(name, value)]).filter(|(name, _)| names_only_secrets(name));
    let named = named.map(|(_, value)| bare(value)).filter(|value| {
        value.len() >= LITERAL_SECRET_CHARS && !value.starts_with('/') && !is_key_file(value)
    });
    let mut found = Vec::from_iter(named.chain(detected(value)));
    // Alone, this search would take a key that is pasted after `stored:` for part of a reference.
    Detector::Secrets.each_in_field(name, value, &mut |one| found.extend(value.get(one)));
    found.retain(|one| !one.contains('{') && !REFERENCES.iter().any(|word| one.starts_with(word)));
    found
}

/// Whether a name ends in a word such as `token`. `AUTH_MODE` and `--max-tokens` do not.
fn names_only_secrets(name: &str) -> bool {
    let last = words(name).pop().unwrap_or_default().to_ascii_lowercase();
    let is_key = last == "pat"
        || last == "key" && words(name).len() == 1
        || ["apikey", "accesskey", "secretkey", "privatekey"]
            .iter()
            .any(|ending| words(name).concat().to_ascii_lowercase().ends_with(ending));
    is_key
        || ["authorization", "passwd", "password", "secret", "token"]
            .iter()
            .any(|ending| last.ends_with(ending))
}

/// The words of `X-Api-Key`, `API_KEY`, `apiKey` and `APIKey`.
fn words(name: &str) -> Vec<&str> {
    let bytes = name.as_bytes();
    let run = |at: usize, is_of: fn(&u8) -> bool| {
        let rest = bytes.get(at..).unwrap_or_default();
        rest.iter().take_while(|byte| is_of(byte)).count()
    };
    let mut words = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        let capitals = run(at, u8::is_ascii_uppercase);
        let small = run(at + capitals, u8::is_ascii_lowercase);
        let length = match (capitals, small) {
            (0, 0) => run(at, u8::is_ascii_digit),
            (0 | 1, _) | (_, 0) => capitals + small,
            // The last capital begins the next word.
            _ => capitals - 1,
        };
        words.extend(name.get(at..at + length).filter(|word| !word.is_empty()));
        at += length.max(1);
    }
    words
}

/// Splits a header value into its scheme, if that is `Bearer` or `Basic`, and the rest. White space
/// is trimmed, as clients do.
pub(crate) fn split_auth_scheme(value: &str) -> (Option<&'static str>, &str) {
    let value = value.trim();
    for scheme in ["Bearer", "Basic"] {
        if let Some((before, after)) = value.split_at_checked(scheme.len())
            && before.eq_ignore_ascii_case(scheme)
            && after.starts_with(char::is_whitespace)
        {
            return (Some(scheme), after.trim_start());
        }
    }
    (None, value)
}

/// A header's value without its scheme.
pub(crate) fn bare(value: &str) -> &str {
    split_auth_scheme(value).1
}

/// Whether a header, variable or setting holds a secret: by its name, or by the scheme or the
/// format of its value.
pub(crate) fn is_secret(name: &str, value: &str) -> bool {
    is_secret_name(name)
        || split_auth_scheme(value).0.is_some()
        || detected(value) == [value.trim()]
}

/// Whether a value names the file that holds a secret. A key in Base64 may begin with `/` too.
pub(crate) fn is_key_file(value: &str) -> bool {
    let (stem, extension) = value.rsplit_once('.').unwrap_or_default();
    let is_in_folder = stem.contains(['/', '\\']);
    let has_extension = extension == "json" || (is_in_folder && KEY_FILES.contains(&extension));
    let is_known_folder =
        ["~/", "./", "../", "/run/secrets/"].iter().any(|folder| value.starts_with(folder));
    // The only colon of a path follows the letter of a drive.
    let is_path = !value.contains(['=', '?', '{']) && value.rfind(':').is_none_or(|at| at == 1);
    is_path && (has_extension || is_known_folder)
}

/// Whether the client, or the shell that starts it, substitutes another value for this one.
pub(crate) fn is_reference(client: Client, value: &str) -> bool {
    // The last two are how opencode refers to a secret.
    if ["${", "{env:", "{file:"].iter().any(|it| value.contains(it)) {
        return true;
    }
    let mut names = value.split('$').skip(1);
    if client.reference() == TokenReference::Variable("$", "") {
        return names.any(|name| name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_'));
    }
    // Other clients do not expand `$`. A password may contain one, but is unlikely to be
    // `$API_KEY`.
    let name = bare(value).strip_prefix('$').unwrap_or_default();
    let is_of_name = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
    name.starts_with(|c: char| c.is_ascii_uppercase() || c == '_') && name.chars().all(is_of_name)
}

/// Whether the value is a placeholder for a secret, such as `<token>`.
pub(crate) fn is_placeholder(value: &str) -> bool {
    let begins = |begin: &str| {
        let head = value.get(..begin.len());
        head.is_some_and(|head| head.eq_ignore_ascii_case(begin))
    };
    (value.len() > 1 && value.starts_with('<') && value.ends_with('>'))
        || ["your-", "your_", "your "].into_iter().any(begins)
        || (value.len() > 2 && value.chars().all(|c| matches!(c, 'x' | 'X')))
        || value == "..."
        || value.eq_ignore_ascii_case("changeme")
}

/// The plaintext part of a value: all of it, the default for an unset variable, or `None`.
pub(crate) fn plaintext_part(client: Client, value: &str) -> Option<&str> {
    let value = bare(value);
    if is_reference(client, value) {
        let (_, otherwise) = value.split_once("${")?.1.split_once(":-")?;
        let otherwise = bare(otherwise.split('}').next()?);
        return open_part_of(otherwise).filter(|open| !open.contains('$'));
    }
    open_part_of(value)
}

fn open_part_of(value: &str) -> Option<&str> {
    (!value.is_empty() && !is_placeholder(value)).then_some(value)
}

/// Whether a part of a path is too long and too mixed to be a word.
pub(crate) fn is_secret_path(part: &str) -> bool {
    part.len() >= PATH_SECRET_CHARS
        && part.bytes().any(|byte| byte.is_ascii_digit())
        && part.bytes().any(|byte| byte.is_ascii_alphabetic())
}

/// Whether a text reads as a name, such as `github-enterprise-2024`, and not as a random key.
pub(crate) fn is_made_of_words(text: &str) -> bool {
    text.split(['-', '_', '.']).all(|word| {
        let digits = word.trim_start_matches(|c: char| c.is_ascii_lowercase());
        word.len() - digits.len() <= WORD_LETTERS_MAX
            && digits.len() <= WORD_DIGITS_MAX
            && digits.bytes().all(|byte| byte.is_ascii_digit())
    })
}

/// Secrets in one line of a comment: the word after `Bearer` or `Basic`, and the value of a field
/// with a secret's name, as in an entry that was commented out.
pub(crate) fn in_comment(client: Client, line: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let ends = |c: char| c.is_whitespace() || matches!(c, '*' | '"' | '\'' | '`' | ',');
    for scheme in ["Bearer ", "Basic "] {
        for (at, _) in line.match_indices(scheme) {
            let after = line.get(at + scheme.len()..).unwrap_or_default();
            let value = after.trim_start_matches(' ').split(ends).next();
            let value = value.filter(|value| value.len() >= COMMENT_SECRET_CHARS);
            found.extend(value.and_then(|value| plaintext_part(client, value)));
        }
    }
    let mut texts = line.split('"').skip(1);
    let mut name = texts.next();
    while let (Some(before), Some(between), Some(value)) = (name, texts.next(), texts.next()) {
        let is_member = matches!(between.trim(), ":" | "=") && is_secret_name(before);
        if is_member {
            found.extend(plaintext_part(client, value));
        }
        name = Some(value);
    }
    if found.is_empty() {
        found = detected(line);
    }
    found.sort_unstable();
    found.dedup();
    found
}
