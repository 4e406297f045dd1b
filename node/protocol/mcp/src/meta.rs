//! Adds the gateway's own fields to a server's result.

use crate::capabilities::can_pass;
use crate::fold::{ENVELOPE, RESULT};
use crate::inspect::RawFields;
use crate::quote::quoted;
use crate::skills::SKILLS_EXTENSION;

/// Sets `key` in the result's `_meta` to the JSON text `value`, replacing the server's value. A
/// malformed or ambiguous `_meta` is replaced entirely. All other values keep their exact bytes.
/// Returns `None` if the response has no result that is an object.
pub fn with_meta(response: &[u8], key: &str, value: &str) -> Option<Vec<u8>> {
    let text = str::from_utf8(response).ok()?;
    let envelope = RawFields::read(text, ENVELOPE).ok()?;
    let result = RawFields::read(envelope.get("result")?, RESULT).ok()?;
    let meta = result.get("_meta");
    let meta = meta.and_then(|meta| RawFields::read(meta, &[]).ok());
    let meta = meta.unwrap_or_default().with(key, value);
    let result = result.with("_meta", &meta);
    Some(envelope.with("result", &result).into_bytes())
}

/// Appends a text for the model to the result: as a block of a tool's `content`, as an entry of a
/// resource's `contents`, or as a prompt's last message. Returns `None` if the response has no such
/// result.
pub fn with_notice(response: &[u8], notice: &str) -> Option<Vec<u8>> {
    let text = str::from_utf8(response).ok()?;
    let envelope = RawFields::read(text, ENVELOPE).ok()?;
    let result = RawFields::read(envelope.get("result")?, RESULT).ok()?;
    let result = match result.get("result") {
        // A task holds the result of its call.
        Some(inner) => {
            let inner = RawFields::read(inner, RESULT).ok()?;
            result.with("result", &result_with_notice(&inner, notice)?)
        }
        None => result_with_notice(&result, notice)?,
    };
    Some(envelope.with("result", &result).into_bytes())
}

fn result_with_notice(result: &RawFields<'_>, notice: &str) -> Option<String> {
    let text = quoted(notice);
    let block = format!(r#"{{"type":"text","text":{text}}}"#);
    let has = |key| result.get(key).is_some();
    let (key, item) = if has("content") || has("structuredContent") {
        ("content", block)
    } else if has("messages") {
        ("messages", format!(r#"{{"role":"user","content":{block}}}"#))
    } else if has("contents") {
        let about = r#""uri":"tollbook:notice","mimeType":"text/plain""#;
        ("contents", format!(r#"{{{about},"text":{text}}}"#))
    } else {
        return None;
    };
    let list = result.get(key).unwrap_or("[]");
    let items = list.strip_prefix('[')?.strip_suffix(']')?;
    let comma = if items.trim().is_empty() { "" } else { "," };
    Some(result.with(key, &format!("[{items}{comma}{item}]")))
}

/// Sets `tools.listChanged` in an `initialize` response. The tools change when a policy does, and
/// clients heed change notifications only from servers that declare this capability. Returns `None`
/// if it is already set, or if the server has no tools.
pub fn with_changing_tools(response: &[u8]) -> Option<Vec<u8>> {
    let text = str::from_utf8(response).ok()?;
    let envelope = RawFields::read(text, ENVELOPE).ok()?;
    let result = RawFields::read(envelope.get("result")?, RESULT).ok()?;
    let capabilities = RawFields::read(result.get("capabilities")?, &["tools"]).ok()?;
    let tools = RawFields::read(capabilities.get("tools")?, &["listChanged"]).ok()?;
    if tools.get("listChanged").is_some_and(|changes| changes == "true") {
        return None;
    }
    let capabilities = capabilities.with("tools", &tools.with("listChanged", "true"));
    let result = result.with("capabilities", &capabilities);
    Some(envelope.with("result", &result).into_bytes())
}

/// Removes the extensions that cannot pass the gateway from the response to `initialize` or
/// `server/discover`. Returns the rest and their names, or `None` if there is nothing to change.
pub fn without_blocked_extensions(
    response: &[u8],
    allows_skills: bool,
) -> Option<(Vec<u8>, Vec<String>)> {
    let text = str::from_utf8(response).ok()?;
    let envelope = RawFields::read(text, ENVELOPE).ok()?;
    let result = RawFields::read(envelope.get("result")?, RESULT).ok()?;
    let capabilities = RawFields::read(result.get("capabilities")?, &["extensions"]).ok()?;
    let declared = RawFields::read(capabilities.get("extensions")?, &[]).ok()?;
    let mut extensions = declared.only(can_pass)?;
    let mut blocked = Vec::from_iter(declared.keys().filter(|name| !can_pass(name)));
    if allows_skills && blocked.contains(&SKILLS_EXTENSION) {
        // Without its settings, which announce methods that no policy can allow.
        extensions = RawFields::read(&extensions, &[]).ok()?.with(SKILLS_EXTENSION, "{}");
        blocked.retain(|name| *name != SKILLS_EXTENSION);
    }
    let result = result.with("capabilities", &capabilities.with("extensions", &extensions));
    let blocked = blocked.into_iter().map(str::to_owned).collect();
    Some((envelope.with("result", &result).into_bytes(), blocked))
}
