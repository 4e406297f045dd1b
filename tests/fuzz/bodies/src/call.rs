//! Fuzzes the parsing of request bodies.

use std::sync::LazyLock;

use tollbook_mcp::{Message, MessageLimits, Parser, Reader, ToolCall};
use tollbook_policy::json::{InstructionSet, Json, Kind, ProfileLimits, TapeBuffers, Value, parse};
use tollbook_policy::{Policy, check};

use crate::outcome::Outcome;
use crate::skim::skims_alike;
use crate::tree::{EncodingStyle, Tree};

const JSON: ProfileLimits = MessageLimits::DEFAULT.json;

/// A policy that uses every feature of the language.
static RICH: LazyLock<Policy> =
    LazyLock::new(|| check(include_str!("rich.policy.json")).expect("it loads"));

/// The SIMD parser, the scalar parser and `serde_json` (plus the strict profile's rules) must
/// accept the same bodies and parse the same values. An accepted call must get the same decision in
/// every JSON encoding.
///
/// # Panics
/// If that does not hold.
pub fn call(data: &[u8]) {
    let text = std::str::from_utf8(data).ok();
    let fast = Parser::new(JSON).parse(data.to_vec()).ok();
    let slow = text.and_then(|text| parse(text.to_owned(), &JSON).ok());
    let tree = text.and_then(|text| Tree::read(text, JSON.depth));
    // Size limits are covered by other tests.
    let tree = tree.filter(|tree| tree.is_unambiguous());
    assert_eq!(fast.is_some(), slow.is_some(), "vector and scalar");
    assert_eq!(slow.is_some(), tree.is_some(), "scalar and serde_json");
    if let Some(text) = text {
        each_instruction_set(text, slow.as_ref());
        skims_alike(text);
    }
    let mut reader = Reader::new(MessageLimits::DEFAULT);
    let message = reader.read(data.to_vec());
    let (Some(fast), Some(slow), Some(tree)) = (fast, slow, tree) else {
        assert!(message.is_err());
        return;
    };
    assert_eq!(fast.text().as_bytes(), data);
    assert_eq!(spans(&fast), spans(&slow));
    assert_eq!(Tree::of_ours(fast.root()), tree);
    assert_eq!(Tree::of_ours(slow.root()), tree);
    if let Ok(message) = message {
        decided(&message, &tree, &mut reader);
        assert_eq!(message.into_body(), data);
    }
}

/// The parser takes different code paths near the end of the input, so the text is also parsed with
/// trailing spaces.
fn each_instruction_set(text: &str, scalar: Option<&Json>) {
    let expected = scalar.map(|json| (spans(json), Tree::of_ours(json.root())));
    for set in InstructionSet::available() {
        for spaces in [0, 64] {
            let padded = text.to_owned() + &" ".repeat(spaces);
            let read = set.read(padded.into(), &JSON, &mut TapeBuffers::default()).ok();
            let seen = read.map(|json| (spans(&json), Tree::of_ours(json.root())));
            assert_eq!(seen, expected, "{set:?}");
        }
    }
}

fn decided(message: &Message, tree: &Tree, reader: &mut Reader) {
    assert_eq!(tree.get("jsonrpc").and_then(Tree::text), Some("2.0"));
    assert_eq!(tree.get("method").and_then(Tree::text), message.method());
    let Some(ToolCall { name, arguments }) = message.tool_call() else {
        return;
    };
    let params = tree.get("params").expect("a call has them");
    assert_eq!(params.get("name").and_then(Tree::text), Some(&*name));
    assert_eq!(params.get("arguments").is_some(), arguments.is_some());
    let outcome = Outcome::of(&RICH, &name, arguments);
    assert_eq!(Outcome::of(&RICH, &name, arguments), outcome);
    for spelling in [EncodingStyle::Odd, EncodingStyle::Plain] {
        let text = tree.write(spelling);
        // Escapes are longer: a name or id may now be over its limit.
        if let Ok(again) = reader.read(text.into_bytes()) {
            let call = again.tool_call().expect("still a call");
            assert_eq!(call.name, name);
            assert_eq!(Outcome::of(&RICH, &name, call.arguments), outcome);
        }
    }
}

/// The kind and span of every value and key, in document order.
fn spans(json: &Json) -> Vec<(Kind, std::ops::Range<usize>)> {
    let mut spans = Vec::new();
    add_spans(json.root(), &mut spans);
    spans
}

fn add_spans(value: Value<'_>, spans: &mut Vec<(Kind, std::ops::Range<usize>)>) {
    spans.push((value.kind(), value.span()));
    for (key, member) in value.entries() {
        spans.push((key.kind(), key.span()));
        add_spans(member, spans);
    }
    for element in value.elements() {
        add_spans(element, spans);
    }
}
