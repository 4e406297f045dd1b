//! Tests a check with a good and a bad sample.

use serde_json::json;

use tollbook_api::{CheckSample, CheckSamples, CheckTrial};
use tollbook_gate::checks::{CheckCaller, CheckedData};
use tollbook_gate::gateway::Gateway;
use tollbook_state::ExternalCheck;
use tollbook_state::command::CheckAnswer::{Allow, Deny, Failed};

use crate::web::problem::AdminApiError;

const FILLER: &str = "some text ";
/// Leaves room for the name and the quotes of the padding.
const PADDING_FRAME_BYTES: usize = 16;

/// Sends the bad sample twice, because some scanners skip small or large inputs. At the size limit,
/// a failure is safe too.
pub(super) async fn send(
    gateway: &Gateway,
    check: &ExternalCheck,
    CheckSamples { good, bad }: &CheckSamples,
) -> Result<Vec<CheckTrial>, AdminApiError> {
    let short = request(bad, "")?;
    let room =
        (check.settings.max_bytes as usize).saturating_sub(short.len() + PADDING_FRAME_BYTES);
    let requests = [
        ("good", request(good, "")?, &[Allow][..]),
        ("bad", short, &[Deny]),
        ("bad, padded", request(bad, &FILLER.repeat(room / FILLER.len()))?, &[Deny, Failed]),
    ];
    let mut trials = Vec::new();
    for (sample, body, wanted) in requests {
        let bytes = body.len();
        let began = gateway.clock.moment();
        let mut response = gateway.checks().test(&check.name, body).await;
        response.decision.is_record_only = false;
        trials.push(CheckTrial {
            sample: sample.to_owned(),
            bytes,
            decision: response.decision.word().unwrap_or_default().to_owned(),
            passed: wanted.contains(&response.decision.answer),
            duration_us: gateway.clock.moment().micros_since(began),
            reason: response.reason,
        });
    }
    Ok(trials)
}

/// The request for a sample. Any `padding` comes before its data.
fn request(sample: &CheckSample, padding: &str) -> Result<String, AdminApiError> {
    let or_test = |name: &Option<String>| name.clone().unwrap_or_else(|| "test".to_owned());
    let caller = CheckCaller {
        user: Some(or_test(&sample.user)),
        grant: or_test(&None),
        server: or_test(&sample.server),
    };
    let fields = sample.arguments.as_ref().map(|it| it.get().strip_prefix('{'));
    match (fields, sample.texts.as_deref()) {
        (Some(Some(fields)), None) => {
            let comma = if fields.trim() == "}" { "" } else { "," };
            let first = if padding.is_empty() {
                String::new()
            } else {
                format!(r#""padding":"{padding}"{comma}"#)
            };
            Ok(caller.request(&sample.tool, CheckedData::Arguments(&format!("{{{first}{fields}"))))
        }
        (None, Some([first, rest @ ..])) => {
            let texts = json!([&[format!("{padding}{first}")][..], rest].concat()).to_string();
            Ok(caller.request(&sample.tool, CheckedData::Texts(&texts)))
        }
        _ => {
            let why = "a sample needs either an object `arguments`, or a list `texts` with a text";
            Err(AdminApiError::Check(why.to_owned()))
        }
    }
}
