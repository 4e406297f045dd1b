//! Tests `schema`: the JSON Schema Test Suite, indeterminate values, and hostile schemas.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use tollbook_policy::json::{ProfileLimits, parse_syntax};
use tollbook_policy::{Pin, Schema, UnusableSchemaPart, check};

use crate::control::{document, read};
use crate::counters::Counters;

/// The keywords that Tollbook does not check.
const EXCLUDED: [&str; 3] = ["$dynamicRef", "unevaluatedItems", "unevaluatedProperties"];

/// `valid`, `invalid`, `indeterminate`, or the keyword for which the schema cannot be used.
fn verdict(schema: &str, data: &str) -> String {
    let data = parse_syntax(data.to_owned(), &ProfileLimits::CALL).unwrap();
    match Schema::compile(schema, &mut 0).map(|schema| schema.validate(data.root())) {
        Ok(Ok(())) => "valid".into(),
        Ok(Err(misfit)) if misfit.indeterminate => "indeterminate".into(),
        Ok(Err(_)) => "invalid".into(),
        Err(unusable) => unusable.keyword,
    }
}

fn first_unchecked(schema: &str) -> Option<UnusableSchemaPart> {
    let schema = Schema::compile(schema, &mut 0).ok()?;
    schema.unchecked().0.first().cloned()
}

/// Whether there is a documented reason why a case of the suite is not checked.
fn may_stay_unevaluated(verdict: &str, schema: &str) -> bool {
    let has_any = |texts: &[&str]| texts.iter().any(|text| schema.contains(text));
    match verdict {
        // The suite's own server, and the schemas of the dialects.
        "$ref" => has_any(&[
            "localhost:1234",
            r#""$ref": "http://json-schema.org/"#,
            r#""$ref": "https://json-schema.org/"#,
        ]),
        "default" => true,
        "$schema" => has_any(&[r#""$schema": "http://localhost:1234"#]),
        // Keys that no call may have either.
        "inputSchema" => has_any(&["__proto__", r"foo\nbar", r"foo\tbar"]),
        // Numbers beyond 2^53.
        "indeterminate" => has_any(&["9007199254740992", "multipleOf"]),
        keyword => EXCLUDED.contains(&keyword),
    }
}

/// The suite is by Julian Berman and others (MIT). `make test` fetches it and sets the variable.
#[test]
#[ignore = "needs TOLLBOOK_SCHEMA_SUITE; `make test` runs it"]
fn no_result_contradicts_the_public_suite() {
    let suite = std::env::var_os("TOLLBOOK_SCHEMA_SUITE").expect("the suite's folder is named");
    for (draft, dialect) in [
        ("draft2020-12", "{"),
        ("draft7", r#"{"$schema":"http://json-schema.org/draft-07/schema#","#),
    ] {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        let files =
            fs::read_dir(Path::new(&suite).join(draft)).unwrap().map(|file| file.unwrap().path());
        for file in files.filter(|file| file.is_file()) {
            let groups =
                parse_syntax(fs::read_to_string(&file).unwrap(), &ProfileLimits::CALL).unwrap();
            for group in groups.root().elements() {
                let schema = group.get("schema").unwrap();
                let is_unnamed = !schema.is_empty() && schema.get("$schema").is_none();
                let schema = schema.raw().replacen('{', dialect, usize::from(is_unnamed));
                for case in group.get("tests").unwrap().elements() {
                    let mut got = verdict(&schema, case.get("data").unwrap().raw());
                    let is_valid = case.get("valid").unwrap().as_bool().unwrap();
                    // An unchecked part lets invalid data pass. Only a custom dialect, which
                    // switches keywords off, can make valid data fail.
                    if let Some(part) = first_unchecked(&schema)
                        && is_valid != (got == "valid")
                        && (got == "valid" || part.keyword == "$schema")
                    {
                        got = part.keyword;
                    }
                    // The one deliberate difference: an optional property may have its `default`.
                    if got == "valid" && !is_valid && schema.contains(r#""default": 5"#) {
                        got = "default".into();
                    }
                    assert_ne!(
                        got,
                        if is_valid { "invalid" } else { "valid" },
                        "{schema} {}",
                        case.raw()
                    );
                    let is_evaluated = got == "valid" || got == "invalid";
                    assert!(is_evaluated || may_stay_unevaluated(&got, &schema), "{got}: {schema}");
                    *counts.entry(got).or_default() += 1;
                }
            }
        }
        let (all, evaluated) =
            (counts.values().sum::<usize>(), counts["valid"] + counts["invalid"]);
        let excluded: usize = EXCLUDED.iter().filter_map(|keyword| counts.get(*keyword)).sum();
        println!("{draft}: {evaluated} of {all} judged: {counts:?}");
        assert!(evaluated * 10 >= (all - excluded) * 9);
    }
}

#[test]
fn an_indeterminate_value_never_passes() {
    let text = json!({"properties": {"a": {"type": "string"}}});
    for (schema, data) in [
        (text.clone(), r#"{"A":1}"#),
        (json!({"not": text}), r#"{"a":1,"A":"x"}"#),
        (json!({"not": {"required": ["admin"]}}), r#"{"Admin":1}"#),
        (json!({"anyOf": [{"maximum": 5}, true]}), "9007199254740993"),
        (json!({"not": {"const": 1}}), "1.00000000000000000001"),
    ] {
        assert_eq!(verdict(&schema.to_string(), data), "indeterminate", "{schema}");
    }
    assert_eq!(verdict(r#"{"type":"integer","maximum":9223372036854775807}"#, "1.0"), "valid");
}

#[test]
fn an_unbounded_schema_part_is_unchecked_or_runs_out_of_steps() {
    let patterns = (0..65).map(|n| json!({"pattern": n.to_string()}));
    for (schema, wanted) in [
        (json!({"$ref": "#"}), "`$ref` at `#` leads back"),
        (json!({"items": {"not": {"$ref": "#/items"}}}), "`$ref` at `#/items/not` leads back"),
        (json!({"$ref": "https://example.com/s"}), "names nothing"),
        (json!({"items": {"pattern": "(a{1000}){1000}"}}), "`pattern` at `#/items`"),
        (json!({"allOf": Vec::from_iter(patterns)}), "`#/allOf/64` is over the limit"),
        (json!({"allOf": vec![true; 40_000]}), "over the limit"),
    ] {
        let fault = first_unchecked(&schema.to_string()).unwrap();
        assert!(fault.to_string().contains(wanted), "{fault}");
    }
    let doubling =
        (1..60).map(|n| json!({"allOf": vec![json!({"$ref": format!("#/allOf/{n}")}); 2]}));
    let doubling: Vec<Value> = doubling.chain([json!(true)]).collect();
    assert_eq!(verdict(&json!({"allOf": doubling}).to_string(), "1"), "indeterminate");
}

#[test]
fn a_long_valid_list_stays_within_its_steps() {
    let item = json!({"properties": {"n": {"type": "integer"}}, "required": ["n"]});
    let schema =
        Schema::compile(&json!({"items": item, "uniqueItems": true}).to_string(), &mut 0).unwrap();
    let list = Value::from_iter((0..50_000).map(|n| json!({"n": n})));
    assert_eq!(schema.validate(read(&list).root()), Ok(()));
}

/// Each row has a pattern, texts that match in JavaScript with the `u` flag, and texts that do not.
#[test]
fn patterns_have_the_meaning_of_ecma_262() {
    let email = r"^(?!\.)(?!.*\.\.)([A-Za-z0-9_'+\-\.]*)[A-Za-z0-9_+-]@([A-Za-z0-9\-]+\.)+[a-z]+$";
    let rows: [(&str, &[&str], &[&str]); 21] = [
        ("^.*$", &["a b", "\u{85}"], &["a\r", "\u{2028}", "a\n"]),
        (r"^\S+$", &["\u{85}"], &["\u{b}", "\u{a0}", "\u{feff}"]),
        (r"^[^\s]$", &["é"], &["\u{3000}", "\u{2029}"]),
        (r"^[\s]\d\w$", &["\u{a0}1_"], &[" ٣a", " 1é"]),
        (r"^[^]$|[]", &["\n", "😀"], &["", "ab"]),
        (r"^\u00e9\u{1F600}\uD83D\uDE00$", &["é😀😀"], &["e😀😀"]),
        (r"^\cJ\0[\b]\v\x41\/$", &["\n\0\u{8}\u{b}A/"], &["cJ"]),
        (r"^\p{Letter}\P{Script=Greek}$", &["éa"], &["1a", "aλ"]),
        (r"^[\w-.]+\@{$", &["a-.@{"], &["a/@{"]),
        (r"^[a&&b[]+$", &["a&["], &["c"]),
        (r"^a{2,1500}?$", &["aa"], &["a"]),
        (r"^(?<year>\d{4})$", &["2026"], &["26"]),
        (email, &["a.b@c.de"], &[".a@c.de", "a..b@c.de", "a@c"]),
        (r"^(?=.*\d)(?=.*é).{3,}$", &["1xé", "éé2"], &["1xe", "é1"]),
        (r"^(?:(?!ab).)*$", &["ba", "aéb"], &["xab"]),
        (r"(?<=€)\d+(?<!0)$", &["€15"], &["15", "€10"]),
        (r"a(?=bé(?<!aaé)(?!c)|x$)", &["abé", "ax"], &["abéc", "axy"]),
        (r"\Bb(?=\b)", &["ab-"], &["b", "abc", "éb"]),
        // Not ECMA-262, but unambiguous.
        (r"(?i)^abc$", &["ABC"], &["ab"]),
        (r"\Aa\z", &["a"], &["Aaz"]),
        (r"^[[:alpha:]]+$", &["xyz"], &["a]"]),
    ];
    for (pattern, matching, others) in rows {
        let schema = json!({"pattern": pattern}).to_string();
        for (texts, wanted) in [(matching, "valid"), (others, "invalid")] {
            for text in texts {
                let got = verdict(&schema, &json!(text).to_string());
                assert_eq!(got, wanted, "{pattern} on {text:?}");
            }
        }
    }
    let keyed = json!({"patternProperties": {r"^\S+$": true}, "additionalProperties": false});
    assert_eq!(verdict(&keyed.to_string(), r#"{"a\u00a0":1}"#), "invalid");
}

/// The budget is 32 steps per byte, so getting a result proves that the cost is linear.
#[test]
fn look_arounds_take_linear_time() {
    let long = json!("a".repeat(200_000)).to_string();
    for (pattern, wanted) in [(r"^(?:(?=a*$)a)*$", "valid"), (r"(?=(a+)+b)", "invalid")] {
        let schema = json!({"pattern": pattern}).to_string();
        assert_eq!(verdict(&schema, &long), wanted, "{pattern}");
    }
}

#[test]
fn a_part_that_cannot_be_checked_is_listed_and_the_rest_is_checked() {
    for (part, keyword) in [
        (json!({"pattern": r"^(a)\1$"}), "pattern"),
        (json!({"$ref": "https://example.com/s"}), "$ref"),
        (json!({"$ref": "#/properties/odd"}), "$ref"),
        (json!({"$dynamicRef": "#node"}), "$dynamicRef"),
        (json!({"type": "any"}), "type"),
        (json!({"required": true}), "required"),
        (json!({"maxLength": "1"}), "maxLength"),
        (json!({"$schema": "https://example.com/s"}), "$schema"),
        (json!("string"), "schema"),
    ] {
        let schema = json!({"properties": {"odd": part, "n": {"type": "integer"}}}).to_string();
        let listed = first_unchecked(&schema).unwrap();
        assert_eq!([listed.keyword, listed.place], [keyword, "/properties/odd"]);
        assert_eq!(verdict(&schema, r#"{"odd":"ab","n":1}"#), "valid");
        assert_eq!(verdict(&schema, r#"{"odd":"ab","n":"1"}"#), "invalid");
    }
}

#[test]
fn a_value_fails_only_if_it_fails_whatever_an_unchecked_part_says() {
    let (odd, short) = (json!({"pattern": r"(a)\1"}), json!({"maxLength": 1}));
    for (schema, wanted) in [
        (json!({"not": odd}), "valid"),
        (json!({"not": {"not": odd}}), "valid"),
        (json!({"not": {"anyOf": [odd, true]}}), "invalid"),
        (json!({"oneOf": [odd, odd, true]}), "valid"),
        (json!({"oneOf": [odd, true, true]}), "invalid"),
        (json!({"allOf": [odd, short]}), "invalid"),
        (json!({"if": odd, "then": short}), "valid"),
        (json!({"if": odd, "else": short}), "valid"),
        (json!({"if": odd, "then": short, "else": short}), "invalid"),
    ] {
        assert_eq!(verdict(&schema.to_string(), r#""ab""#), wanted, "{schema}");
    }
    let keyed = json!({"patternProperties": {r"(a)\1": false}, "additionalProperties": false});
    assert_eq!(verdict(&keyed.to_string(), r#"{"b":1}"#), "valid");
}

#[test]
fn schemas_from_common_generators_are_checked_as_intended() {
    let draft_4 = "http://json-schema.org/draft-04/schema#";
    let optional = json!({"a": {"type": "string", "default": null}});
    let (twice, inner) = (json!({"$id": "a", "type": "string"}), json!({"$ref": "#/c/b"}));
    for (schema, good, bad) in [
        (json!({"type": "string", "example": 1}), r#""a""#, "1"),
        (json!({"type": "string", "nullable": true}), "null", "1"),
        (json!({"$schema": draft_4, "minimum": 1, "exclusiveMinimum": true}), "2", "1"),
        (json!({"items": [{"const": 1}]}), "[1,2]", "[2]"),
        (json!({"prefixItems": [twice, twice]}), r#"["a"]"#, "[1]"),
        (json!({"$ref": "#/c/a", "c": {"a": inner, "b": {"const": 1}}}), "1", "2"),
        (
            json!({"properties": {"a": true}, "unevaluatedProperties": false}),
            r#"{"a":1}"#,
            r#"{"b":1}"#,
        ),
        (json!({"properties": optional}), r#"{"a":null}"#, r#"{"a":1}"#),
        (
            json!({"properties": {"a": {"enum": ["x"], "default": ""}}}),
            r#"{"a":""}"#,
            r#"{"a":null}"#,
        ),
        (json!({"properties": optional, "required": ["a"]}), r#"{"a":"x"}"#, r#"{"a":null}"#),
    ] {
        let schema = schema.to_string();
        assert_eq!(first_unchecked(&schema), None, "{schema}");
        assert_eq!(verdict(&schema, good), "valid", "{schema}");
        assert_eq!(verdict(&schema, bad), "invalid", "{schema}");
    }
}

#[test]
fn closed_knows_the_properties_of_schemas_that_always_apply() {
    let named = |name: &str| json!({"properties": {name: true}});
    let schema = json!({
        "$ref": "#/$defs/a", "$defs": {"a": named("a")},
        "allOf": [named("b")], "anyOf": [true, named("c")],
    });
    let schema = Schema::compile(&schema.to_string(), &mut 0).unwrap();
    let passes = |name: &str| schema.validate_closed(read(&json!({name: 1})).root());
    let passed = ["a", "b", "c", "d"].map(|name| passes(name).is_ok());
    assert_eq!(passed, [true, true, false, false]);
}

#[test]
fn a_recorded_denial_has_only_keys_that_the_schema_declares() {
    let schema = json!({"properties": {
        "map": {"additionalProperties": {"items": {"properties": {"n": {"type": "number"}}}}},
        "names": {"propertyNames": {"maxLength": 1}},
        "patterned": {"patternProperties": {"^k": false}},
        "strict": {"additionalProperties": false},
    }});
    let schema = Schema::compile(&schema.to_string(), &mut 0).unwrap();
    for (arguments, place) in [
        (json!({"map": {"4711": [{}, {"n": "x"}]}}), "/map/*/1/n"),
        (json!({"map": {"a/b": [{"N": 1}]}}), "/map/*/0/*"),
        (json!({"names": {"kim": 1}}), "/names/*"),
        (json!({"patterned": {"kim": 1}}), "/patterned/*"),
        (json!({"strict": {"kim": 1}}), "/strict/*"),
        (json!({"kim": 1}), "/*"),
    ] {
        let arguments = read(&arguments);
        let misfit = schema.validate_closed(arguments.root()).unwrap_err();
        let message = misfit.recorded_message(Some(&schema), Some(arguments.root()));
        assert!(message.starts_with(&format!("`arguments{place}` ")), "{message}");
    }
}

#[test]
fn a_denial_names_the_missing_properties() {
    let schema = json!({
        "anyOf": [{"required": ["other"]}, true],
        "required": ["a", "b"],
        "dependentRequired": {"c": ["d"]},
        "properties": {"a": {"items": {"required": ["id", "n"]}}},
    });
    let schema = Schema::compile(&schema.to_string(), &mut 0).unwrap();
    let policy = check(&document(&json!({"schema": "match"}))).unwrap();
    for (arguments, missing) in [
        (None, "`a`, `b`"),
        (Some(json!({"a": 1})), "`b`"),
        (Some(json!({"a": [{"id": 1}], "b": 1})), "`n`"),
        (Some(json!({"a": 1, "b": 1, "c": 1})), "`d`"),
    ] {
        let arguments = arguments.as_ref().map(read);
        let arguments = arguments.as_ref().map(|all| all.root());
        let denied = Counters::new().admit(&policy, "t", arguments, Pin::Free(Some(&schema)));
        let message = denied.unwrap_err().message.unwrap();
        assert_eq!(message.split_once(" Missing: ").unwrap().1, format!("{missing}."));
    }
}
