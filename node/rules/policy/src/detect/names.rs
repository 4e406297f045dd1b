//! Recognises the names of secrets, such as `API_KEY` and `dbPassword`.

use alloc::vec::Vec;
use core::array;
use core::ops::Range;

use regex_automata::util::lazy::Lazy;

use super::secrets::SecretList;
use super::{after, before, is_base64url, part, run_end, run_start};

pub(super) const NAME_BYTES_MAX: usize = 48;
/// The greatest distance, in bytes, from a cookie back to the name of its header.
const COOKIE_BYTES_MAX: usize = 256;

const PASSWORDS: [&str; 5] = ["password", "passwd", "passphrase", "pwd", "secret"];
const KEYS: [&str; 10] = [
    "authorization",
    "amzsignature",
    "credential",
    "credentials",
    "keysecret",
    "secretid",
    "secretkeybase",
    "secretstring",
    "sessionid",
    "xapi",
];
/// Words before `key` that make it a secret.
const SECRET_KEYS: [&str; 20] = [
    "access",
    "account",
    "admin",
    "api",
    "app",
    "application",
    "auth",
    "client",
    "deploy",
    "encryption",
    "functions",
    "license",
    "master",
    "primary",
    "private",
    "role",
    "secret",
    "service",
    "signing",
    "subscription",
];
/// Words before `token` or `_KEY` that mark a non-secret value, which agents must pass on.
const NO_SECRETS: [&str; 26] = [
    "cache",
    "cancellation",
    "change",
    "client",
    "continuation",
    "continue",
    "cursor",
    "delta",
    "foreign",
    "gpg",
    "idempotency",
    "next",
    "object",
    "page",
    "pagination",
    "partition",
    "prev",
    "progress",
    "pub",
    "public",
    "publickey",
    "publishable",
    "request",
    "resume",
    "skip",
    "sync",
];
/// More such words before `token`, from the third list on.
const HANDLES: [&str; 11] = [
    "approval", "confirm", "file", "folder", "lock", "paging", "scroll", "starting", "task",
    "upload", "version",
];
/// Suffixes that may follow the name of a secret, as in `API_KEY_PROD`.
const STAGES: [&str; 7] = ["prod", "production", "live", "dev", "staging", "test", "value"];
/// Kubernetes objects that a chart refers to by name.
const SECRET_OBJECTS: [&str; 3] = ["existingsecret", "pullsecret", "tlssecret"];
/// The other words that a name can end with. The last two are the types in `TOKEN: str = …`.
const LAST_WORDS: [&str; 10] =
    ["auth", "key", "pass", "pat", "session", "sid", "sig", "token", "str", "string"];
/// Ends of names that count from the third list on, and the suffix that each adds to a known name.
/// A kubeconfig has `client-key-data`.
const LONGER_FORMS: [(&str, &str); 6] = [
    ("keydata", "data"),
    ("keys", "s"),
    ("passphrases", "s"),
    ("passwords", "s"),
    ("secrets", "s"),
    ("tokens", "s"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SecretKind {
    /// Randomly generated.
    Key,
    /// Possibly chosen by a user.
    Password,
    /// A key, unless it is a plain ID. Many tools return the ID of a session for the next call.
    SessionId,
    /// A key, unless it is a time or the address of a currency.
    Token,
    /// A key only if a long part of it is random. Plural names often list names, words or IDs.
    Listed,
}

/// The ends of all names, in lower case and with the last letter in the lowest byte.
pub(super) struct NameEndings {
    /// Three bytes of each.
    short: Vec<u32>,
    /// A bit for the [`slot`] of each of those.
    slots: [u64; 64],
    /// Up to eight letters of each, with the mask of their bytes, by their [`bucket`].
    long: [Vec<(u64, u64)>; 32],
}

static ENDINGS: Lazy<NameEndings> = Lazy::new(|| {
    let words = PASSWORDS.iter().chain(&KEYS).chain(&STAGES).chain(&LAST_WORDS);
    let words = words.chain(LONGER_FORMS.iter().map(|(ending, _)| ending));
    let long = words.clone().map(|word| last_letters(word.as_bytes()));
    let long = long.map(|ending| (ending, u64::MAX >> (ending.leading_zeros() & !7)));
    let long = array::from_fn(|at| long.clone().filter(|it| bucket(it.0) == at).collect());
    let short = words
        .chain(&["_id", "-id"])
        .filter_map(|word| word.as_bytes().last_chunk().copied().map(packed));
    let short = Vec::from_iter(short);
    let slots = array::from_fn(|word| {
        let own = short.iter().map(|ending| slot(*ending)).filter(|slot| slot / 64 == word);
        own.fold(0, |bits, slot| bits | 1 << (slot % 64))
    });
    NameEndings { short, slots, long }
});

/// Rules out most names by their last three bytes, and nearly all others by their last letters,
/// which is much quicker than reading them.
#[inline(always)]
pub(super) fn may_end_name(text: &[u8], end: usize) -> bool {
    let endings = NameEndings::get();
    let stem_end = match before(text, end) {
        [.., b'a'..=b'z'] => end,
        _ => run_start(text, end.saturating_sub(4)..end, |b| b.is_ascii_digit() || b == b'_'),
    };
    before(text, stem_end).last_chunk().is_some_and(|&last| {
        endings.may_have(last)
            && endings.has_letters(part(text, end.saturating_sub(2 * NAME_BYTES_MAX + 1)..end))
            && endings.short.contains(&packed(last))
    })
}

impl NameEndings {
    pub(super) fn get() -> &'static Self {
        Lazy::get(&ENDINGS)
    }

    /// False if no name ends with these three bytes.
    #[inline(always)]
    pub(super) fn may_have(&self, last: [u8; 3]) -> bool {
        let slot = slot(packed(last));
        self.slots.get(slot / 64).is_some_and(|bits| bits >> (slot % 64) & 1 == 1)
    }

    fn has_letters(&self, name: &[u8]) -> bool {
        let letters = last_letters(name);
        let mut endings = self.long.get(bucket(letters)).into_iter().flatten();
        endings.any(|(ending, mask)| letters & mask == *ending)
    }
}

/// A hash of the last three letters, which every ending has.
const fn bucket(letters: u64) -> usize {
    slot((letters & 0xff_ffff) as u32) % 32
}

/// A hash of twelve bits.
const fn slot(ending: u32) -> usize {
    (ending.wrapping_mul(0x9e37_79b1) >> 20) as usize
}

#[inline(always)]
fn packed(last: [u8; 3]) -> u32 {
    let [first, second, third] = last.map(|b| b.to_ascii_lowercase());
    u32::from_be_bytes([0, first, second, third])
}

fn last_letters(text: &[u8]) -> u64 {
    let letters = text.iter().rev().filter(|b| b.is_ascii_alphabetic()).zip(0..8);
    letters.fold(0, |all, (letter, at)| all | u64::from(letter.to_ascii_lowercase()) << (8 * at))
}

pub(super) fn skip(text: &[u8], at: usize, bytes: &[u8]) -> usize {
    run_end(before(text, at + NAME_BYTES_MAX), at, |b| bytes.contains(&b))
}

pub(super) fn skip_back(text: &[u8], at: usize, bytes: &[u8]) -> usize {
    run_start(text, at.saturating_sub(NAME_BYTES_MAX)..at, |b| bytes.contains(&b))
}

pub(super) fn name_before(text: &[u8], end: usize) -> Range<usize> {
    run_start(text, end.saturating_sub(NAME_BYTES_MAX)..end, is_base64url)..end
}

/// Whether the value of a field with this name may be a secret, or may have a cookie with one.
pub(super) fn names_secret(name: &[u8]) -> bool {
    // A form's field can be called `user[password]`.
    let end = skip_back(name, name.len(), b" ]*");
    let ends_with = |word: &str| {
        part(name, end.saturating_sub(word.len())..end).eq_ignore_ascii_case(word.as_bytes())
    };
    kind_at(name, end, SecretList::Third).is_some() || ends_with("cookie") || ends_with("cookies")
}

/// The kind of secret, if any, that the name ending at `end` indicates.
pub(super) fn kind_at(text: &[u8], end: usize, list: SecretList) -> Option<SecretKind> {
    if !may_end_name(text, end) {
        return None;
    }
    let place = name_before(text, end);
    let written = part(text, place.clone());
    // Include the preceding word, for `API key` and `stripe.secret.key`.
    let start = match before(text, place.start) {
        [.., b' ' | b'.'] if !written.is_empty() => name_before(text, place.start - 1).start,
        _ => place.start,
    };
    let mut letters = [0; 2 * NAME_BYTES_MAX];
    let (length, word_starts) = spell(part(text, start..end), &mut letters);
    let name = before(&letters, length);
    let name =
        STAGES.iter().fold(name, |name, stage| name.strip_suffix(stage.as_bytes()).unwrap_or(name));
    let ends = |name: &[u8], list: &[&str]| list.iter().any(|end| name.ends_with(end.as_bytes()));
    let last_word = written.rsplit(|b| matches!(b, b'_' | b'-')).next()?;
    let is_last = |word: &str| last_word.eq_ignore_ascii_case(word.as_bytes());
    let is_variable = written.len() > last_word.len() && !has_small_letter(written);
    // Alone, `PASS:` is the result of a test.
    let is_assigned = after(text, skip(text, end, b" ")).starts_with(b"=");
    let is_directory = (matches!(written, b"PWD" | b"OLDPWD")
        || (list >= SecretList::Third && written == b"pwd"))
        && !before(text, place.start).ends_with(b";")
        && text.get(value_start(text, end, list)) == Some(&b'/');
    if is_directory {
        return None;
    }
    // A list of `secrets` often has their names, which look like passwords.
    if list >= SecretList::Third && name.ends_with(b"secrets") {
        return Some(SecretKind::Listed);
    }
    let whole = name;
    let name = if list >= SecretList::Third { shortest_form(name) } else { name };
    let or_listed = |kind| if name == whole { kind } else { SecretKind::Listed };
    if ends(name, &SECRET_OBJECTS) {
        return Some(SecretKind::Key);
    }
    if ends(name, &PASSWORDS) || (is_last("pass") && (is_assigned || written != last_word)) {
        return Some(SecretKind::Password);
    }
    let is_in_query = matches!(before(text, place.start), [.., b'?' | b'&']);
    if list >= SecretList::Third {
        // A signed link's credential is only the signer's name and a date.
        if ends(name, &["amzcredential", "googcredential"]) {
            return None;
        }
        if ends(name, &["googsignature"]) || (is_in_query && is_last("signature")) {
            return Some(SecretKind::Key);
        }
        // Cookies and variables have other spellings, or an `=`.
        if ends(name, &["sessionid"]) && written != b"sessionid" && has_small_letter(written) {
            return Some(if is_assigned { SecretKind::Key } else { SecretKind::SessionId });
        }
    }
    let is_key = if let Some(kind) = name.strip_suffix(b"token") {
        if list >= SecretList::Third && !is_variable && !is_passed_on(kind, word_starts) {
            let mut rests = HANDLES.iter().filter_map(|word| kind.strip_suffix(word.as_bytes()));
            let is_handle = rests.any(|rest| (word_starts >> rest.len()) & 1 == 1);
            return (!is_handle).then_some(or_listed(SecretKind::Token));
        }
        // AWS's `ClientToken` makes a request idempotent. A variable of that name is a credential.
        !is_passed_on(kind, word_starts)
            || ends(kind, &["vaultclient", "statuspage"])
            || (is_variable && kind.ends_with(b"client"))
    } else if let Some(kind) = name.strip_suffix(b"key") {
        let is_secret = ends(kind, &SECRET_KEYS) || (is_in_query && written == b"key");
        is_secret || (is_variable && !is_passed_on(kind, word_starts))
    } else {
        ends(name, &KEYS)
            || is_last("auth")
            || (is_last("pat") && is_variable)
            || (is_last("sig") && is_in_query)
            || (ends(name, &["session", "sid"]) && is_cookie(text, end))
    };
    is_key.then_some(or_listed(SecretKind::Key))
}

/// The letters of a name without the suffix of one of [`LONGER_FORMS`].
fn shortest_form(name: &[u8]) -> &[u8] {
    let form = LONGER_FORMS.iter().find(|(ending, _)| name.ends_with(ending.as_bytes()));
    form.and_then(|(_, suffix)| name.strip_suffix(suffix.as_bytes())).unwrap_or(name)
}

/// Where the value of the name that ends at `end` begins, also in `name: PWD, value: …`.
fn value_start(text: &[u8], end: usize, list: SecretList) -> usize {
    let next = skip(text, end, b" ,\"'\t\r\n");
    let key = next..next + "value".len();
    let is_pair =
        list >= SecretList::Third && part(text, key.clone()).eq_ignore_ascii_case(b"value");
    skip(text, if is_pair { key.end } else { end }, b" =:\"'")
}

/// Writes the letters of a name in lower case. Returns their count, and a bit for each letter that
/// begins a word.
fn spell(name: &[u8], letters: &mut [u8; 2 * NAME_BYTES_MAX]) -> (usize, u128) {
    let mut length = 0;
    let mut word_starts = 0;
    let all = name.iter().zip(0_usize..);
    let all = all.filter(|(byte, _)| byte.is_ascii_alphabetic());
    for (letter, (byte, at)) in letters.iter_mut().zip(all) {
        let is = |at: usize, class: fn(&u8) -> bool| name.get(at).is_some_and(class);
        let last = at.wrapping_sub(1);
        let is_hump = byte.is_ascii_uppercase()
            && (is(last, u8::is_ascii_lowercase) || is(at + 1, u8::is_ascii_lowercase));
        word_starts |= u128::from(is_hump || !is(last, u8::is_ascii_alphabetic)) << length;
        (*letter, length) = (byte.to_ascii_lowercase(), length + 1);
    }
    (length, word_starts)
}

/// Whether the last word of a name is one of [`NO_SECRETS`], or several, as `nextpage`.
fn is_passed_on(letters: &[u8], word_starts: u128) -> bool {
    let mut rests = NO_SECRETS.iter().filter_map(|word| letters.strip_suffix(word.as_bytes()));
    rests.any(|rest| (word_starts >> rest.len()) & 1 == 1 || is_passed_on(rest, word_starts))
}

/// Whether the name that ends at `end` is assigned on a line that mentions cookies.
fn is_cookie(text: &[u8], end: usize) -> bool {
    let near = end.saturating_sub(COOKIE_BYTES_MAX);
    let line = || part(text, run_start(text, near..end, |b| b != b'\n')..end);
    text.get(end) == Some(&b'=') && contains_in_any_case(line(), "cookie")
}

pub(super) fn contains_in_any_case(text: &[u8], word: &str) -> bool {
    let mut pieces = text.windows(word.len());
    pieces.any(|piece| piece.eq_ignore_ascii_case(word.as_bytes()))
}

pub(super) fn has_small_letter(text: &[u8]) -> bool {
    text.iter().any(u8::is_ascii_lowercase)
}
