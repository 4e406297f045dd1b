//! Compares the single-pass parser with the scalar one: the texts accepted, and every node.
use proptest::collection::vec;
use proptest::prelude::*;

use tollbook_policy::json::{
    InstructionSet, Json, Kind, ProfileLimits, TapeBuffers, Value, parse, read,
};

/// Everything that a reader of the document can see.
fn seen(json: &Json) -> Vec<(Kind, std::ops::Range<usize>, usize, Option<String>)> {
    fn walk(
        value: Value<'_>,
        out: &mut Vec<(Kind, std::ops::Range<usize>, usize, Option<String>)>,
    ) {
        let text = value.as_str().map(std::borrow::Cow::into_owned);
        out.push((value.kind(), value.span(), value.len(), text));
        for (key, value) in value.entries() {
            walk(key, out);
            walk(value, out);
        }
        value.elements().for_each(|element| walk(element, out));
    }
    let mut out = Vec::new();
    walk(json.root(), &mut out);
    out
}

fn fast(text: &str, limits: &ProfileLimits) -> Option<Json> {
    read(text.to_owned(), limits, &mut TapeBuffers::default()).ok()
}

/// Asserts that the scalar parser and each instruction set agree. Returns whether they accept.
fn agree(text: &str, limits: &ProfileLimits) -> bool {
    let slow = parse(text.to_owned(), limits).ok();
    let expected = slow.as_ref().map(seen);
    for set in InstructionSet::available() {
        let fast = set.read(text.to_owned().into(), limits, &mut TapeBuffers::default());
        assert_eq!(fast.as_ref().ok().map(seen), expected, "{set:?} {text:?}");
    }
    tollbook_fuzz::skims_alike(text);
    slow.is_some()
}

/// A random document with random white space.
fn document() -> impl Strategy<Value = String> {
    let space = || proptest::sample::select(&["", "", "", " ", "\n", "\t \r\n"][..]);
    let string = || {
        let pieces = proptest::sample::select(
            &[
                "a",
                "bc",
                "amount",
                "é",
                "\u{7f}",
                "😀",
                "\\\"",
                "\\\\",
                "\\u0061",
                "\\ud83d\\ude00",
                "\\n",
                "/",
                " ",
                "12345678",
                "0123456789abcdef",
            ][..],
        );
        vec(pieces, 0..5).prop_map(|pieces| format!("\"{}\"", pieces.concat()))
    };
    let scalar = prop_oneof![
        proptest::sample::select(
            &[
                "0",
                "-0",
                "1.5",
                "12e-3",
                "1E+2",
                "true",
                "false",
                "null",
                "18446744073709551615",
                "18446744073709551616",
                "1e400",
                "-9223372036854775808",
                "0.30000000000000004",
            ][..]
        )
        .prop_map(str::to_owned),
        string(),
    ];
    scalar.prop_recursive(5, 40, 20, move |inner| {
        let element = (space(), inner.clone(), space()).prop_map(|(a, b, c)| format!("{a}{b}{c}"));
        let member = (space(), string(), space(), inner, space())
            .prop_map(|(a, key, b, value, c)| format!("{a}{key}{b}:{b}{value}{c}"));
        prop_oneof![
            vec(element, 0..20).prop_map(|elements| format!("[{}]", elements.join(","))),
            vec(member, 0..20).prop_map(|members| format!("{{{}}}", members.join(","))),
        ]
    })
}

/// Bytes that are significant to a parser.
const INSERTED: &str = "[\"\\\\{}\\[\\],: 0e.u-]{0,2}";

/// A sample call with every construct that the strict profile checks.
const CALL: &str = r#" {"jsonrpc": "2.0","id":7,"method":"tools\/call","params":{"name":"a.b",
"arguments":{"url":"https://x/é","n":[-0,1.50e+3,18446744073709551615,true,false,null],"":{},
"note":"a \"b\" \ud83d\ude00\n","k\u0065y":[[],[{}]],"0123456789":"12345678","01234567":"x"}}} "#;

proptest! {
    // Failures become named test cases, not seeds in a file.
    #![proptest_config(ProptestConfig {
        cases: 2048,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn documents_are_read_alike(text in document()) {
        agree(&text, &ProfileLimits::CALL);
        agree(&format!(r#"{{"a":{text},"b":{{"c":{text}}}}}"#), &ProfileLimits::CALL);
    }

    #[test]
    fn documents_with_bytes_changed_are_read_alike(
        text in document(),
        edits in vec((any::<prop::sample::Index>(), 0..2_usize, INSERTED), 1..4),
    ) {
        let mut text = text;
        for (at, remove, insert) in edits {
            let at = at.index(text.len() + 1);
            let end = (at + remove).min(text.len());
            if text.is_char_boundary(at) && text.is_char_boundary(end) {
                text.replace_range(at..end, &insert);
            }
        }
        agree(&text, &ProfileLimits::CALL);
        agree(&format!(r#"{{"a":{text}}}"#), &ProfileLimits::CALL);
    }

    #[test]
    fn memory_of_earlier_documents_changes_nothing(texts in vec(document(), 2..5)) {
        let mut spare = TapeBuffers::default();
        for text in texts {
            let used = read(text.clone(), &ProfileLimits::CALL, &mut spare);
            let fresh = fast(&text, &ProfileLimits::CALL);
            prop_assert_eq!(used.as_ref().ok().map(seen), fresh.as_ref().map(seen));
            if let Ok(json) = used {
                prop_assert_eq!(spare.recycle(json).into_string(), text);
            }
        }
    }
}

#[test]
fn a_call_with_any_byte_replaced_removed_or_doubled_is_read_alike() {
    assert!(agree(CALL, &ProfileLimits::CALL));
    for (at, own) in CALL.char_indices() {
        let (before, from) = CALL.split_at(at);
        let after = from.strip_prefix(own).unwrap_or(from);
        agree(before, &ProfileLimits::CALL);
        agree(&format!("{before}{after}"), &ProfileLimits::CALL);
        agree(&format!("{before}{own}{own}{after}"), &ProfileLimits::CALL);
        for other in "\"\\{}[],: \n\u{1}\u{7f}é0-.e+tx".chars() {
            agree(&format!("{before}{other}{after}"), &ProfileLimits::CALL);
        }
    }
}

/// Parts of a string, and whether each is allowed in a value and in a key.
const PIECES: [(&str, bool, bool); 30] = [
    ("", true, true),
    ("~ !#[]", true, true),
    ("é", true, true),
    ("😀", true, true),
    ("\u{7f}", true, false),
    ("\u{85}", true, false),
    (r#"\""#, true, true),
    (r"\\", true, true),
    (r#"\\\""#, true, true),
    (r"\\u", true, true),
    (r"\/", true, true),
    (r"\b\f\n\r\t", true, false),
    (r"\u0000", true, false),
    (r"\u00E9\ud7ff\ue000", true, true),
    (r"\ud800\udc00\uDBFF\uDFFF", true, true),
    (r"\ud83d", false, false),
    (r"\ude00", false, false),
    (r"\ud83d\ud83d", false, false),
    (r"\ud83d\\ude00", false, false),
    (r"\\ud83d\ude00", false, false),
    (r"\ud83d\ude00\ude00", false, false),
    (r"\u004", false, false),
    (r"\u+041", false, false),
    (r"\x", false, false),
    (r"\é", false, false),
    ("\\\n", false, false),
    ("\0", false, false),
    ("\u{1f}", false, false),
    ("\"", false, false),
    (r#"\\""#, false, false),
];

#[test]
fn parsers_agree_on_each_string_fragment_at_every_block_offset() {
    // Blocks start at the quote, and again at the first byte that is not plain.
    for (first, at) in ["", "é"].iter().flat_map(|s| (0..135).map(move |at| (s, at))) {
        for (piece, in_value, in_key) in PIECES {
            for (after, spaces) in [(0, 0), (0, 70), (1, 31), (70, 0)] {
                let text = format!("{first}{}{piece}{}", "x".repeat(at), "y".repeat(after));
                let end = " ".repeat(spaces);
                let value = format!(r#"{{"a":"{text}"}}{end}"#);
                assert_eq!(agree(&value, &ProfileLimits::CALL), in_value, "{value}");
                let key = format!(r#"{{"{text}":1}}{end}"#);
                assert_eq!(agree(&key, &ProfileLimits::CALL), in_key, "{key}");
            }
        }
    }
}

#[test]
fn parsers_agree_on_every_character_bare_and_after_a_backslash() {
    for (own, at) in ('\0'..='\u{ff}').flat_map(|c| [0, 31, 32, 61, 62, 63].map(|at| (c, at))) {
        for (first, slash) in [("", ""), ("é", ""), ("", "\\"), ("é", "\\")] {
            let (before, after) = ("x".repeat(at), "y".repeat(70));
            let text = format!(r#"{{"a":"{first}{before}{slash}{own}{after}"}}"#);
            agree(&text, &ProfileLimits::CALL);
        }
    }
}

#[test]
fn a_run_of_backslashes_hides_the_quote_only_if_its_length_is_odd() {
    for (at, run) in (0..66).flat_map(|at| (0..135).map(move |run| (at, run))) {
        let text = format!(r#"{{"a":"é{}{}"}}"#, "x".repeat(at), "\\".repeat(run));
        assert_eq!(agree(&text, &ProfileLimits::CALL), run % 2 == 0, "{text}");
    }
}

#[test]
fn keys_are_checked_alike_near_the_end_and_far_from_it() {
    let limits = ProfileLimits { key_bytes: 10, ..ProfileLimits::CALL };
    for (members, is_allowed) in [
        (r#""__proto__":1"#, false),
        (r#""__prot\u006f__":1"#, false),
        (r#""__proto_x":1"#, true),
        (r#""0123456789":1"#, true),
        (r#""01234567890":1"#, false),
        (r#""":1,"":2"#, false),
        (r#""a":1, "a" :2"#, false),
        (r#""a" :1,"a":2"#, false),
        (r#""é":1,"é":2"#, false),
        // These keys have the same bit in the filter.
        (r#""axb":[{"ayb":1}],"ayb":2"#, true),
        (r#""axb":[{}],"ayb":2,"azb":3,"ayb":4"#, false),
    ] {
        for spaces in 0..70 {
            let text = format!("{{{members}}}{}", " ".repeat(spaces));
            assert_eq!(agree(&text, &limits), is_allowed, "{text}");
        }
    }
}

#[test]
fn nothing_but_white_space_may_follow_the_root() {
    for root in ["1", "\"a\"", "[]", "{}", r#"{"a":{}}"#] {
        for rest in [",", ",1", " 1", "\0", "]", "}", r#","a":1"#] {
            assert!(!agree(&format!("{root}{rest}"), &ProfileLimits::CALL));
        }
        assert!(agree(&format!("{root} \n"), &ProfileLimits::CALL));
    }
}

#[test]
fn skimming_follows_64_levels_inside_a_value() {
    for depth in 1..70 {
        let inner = format!(r#"[{}0{}]"#, r#"{"a":"#.repeat(depth), "}".repeat(depth));
        let text = format!(r#"{{"a":{inner}}}"#);
        assert_eq!(InstructionSet::best().skim(&text, |_| {}), depth < 64);
        tollbook_fuzz::skims_alike(&text.replacen("}]", "]}", 1));
    }
}

#[test]
fn a_key_twice_is_found_however_many_there_are_and_however_it_is_spelt() {
    for keys in [2, 3, 15, 16, 17, 18, 40] {
        for long in ["", "longer than eight bytes "] {
            for (first, second) in [(0, keys - 1), (0, 1), (keys / 2, keys - 1)] {
                for again in ["key", "k\\u0065y", "kez"] {
                    let member = |index: usize| match index {
                        index if index == first => format!(r#""{long}key":1"#),
                        index if index == second => format!(r#""{long}{again}":1"#),
                        index => format!(r#""{long}{index}":{{"key":1}}"#),
                    };
                    let members: Vec<String> = (0..keys).map(member).collect();
                    let text = format!("{{{}}}", members.join(", "));
                    let accepted = agree(&text, &ProfileLimits::CALL);
                    assert_eq!(accepted, again == "kez" || first == second, "{text}");
                }
            }
        }
    }
}

#[test]
fn each_limit_holds_where_it_does_for_the_scalar_parser() {
    let text = r#"{"a":[1,22,333],"bb":{"ccc":{"d":1}},"e":"\n"}"#;
    let limits = ProfileLimits::CALL;
    for most in 0..30_u32 {
        let size = most as usize;
        agree(text, &ProfileLimits { depth: most, ..limits });
        agree(text, &ProfileLimits { nodes: size, ..limits });
        agree(text, &ProfileLimits { object_keys: size, ..limits });
        agree(text, &ProfileLimits { key_bytes: size, ..limits });
        agree(text, &ProfileLimits { number_bytes: size, ..limits });
    }
    for depth in [1, 63, 64, 65, 500] {
        let text = format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert_eq!(agree(&text, &limits), depth <= 64);
        let text = format!("{}0{}", "{\"a\":[".repeat(depth), "]}".repeat(depth));
        assert_eq!(agree(&text, &limits), depth <= 32);
    }
}
