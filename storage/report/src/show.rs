//! Formats text and numbers for display. Text comes from clients and servers, so it must not be
//! able to control a terminal, a spreadsheet or a browser.

pub(super) use tollbook_audit::quoting::clean;
use tollbook_audit::record::Micros;
use tollbook_audit::time::day_of;

/// `1,234,567`
pub(super) fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() + 6);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// A duration, to three digits or so.
pub(super) fn span(us: u64) -> String {
    match us {
        0..1_000 => format!("{us} µs"),
        1_000..1_000_000 => format!("{}.{} ms", us / 1_000, us / 100 % 10),
        _ => format!("{}.{:02} s", count(us / 1_000_000), us / 10_000 % 100),
    }
}

/// `1 call`, `2 calls`
pub(super) fn plural(number: u64, one: &str) -> String {
    let s = if number == 1 { "" } else { "s" };
    format!("{} {one}{s}", count(number))
}

/// `2026-06-30 14:05`
pub(super) fn minute(t: Micros) -> String {
    let minutes = t.0 / 60_000_000;
    format!("{} {:02}:{:02}", day_of(t), minutes / 60 % 24, minutes % 60)
}

/// The first `most` characters of the cleaned text, and `…` if it has more.
pub(super) fn shortened(text: &str, most: usize) -> String {
    let text = clean(text);
    let mut short: String = text.chars().take(most).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    short
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short() {
        assert_eq!(count(999), "999");
        assert_eq!(count(1_234_567), "1,234,567");
        assert_eq!(span(900), "900 µs");
        assert_eq!(span(12_345), "12.3 ms");
        assert_eq!(span(3_725_040_000), "3,725.04 s");
        assert_eq!(plural(1, "call"), "1 call");
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(clean("a \"b\" é"), "a \"b\" é");
        assert_eq!(clean("\u{1b}[2J\u{202e}x\n"), "\\u001b[2J\\u202ex\\u000a");
    }
}
