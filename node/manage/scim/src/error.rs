//! Errors, as RFC 7644 section 3.12 defines them.

use http::StatusCode;
use serde_json::{Value, json};

use tollbook_raft::CommitError;

/// Characters of a client's text that an error repeats.
const QUOTED_CHARS_MAX: usize = 80;

#[derive(Debug)]
pub(crate) struct ScimError {
    pub(crate) status: StatusCode,
    scim_type: Option<&'static str>,
    pub(crate) detail: String,
}

pub(crate) type ScimResult<T> = Result<T, ScimError>;

impl ScimError {
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self { status, scim_type: None, detail: detail.into() }
    }

    /// A bad request, with one of the standard's keywords such as `invalidFilter`.
    pub(crate) fn bad(scim_type: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail).of_type(scim_type)
    }

    pub(crate) fn value(detail: impl Into<String>) -> Self {
        Self::bad("invalidValue", detail)
    }

    pub(crate) fn syntax(detail: impl Into<String>) -> Self {
        Self::bad("invalidSyntax", detail)
    }

    pub(crate) fn taken(detail: &str) -> Self {
        Self::new(StatusCode::CONFLICT, detail).of_type("uniqueness")
    }

    pub(crate) fn not_found() -> Self {
        let detail = "there is no resource at this address";
        Self::new(StatusCode::NOT_FOUND, detail)
    }

    pub(crate) fn later(why: &str) -> Self {
        let detail = format!("{why}; try again later");
        Self::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    }

    pub(crate) fn of_type(self, scim_type: &'static str) -> Self {
        Self { scim_type: Some(scim_type), ..self }
    }

    pub(crate) fn document(&self) -> Value {
        let mut document = json!({
            "schemas": ["urn:ietf:params:scim:api:messages:2.0:Error"],
            "status": self.status.as_str(),
            "detail": self.detail,
        });
        if let Some((fields, scim_type)) = document.as_object_mut().zip(self.scim_type) {
            fields.insert("scimType".into(), scim_type.into());
        }
        document
    }
}

impl From<CommitError> for ScimError {
    fn from(error: CommitError) -> Self {
        Self::later(&error.to_string())
    }
}

/// The beginning of a client's text, in backticks.
pub(crate) fn quoted(text: &str) -> String {
    format!("`{}`", String::from_iter(text.chars().take(QUOTED_CHARS_MAX)))
}
