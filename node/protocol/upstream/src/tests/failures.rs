//! Each point at which a server can fail.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::ConnectFailure;
use crate::send_guard::GuardedSocket;

#[tokio::test]
async fn a_passed_deadline_sends_nothing_and_opens_nothing() {
    let bench = Bench::new();
    let (target, seen) = bench.server(|_, _, _| async {}).await;
    let now = Clock::default().moment();
    let result = bench.pool.send(&target, post("x"), now).await;
    assert!(matches!(result, Err(NotSent::DeadlinePassed)), "{result:?}");
    assert_eq!(seen.connections(), 0);
}

#[tokio::test]
async fn a_closed_port_is_unreachable() {
    let bench = Bench::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let target = target(listener.local_addr().expect("bound"));
    drop(listener);
    let result = bench.send(&target).await;
    let Err(NotSent::Connect(ConnectFailure::Unreachable(error))) = result else {
        panic!("{result:?}")
    };
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
}

/// A listener whose backlog is full, so that the kernel drops further connection attempts.
async fn deaf() -> (TcpListener, Vec<TcpStream>, Target) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind("127.0.0.1:0".parse().expect("an address")).expect("a free port");
    let listener = socket.listen(1).expect("listening");
    let address = listener.local_addr().expect("bound");
    let mut queued = Vec::new();
    while let Ok(Ok(stream)) = tokio::time::timeout(SHORT, TcpStream::connect(address)).await {
        queued.push(stream);
    }
    (listener, queued, target(address))
}

#[tokio::test]
async fn the_admit_deadline_ends_a_connect() {
    let bench = Bench::new();
    let (_listener, _queued, target) = deaf().await;
    let result = bench.pool.send(&target, post("x"), soon(SHORT)).await;
    assert!(matches!(result, Err(NotSent::DeadlinePassed)), "{result:?}");
}

#[tokio::test]
async fn the_connect_deadline_ends_a_connect() {
    let bench = Bench::with(PoolLimits { connect: SHORT, ..PoolLimits::default() });
    let (_listener, _queued, target) = deaf().await;
    let result = bench.send(&target).await;
    assert!(
        matches!(result, Err(NotSent::Connect(ConnectFailure::TimedOut { after: SHORT }))),
        "{result:?}"
    );
}

/// The server closes its half at once, and counts the bytes that still arrive. However the race
/// ends, the pool never reports "not sent" if a byte arrived.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn not_sent_is_never_reported_if_a_byte_arrived() {
    for _ in 0..200 {
        let bench = Bench::new();
        let (done, mut drained) = mpsc::channel(8);
        let (target, seen) = bench
            .server(move |_, mut stream, seen| {
                let done = done.clone();
                async move {
                    if stream.shutdown().await.is_ok() {
                        drain(&mut stream, &seen).await;
                    }
                    done.send(()).await.expect("the test waits");
                }
            })
            .await;
        match bench.send(&target).await {
            Ok(sent) => {
                let result = sent.response(soon(LONG)).await;
                assert!(matches!(result, Err(ResponseReadError::Closed)), "{result:?}");
                while seen.bytes() == 0 {
                    drained.recv().await.expect("a connection ends");
                }
            }
            Err(NotSent::HandedBack { connections: 3 }) => {
                for _ in 0..3 {
                    drained.recv().await.expect("three connections end");
                }
                assert_eq!(seen.bytes(), 0);
            }
            Err(other) => panic!("{other:?}"),
        }
    }
}

/// If a server fails after receiving all or part of a request, the request is not retried.
#[tokio::test]
async fn a_request_that_began_is_never_sent_again() {
    #[derive(Clone, Copy, Debug)]
    enum Point {
        AfterTenBytes,
        AfterRequest,
        MidHead,
        MidBody,
        ResetAfterRequest,
    }
    use Point::{AfterRequest, AfterTenBytes, MidBody, MidHead, ResetAfterRequest};

    for point in [AfterTenBytes, AfterRequest, MidHead, MidBody, ResetAfterRequest] {
        let bench = Bench::new();
        let (target, seen) = bench
            .server(move |_, mut stream, seen| async move {
                if matches!(point, AfterTenBytes) {
                    stream.read_exact(&mut [0; 10]).await.expect("ten bytes");
                    seen.requests.fetch_add(1, Ordering::SeqCst);
                    return;
                }
                read_request(&mut stream, &seen).await.expect("a request");
                let part: &[u8] = match point {
                    AfterTenBytes | AfterRequest => b"",
                    MidHead => b"HTTP/1.1 200 OK\r\ncontent-le",
                    MidBody => b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nfive ",
                    ResetAfterRequest => {
                        stream.set_zero_linger().expect("linger");
                        return;
                    }
                };
                stream.write_all(part).await.expect("written");
            })
            .await;
        let result = bench.exchange(&target).await;
        assert!(
            matches!(result, Err(ResponseReadError::Closed | ResponseReadError::Connection(_))),
            "{point:?}: {result:?}"
        );
        assert_eq!(seen.requests(), 1, "{point:?}");
        assert_eq!(seen.connections(), 1, "{point:?}");
    }
}

#[tokio::test]
async fn a_response_that_is_not_http_is_malformed() {
    let long_head = [b"HTTP/1.1 200 OK\r\nx: ".as_slice(), &[b'x'; 1 << 17]].concat();
    let many = "x: y\r\n".repeat(200);
    let many_headers = format!("HTTP/1.1 200 OK\r\n{many}\r\n");
    for reply in [
        b"SSH-2.0-OpenSSH_9.2\r\n".to_vec(),
        b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\nok".to_vec(),
        b"HTTP/1.1 200 OK\r\na b: c\r\n\r\n".to_vec(),
        long_head,
        many_headers.into_bytes(),
    ] {
        let bench = Bench::new();
        let shown = String::from_utf8_lossy(&reply[..20]).into_owned();
        let (target, seen) = bench
            .server(move |_, mut stream, seen| {
                let reply = reply.clone();
                async move {
                    read_request(&mut stream, &seen).await.expect("a request");
                    // The client may hang up in the middle of it.
                    drop(stream.write_all(&reply).await);
                    drain(&mut stream, &seen).await;
                }
            })
            .await;
        let result = bench.exchange(&target).await;
        assert!(matches!(result, Err(ResponseReadError::Malformed(_))), "{shown:?}: {result:?}");
        assert_eq!(seen.requests(), 1);
    }
}

#[tokio::test]
async fn an_unrequested_protocol_upgrade_is_an_error() {
    let bench = Bench::new();
    let (target, _seen) = bench
        .server(|_, mut stream, seen| async move {
            read_request(&mut stream, &seen).await.expect("a request");
            let upgrade = b"HTTP/1.1 101 Switching Protocols\r\nupgrade: x\r\n\
                            connection: upgrade\r\n\r\n";
            stream.write_all(upgrade).await.expect("written");
            drain(&mut stream, &seen).await;
        })
        .await;
    let result = bench.exchange(&target).await;
    assert!(matches!(result, Err(ResponseReadError::Upgraded)), "{result:?}");
}

#[tokio::test]
async fn a_slow_head_times_out_and_its_connection_is_dropped() {
    let bench = Bench::new();
    let (dropped, dropping) = oneshot::channel();
    let dropped = std::sync::Mutex::new(Some(dropped));
    let (target, seen) = bench
        .server(move |_, mut stream, seen| {
            let dropped = dropped.lock().expect("no panic").take();
            async move {
                read_request(&mut stream, &seen).await.expect("a request");
                stream.write_all(b"HTTP/1.1 200 OK\r\n").await.expect("written");
                drain(&mut stream, &seen).await;
                dropped.expect("one connection").send(()).expect("the test waits");
            }
        })
        .await;
    let sent = bench.send(&target).await.expect("sent");
    let result = sent.response(soon(SHORT)).await;
    assert!(matches!(result, Err(ResponseReadError::TimedOut)), "{result:?}");
    dropping.await.expect("the server sees its client go");
    assert_eq!(seen.requests(), 1);
}

#[tokio::test]
async fn a_body_that_never_ends_times_out() {
    let bench = Bench::new();
    let (target, _seen) = bench
        .server(|_, mut stream, seen| async move {
            read_request(&mut stream, &seen).await.expect("a request");
            let begin = b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nfive ";
            stream.write_all(begin).await.expect("written");
            drain(&mut stream, &seen).await;
        })
        .await;
    let sent = bench.send(&target).await.expect("sent");
    let response = sent.response(soon(LONG)).await.expect("a head");
    let result = response.into_body().whole(100, soon(SHORT)).await;
    assert!(matches!(result, Err(ResponseReadError::TimedOut)), "{result:?}");
}

#[tokio::test]
async fn a_reply_over_its_limit_is_refused_declared_or_not() {
    for head in ["content-length: 11\r\n\r\n", "connection: close\r\n\r\n"] {
        let bench = Bench::new();
        let (target, _seen) = bench
            .server(move |_, mut stream, seen| async move {
                read_request(&mut stream, &seen).await.expect("a request");
                let reply = format!("HTTP/1.1 200 OK\r\n{head}eleven byte");
                stream.write_all(reply.as_bytes()).await.expect("written");
            })
            .await;
        for (limit, fits) in [(11, true), (10, false)] {
            let sent = bench.send(&target).await.expect("sent");
            let response = sent.response(soon(LONG)).await.expect("a head");
            let result = response.into_body().whole(limit, soon(LONG)).await;
            match fits {
                true => assert_eq!(result.expect("whole"), "eleven byte"),
                false => {
                    assert!(matches!(result, Err(ResponseReadError::TooLarge { limit: 10, .. })));
                }
            }
        }
    }
}

/// A task that runs late, after the pool's last deadline check, must write nothing.
#[tokio::test]
async fn the_send_guard_blocks_the_first_byte_after_the_deadline() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let near = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("connected");
    let (mut far, _peer) = listener.accept().await.expect("accepted");
    let mut guarded = GuardedSocket::new(near, Clock::default(), false);

    guarded.arm(soon(LONG));
    guarded.write_all(b"first").await.expect("before the deadline");
    assert!(guarded.has_sent());

    guarded.arm(soon(Duration::ZERO));
    let error = guarded.write_all(b"late").await.expect_err("after the deadline");
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
    assert!(!guarded.has_sent());
    guarded.arm(soon(LONG));
    guarded.write_all(b"later").await.expect_err("for good");
    guarded.shutdown().await.expect("closing is no byte");

    let mut received = Vec::new();
    far.read_to_end(&mut received).await.expect("read to the end");
    assert_eq!(received, b"first");
}

/// The request is larger than the sockets' buffers, so it is still being written.
#[tokio::test]
async fn a_response_before_the_end_of_the_request_is_read_and_its_connection_is_not_reused() {
    let bench = Bench::new();
    let (target, seen) = bench
        .server(|_, mut stream, _| async move {
            stream.read_exact(&mut [0; 10]).await.expect("ten bytes");
            let refusal = b"HTTP/1.1 413 Too Large\r\ncontent-length: 0\r\n\r\n";
            stream.write_all(refusal).await.expect("written");
            std::future::pending::<()>().await;
        })
        .await;
    for connections in 1..3 {
        let sent = bench.pool.send(&target, post(&"x".repeat(32 << 20)), soon(LONG)).await;
        let response = sent.expect("sent").response(soon(LONG)).await.expect("a response");
        assert_eq!((response.status().as_u16(), seen.connections()), (413, connections));
    }
}

#[tokio::test]
async fn endless_interim_responses_time_out() {
    let bench = Bench::new();
    let (target, _seen) = bench
        .server(|_, mut stream, seen| async move {
            read_request(&mut stream, &seen).await.expect("a request");
            let interim = "HTTP/1.1 102 Processing\r\n\r\n".repeat(100);
            while stream.write_all(interim.as_bytes()).await.is_ok() {}
        })
        .await;
    let result = bench.send(&target).await.expect("sent").response(soon(SHORT)).await;
    assert!(matches!(result, Err(ResponseReadError::TimedOut)), "{result:?}");
}
