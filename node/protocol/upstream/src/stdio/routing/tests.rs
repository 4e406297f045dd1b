//! Tests of where a server's lines go.

use super::*;

const RESULT: LineRoute = LineRoute::Response { is_result: true };
const ERROR: LineRoute = LineRoute::Response { is_result: false };

fn register(routing: &mut Routing, body: &str) -> RegisteredRequest {
    routing.ask(&ClientRequest::parse(body.as_bytes()).unwrap()).unwrap()
}

fn asked(routing: &mut Routing, method: &str) -> RegisteredRequest {
    register(routing, &format!(r#"{{"id":1,"method":"{method}"}}"#))
}

fn listen(routing: &mut Routing) -> mpsc::Receiver<StdioMessage> {
    let mut listeners = SessionStreams::default();
    let messages = listeners.open_stream();
    routing.adopt(listeners);
    messages
}

fn call(routing: &mut Routing, of: &str, token: &str) -> RegisteredRequest {
    let meta = format!(r#"{{"_meta":{{"progressToken":{token}}}}}"#);
    let body = format!(r#"{{"id":{of},"method":"tools/call","params":{meta}}}"#);
    register(routing, &body)
}

fn say(routing: &mut Routing, line: &str) -> LineRoute {
    routing.take(Bytes::copy_from_slice(line.as_bytes()))
}

fn result(number: u64) -> String {
    format!(r#"{{"id":{number},"result":{{}}}}"#)
}

/// The next message that is not a response.
fn event(messages: &mut mpsc::Receiver<StdioMessage>) -> Option<Bytes> {
    match messages.try_recv() {
        Ok(StdioMessage::Event(line, _room)) => Some(line),
        Ok(StdioMessage::Last(_)) | Err(_) => None,
    }
}

fn last(messages: &mut mpsc::Receiver<StdioMessage>) -> Option<Bytes> {
    match messages.try_recv() {
        Ok(StdioMessage::Last(answer)) => answer.ok().map(|answer| answer.message),
        Ok(StdioMessage::Event(..)) | Err(_) => None,
    }
}

/// Two clients of one grant use the same IDs, and share a process.
#[test]
fn a_response_reaches_its_request_with_the_clients_own_id() {
    let mut routing = Routing::new(Era::Legacy);
    let mut one = call(&mut routing, "1", "1");
    let mut two = call(&mut routing, "1", "1");
    let mut text = call(&mut routing, r#""é""#, "1");
    assert!(one.body != two.body);
    assert_eq!(say(&mut routing, &result(text.number)), RESULT);
    assert_eq!(last(&mut text.messages).expect("its answer"), r#"{"id":"é","result":{}}"#);
    assert_eq!(say(&mut routing, &result(text.number)), LineRoute::Alive);
    assert_eq!(say(&mut routing, &result(99)), LineRoute::Alive);
    assert_eq!(say(&mut routing, "Server running on stdio"), LineRoute::Skipped);
    // Some servers turn all IDs into strings.
    let answer = format!(r#"{{"result":{{}},"id":"{}"}}"#, two.number);
    assert_eq!(say(&mut routing, &answer), RESULT);
    assert_eq!(last(&mut two.messages).expect("its answer"), r#"{"result":{},"id":1}"#);
    // An error without an ID can only be for the one open request.
    assert!(one.messages.try_recv().is_err());
    let error = r#"{"jsonrpc":"2.0","id":null,"error":{"code":-32700}}"#;
    assert_eq!(say(&mut routing, error), ERROR);
    assert!(last(&mut one.messages).is_some());
    assert!(routing.open.is_empty());
}

#[test]
fn progress_is_routed_by_its_token_even_after_the_response() {
    let mut routing = Routing::new(Era::Legacy);
    let mut one = call(&mut routing, "1", r#""a""#);
    let mut two = call(&mut routing, "2", r#""a""#);
    let told = |token: &str| {
        format!(r#"{{"method":"notifications/progress","params":{{"progressToken":{token}}}}}"#)
    };
    let of_one = told(&one.number.to_string());
    say(&mut routing, &of_one);
    assert_eq!(event(&mut one.messages).expect("told"), told(r#""a""#));
    say(&mut routing, &result(one.number));
    assert!(last(&mut one.messages).is_some());
    // The call started a task, whose progress goes to the listener.
    let mut listener = listen(&mut routing);
    say(&mut routing, &of_one);
    assert_eq!(event(&mut listener).expect("told"), told(r#""a""#));
    assert!(two.messages.try_recv().is_err());
}

#[test]
fn a_notification_has_the_clients_own_subscription_id() {
    let mut routing = Routing::new(Era::Legacy);
    let mut one = call(&mut routing, "7", "1");
    let note = |word: &str| {
        let meta = format!(r#"{{"io.modelcontextprotocol/subscriptionId":{word}}}"#);
        format!(r#"{{"method":"notifications/x","params":{{"_meta":{meta}}}}}"#)
    };
    for (word, theirs) in
        [(format!("{}", one.number), "7"), (format!("\"{}\"", one.number), "\"7\"")]
    {
        say(&mut routing, &note(&word));
        assert_eq!(event(&mut one.messages).expect("told"), note(theirs));
    }
}

#[test]
fn a_server_request_is_routed_to_a_client_that_can_respond() {
    let mut routing = Routing::new(Era::Legacy);
    routing.set_request_filter(ServerRequestFilter::allowing(|method| method == "roots/list"));
    let ask = r#"{"id":7,"method":"roots/list"}"#;
    assert_eq!(say(&mut routing, ask), LineRoute::Placed);
    let mut listener = listen(&mut routing);
    assert_eq!(event(&mut listener).expect("kept until now"), ask);
    let mut one = call(&mut routing, "1", "1");
    let mut list = asked(&mut routing, TOOLS_LIST);
    assert_eq!(say(&mut routing, ask), LineRoute::Placed);
    assert_eq!(event(&mut one.messages).expect("the call's"), ask);
    assert!(list.messages.try_recv().is_err());
    assert!(listener.try_recv().is_err());
}

#[test]
fn a_list_or_a_ping_takes_no_notification_from_a_call_or_the_listener() {
    let changed = r#"{"method":"notifications/resources/list_changed"}"#;
    for method in [TOOLS_LIST, "resources/templates/list", "ping", "logging/setLevel"] {
        let mut routing = Routing::new(Era::Legacy);
        let mut listener = listen(&mut routing);
        let mut older = call(&mut routing, "1", "1");
        let mut newer = asked(&mut routing, method);
        say(&mut routing, changed);
        assert_eq!(event(&mut older.messages).expect(method), changed);
        say(&mut routing, &result(older.number));
        say(&mut routing, changed);
        assert_eq!(event(&mut listener).expect(method), changed);
        assert!(newer.messages.try_recv().is_err());
        drop(listener);
        say(&mut routing, changed);
        assert_eq!(event(&mut newer.messages).expect(method), changed);
    }
}

#[test]
fn pings_and_undeliverable_requests_get_an_immediate_response() {
    let mut routing = Routing::new(Era::Legacy);
    let alive = br#"{"jsonrpc":"2.0","id":"p","result":{}}"#.to_vec();
    let ping = r#"{"id":"p","method":"ping"}"#;
    assert_eq!(say(&mut routing, ping), LineRoute::Answered(alive.clone()));
    let ask = r#"{"id":7,"method":"roots/list"}"#;
    let denied = |taken| match taken {
        LineRoute::Answered(answer) => String::from_utf8_lossy(&answer).contains("-31001"),
        LineRoute::Response { .. } | LineRoute::Alive | LineRoute::Placed | LineRoute::Skipped => {
            false
        }
    };
    assert!(denied(say(&mut routing, ask)), "nothing is let through");
    // While a list is being read, its client cannot respond to requests.
    let mut list = asked(&mut routing, TOOLS_LIST);
    assert!(denied(say(&mut routing, ask)));
    // With a listener, the policy is checked on the listener's stream.
    drop(listen(&mut routing));
    assert!(denied(say(&mut routing, ask)), "who listened has gone");
    let mut listener = listen(&mut routing);
    assert_eq!(say(&mut routing, ask), LineRoute::Placed);
    assert_eq!(event(&mut listener).expect("heard"), ask);
    assert_eq!(say(&mut routing, ping), LineRoute::Answered(alive));
    assert!(list.messages.try_recv().is_err());
}

/// No client could respond, because the modern protocol has no server requests.
#[test]
fn a_request_from_a_modern_server_is_denied_immediately() {
    let mut routing = Routing::new(Era::Modern);
    routing.set_request_filter(ServerRequestFilter::allowing(|method| method == "roots/list"));
    let mut one = call(&mut routing, "1", "1");
    let taken = say(&mut routing, r#"{"id":7,"method":"roots/list"}"#);
    assert!(matches!(taken, LineRoute::Answered(_)), "{taken:?}");
    assert!(one.messages.try_recv().is_err());
}

#[test]
fn an_abandoned_request_frees_its_slot_and_its_response_is_dropped() {
    let mut routing = Routing::new(Era::Legacy);
    for _ in 0..PROGRESS_MAX {
        let gone = call(&mut routing, "1", "1");
        assert!(routing.give_up(gone.number));
        assert!(!routing.give_up(gone.number));
    }
    let mut next = call(&mut routing, "1", "1");
    assert_eq!(say(&mut routing, &result(1)), LineRoute::Alive);
    let error = r#"{"jsonrpc":"2.0","id":null,"error":{"code":-32700}}"#;
    assert_eq!(say(&mut routing, error), LineRoute::Alive, "whose is it?");
    assert!(next.messages.try_recv().is_err());
    assert_eq!(routing.open.len(), 1);
}

#[test]
fn a_client_cancels_its_own_request_and_no_other() {
    let mut routing = Routing::new(Era::Legacy);
    let notice = |id: &str| {
        format!(r#"{{"method":"notifications/cancelled","params":{{"requestId":{id}}}}}"#)
    };
    let first = call(&mut routing, "\"a\"", "1");
    let cancelled = routing.notice(notice("\"a\"").as_bytes());
    assert_eq!(cancelled.expect("open"), notice(&first.number.to_string()));
    let number = notice(&first.number.to_string());
    assert_eq!(routing.notice(number.as_bytes()), None);
    let other = br#"{"method":"notifications/initialized"}"#;
    assert_eq!(routing.notice(other).expect("passes"), &other[..]);
}

#[test]
fn a_stalled_client_still_gets_its_response_and_blocks_no_other() {
    let mut routing = Routing::new(Era::Legacy);
    let mut slow = call(&mut routing, "1", "1");
    let note = r#"{"method":"notifications/message"}"#;
    for _ in 0..2 * WAITING_MAX {
        assert_eq!(say(&mut routing, note), LineRoute::Placed);
    }
    assert_eq!(say(&mut routing, &result(slow.number)), RESULT);
    let mut all = Vec::new();
    while let Ok(message) = slow.messages.try_recv() {
        all.push(message);
    }
    assert_eq!(all.len(), WAITING_MAX - 2 * RESERVED_MESSAGES);
    assert_eq!(routing.room.available_permits(), WAITING_KIB_MAX - all.len() + 1);
    assert!(matches!(all.last(), Some(StdioMessage::Last(_))));
}

#[test]
fn a_burst_of_notifications_costs_no_request() {
    let ask = r#"{"id":7,"method":"roots/list"}"#;
    for method in [PROGRESS, "notifications/resources/updated"] {
        for (padding, has_call) in [(0, true), (0, false), (100 << 10, true)] {
            let mut routing = Routing::new(Era::Legacy);
            routing.set_request_filter(ServerRequestFilter::allowing(|_| true));
            let open = has_call.then(|| call(&mut routing, "1", "1").messages);
            let note = json!({"method": method, "params": {"text": "x".repeat(padding)}});
            let note = note.to_string();
            for at in 0..WAITING_MAX + 2 * KEPT_MAX {
                say(&mut routing, if at == WAITING_MAX { ask } else { &note });
            }
            let mut messages = open.unwrap_or_else(|| listen(&mut routing));
            assert!(std::iter::from_fn(|| event(&mut messages)).any(|line| line == ask));
        }
    }
}

#[test]
fn an_unreadable_response_ends_only_its_own_request() {
    let mut routing = Routing::new(Era::Legacy);
    let mut first = call(&mut routing, "1", "1");
    let mut second = call(&mut routing, "1", "1");
    assert_eq!(say(&mut routing, r#"{"level":"warn","id":1,"error":"x"}"#), LineRoute::Skipped);
    assert_eq!(say(&mut routing, r#"{"jsonrpc":"2.0","id":2,"result":{"a":NaN}}"#), ERROR);
    assert!(matches!(second.messages.try_recv(), Ok(StdioMessage::Last(Err(_)))));
    assert!(first.messages.try_recv().is_err());
}

#[test]
fn a_subscription_to_lists_goes_on_in_the_next_process() {
    let note = |method: &str, id: u64| {
        let meta = json!({"io.modelcontextprotocol/subscriptionId": id});
        json!({"method": method, "params": {"_meta": meta}}).to_string()
    };
    let mut old = Routing::new(Era::Modern);
    let mut client = asked(&mut old, LISTEN);
    say(&mut old, &note(ACKNOWLEDGED, 1));
    let mut listeners = SessionStreams::default();
    old.hand_over(&mut listeners);
    old.end();

    let mut new = Routing::new(Era::Modern);
    new.ping();
    assert_eq!(new.adopt(listeners), [r#"{"id":2,"method":"subscriptions/listen"}"#]);
    say(&mut new, &note(ACKNOWLEDGED, 2));
    say(&mut new, &note("notifications/tools/list_changed", 2));
    let events = Vec::from_iter(std::iter::from_fn(|| event(&mut client.messages)));
    assert_eq!(events, [note(ACKNOWLEDGED, 1), note("notifications/tools/list_changed", 1)]);
    drop(client);
    assert_eq!(new.drop_deserted_subscriptions(), [2]);
}
