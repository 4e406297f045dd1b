//! Fuzzes schema validation and response filtering. The input is a schema and, on the next line, a
//! value that is used both as arguments and as a result.

use std::sync::LazyLock;

use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{Delivery, Policy, Schema, check};

use crate::tree::{EncodingStyle, Tree};

const DEPTH: u32 = 32;
const RULES: &str = r#"{ "version": "1", "tools": { "*": { "results": [
  { "find": "hidden", "do": "redact" }, { "find": "secrets", "do": "redact" },
  { "find": "urls", "except": ["https://a.example/"], "do": "redact" },
  { "find": "emails", "do": "redact" },
  { "find": "regex", "value": "x\\d+", "do": "redact" } ] } } }"#;
static POLICY: LazyLock<Policy> = LazyLock::new(|| check(RULES).expect("it loads"));

/// A value's JSON encoding must affect neither schema validation nor the filter's matches. A
/// redacted message must be valid JSON.
///
/// # Panics
/// If that does not hold.
pub fn tools(data: &[u8]) {
    let Some((schema, value)) = str::from_utf8(data).ok().and_then(|text| text.split_once('\n'))
    else {
        return;
    };
    let schema = Schema::compile(schema, &mut 0);
    let Some(tree) = Tree::read(value, DEPTH) else {
        return;
    };
    let spellings = [value.to_owned(), tree.write(EncodingStyle::Odd)];
    let fits = spellings.clone().map(|text| {
        let json = parse(text, &ProfileLimits::CALL).ok()?;
        match schema.as_ref().ok()?.validate_closed(json.root()) {
            Err(misfit) if misfit.indeterminate => None,
            verdict => Some(verdict.is_ok()),
        }
    });
    if let [Some(plain), Some(odd)] = fits {
        assert_eq!(plain, odd);
    }
    // A protocol message without content counts as empty only in a short, plain spelling. An
    // unknown field rules that case out, so only then must every spelling have the same size.
    for (other_fields, compares_size) in [("", false), (r#","unknown":0"#, true)] {
        let [plain, odd] = spellings.each_ref().map(|text| {
            let message = format!(r#"{{"result":{text}{other_fields}}}"#);
            let examined = POLICY.inspection(None).examine(message.as_bytes());
            if let Delivery::Redacted(message) = &examined.delivery {
                assert!(Tree::read(message, DEPTH + 1).is_some());
            }
            // Counting stops at the first match that cannot be redacted, so the order matters.
            let is_withheld = matches!(examined.delivery, Delivery::Withheld(_));
            (!is_withheld).then_some((examined.finds, compares_size.then_some(examined.text_bytes)))
        });
        assert_eq!(plain, odd);
    }
}
