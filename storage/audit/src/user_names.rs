//! Case folding of user names, which must be the same in the cluster and the verifier.

/// Folds only letters with a one-to-one case mapping. The lower case of the Kelvin sign is `k`, but
/// an account that uses that sign is not `kim`.
#[must_use]
pub fn fold_letter(letter: char) -> char {
    match letter {
        _ if letter.is_ascii() => letter.to_ascii_lowercase(),
        'ς' => 'σ',
        _ => {
            let lower = letter.to_lowercase().next();
            let paired = lower.filter(|lower| lower.to_uppercase().eq([letter]));
            paired.unwrap_or(letter)
        }
    }
}

/// Compares user names case-insensitively, as the cluster does.
#[must_use]
pub fn is_same_user(one: &str, other: &str) -> bool {
    one.chars().map(fold_letter).eq(other.chars().map(fold_letter))
}

#[cfg(feature = "std")]
pub(crate) fn folded(user: &str) -> alloc::string::String {
    user.chars().map(fold_letter).collect()
}
