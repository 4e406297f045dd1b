//! The request and the response of the `OpenID` `AuthZEN` Access Evaluation API.

use serde_json::json;

use tollbook_policy::json::{ProfileLimits, Value, parse};
use tollbook_state::State;
use tollbook_state::command::{CheckAnswer, GrantId};

/// Who calls, and which server.
#[derive(Clone, Debug, Default)]
pub struct CheckCaller {
    /// `None` for a grant without an owner.
    pub user: Option<String>,
    pub grant: String,
    pub server: String,
}

/// What a check is asked about, as JSON.
#[derive(Clone, Copy, Debug)]
pub enum CheckedData<'a> {
    /// An object with the arguments that the rule sends.
    Arguments(&'a str),
    /// An array with the decoded texts of a server's message.
    Texts(&'a str),
}

impl CheckCaller {
    pub(crate) fn of(state: &State, grant: &GrantId) -> Self {
        let caller = state.grants.get(grant).map(|grant| Self {
            user: grant.owner.clone(),
            grant: state.token_holder(grant).label.clone(),
            server: state.servers.get(&grant.server).map(|it| it.name.clone()).unwrap_or_default(),
        });
        caller.unwrap_or_default()
    }

    /// The body of a request. The data is copied as it is, so that no number is rounded.
    pub fn request(&self, tool: &str, data: CheckedData<'_>) -> String {
        let (action, field, data) = match data {
            CheckedData::Arguments(data) => ("tools/call", "arguments", data),
            CheckedData::Texts(data) => ("tools/result", "texts", data),
        };
        let (kind, id) =
            self.user.as_ref().map_or(("grant", &self.grant), |user| ("identity", user));
        let [id, tool, server, grant] = [id, tool, &self.server, &self.grant].map(|it| json!(it));
        let subject = format!(r#"{{"type":"{kind}","id":{id}}}"#);
        let properties = format!(r#"{{"server":{server},"{field}":{data}}}"#);
        let resource = format!(r#"{{"type":"tool","id":{tool},"properties":{properties}}}"#);
        let rest = format!(r#""action":{{"name":"{action}"}},"context":{{"agent":{grant}}}"#);
        format!(r#"{{"subject":{subject},{rest},"resource":{resource}}}"#)
    }
}

/// The answer in a response, with its reason. Only a literal `true` allows.
pub(super) fn decision(body: &[u8]) -> Result<(CheckAnswer, Option<String>), String> {
    let text = String::from_utf8(body.to_vec()).ok();
    let json = text.and_then(|text| parse(text, &ProfileLimits::CALL).ok());
    let json = json.ok_or("its response is not strict JSON")?;
    let context = json.root().get("context").filter(|context| !context.is_empty());
    let reason = context.map(|context| match context.get("reason").and_then(Value::as_str) {
        Some(reason) => reason.into_owned(),
        None => context.raw().to_owned(),
    });
    let obligations = context.and_then(|context| context.get("obligations"));
    match json.root().get("decision").and_then(Value::as_bool) {
        Some(true) if obligations.is_some_and(|it| !matches!(it.raw(), "[]" | "{}" | "null")) => {
            Err("it allows only with obligations, which the gateway cannot fulfil".to_owned())
        }
        Some(true) => Ok((CheckAnswer::Allow, reason)),
        Some(false) => Ok((CheckAnswer::Deny, reason)),
        None => Err("its response has no `decision` that is `true` or `false`".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::{CheckAnswer, decision};

    #[test]
    fn only_a_literal_true_allows() {
        for body in [
            "",
            "{}",
            "true",
            "[]",
            r#"{"decision":"true"}"#,
            r#"{"decision":1}"#,
            r#"{"decision":null}"#,
            r#"{"Decision":true}"#,
            r#"{"decision":false,"decision":true}"#,
            r#"{"result":{"decision":true}}"#,
            r#"{"decision":true} {}"#,
            r#"{"decision":true,"context":{"obligations":[{"type":"step-up"}]}}"#,
        ] {
            assert!(decision(body.as_bytes()).is_err(), "{body}");
        }
        assert_eq!(decision(br#"{"decision":true,"context":{}}"#), Ok((CheckAnswer::Allow, None)));
        let denied = decision(br#"{"decision":false,"context":{"reason":"listed"}}"#);
        assert_eq!(denied, Ok((CheckAnswer::Deny, Some("listed".to_owned()))));
    }
}
