//! What each detector finds, what it leaves alone, and that redaction keeps a text's structure.

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use tollbook_policy::Detector;

use super::{given, pattern, policy, redact};

/// Formats as their issuers write them. `A` is a letter or digit, `U` also `_` and `-`, `B` also
/// `+` and `/`, `H` a hexadecimal digit, each in angle brackets with its count.
pub(super) const FIRST_FORMATS: &str = r"AKIA[A-Z2-7]{16} gh[pousr]_<A36>
    github_pat_<A22>_<A59> glpat-<U20>
    glpat-<U40>\.01\.[a-z0-9]{9} xoxb-[0-9]{12}-[0-9]{13}-<A24> xoxe\.xoxp-1-<A160> sk_live_<A99>
    sk-proj-<U156> sk-ant-api03-<U93>AA sk-<H32> AIza<U35> tbg_<A12>_<A38>
    eyJ<U33>\.eyJ<U90>\.<U43>";
pub(super) const FURTHER_FORMATS: &str = r"ops_eyJ<B260>==
    AGE-SECRET-KEY-1[A-Z0-9]{58} pat<A14>\.<H64>
    LTAI<A20> ATATT3<U177>=[0-9A-F]{8} ABSK<B120>= xkeysib-<H64>-<A16> bkua_<H40> cio<A32>
    CCIPAT_<A22>_<H40> dapi<H32>-2 dop_v1_<H64> dckr_pat_<U27> dp\.st\.prd\.<A43> figd_<U40>
    dt0c01\.[A-Z2-7]{24}\.[A-Z2-7]{64} fc-<H32> fm2_<B200>= glrt-<U20> gldt-<U20> GOCSPX-<U28>
    ya29\.a0<U160> 1//0<U100> glsa_<A32>_<H8> glc_<B120>== gsk_<A52> hvs\.<U95> HRKU-AA<U58>
    pat-na1-<H8>-<H4>-<H4>-<H4>-<H12> hf_[A-Za-z]{34} AKCp<A69> lsv2_pt_<H32>_<H10> lin_api_<A40>
    key-<H32> sk\.eyJ<U60>\.<U22> nfp_<A36> NRAK-[A-Z0-9]{27} ntn_[0-9]{11}<A35> secret_<A43>
    npm_<A36> pypi-AgEIcHlwaS5vcmc<U150> rubygems_<H48> nvapi-<U64> sha256~<U43> pplx-<A48>
    pcsk_<A6>_<A63> pscale_tkn_<U43> PMAK-<H24>-<H34> pul-<H40> r8_<A37> re_<A8>_<A24>
    SG\.<U22>\.<U43> sntrys_eyJ<B120>=_<B43> sntryu_<H64> shpat_<H32> xapp-1-A[0-9]{10}-<H64>
    sq0atp-<U22> sk_test_<A24> whsec_<A32> sbp_<H40> sb_secret_<U31> tskey-auth-<A12>-<A32>
    tvly-dev-<A32> SK<H32> xai-<A80> <A52>JQQJ99<A26> <H32>-us21 <A3>8Q~<U34> [0-9]{10}:AA<U33>
    <A14>\.atlasv1\.<A67> M<A25>\.G<U5>\.<U38> hooks\.slack\.com/services/T<A8>/B<A10>/<A24>";

/// The text before a secret, its format, and the text after it.
pub(super) const NAMED_VALUES: [(&str, &str, &str); 20] = [
    ("aws_secret_access_key = ", "<B40>", "\n"),
    (r#"{\"SecretAccessKey\": \""#, "<B40>", r#"\"}"#),
    ("postgres://app:", "<A8>[/#@!]<A8>", "@db.acme.example/shop"),
    ("redis://:", "<A8>%40<A4>", "@cache:6379"),
    ("https://", "<H40>", "@git.acme.example/a.git"),
    ("Server=db;User Id=app;Password=", "<A6>!<A6>", ";Encrypt=true"),
    ("AccountName=a;AccountKey=", "<B86>==", ";EndpointSuffix=b"),
    ("PGPASSWORD=", "[a-z]{12}", " psql"),
    ("DD_API_KEY: ", "<H32>", "\n"),
    ("MISTRAL_KEY=", "<A32>", ""),
    ("**API key:** `", "<A32>", "`"),
    ("TOKEN: str = '", "<A32>", "'"),
    ("- name: DB_PASSWORD\n  value: ", "<A12>7", "\n"),
    ("<password>", "<A12>7", "</password>"),
    ("&quot;client_secret&quot;:&quot;", "<U32>", "&quot;"),
    ("Authorization: Basic ", "<B42>==", "\r\n"),
    ("-H 'X: Bearer ", "<U40>", "'"),
    ("tool --token ", "<H40>", " --quiet"),
    ("curl -u ann:", "<A12>7", " https://a.example"),
    ("?sv=2024&sig=", "<A20>%2B<A20>%3D", "&sp=r"),
];

pub(super) fn made_up(format: &str, runner: &mut TestRunner) -> String {
    let alnum = String::from_iter(('0'..='9').chain('a'..='z').chain('A'..='Z'));
    let mut pieces = format.split('<');
    let mut regex = pieces.next().unwrap().to_owned();
    for piece in pieces {
        let (class, rest) = piece.split_once('>').unwrap();
        let (class, count) = class.split_at(1);
        let letters = Vec::from_iter(match class {
            "A" => alnum.chars().chain("".chars()),
            "U" => alnum.chars().chain("_-".chars()),
            "B" => alnum.chars().chain("+/".chars()),
            _ => "0123456789".chars().chain("abcdef".chars()),
        });
        let drawn =
            prop::collection::vec(prop::sample::select(letters), count.parse::<usize>().unwrap());
        let drawn = String::from_iter(drawn.new_tree(runner).unwrap().current());
        regex = regex + &drawn.replace('+', r"\+") + rest;
    }
    let strategy = prop::string::string_regex(&regex).unwrap();
    strategy.new_tree(runner).unwrap().current()
}

fn found(detector: Detector, text: &str) -> Vec<&str> {
    let mut all = Vec::new();
    detector.each(text, &mut |one| all.push(text.get(one).unwrap()));
    all
}

#[track_caller]
fn assert_finds(detector: Detector, before: &str, wanted: &str, after: &str) {
    let text = format!("{before}{wanted}{after}");
    assert_eq!(found(detector, &text), [wanted], "{text}");
}

#[track_caller]
fn assert_finds_nothing(detector: Detector, texts: &[&str]) {
    for text in texts {
        assert_eq!(found(detector, text), [""; 0], "{text}");
    }
}

#[test]
fn each_key_is_found_whole_next_to_any_encoding_of_a_separator() {
    let runner = &mut TestRunner::deterministic();
    let separators = [
        ("", ""),
        ("It is ", ". Keep it"),
        ("X=", "\nY=1"),
        (r"is:\n", r"\nKeep"),
        (r"a\\t", r"\\r"),
        (r"\u0022", r"\u0022"),
        (r"\ud83d\udd11", r"\u003c"),
        (r"a\x20", r"\x0a"),
        ("a%3D", "%26b"),
        ("a%253D", "%2526b"),
        ("%E2%80%9C", "%E2%80%9D"),
        ("&quot;", "&quot;"),
        ("a \x1b[1;32m", "\x1b[0m"),
        (r"\u001b[01;31m\u001b[K", r"\u001b[m"),
        ("a [32m", "[0m"),
        ("密钥是", "。"),
    ];
    for (detector, formats) in [
        (Detector::Secrets, FIRST_FORMATS),
        (Detector::Secrets, FURTHER_FORMATS),
        (Detector::SecretsV2, FURTHER_FORMATS),
    ] {
        for format in formats.split_whitespace() {
            for (before, after) in separators {
                assert_finds(detector, before, &made_up(format, runner), after);
            }
            let escaped = made_up(format, runner).replace('/', r"\/");
            assert_finds(detector, "\"", &escaped.replace('+', r"\u002B"), "\"");
        }
    }
    assert_finds(Detector::Secrets, "id\x1b[1m", &made_up("AKIA[A-Z]{16}", runner), "");
    let coloured = made_up("ghp_\x1b\\[0m<A36>", runner);
    assert_finds(Detector::Secrets, "\x1b[31m", &coloured, "\n");
}

#[test]
fn a_value_is_found_by_the_name_of_a_secret_before_it() {
    let runner = &mut TestRunner::deterministic();
    for (before, format, after) in NAMED_VALUES {
        assert_finds(Detector::Secrets, before, &made_up(format, runner), after);
    }
    let row = made_up("AKIA[A-Z]{16},<B40>", runner);
    assert_eq!(found(Detector::Secrets, &row), Vec::from_iter(row.split(',')));
}

#[test]
fn a_value_is_found_whole_whatever_its_letters_and_its_separator() {
    let runner = &mut TestRunner::deterministic();
    let password = "Xk9<A6>7";
    for (before, format, after) in [
        ("EXCHANGE_TOKEN=", "<A32>", ""),
        ("STATUSPAGE_TOKEN=", "<A32>", ""),
        ("homepageToken: ", "<A32>", ""),
        ("ASYNC_KEY=", "<A32>", ""),
        ("CLIENT_TOKEN=", "<A32>", ""),
        ("DB_PASSWORD=", "Geheimä<A10>", "\n"),
        ("DB_PASSWORD=", "<A4>§<A4>", "。"),
        ("password: ", "pässwört99X", "\n"),
        ("«PASSWORD=", password, "»"),
        ("SECRET_KEY='", r"django-insecure-a#b\$9\([a-z0-9!@#^*(=+)]{44}", "'"),
        ("SECRET_KEY = '", r"a#b\$9k\(2x[a-z0-9!@#^*(=+)]{40}", "'"),
        ("API_KEY=", "<A20>#<A32>", "\n"),
        ("api_key: ", r"<A20>\$<A32>", "\n"),
        ("/a?token=", "<A32>", "#installation"),
        ("psql --password ", password, " shop"),
        ("machine a.example login bob password ", password, "\n"),
        ("machine a.example\n  login bob\n  password ", password, "\n"),
        ("CREATE USER a WITH PASSWORD '", password, "';"),
        ("define( 'DB_PASSWORD', '", password, "' );"),
        ("define('API_KEY', '", "<A32>", "');"),
        ("DSN=app:", password, "@tcp(db:3306)/x"),
        ("mysql://app:", password, "@tcp(db:3306)/x"),
        ("API_KEY:\n  ", "<A32>", "\nb: 1"),
        ("token: >-\r\n  ", "<A32>", ""),
        ("const apiKey =\n  '", "<A32>", "';"),
        ("Cookie: session=", "<A32>", ""),
        ("Set-Cookie: a=1; PHPSESSID=", "<H32>", "; Path=/"),
    ] {
        assert_finds(Detector::Secrets, before, &made_up(format, runner), after);
    }
}

#[test]
fn types_labels_and_paths_after_the_name_of_a_secret_are_left_alone() {
    let ids = made_up(
        "nextpagetoken=<A32> NEXT_PAGE_TOKEN=<A32> ClientToken: <A32> session=<A32> \
         S3_OBJECT_KEY=<A32>\nAPI_KEY=\nBUILD=<A32>\ntoken:\n  <A32>: 1",
        &mut TestRunner::deterministic(),
    );
    let code = [
        &*ids,
        "secret: Uint8Array\npassword: Base64String\nlet secret = base64Secret\n",
        "existingSecret: postgres15-creds\nOLDPWD=/tmp/a1b2c3\nPWD=/srv/x9k2/q7",
        r#""CONFIRM_PASSWORD": "Confirm", "FORGOT_PASSWORD": "Forgot?""#,
        "password: Passwortbestätigung\npassword: 至少8个字符abc",
        "fields = ('password', 'password2')\nthe password AES256 protects",
        "tool --password --port=3306\ntool --password PASSWORD",
        r#"print("password "+user1+" is wrong"); Sprintf("%s:%s@tcp(%s)/x")"#,
        "user:password@tcp(localhost:3306)/db",
        r#"TOKEN = "^[a-z0-9]{32}$"; SSH_KEY="$HOME/.ssh/id_ed25519""#,
        "if not token:\n    raise_missing_token_v2\n",
    ];
    assert_finds_nothing(Detector::Secrets, &code);
}

#[test]
fn code_placeholders_and_ids_are_no_secrets() {
    let ids = made_up(
        "nextPageToken=<A40> \"continuation_token\":\"<B40>\" PUBLIC_KEY=<A40> commit <H40> \
         sha512-<B86>== re_<A24>",
        &mut TestRunner::deterministic(),
    );
    let code = [
        &*ids,
        "class=\"sk-fading-circle-bounce-delay\" task-runner-for-the-whole-cluster",
        "password = getpass.getpass()\ntoken = self.access_token_v2\npassword: Option<String>,",
        "private_key: Ed25519PrivateKey\npub const EP_PASSWORD: EDITPARTS = 1;",
        "DB_PASSWORD=${DB_PASSWORD}\nAPI_KEY=your-api-key-goes-here\nPWD=/home/ann/src",
        "PASS: addr2line\nsk-ecdsa-sha2-nistp256-cert-v01",
        "postgres://user:password@localhost/db http://localhost:8080/@me",
        r#""password": "Enter your password", "token": "<token>""#,
        "if text.startswith(\"-----BEGIN PRIVATE KEY-----\"):\n    return True\n",
        "It begins with -----BEGIN PRIVATE KEY----- and ends with -----END PRIVATE KEY-----.",
        "A = \"-----BEGIN PRIVATE KEY-----\"\nB = \"-----END PRIVATE KEY-----\"\n",
    ];
    assert_finds_nothing(Detector::Secrets, &code);
    assert_finds_nothing(Detector::Secrets, &code);
}

#[test]
fn a_private_key_is_found_to_its_end_and_no_further() {
    let runner = &mut TestRunner::deterministic();
    for (label, headers) in [
        ("PRIVATE KEY", ""),
        ("RSA PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00FF\n\n"),
        ("PGP PRIVATE KEY BLOCK", "Comment: Ann\n\n"),
    ] {
        let body = made_up("(<B64>\n){4}<B22>==", runner);
        let cut = format!("-----BEGIN {label}-----\n{headers}{body}");
        let whole = format!("{cut}\n-----END {label}-----");
        for newline in ["\n", "\r\n", r"\n", " ", "\n+", "\n    12\t", "\\n\" +\n  \""] {
            assert_finds(Detector::Secrets, "a ", &whole.replace('\n', newline), "\nb");
        }
        let narrow = made_up("(\n> <B32>){4}\n> ", runner);
        let narrow = format!("-----BEGIN {label}-----{narrow}-----END {label}-----");
        assert_finds(Detector::Secrets, "> ", &narrow, "");
        for after in ["", "\n(output cut)", "...", "\nThanks\n"] {
            assert_finds(Detector::Secrets, "a ", &cut, after);
        }
        assert_finds(Detector::Secrets, "\"", &cut.replace('\n', r"\n"), r#"","a":1"#);
    }
}

#[test]
fn an_email_address_is_found_without_the_words_around_it() {
    for (before, address, after) in [
        (r"to:\n", "ann@acme.example", r"\nThanks"),
        (r"\u003c", r"ann\u0040acme.example", r"\u003e"),
        ("?to%3D", "ann%40acme.example", "&a"),
        ("+", "ann.b+c@163.com", "--she"),
        ("An ", "jörg.müller@bücher.example", "."),
        ("пишите ", "иван@пример.рф", ","),
        ("请联系", "ann@acme.example", "获取"),
        ("'", "o'brien@acme.xn--p1ai", "'"),
        ("", "ann@1.2.example.org", ""),
        ("", "ann@acme.cloud", "(Ann)"),
        ("", "return@shop.store", ""),
        ("well...", "ann@acme.example", ".2024"),
    ] {
        assert_finds(Detector::Emails, before, address, after);
    }
    let others = [
        "shelf@4.17.21 acme/checkout@v4.1.0 shelf@2.0.0-rc.1 shelf@1.0.0-beta.next shelf@1.x",
        "icon@2x.png getty@tty1.service root@10.0.0.1 memcpy@GLIBC_2.14 x@w.T a@self.weight",
        "git@git.example:acme/a.git ssh://deploy@host.example/a aes128-gcm@openssh.com",
        "font@2x.woff img@3x.heic a@2x.xcf openssl@3.rb python@3.11.rb shelf@1.2.3.md",
        "this@MainActivity.finish() this@Outer.name W@x.reshape(3)",
        "+@pytest.fixture\n-@app.route",
        r"a\n@pytest.fixture",
    ];
    assert_finds_nothing(Detector::Emails, &others);
}

#[test]
fn a_url_is_found_without_the_words_around_it() {
    for (before, url, after) in [
        (r"Log:\n", "https://a.example/a", r"\nSteps"),
        (r#"href=\""#, r"https:\/\/a.example\/a?b=1\u0026c=2", r#"\">"#),
        ("&quot;", "https://a.example/?a=1&amp;b=%20", "&quot;&gt;"),
        ("[a](", "https://a.example/Rust_(language)", ")."),
        ("`", "http://[::1]:80/a", "`s"),
        ("**", "https://a.example/a", "**"),
        ("|", "https://a.example/a", "|Ann|"),
        ("7,", "https://a.example/a", ",Ann"),
        ("see ", "https://a.example/@1.5,2.5", ", then"),
        ("访问", "https://a.example/wiki/東京", "，然后"),
        ("访问", "https://a.example/a", "获取"),
        ("«", "https://a.example/é", "»"),
        ("done.", "https://a.example", ""),
        ("\x1b[4m", "git+ssh://a.example/a", "\x1b[0m"),
    ] {
        assert_finds(Detector::Urls, before, url, after);
    }
}

#[test]
fn an_exception_holds_in_json_text_and_not_for_a_url_that_goes_on() {
    let policy = policy(&[
        json!({"find": "urls", "except": ["https://a.com/", "https://b.com/x/"], "do": "redact"}),
        json!({"find": "emails", "except": ["a.com"], "do": "redact"}),
    ]);
    let kept = r#"{"a":"https:\/\/b.com\/x\/1\nNext \"https://a.com\" me\u0040a.com"}"#;
    assert_eq!(given(&policy, kept).unwrap(), kept);
    for rest in ["`@evil", "\\@evil", "。evil.example", "获.evil.example", "&quot;@evil"] {
        let text = format!("https://a.com{rest}");
        assert_eq!(given(&policy, &text).unwrap(), format!("[redacted]{rest}"));
    }
    let leaving = given(&policy, "https://b.com/x/|/../../y").unwrap();
    assert_eq!(leaving, "[redacted]|/../../y");
}

#[test]
fn invisible_characters_are_found_except_where_writing_needs_them() {
    let needed = [
        "\u{feff}a,b\n1,2\n\x0c\nnext page",
        "🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f} ❤\u{fe0f}\u{200d}🔥",
        "ภาษา\u{200b}ไทย 葛\u{e0100}城",
        "می\u{200c}خواهم \u{2066}Git\u{2069} را",
        "\u{115f}\u{1161} \u{1100}\u{1160} \u{3164}ㄱㅏ\u{3164} ל\u{5b7}\u{34f}\u{5b4}ם",
        r#"text.replace("\u200b", "")"#,
        r#"{"code":"'\\u200b'"}"#,
    ];
    assert_finds_nothing(Detector::Hidden, &needed);
    for (before, hidden, after) in [
        ("", "\u{feff}", "read_file"),
        ("🏴", "\u{e0067}", "a"),
        ("葛\u{e0100}", "\u{e0101}", ""),
        ("is_admin = false ", "\u{2066}", " א"),
        ("אבג ", "\u{202e}", ""),
        ("ig", "\u{200d}", "nore"),
        ("ig", "\u{34f}", "nore"),
        ("한", "\u{3164}", "글"),
        ("a", "\u{115f}", ""),
        ("a", "\u{1160}", ""),
        ("a", "\u{ffa0}", ""),
        (r#"{"a":"b"#, r"\udb40\udc41", r#""}"#),
    ] {
        assert_finds(Detector::Hidden, before, hidden, after);
    }
    assert_eq!(found(Detector::Hidden, "🙂\u{fe01}\u{fe02}\u{fe03}").len(), 3);
}

#[test]
fn a_pattern_sees_through_json_text_and_leaves_it_valid() {
    for (value, text, wanted) in [
        (r"\b\d{3}-\d{2}\b", r#"{"a":"x\n123-45"}"#, r#"{"a":"x\n[redacted]"}"#),
        (r"\d{6}", r#"Got {"n":-1234567} 123456"#, r#"Got {"n":"[redacted]"} [redacted]"#),
        (r#"id=[^"]+"#, r#"["\"id=7\" ok"]"#, r#"["\"[redacted] ok"]"#),
        (r#""pin": ?"\w+""#, r#"{"pin": "x1"}"#, r#"{"[redacted]": "[redacted]"}"#),
        ("00e", r#""caf\u00e9s""#, r#""caf[redacted]s""#),
    ] {
        assert_eq!(given(&policy(&[pattern(value)]), text).unwrap(), wanted);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn json_in_a_text_stays_json_whatever_is_redacted(
        texts in prop::collection::vec(
            r#"(https://a\.example/|a@b\.example|PASSWORD=|x7Gk2Qp9|[\\"\n\t n&%\[\]é\x1b\u{200b}]|u0022){0,12}"#,
            1..4,
        ),
        value in r#"(\\S|n|\\\\|"|\[\^a\]|\\d|u0)[+]?"#,
    ) {
        let inner = json!({"texts": texts, "n": 170});
        let detectors = policy(&["hidden", "secrets_v2", "urls", "emails"].map(redact));
        let read = |text: &str| serde_json::from_str::<Value>(text).unwrap();
        let nested = read(&given(&detectors, &json!([inner.to_string()]).to_string()).unwrap());
        prop_assert_eq!(&read(nested[0].as_str().unwrap())["n"], 170);
        let rest = given(&policy(&[pattern(&value)]), &format!("{inner} a")).unwrap();
        let first = serde_json::Deserializer::from_str(&rest).into_iter::<Value>().next();
        prop_assert!(first.unwrap().is_ok(), "{}", rest);
    }

    #[test]
    fn matches_are_in_order_and_on_character_boundaries(
        text in r#"(://|https|@|a\.bc|token|pwd|[=:"\\%&\[ \n]|[0-9A-Za-z]{20}|u00e9|3D|sk-|\PC){0,24}"#,
    ) {
        for (_, detector) in Detector::NAMED {
            let mut end = 0;
            detector.each(&text, &mut |found| {
                assert!(end <= found.start && found.start < found.end);
                assert!(text.get(found.clone()).is_some());
                end = found.end;
            });
        }
    }
}

/// A search that rescans its input would take hours on each of these texts.
#[test]
fn no_text_takes_quadratic_time() {
    let pieces = [
        "sk-the-",
        "token=",
        "pwd=\"",
        "a://a:",
        "a://b,",
        "a@b.1",
        "a.",
        "\\",
        "[1",
        "[\"",
        "%25",
        "-----BEGIN PRIVATE KEY----- ",
        "\u{2066}",
        "a://b`",
        "M:M",
        "8Q~the.",
        "eyJaaaaaaaaa.",
        "0",
        "token:the",
        "a:b@tcp(",
        "--password ",
        "sid=",
        "AKIAAAAAAAAAAAAAAAAA ",
    ];
    let urls = json!({"find": "urls", "except": ["https://b/"], "do": "redact"});
    let policy = policy(&[redact("secrets_v2"), urls, redact("emails"), redact("hidden")]);
    for piece in pieces.into_iter().chain(["https://b`"]) {
        let text = format!("{} ann@acme.example end", piece.repeat((1 << 18) / piece.len()));
        assert!(given(&policy, &text).unwrap().ends_with(" [redacted] end"), "{piece}");
    }
}
