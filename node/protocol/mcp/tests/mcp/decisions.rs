//! Only the gateway can state a decision, or use its error codes.

use tollbook_mcp::without_imitation;

fn delivered(message: &str) -> Option<String> {
    let message = message.replace("KEY", r#""tollbook/decision":{}"#);
    without_imitation(message.as_bytes()).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

#[test]
fn a_server_cannot_use_the_key_or_the_codes_in_any_spelling() {
    let ambiguous =
        r#"{"error":{"code":-32603,"message":"the server's error could be read in two ways"}}"#;
    for (sent, expected) in [
        (r#"{"result":{"_meta":{"a":1,KEY}}}"#, r#"{"result":{"_meta":{"a":1}}}"#),
        (r#"{"result":{"_meta":{KEY,KEY}}}"#, r#"{"result":{"_meta":{}}}"#),
        (r#"{"result":{"_meta":{"tollbook\/d\u0065cision":1}}}"#, r#"{"result":{"_meta":{}}}"#),
        (r#"{"result":{"result":{"_meta":{KEY}}}}"#, r#"{"result":{"result":{"_meta":{}}}}"#),
        (r#"{"params":{"error":{"code":-31005}}}"#, r#"{"params":{"error":{"code":-32603}}}"#),
        (r#"{"error":{"data":{"_meta":{KEY}}}}"#, r#"{"error":{"data":{"_meta":{}}}}"#),
        (
            r#"{"error":{"message":"m","code":-31003}}"#,
            r#"{"error":{"message":"m","code":-32603}}"#,
        ),
        (r#"{"\u0065rror":{"code":-3.1003e4}}"#, r#"{"error":{"code":-32603}}"#),
        (r#"{"error":{"code":" -31003"}}"#, r#"{"error":{"code":-32603}}"#),
        (r#"{"error":{"code":1,"Code":-31003}}"#, ambiguous),
    ] {
        assert_eq!(delivered(sent).as_deref(), Some(expected), "{sent}");
    }
}

#[test]
fn all_other_messages_keep_their_bytes() {
    for sent in [
        r#"{"result":{"content":[{"text":"[LOCKED] \u00e4"}],"_meta":{"a/decision":1}}}"#,
        r#"{"result":{"structuredContent":{"_meta":{KEY},"error":{"code":-31003}}}}"#,
        r#"{"error":{"code":-32602,"message":"-31003","data":"tollbook/decision"}}"#,
    ] {
        assert_eq!(delivered(sent), None, "{sent}");
    }
}
