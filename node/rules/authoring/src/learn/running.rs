//! Recognises dates, times and IDs. They repeat for a while, but are not choices.

use super::argument::SeenArgument;

/// Last words of the names of such arguments.
const NAMES: &str = "id ids iid uid uuid guid number num no timestamp time datetime date dates \
                     day week month quarter year ts at deadline since until offset cursor page \
                     seq sequence sha etag revision nonce idempotency_key";
/// Words of a quantity, as in `max_per_day`, which keeps its bounds.
const QUANTITIES: [&str; 6] = ["amount", "budget", "limit", "max", "per", "price"];
/// How such values begin, with `0` for each run of digits.
const SHAPES: [&str; 5] = ["0-0-0", "0/0/0", "0.0.0", "0-0", "0-W0"];
const MONTHS: &str =
    "january february march april may june july august september october november december";

/// `name` is in snake case, with `_` before each word.
pub(super) fn is_running(name: &str, seen: &SeenArgument) -> bool {
    let is_named = NAMES.split(' ').any(|ending| name.ends_with(&format!("_{ending}")));
    let is_quantity = name.split('_').any(|word| QUANTITIES.contains(&word));
    let mut texts = seen.values.iter().filter_map(|raw| raw.strip_prefix('"')?.strip_suffix('"'));
    // An ID that is a word, such as `staging`, is a choice.
    let is_word = |raw: &str| raw.chars().all(|c| c.is_ascii_lowercase() || "\"-_".contains(c));
    let is_choice = name.ends_with("_id")
        && seen.no_set.is_none()
        && seen.values.iter().all(|raw| is_word(raw));
    (is_named && !is_quantity && !is_choice && seen.strings + seen.numbers > 0)
        || texts.any(|text| is_time(text) || is_uuid(text))
}

/// Whether a number may be a date, as `20300101`, or the seconds or milliseconds since 1970.
pub(super) fn may_be_time(number: f64) -> bool {
    [2e7..2.1e7, 1.5e9..4e9, 1.5e12..4e12].iter().any(|range| range.contains(&number))
}

fn is_time(text: &str) -> bool {
    let mut shape = Vec::from_iter(text.chars().map(|c| if c.is_ascii_digit() { '0' } else { c }));
    shape.dedup_by(|one, two| (*one, *two) == ('0', '0'));
    let shape = String::from_iter(shape);
    let start = shape.split(['T', ' ']).next().unwrap_or_default();
    let has_year = text
        .split(|c: char| !c.is_ascii_digit())
        .any(|digits| matches!(digits.len(), 4 | 8) && digits.starts_with("20"));
    let is_month = |word: &str| word.len() >= 3 && MONTHS.split(' ').any(|it| it.starts_with(word));
    let has_month = text.to_ascii_lowercase().split([' ', '-', ',']).any(is_month);
    matches!(start, "0:0" | "0:0:0" | "0/0/0")
        || (has_year && (has_month || SHAPES.contains(&start) || (start == "0" && text.len() >= 8)))
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.chars().all(|c| c == '-' || c.is_ascii_hexdigit())
}
