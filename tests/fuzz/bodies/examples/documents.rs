//! Prints generated documents that the gateway accepts, with the values that it parses from them,
//! for comparison with other languages' parsers in `tests/interop`. The output is not JSON, because
//! the expected values must not pass through the parser under test.
//!
//! Each document is a line with `doc` and its bytes in hex, then one line (kind, path, value) for
//! every scalar and every empty array or object. A path segment is `k` and the key's bytes, or `i`
//! and the index. A number is printed as its binary64 bits (zero is unsigned) and, for an integer
//! token, its digits. A number that the policy language considers ambiguous is printed as `?`,
//! since parsers may disagree on it.

use std::io::{self, BufWriter, Write};

use tollbook_fuzz::{Tree, document};
use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{Policy, Verdict, check};

fn main() -> io::Result<()> {
    let count = std::env::args().nth(1).and_then(|count| count.parse().ok());
    let mut out = BufWriter::new(io::stdout().lock());
    for seed in 0..count.unwrap_or(30_000) {
        let bytes = document(seed);
        let Ok(text) = String::from_utf8(bytes) else {
            continue;
        };
        let Ok(json) = parse(text, &ProfileLimits::CALL) else {
            continue;
        };
        writeln!(out, "doc {}", hex(json.text().as_bytes()))?;
        print(&Tree::of_ours(json.root()), "-", &mut out)?;
    }
    out.flush()
}

fn print(tree: &Tree, path: &str, out: &mut impl Write) -> io::Result<()> {
    match tree {
        Tree::Array(elements) if elements.is_empty() => writeln!(out, "a {path}"),
        Tree::Array(elements) => {
            let mut elements = elements.iter().enumerate();
            elements.try_for_each(|(index, one)| print(one, &format!("{path}/i{index}"), out))
        }
        Tree::Bool(value) => writeln!(out, "b {path} {value}"),
        Tree::Null => writeln!(out, "z {path}"),
        Tree::Number(text) => {
            let binary: f64 = text.parse().unwrap_or(f64::NAN);
            let bits = (binary + 0.0).to_bits();
            let integer = text.bytes().all(|byte| byte == b'-' || byte.is_ascii_digit());
            let digits = if binary == 0.0 { "0" } else { text };
            let digits = if integer { digits } else { "-" };
            match is_ambiguous(text) {
                true => writeln!(out, "n {path} ? ?"),
                false => writeln!(out, "n {path} {bits:016x} {digits}"),
            }
        }
        Tree::Object(members) if members.is_empty() => writeln!(out, "o {path}"),
        Tree::Object(members) => members.iter().try_for_each(|(key, one)| {
            print(one, &format!("{path}/k{}", hex(key.as_bytes())), out)
        }),
        Tree::Text(text) => writeln!(out, "s {path} {}", hex(text.as_bytes())),
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Asks the policy engine itself, which denies a number that it cannot compare.
fn is_ambiguous(number: &str) -> bool {
    let rules = r#"{"deny_if":[{"conditions":[{"path":"args.n","op":"lt","value":0}]},
        {"conditions":[{"path":"args.n","op":"gte","value":0}]}]}"#;
    let text = format!(r#"{{"version":"1","tools":{{"t":{rules}}}}}"#);
    thread_local! {
        static POLICY: std::cell::OnceCell<Policy> = const { std::cell::OnceCell::new() };
    }
    POLICY.with(|policy| {
        let policy = policy.get_or_init(|| check(&text).expect("it loads"));
        let args = parse(format!("{{\"n\":{number}}}"), &ProfileLimits::CALL).expect("it was read");
        match policy.decide("t", Some(args.root())) {
            Verdict::Allow(_) => false,
            Verdict::Deny(cause) => policy.explain(cause, "t").reason == Some("indeterminate"),
        }
    })
}
