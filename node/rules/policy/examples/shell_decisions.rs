//! Evaluates calls of the tool `shell` for `tests/shell`.
//!
//! The first line of the input is a policy, and each further line has the arguments of one call.
//! For each call, the output has a JSON array of objections, which is empty if the call passes.

use std::error::Error;
use std::io::{self, BufWriter, Write as _};

use tollbook_policy::check;
use tollbook_policy::json::{ProfileLimits, parse};

fn main() -> Result<(), Box<dyn Error>> {
    let mut lines = io::stdin().lines();
    let policy = check(&lines.next().ok_or("the input has no policy")??);
    let policy = policy.map_err(|findings| format!("{findings:?}"))?;
    let mut output = BufWriter::new(io::stdout().lock());
    for line in lines {
        let json = parse(line?, &ProfileLimits::CALL)?;
        let arguments = Some(json.root());
        let objections = policy.objections(
            &policy.decide("shell", arguments),
            "shell",
            arguments,
            tollbook_policy::CallInputs::UNKNOWN,
        );
        let messages = Vec::from_iter(objections.into_iter().map(|(_, message)| message));
        writeln!(output, "{}", serde_json::to_string(&messages)?)?;
    }
    Ok(output.flush()?)
}
