//! A prefilter must not change what its detector finds. Generated texts have planted, escaped and
//! split secrets, and many near matches.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use sha2::{Digest as _, Sha256};

use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{
    CallInputs, ConditionEdition, Detector, DetectorSet, Pin, PolicyStack, Verdict,
};

use super::{check, document, pattern, policy, redact};

/// For a number of texts, the start of the SHA-256 of all matches, as version 1.1.0 finds them.
const USUAL: (usize, u64) = (20_000, 0xf537_9f10_0cf1_6d37);
const THOROUGH: (usize, u64) = (1_000_000, 0xd8a9_6bf4_00cb_ac62);
const INLINE_LIMIT: Duration = Duration::from_millis(2);

const FORMATS: &str = include_str!("../../../src/detect/formats/table.rs");
const NAME_WORDS: &str = "password Password PASSWORD passwd pwd PWD pass secret Secret SECRET api \
    API key Key KEY token Token TOKEN auth pat PAT sig sid id ID Id session cookie credentials \
    authorization x amz signature base string str value name prod TEST staging next page client \
    db user order status access existing tls Bearer login description 2 01";
const SIGNS: &str =
    "=~:~: ~ = ~\": \"~\":\"~=\"~='~ ~ is ~>~=>~':'~** ~:\n  ~: |\n ~', '~(\"~::~]=~\t";
const GAPS: &str = " ~ ~\n~\"~, ~;~&~?~/~.~-~_~~<~</a>~{\"~\"}~(~)~é~—~\r\n~--~ -u ~ --user ~[";
const SPLITTERS: &str = "\u{200b}~\\u200b~\x1b[0m~[1;31m~%20~&#8203;~\\n~\u{feff}~\u{e0041}~\\\\";
const OTHERS: &str = "4111 1111 1111 1111~4111111111111111~%B5500005555555559^~3782-822463-10005~\
    DE89 3704 0044 0532 0130 00~IBANGB82WEST12345698765432~2024~ann@example.com~git@host:a~\
    ann%40example.org~https://example.com/a?b=1~a://~@tcp(db)/x~@unix(~-----BEGIN PUBLIC KEY-----";
const ALPHABETS: [&str; 5] = [
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789",
    "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789",
    "0123456789abcdef",
    "0123456789",
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+/.!",
];

struct TextGenerator {
    /// The state of xorshift64. The expected hashes depend on it.
    random: u64,
    prefixes: Vec<&'static str>,
}

impl TextGenerator {
    fn new() -> Self {
        let rows = FORMATS.lines().filter(|line| line.trim_start().starts_with('('));
        let prefixes = rows.filter_map(|row| row.split('"').nth(1)).collect();
        Self { random: 0x9e37_79b9_7f4a_7c15, prefixes }
    }

    fn below(&mut self, end: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        usize::try_from(self.random >> 33).unwrap() % end
    }

    fn pick(&mut self, list: &'static str, separator: char) -> &'static str {
        list.split(separator).nth(self.below(list.split(separator).count())).unwrap()
    }

    fn letters(&mut self, count: usize) -> String {
        let alphabet = ALPHABETS[self.below(ALPHABETS.len() + 3).saturating_sub(3)].as_bytes();
        (0..count).map(|_| char::from(alphabet[self.below(alphabet.len())])).collect()
    }

    fn value(&mut self) -> String {
        let most = [8, 24, 48, 180][self.below(4)];
        let count = self.below(most);
        self.letters(count + 3)
    }

    fn name(&mut self) -> String {
        let words = (0..=self.below(3)).map(|_| self.pick(NAME_WORDS, ' ')).collect::<Vec<_>>();
        words.join(self.pick("_~_~~-~.~ ", '~'))
    }

    fn token(&mut self) -> String {
        let at = self.below(self.prefixes.len());
        let prefix = self.prefixes[at].replace('#', "7").replace('?', self.pick("a m z", ' '));
        let lead = if self.below(4) == 0 { self.value() } else { String::new() };
        lead + &prefix + &self.value()
    }

    fn piece(&mut self) -> String {
        match self.below(16) {
            0..=3 => self.token(),
            4..=9 => self.name() + self.pick(SIGNS, '~') + &self.value(),
            10 => format!("db{}{}:{}@host", self.pick("://~:~", '~'), self.name(), self.value()),
            11 => {
                let start = self.pick("eyJ eyA ewo M NR O", ' ');
                let middle = [self.letters(6), format!("eyJ{}", self.value())];
                format!("{start}{}.{}.{}", self.letters(23), middle[self.below(2)], self.value())
            }
            12 => format!("-----BEGIN RSA PRIVATE KEY-----\n{}\n{}", self.value(), self.value()),
            13 => self.name(),
            _ => self.pick(OTHERS, '~').to_owned(),
        }
    }

    fn disguised(&mut self, mut piece: String) -> String {
        let at = piece.floor_char_boundary(self.below(piece.len().min(30) + 1));
        match self.below(10) {
            0 => piece.insert_str(at, self.pick(SPLITTERS, '~')),
            1 if at < piece.len() => {
                let code = u32::from(piece.remove(at));
                let escapes =
                    [format!("\\u{code:04x}"), format!("%{code:02X}"), format!("&#{code};")];
                piece.insert_str(at, &escapes[self.below(3)]);
            }
            _ => {}
        }
        piece
    }

    fn text(&mut self) -> String {
        let mut text = String::new();
        for _ in 0..=self.below(3) {
            let piece = self.piece();
            text += self.pick(GAPS, '~');
            text += &self.disguised(piece);
            text += self.pick(GAPS, '~');
        }
        if self.below(6) == 0 { json!({"text": text}).to_string() } else { text }
    }
}

#[test]
fn detectors_find_what_they_found_without_prefilters() {
    let (count, expected) = std::env::var_os("TOLLBOOK_THOROUGH").map_or(USUAL, |_| THOROUGH);
    let (mut texts, mut hash, mut with_secret) = (TextGenerator::new(), Sha256::new(), 0);
    for number in 0..count {
        let text = texts.text();
        for (name, detector) in Detector::NAMED {
            let mut found = Vec::new();
            detector.each_by(ConditionEdition::Second, &text, &mut |range| found.push(range));
            assert!(found.is_empty() || detector.candidate_bytes(&text) > 0, "{name}: {text:?}");
            if !found.is_empty() && ![Detector::CardsV2, Detector::IbansV2].contains(&detector) {
                hash.update(format!("{number} {name} {found:?}\n"));
                with_secret += usize::from(detector == Detector::SecretsV2);
            }
        }
    }
    assert!((count / 5..count * 4 / 5).contains(&with_secret), "{with_secret}");
    assert_eq!(u64::from_be_bytes(*hash.finalize().first_chunk().unwrap()), expected);
}

#[test]
fn a_long_result_is_filtered_inline_unless_it_has_many_candidates() {
    let row = concat!(
        r#"{"order_id": "W2378156", "user_id": "a_long_user_name_9620", "#,
        r#""url": "https://a.example/"}"#
    );
    let ordinary = row.repeat(300);
    let mut texts = TextGenerator::new();
    for rule in [redact("secrets_v2"), redact("hidden"), redact("emails"), pattern("W1[0-9]{6}")] {
        let policy = policy(&[rule, json!({"find": "size", "value": 1 << 20, "do": "withhold"})]);
        let is_inline = |text: &str| {
            let message = json!({"id": 1, "result": {"content": [{"text": text}]}}).to_string();
            let (rules, message) = (policy.inspection(Some("t")), message.as_bytes());
            let inline = rules.examine_within(message, None, INLINE_LIMIT);
            inline.inspect(|inline| assert_eq!(*inline, rules.examine(message))).is_some()
        };
        assert!(is_inline(&ordinary));
        assert!(!is_inline(&"key=a@b\u{200b}W1234567".repeat(1500)));
        assert!((0..50).filter(|_| is_inline(&(texts.text() + &ordinary))).count() >= 30);
    }
}

#[test]
fn long_arguments_are_decided_alike_with_and_without_their_estimate() {
    let has = |detector| json!({"conditions": [{"path": "args", "op": "has", "value": detector}]});
    let rules = json!({"deny_if": [has("secrets_v2"), has("cards")]});
    let stack = PolicyStack::from(Arc::new(check(&document(&rules)).unwrap()));
    let (mut texts, mut skipped, mut denied) = (TextGenerator::new(), 0, 0);
    for _ in 0..500 {
        let arguments = json!({"notes": ["Nothing to see. ".repeat(500), texts.text()]});
        let arguments = parse(arguments.to_string(), &ProfileLimits::CALL).unwrap();
        let ruled_out = stack.estimate_call("t", arguments.root(), INLINE_LIMIT).ruled_out;
        let decide = |inputs: &CallInputs| {
            stack.decide_with("t", Some(arguments.root()), Pin::Free(None), inputs)
        };
        let (verdict, _) = decide(CallInputs::UNKNOWN);
        let (with_estimate, _) = decide(&CallInputs::UNKNOWN.ruling_out(ruled_out));
        assert_eq!(format!("{with_estimate:?}"), format!("{verdict:?}"));
        skipped += usize::from(ruled_out != DetectorSet::EMPTY);
        denied += usize::from(matches!(verdict, Verdict::Deny(_)));
    }
    assert!(skipped > 100 && denied > 100, "{skipped} {denied}");
}
