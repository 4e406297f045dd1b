//! Fuzzes the reader of hook messages, as each AI client's.

use serde_json::Value;

use tollbook_hooks::{HookClient, HookEvent, HookPhase, TOOLS};

/// A message that asks for a decision is valid JSON, and becomes a call of a built-in tool whose
/// arguments are a JSON object.
///
/// # Panics
/// If that does not hold.
pub fn hook(data: &[u8]) {
    for client in HookClient::ALL {
        let Ok(event) = HookEvent::parse(client, data) else {
            continue;
        };
        assert!(TOOLS.contains(&event.tool()));
        assert!(event.cwd.iter().all(|cwd| !cwd.split('/').any(|name| name == "..")));
        drop(event.pairing_key());
        if event.phase != HookPhase::Before {
            continue;
        }
        assert!(serde_json::from_slice::<serde::de::IgnoredAny>(data).is_ok());
        let arguments =
            event.arguments(event.cwd.as_deref(), event.written_worktree(&event.worktrees()));
        assert!(serde_json::from_str::<serde::de::IgnoredAny>(&arguments).is_ok(), "{arguments}");
        // `serde_json` has narrower limits for numbers and depth than the gateway.
        if let Ok(value) = serde_json::from_str::<Value>(&arguments) {
            assert!(value.is_object(), "{arguments}");
        }
    }
}
