//! "Did you mean" suggestions: finds the known word nearest to a misspelt one.

use strsim::osa_distance;

/// The nearest of `known`, if it is near enough to be what was meant.
pub fn nearest<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let word = word.to_lowercase();
    let allowed = word.chars().count().div_ceil(3).min(3);
    known
        .map(|candidate| (osa_distance(&word, candidate), candidate))
        .filter(|(steps, _)| *steps <= allowed)
        .min_by_key(|(steps, _)| *steps)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_words_are_found_and_far_ones_are_not() {
        let known = ["allowed_hosts", "allowed_origins", "data", "admin"];
        let cases = [
            ("alowed_hosts", Some("allowed_hosts")),
            ("allowed_origin", Some("allowed_origins")),
            ("dtaa", Some("data")),
            ("Data", Some("data")),
            ("adimn", Some("admin")),
            ("banana", None),
            ("", None),
        ];
        for (word, wanted) in cases {
            assert_eq!(nearest(word, known.into_iter()), wanted, "{word}");
        }
    }
}
