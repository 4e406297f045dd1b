//! The capabilities of a client that can change which tools a server lists.

use serde_json::{Value, json};

/// The extension by which a host says that it shows the pages of MCP Apps.
const APPS: &str = "io.modelcontextprotocol/ui";
const TASKS: &str = "io.modelcontextprotocol/tasks";

/// Whether a server may declare this extension under any policy. MCP's other extensions need
/// methods that are denied by default. Of a vendor's extension, that cannot be known.
pub(crate) fn can_pass(extension: &str) -> bool {
    matches!(extension, APPS | TASKS) || !extension.starts_with("io.modelcontextprotocol/")
}

/// A set of capabilities. There are few such sets, so clients with equal ones can share a list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientCapabilities(u8);

/// The bit of a client that takes URLs and no forms. One that names neither mode takes forms.
const ONLY_URLS: u8 = 1 << KNOWN.len();

/// Each capability's place, in the order of its bit, with a value that declares it.
const KNOWN: [(&[&str], &str); 7] = [
    (&["extensions", APPS], r#"{"mimeTypes":["text/html;profile=mcp-app"]}"#),
    (&["elicitation"], r#"{"form":{}}"#),
    (&["elicitation", "url"], "{}"),
    (&["roots"], "{}"),
    (&["sampling"], "{}"),
    (&["tasks"], r#"{"requests":{"sampling":{"createMessage":{}},"elicitation":{"create":{}}}}"#),
    (&["extensions", TASKS], "{}"),
];

impl ClientCapabilities {
    /// The lowest and the highest set.
    pub const BOUNDS: [Self; 2] = [Self(0), Self(u8::MAX)];
    /// What the gateway declares when it lists tools for review: all but tasks.
    pub const OF_GATEWAY: Self = Self(0b1_1111);

    /// Reads the JSON text of a `capabilities` object.
    pub fn of(json: &str) -> Self {
        let all: Value = serde_json::from_str(json).unwrap_or_default();
        let has = |path: &[&str]| {
            path.iter().try_fold(&all, |at, key| at.get(key)).is_some_and(Value::is_object)
        };
        let bits = KNOWN.iter().rev().fold(0, |bits, (path, _)| bits << 1 | u8::from(has(path)));
        let has_only_urls = has(&["elicitation", "url"]) && !has(&["elicitation", "form"]);
        Self(if has_only_urls { bits | ONLY_URLS } else { bits })
    }

    /// A `capabilities` object that declares this set.
    pub fn json(self) -> Value {
        let mut all = json!({});
        for (_, (path, value)) in (0..).zip(KNOWN).filter(|(bit, _)| self.0 >> bit & 1 == 1) {
            *path.iter().fold(&mut all, |at, key| &mut at[key]) = value.parse().unwrap_or_default();
        }
        if let Some(modes) = all.get_mut("elicitation")
            && !self.has_form_elicitation()
        {
            *modes = json!({"url": {}});
        }
        all
    }

    /// Whether the client can show its user a form.
    pub const fn has_form_elicitation(self) -> bool {
        self.0 >> 1 & 1 == 1 && self.0 & ONLY_URLS == 0
    }

    /// Whether the client can send its user to a URL.
    pub const fn has_url_elicitation(self) -> bool {
        self.0 >> 2 & 1 == 1
    }

    /// Whether the client shows the pages of MCP Apps.
    pub const fn has_apps(self) -> bool {
        self.0 & 1 == 1
    }
}
