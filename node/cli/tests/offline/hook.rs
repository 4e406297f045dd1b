//! `tollbook hook` against servers that respond wrongly, or not at all.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::{Command, Output};
use std::thread;

use tollbook_gate::token::{Token, TokenClass};
use tollbook_hooks::HookClient;
use tollbook_kit::{assert_has, code, eventually, output_with, stderr, stdout, tollbook};

const BEFORE: &[u8] = br#"{"hook_event_name":"PreToolUse","cwd":"/usr"}"#;
const AFTER: &[u8] = br#"{"hook_event_name":"PostToolUse"}"#;
const VARIABLE: &str = "TOLLBOOK_HOOK_TOKEN";

/// A listener that accepts nothing yet, and a command that calls it with a well-formed token.
fn hook() -> (TcpListener, Command) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/hooks/", listener.local_addr().unwrap());
    let mut command = tollbook();
    command.args(["hook", "codex", "--gateway", &url]);
    command.env(VARIABLE, Token::generate(TokenClass::Grant).unwrap().expose());
    (listener, command)
}

/// Returns the command's output and its request.
fn exchange(
    (listener, mut command): (TcpListener, Command),
    message: &[u8],
    response: String,
) -> (Output, String) {
    let server = thread::spawn(move || {
        let (mut stream, mut request) =
            (BufReader::new(listener.accept().unwrap().0), String::new());
        while stream.read_line(&mut request).unwrap() > 2 {}
        let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
        let length = length.unwrap().parse().unwrap();
        stream.by_ref().take(length).read_to_string(&mut request).unwrap();
        stream.get_mut().write_all(response.as_bytes()).unwrap();
        request
    });
    let output = output_with(&mut command, message);
    eventually(|| server.is_finished().then_some(()));
    (output, server.join().unwrap())
}

fn response(status: u16, body: &str) -> String {
    format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// A failure blocks a call that is yet to run, and only warns about one that has run.
fn assert_failed(output: &Output, message: &[u8], cause: &str) {
    assert_eq!(code(output), if message == AFTER { 0 } else { 2 }, "{cause}");
    assert_eq!(stdout(output), "");
    assert_has(&stderr(output), cause);
}

#[test]
fn an_allowed_call_passes_and_no_variable_redirects_the_request() {
    let (folder, token) =
        (tempfile::tempdir().unwrap(), Token::generate(TokenClass::Grant).unwrap());
    std::fs::write(folder.path().join("token"), format!("{}\r\n", token.expose())).unwrap();
    let ((listener, mut command), (other, _)) = (hook(), hook());
    command.current_dir(&folder).args(["--token-file=token", "--managed-server=own"]);
    for name in ["http_proxy", "ALL_PROXY", "TOLLBOOK_ADDR", "TOLLBOOK_CA_FILE"] {
        command.env(name, format!("http://{}", other.local_addr().unwrap()));
    }
    let (output, request) = exchange((listener, command), BEFORE, response(200, "{}"));
    assert_eq!((code(&output), &*stdout(&output)), (0, "{}\n"));
    let workspace = folder.path().canonicalize().unwrap();
    assert_has(&request, "POST /hooks/codex ");
    assert_has(&request, &format!("Bearer {}\r\n", token.expose()));
    assert_has(&request, "tollbook-managed-server: own");
    assert_has(&request, &format!(r#""workspace_cwd":"{}""#, workspace.display()));
}

#[test]
fn every_other_response_blocks_a_call_but_fails_no_outcome() {
    let denial = HookClient::Codex.denial("not on Fridays");
    for (response, cause) in [
        (response(200, &denial), "not on Fridays"),
        (response(200, &denial.replace("deny", "allow")), "not a decision"),
        (response(200, ""), "not a decision"),
        (response(200, "<html>"), "not a decision"),
        (response(307, "{}"), "HTTP 307"),
        (response(503, "{}"), "HTTP 503"),
        (response(200, "{}cut").replace("cut", ""), "end of file before message length"),
        (String::new(), "cannot reach"),
    ] {
        for message in [BEFORE, AFTER] {
            assert_failed(&exchange(hook(), message, response.clone()).0, message, cause);
        }
    }
}

#[test]
fn a_result_that_cannot_be_parsed_is_reported_all_the_same() {
    let large = format!("\"{}\"", "a".repeat(33 << 20));
    for result in [large, "[".repeat(200) + &"]".repeat(200)] {
        let report = format!(r#"{{"hook_event_name":"PostToolUse","tool_response":{result}}}"#);
        let (output, request) = exchange(hook(), report.as_bytes(), response(200, "{}"));
        assert_eq!((code(&output), &*stderr(&output)), (0, ""));
        assert!(request.ends_with(&report));
    }
}

#[test]
fn a_silent_gateway_blocks_the_call() {
    let (_listener, mut command) = hook();
    assert_failed(&output_with(command.arg("--timeout=1"), BEFORE), BEFORE, "within 1 s");
}

#[test]
fn a_pilot_waits_for_a_silent_gateway_only_once() {
    let (home, (_listener, mut command)) = (tempfile::tempdir().unwrap(), hook());
    command.args(["--stage=pilot", "--timeout=1"]).env("HOME", home.path());
    for cause in ["did not check this call", "did not respond a moment ago"] {
        let output = output_with(&mut command, BEFORE);
        assert_eq!((code(&output), &*stdout(&output)), (0, "{}\n"));
        assert_has(&stderr(&output), cause);
    }
    assert_eq!(code(&output_with(&mut command, b"[]")), 2);
}

#[test]
fn a_bad_message_or_token_blocks_the_call() {
    let (_listener, mut command) = hook();
    for message in [&b""[..], b"\xff", b"[]"] {
        assert_failed(&output_with(&mut command, message), message, "the hook message is not");
    }
    for (token, cause) in [("", "is not set"), ("hunter2", "is not valid")] {
        for message in [BEFORE, AFTER] {
            let output = output_with(command.env(VARIABLE, token), message);
            assert_failed(&output, message, cause);
            assert!(!stderr(&output).contains("hunter2"));
        }
    }
}
