//! Tests of the pool while DNS changes, fails or hangs.

use std::io;

use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::*;
use crate::{ConnectFailure, ConnectRules, NoProxy, Resolver};

#[derive(Clone, Debug, PartialEq)]
enum Answer {
    Addresses(Vec<SocketAddr>),
    Failure,
    /// Lookups wait for another answer.
    Silence,
}

/// Gives the same answer for every name.
#[derive(Debug)]
struct NameServer(watch::Receiver<Answer>);

impl Resolver for NameServer {
    fn resolve(&self, _authority: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        let mut answers = self.0.clone();
        Box::pin(async move {
            match answers.wait_for(|answer| *answer != Answer::Silence).await.as_deref() {
                Ok(Answer::Addresses(addresses)) => Ok(addresses.clone()),
                Ok(_) | Err(_) => Err(io::Error::other("no such name")),
            }
        })
    }
}

fn resolving(dns: &watch::Sender<Answer>, ways: ConnectRules) -> Bench {
    let ways = ConnectRules { resolver: Arc::new(NameServer(dns.subscribe())), ..ways };
    Bench::with(PoolLimits { ways, address_check: Duration::ZERO, ..PoolLimits::default() })
}

fn named() -> Target {
    Target::parse("http://mcp.test/mcp").unwrap()
}

async fn server(reply: &'static [u8]) -> (SocketAddr, Arc<Seen>) {
    let script = move |_, stream, seen| answer_all(stream, seen, reply);
    let (target, seen) = Bench::new().server(script).await;
    (SocketAddr::from(([127, 0, 0, 1], target.port())), seen)
}

#[tokio::test]
async fn a_busy_connection_retires_only_when_its_address_is_withdrawn() {
    let (old, at_old) = server(OK).await;
    let (new, at_new) = server(OK).await;
    let dns = watch::Sender::new(Answer::Silence);
    let bench = resolving(&dns, ConnectRules::default());
    for addresses in [vec![old], vec![new, old], vec![new]] {
        dns.send_replace(Answer::Addresses(addresses));
        for _ in 0..10 {
            bench.exchange(&named()).await.unwrap();
        }
    }
    // The request that begins the lookup does not wait for it.
    assert_eq!(at_old.requests(), 21);
    assert_eq!(at_new.requests(), 9);
    assert_eq!(at_old.connections(), 1);
    at_old.none_open().await;
}

#[tokio::test]
async fn the_last_addresses_serve_new_connections_while_dns_is_down() {
    let (address, seen) = server(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n").await;
    let dns = watch::Sender::new(Answer::Silence);
    let bench = resolving(&dns, ConnectRules::default());
    for answer in [Answer::Addresses(vec![address]), Answer::Failure, Answer::Silence] {
        dns.send_replace(answer);
        bench.exchange(&named()).await.unwrap();
    }
    assert_eq!(seen.connections(), 3);
    dns.send_replace(Answer::Failure);
    let probed = bench.pool.probe(&named()).await;
    assert!(matches!(probed, Err(ConnectFailure::Unresolved(_))), "{probed:?}");
}

#[tokio::test]
async fn a_slow_lookup_is_named_as_the_cause_and_serves_later_requests() {
    let (address, _seen) = server(OK).await;
    let dns = watch::Sender::new(Answer::Silence);
    let bench = resolving(&dns, ConnectRules::default());
    let result = bench.pool.send(&named(), post("x"), soon(SHORT * 5)).await;
    assert!(matches!(result, Err(NotSent::Connect(ConnectFailure::Unresolved(_)))), "{result:?}");
    dns.send_replace(Answer::Addresses(vec![address]));
    bench.tasks.close();
    bench.tasks.wait().await;
    dns.send_replace(Answer::Silence);
    bench.exchange(&named()).await.unwrap();
}

#[tokio::test]
async fn a_refreshed_address_outside_the_servers_networks_rejects_its_name() {
    let (inside, seen) = server(OK).await;
    let outside = TcpListener::bind("127.0.0.2:0").await.unwrap();
    let dns = watch::Sender::new(Answer::Addresses(vec![inside]));
    let bench = resolving(&dns, ConnectRules::default());
    let target = named().within(vec!["127.0.0.1/32".parse().unwrap()]);
    bench.exchange(&target).await.unwrap();
    dns.send_replace(Answer::Addresses(vec![inside, outside.local_addr().unwrap()]));
    bench.exchange(&target).await.unwrap();
    let result = bench.send(&target).await;
    assert!(
        matches!(result, Err(NotSent::Connect(ConnectFailure::AddressForbidden { .. }))),
        "{result:?}"
    );
    seen.none_open().await;
}

#[tokio::test]
async fn a_destination_in_no_proxy_is_reached_directly() {
    let (address, _seen) = server(OK).await;
    let (proxy, at_proxy) = server(b"HTTP/1.1 403 Forbidden\r\n\r\n").await;
    let dns = watch::Sender::new(Answer::Addresses(vec![address]));
    let ways = ConnectRules {
        proxy: Some(proxy.to_string()),
        no_proxy: NoProxy::parse(&["mcp.test", "127.0.0.0/8"]).unwrap(),
        ..ConnectRules::default()
    };
    let bench = resolving(&dns, ways);
    let other = Target::parse("http://other.test/").unwrap();
    bench.exchange(&named()).await.unwrap();
    bench.exchange(&other.within(vec!["127.0.0.1/32".parse().unwrap()])).await.unwrap();
    assert_eq!(at_proxy.connections(), 0);
    let refused = crate::with_causes(&bench.send(&other).await.unwrap_err());
    assert!(refused.contains("403") && refused.contains("`upstream.no_proxy`"), "{refused}");
}
