//! Checks `policy export --cedar` and `policy import --cedar` against the `cedar-policy` crate: on
//! random policies and calls, the copy never allows what the original denies.
//!
//! Usage: `translation [PAIRS] [SEED]`. Half of the policy and call pairs test each direction.

mod generate;

use std::error::Error;
use std::process::ExitCode;

use cedar_policy::{
    Authorizer, Context, Decision, Entities, EntityUid, PolicySet, Request, Schema, ValidationMode,
    Validator,
};
use serde_json::{Value, json};

use tollbook_authoring::cedar::{ExportOptions, ImportOptions, export, import};
use tollbook_authoring::tools::DescribedTool;
use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{CallInputs, Pin, Policy};

use self::generate::{CaseGenerator, TOOLS};

const CALLS_PER_POLICY: u64 = 20;

type Failure = Box<dyn Error>;

/// How many calls were tried, and how many the original and the copy allowed.
#[derive(Default)]
struct Counts {
    calls: u64,
    original: u64,
    copy: u64,
}

impl Counts {
    fn add(
        &mut self,
        original: bool,
        copy: bool,
        case: &dyn Fn() -> String,
    ) -> Result<(), Failure> {
        self.calls += 1;
        self.original += u64::from(original);
        self.copy += u64::from(copy);
        if copy && !original {
            Err(format!("the copy allows more: {}", case()).into())
        } else {
            Ok(())
        }
    }
}

fn main() -> ExitCode {
    let number = |at, default| std::env::args().nth(at).map_or(Ok(default), |it| it.parse());
    let (Ok(pairs), Ok(seed)) = (number(1, 200_000), number(2, 1)) else {
        eprintln!("usage: translation [PAIRS] [SEED]");
        return ExitCode::FAILURE;
    };
    let mut dice = CaseGenerator(seed);
    for (name, one) in [("export", exported as fn(&mut _, &mut _) -> _), ("import", imported)] {
        let mut counts = Counts::default();
        while counts.calls < pairs / 2 {
            if let Err(error) = one(&mut dice, &mut counts) {
                eprintln!("{name}, seed {seed}: {error}");
                return ExitCode::FAILURE;
            }
        }
        let Counts { calls, original, copy } = counts;
        println!(
            "{name}: of {calls} calls the original allows {original}, and the copy {copy} of \
             those and no other"
        );
        // A translation that denied everything would pass the comparison.
        if copy * 2 < original {
            eprintln!("{name}: the copy allows less than half of the original's calls");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

fn tollbook_allows(policy: &Policy, tool: &str, arguments: &Value) -> Result<bool, Failure> {
    let json = parse(arguments.to_string(), &ProfileLimits::CALL).map_err(|it| it.to_string())?;
    let inputs = CallInputs::default();
    Ok(policy.denial(tool, Some(json.root()), Pin::Free(None), &inputs).is_none())
}

/// Arguments as AgentCore gives them to Cedar: a `number` is truncated to four decimals.
fn converted(key: &str, value: &Value) -> Value {
    match value {
        Value::Object(all) => {
            all.iter().map(|(key, value)| (key.clone(), converted(key, value))).collect()
        }
        Value::Array(all) => all.iter().map(|value| converted("", value)).collect(),
        Value::Number(number)
            if number.is_f64() || (key == "d" && number.to_string().len() < 15) =>
        {
            let text = format!("{:.8}", number.as_f64().unwrap_or_default());
            json!({"__extn": {"fn": "decimal", "arg": text[..text.len() - 4]}})
        }
        _ => value.clone(),
    }
}

/// With a schema, a request that does not fit it is denied.
fn cedar_allows(
    policies: &PolicySet,
    schema: Option<&Schema>,
    tool: &str,
    arguments: &Value,
) -> Result<bool, Failure> {
    let entity = |kind: &str, id: &str| format!("AgentCore::{kind}::\"{id}\"").parse::<EntityUid>();
    let context = Context::from_json_value(json!({"input": converted("", arguments)}), None)?;
    let action = entity("Action", &format!("Shop___{tool}"))?;
    let request = Request::new(
        entity("OAuthUser", "ann")?,
        action,
        entity("Gateway", "arn")?,
        context,
        schema,
    );
    let decide = |request| Authorizer::new().is_authorized(&request, policies, &Entities::empty());
    Ok(request.is_ok_and(|request| decide(request).decision() == Decision::Allow))
}

fn exported(dice: &mut CaseGenerator, counts: &mut Counts) -> Result<(), Failure> {
    let text = dice.policy().to_string();
    let policy = tollbook_policy::load(&text).map_err(|found| format!("{text}: {found:?}"))?;
    let tools = TOOLS
        .map(|name| DescribedTool::new(json!({"name": name, "inputSchema": generate::schema()})));
    let tools = Vec::from_iter(tools.into_iter().flatten());
    let has_types = dice.below(4) > 0;
    let options =
        ExportOptions { target: "Shop", gateway: Some("arn"), tools: has_types.then_some(&tools) };
    let copy = export(&text, options).map_err(|found| format!("{found:?}"))?;
    let policies: PolicySet = copy.policies.parse()?;
    let (schema, _) = Schema::from_cedarschema_str(&copy.schema)?;
    let validated = Validator::new(schema.clone()).validate(&policies, ValidationMode::Strict);
    if let Some(error) = validated.validation_errors().next() {
        return Err(format!("{error}\n{text}\n{}\n{}", copy.policies, copy.schema).into());
    }
    // Such an export must allow no more either, but need not reach half of the original's calls.
    let denies_text = copy.notes.iter().any(|note| note.message.contains("other spellings"));
    let mut uncounted = Counts::default();
    let counts = if denies_text { &mut uncounted } else { counts };
    for _ in 0..CALLS_PER_POLICY {
        // Wrong types must be denied even without the schema. Unknown names need it.
        let tool = dice.pick(&TOOLS);
        let needs_schema = !has_types || dice.below(4) == 0;
        let call = dice.call(needs_schema);
        let is_copied = cedar_allows(&policies, needs_schema.then_some(&schema), tool, &call)?;
        let case = || format!("{tool} {call}\n{text}\n{}", copy.policies);
        counts.add(tollbook_allows(&policy, tool, &call)?, is_copied, &case)?;
    }
    Ok(())
}

fn imported(dice: &mut CaseGenerator, counts: &mut Counts) -> Result<(), Failure> {
    let text = dice.cedar();
    let policies: PolicySet = text.parse().map_err(|error| format!("{text}: {error}"))?;
    let options = ImportOptions { target: Some("Shop"), gateway: Some("arn") };
    let copy = import(&text, options).map_err(|error| format!("{text}: {error}"))?;
    let policy = tollbook_policy::load(&copy.policy).map_err(|found| format!("{found:?}"))?;
    for _ in 0..CALLS_PER_POLICY {
        let tool = dice.pick(&TOOLS);
        let call = dice.call(true);
        let case = || format!("{tool} {call}\n{text}\n{}", copy.policy);
        let original = cedar_allows(&policies, None, tool, &call)?;
        let is_copied = tollbook_allows(&policy, tool, &call)?;
        counts.add(original, is_copied, &case)?;
    }
    Ok(())
}
