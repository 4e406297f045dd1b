//! Random policies of both languages, and random calls, over one small set of arguments.

use serde_json::{Map, Value, json};

pub const TOOLS: [&str; 3] = ["a", "b", "c"];
const STRINGS: [&str; 8] = ["a", "b", "ab", "", "a*", "b\n", "\"é\\", "a.b"];
const LONGS: [i64; 6] = [-5, -1, 0, 1, 5, 100];
const DECIMALS: [f64; 5] = [-1.5, 0.0, 0.0001, 1.5, 100.0];
/// Offsets from a bound, so that arguments land on both sides of it and between Cedar's decimals.
const STEPS: [f64; 7] = [0.0, 0.00001, -0.00001, 0.0001, -0.0001, 1.0, -1.0];
const PATTERNS: [&str; 9] = ["^a$", "a", "^a", "b$", "^(a|ab)$", r"a\*", "^[ab]+$", "a.b", "^$"];

/// `s` is a string, `n` an integer, `d` a number, `t` a boolean, `l` a list and `o` an object.
pub fn schema() -> Value {
    let [string, integer] = ["string", "integer"].map(|kind| json!({"type": kind}));
    json!({"type": "object", "properties": {
        "s": string, "n": integer, "d": {"type": "number"}, "t": {"type": "boolean"},
        "l": {"type": "array", "items": string}, "if": string,
        "o": {"type": "object", "properties": {"s": string, "n": integer}},
    }})
}

/// SplitMix64.
pub struct CaseGenerator(pub u64);

impl CaseGenerator {
    pub fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn several<T>(&mut self, least: usize, most: usize, one: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..least + self.below(most - least + 1)).map(|_| one(self)).collect()
    }

    fn constant(&mut self, key: &str) -> Value {
        match key {
            "n" => self.pick(&LONGS).into(),
            "d" => self.pick(&DECIMALS).into(),
            "t" => (self.below(2) == 0).into(),
            _ => self.pick(&STRINGS).into(),
        }
    }

    fn argument(&mut self, key: &str) -> Value {
        let key = if self.below(8) == 0 {
            self.pick(&["s", "n", "d", "t", "l", "o", "huge"])
        } else {
            key
        };
        match key {
            "huge" => self.pick(&[1_i64 << 53, -(1 << 53), (1 << 53) - 1]).into(),
            "n" => (self.pick(&LONGS) + self.pick(&[0, 0, 1, -1])).into(),
            "d" => {
                let number = self.pick(&DECIMALS) + self.pick(&STEPS);
                let number: f64 = format!("{number:.5}").parse().unwrap_or_default();
                if number.fract() == 0.0 { (number as i64).into() } else { number.into() }
            }
            "l" => self
                .several(0, 2, |dice| {
                    let key = dice.pick(&["s", "s", "s", "n"]);
                    dice.constant(key)
                })
                .into(),
            "o" => self.object(&["s", "n"]),
            key => self.constant(key),
        }
    }

    fn object(&mut self, keys: &[&str]) -> Value {
        let mut all = Map::new();
        for key in keys {
            if self.below(4) > 0 {
                all.insert((*key).to_owned(), self.argument(key));
            }
        }
        all.into()
    }

    /// Some arguments are missing or of the wrong type, and with `has_strangers` some are unknown.
    pub fn call(&mut self, has_strangers: bool) -> Value {
        let mut call = self.object(&["s", "n", "d", "t", "l", "o", "if"]);
        if has_strangers && self.below(6) == 0 {
            call[self.pick(&["S", "N", "other"])] = self.argument("n");
        }
        call
    }

    fn condition(&mut self) -> Value {
        let path = self
            .pick(&["s", "s", "n", "n", "d", "t", "l", "l[*]", "l[0]", "o.s", "o.n", "o", "if"]);
        let key = if self.below(10) == 0 {
            self.pick(&["s", "n", "d", "t"])
        } else {
            path.trim_start_matches("o.")
        };
        let ops: &[&str] = match key {
            "n" | "d" => {
                &["lt", "lte", "gt", "gte", "eq", "neq", "in", "not_in", "integer", "exists"]
            }
            "t" => &["eq", "neq", "in", "not_in", "exists"],
            _ => &[
                "eq",
                "neq",
                "in",
                "not_in",
                "exists",
                "contains",
                "not_contains",
                "regex",
                "not_regex",
            ],
        };
        let op = self.pick(ops);
        let value = match op {
            "in" | "not_in" => self.several(1, 3, |dice| dice.constant(key)).into(),
            "exists" | "integer" => self.constant("t"),
            "regex" | "not_regex" => self.pick(&PATTERNS).into(),
            _ => self.constant(key),
        };
        json!({"path": format!("args.{path}"), "op": op, "value": value})
    }

    fn tool(&mut self) -> Value {
        let rule = |dice: &mut Self| json!({"conditions": dice.several(1, 2, Self::condition)});
        let mut tool =
            json!({"require": self.several(0, 1, rule), "deny_if": self.several(0, 2, rule)});
        match self.below(16) {
            0 | 1 => tool["only"] = json!(["s", "n", "d", "t", "l", "o"]),
            2 => tool["deny"] = "no".into(),
            3 => {
                tool["limits"] = json!([{"counter": "c", "window": "day", "scope": "grant",
                    "max": 5, "increment_from": "args.n"}])
            }
            4 => tool["deny_if"] = json!([{"conditions": [self.condition()], "ask": "1h"}]),
            _ => {}
        }
        tool
    }

    pub fn policy(&mut self) -> Value {
        let mut tools = json!({"a": self.tool(), "b": self.tool()});
        if self.below(6) == 0 {
            tools["*"] = json!({"deny_if": [{"conditions": [self.condition()]}]});
        }
        let hide = if self.below(10) == 0 { json!(["b"]) } else { json!([]) };
        json!({"version": "1", "default": self.pick(&["deny", "deny", "allow"]), "hide": hide,
            "tools": tools})
    }

    fn comparison(&mut self) -> String {
        let text = |dice: &mut Self| format!("{:?}", dice.pick(&STRINGS));
        let one = text(self);
        let set = self.several(1, 3, text).join(", ");
        let long = self.pick(&LONGS);
        let decimal = self.pick(&DECIMALS);
        let sign = self.pick(&["<", "<=", ">", ">=", "==", "!="]);
        let within = self.pick(&["$", "$", "$.o"]);
        let test = match self.below(19) {
            0..=2 => format!("{within}.n {sign} {long}"),
            3 => format!("{long} {sign} {within}[\"n\"]"),
            4 | 5 => format!("{within}.s {} {one}", self.pick(&["==", "!="])),
            6 => format!("[{set}].contains({within}.s)"),
            7 => format!(
                "$.s like {}",
                self.pick(&[
                    r#""a*""#,
                    r#""*b""#,
                    r#""*""#,
                    r#""a\*""#,
                    r#""*a*b*""#,
                    r#""a.b""#,
                    r#""b*\n""#
                ])
            ),
            8 | 9 => format!("{within} has {}", self.pick(&["s", "n", "o", "\"if\"", "o.n"])),
            10 => self.pick(&["$.t", "$.t == false", "$.t != true", "true", "false"]).to_owned(),
            11 | 12 => {
                let method = self.pick(&[
                    "lessThan",
                    "lessThanOrEqual",
                    "greaterThan",
                    "greaterThanOrEqual",
                ]);
                format!("$.d.{method}(decimal(\"{decimal:.4}\"))")
            }
            13 => format!("$.l.contains({one})"),
            14 => format!("$.l.{}([{set}])", self.pick(&["containsAny", "containsAll"])),
            15 => format!("[{set}].{}($.l)", self.pick(&["containsAny", "containsAll"])),
            16 => format!("$.s == {one} || $.s == {long}"),
            17 => self
                .pick(&["$.l.isEmpty()", "action == @Shop___a\"", "action in [@Shop___b\"]"])
                .to_owned(),
            _ => {
                self.pick(&["principal.hasTag(\"role\")", "$.n + 1 > 2", "$.s == $.o.s"]).to_owned()
            }
        };
        test.replace('$', "context.input").replace('@', "AgentCore::Action::\"")
    }

    fn expression(&mut self, depth: usize) -> String {
        let form = if depth == 0 { 0 } else { self.below(10) };
        let mut inner = || self.expression(depth - 1);
        match form {
            4 | 5 => format!("({}) && ({})", inner(), inner()),
            6 | 7 => format!("({}) || ({})", inner(), inner()),
            8 => format!("!({})", inner()),
            9 => format!("if {} then {} else {}", inner(), inner(), inner()),
            _ => self.comparison(),
        }
    }

    pub fn cedar(&mut self) -> String {
        let policy = |dice: &mut Self| {
            let effect = dice.pick(&["permit", "permit", "forbid"]);
            let principal = dice.pick(&[
                "",
                "",
                "",
                " is AgentCore::OAuthUser",
                " is AgentCore::OAuthUser",
                " == AgentCore::OAuthUser::\"bob\"",
            ]);
            let action = dice.pick(&[" == @a\"", " == @a\"", " == @b\"", " in [@a\", @b\"]", ""]);
            let action = action.replace('@', "AgentCore::Action::\"Shop___");
            let resource =
                dice.pick(&[" is AgentCore::Gateway", " == AgentCore::Gateway::\"arn\""]);
            let clause = |dice: &mut Self| {
                format!(" {} {{ {} }}", dice.pick(&["when", "when", "unless"]), dice.expression(2))
            };
            let clauses = dice.several(0, 2, clause).concat();
            format!(
                "{effect}(principal{principal}, action{action}, resource{resource}){clauses};\n"
            )
        };
        self.several(1, 4, policy).concat()
    }
}
