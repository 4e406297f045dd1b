//! Renders a call's arguments in canonical form, so that approvers see the same text however the
//! agent encoded them.

use tollbook_policy::json::{Kind, ProfileLimits, Value, parse_syntax};

/// Numbers with a larger exponent stay in exponent notation.
const PLACES_MAX: usize = 400;

/// Compact JSON with sorted keys, no needless escape, and numbers without an exponent.
pub(super) fn canonical(json: String) -> String {
    match parse_syntax(json.clone(), &ProfileLimits::CALL) {
        Ok(parsed) => write(parsed.root()),
        // A node with higher limits parsed this call. Show it unchanged.
        Err(_too_deep) => json,
    }
}

/// The parser's depth limit bounds the recursion.
fn write(value: Value<'_>) -> String {
    let raw = || value.raw().to_owned();
    match value.kind() {
        Kind::Null | Kind::Bool => raw(),
        Kind::Number => without_exponent(value.raw()).unwrap_or_else(raw),
        Kind::String => {
            let text = value.as_str();
            text.map_or_else(raw, |text| serde_json::Value::from(text).to_string())
        }
        Kind::Array => format!("[{}]", Vec::from_iter(value.elements().map(write)).join(",")),
        Kind::Object => {
            let field = |(key, value)| format!("{}:{}", write(key), write(value));
            let mut fields = Vec::from_iter(value.entries().map(field));
            fields.sort();
            format!("{{{}}}", fields.join(","))
        }
    }
}

/// Rewrites `0.05e7` as `500000`. Works on the digits, so that nothing is rounded.
fn without_exponent(number: &str) -> Option<String> {
    let (digits, exponent) = number.split_once(['e', 'E'])?;
    let (sign, digits) = digits.split_at(digits.starts_with('-').into());
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let exponent: isize = exponent.parse().ok()?;
    let places = Some(exponent.unsigned_abs()).filter(|places| *places <= PLACES_MAX)?;
    let zeros = "0".repeat(places);
    let padded = format!("{zeros}{whole}{fraction}{zeros}");
    let point = (places + whole.len()).checked_add_signed(exponent)?;
    let (whole, fraction) = padded.split_at_checked(point)?;
    let whole = whole.trim_start_matches('0');
    let fraction = fraction.trim_end_matches('0');
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{whole:0>1}{point}{fraction}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_json_is_rendered_identically() {
        for (written, shown) in [
            (r#"{ "\u0074o" : "\u0065ve\/\n",  "a":[ ] }"#, r#"{"a":[],"to":"eve/\n"}"#),
            ("[0.05e7, 5E+5, -12e-3, 0e0, 1.50, 1e999]", "[500000,500000,-0.012,0,1.50,1e999]"),
            ("[9007199254740993e1]", "[90071992547409930]"),
        ] {
            assert_eq!(canonical(written.into()), shown);
        }
    }
}
