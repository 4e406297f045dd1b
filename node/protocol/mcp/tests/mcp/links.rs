//! URIs that a client may read next, and their qualified form.

use proptest::prelude::*;
use serde_json::json;

use tollbook_mcp::ClientCapabilities;
use tollbook_mcp::links::{in_result, may_have_any};
use tollbook_mcp::names::{qualified_uri, split_uri, with_own_uris};

#[test]
fn a_link_is_found_however_its_key_is_written() {
    for result in [
        r#"{"content":[{"uri":"a:b"}]}"#,
        r#"{"content":[{"URI" : "a:b"}]}"#,
        r#"{"content":[{"\u0075r\u0069":"a:b"}]}"#,
        r#"{"content":[],"content":[{"resource":{"uri":"a:b"}}]}"#,
        r#"{"messages":[{"content":{"uri":"a:b"}}]}"#,
        r#"{"taskId":"t","result":{"content":[{"uri":"a:b"}]}}"#,
    ] {
        assert!(may_have_any(result.as_bytes()), "{result}");
        assert_eq!(in_result(result).links, [r#""a:b""#], "{result}");
    }
    assert!(!may_have_any(br#"{"content":[{"text":"uri: a"}]}"#));
}

#[test]
fn a_set_of_capabilities_declares_itself() {
    let all = ClientCapabilities::OF_GATEWAY;
    assert_eq!(ClientCapabilities::of(&all.json().to_string()), all);
    assert!(all.has_apps() && !ClientCapabilities::of(r#"{"roots":{}}"#).has_apps());
}

proptest! {
    #[test]
    fn a_qualified_uri_names_its_own_server_whatever_it_wraps(
        uri in r#"(ui://|tollbook://other/|ui://tollbook\.other/|file://)?[a-z./"\\é]{0,12}"#,
    ) {
        let qualified = qualified_uri("own", &uri);
        prop_assert_eq!(split_uri(&qualified), Some(("own", uri.clone())));
        let arguments = json!({"a": [qualified]}).to_string();
        prop_assert_eq!(with_own_uris(arguments.clone(), "own"), json!({"a": [uri]}).to_string());
        prop_assert_eq!(with_own_uris(arguments.clone(), "other"), arguments);
    }
}
