//! Nodes form a cluster from a shared secret, which admits only the listed nodes, once each.

use std::fs;

use serde_json::Value;

use tollbook_kit::{assert_has, code, output_of, stderr, stdout};

use super::fixture::{PackagedNode, SECRET, free_ports};

fn members(node: &PackagedNode) -> Vec<(String, u64)> {
    let status = node.json("cluster status");
    let member =
        |node: &Value| (node["name"].as_str().unwrap().to_owned(), node["id"].as_u64().unwrap());
    let mut all: Vec<_> = status["nodes"].as_array().unwrap().iter().map(member).collect();
    all.sort();
    all
}

#[test]
fn a_lost_first_node_starts_no_second_cluster_and_needs_a_join_token() {
    let mut nodes = PackagedNode::cluster();
    let origin = nodes[0].json("status")["origin"].clone();
    assert!(nodes.iter().all(|node| node.json("status")["origin"] == origin));
    nodes.iter_mut().for_each(PackagedNode::kill);
    let [first, second, third] = &mut nodes[..] else {
        panic!("three nodes");
    };
    fs::remove_dir_all(first.dir()).unwrap();
    first.spawn(|_| ());
    first.await_log("waiting for the cluster: `n1`");
    second.spawn(|_| ());
    third.start();
    first.await_log("has already admitted the 3 nodes");
    // Removing a node does not let the secret admit it again, since the removed node knows it.
    assert_eq!(code(&third.run("cluster remove n0")), 0);
    third.await_healthy();
    first.spawn(|_| ());
    first.await_log("has already admitted the 3 nodes");
    first.write("join-token", stdout(&third.run("cluster token")));
    first.await_healthy();
    assert_eq!(first.json("status")["origin"], origin);
    assert_eq!(members(first)[0], ("n0".to_owned(), 4));
}

#[test]
fn only_a_listed_node_with_the_secret_is_admitted() {
    let ports = free_ports(3);
    let mut first = PackagedNode::member(0, &ports[..2], SECRET);
    let mut stranger = PackagedNode::member(1, &ports[..2], &SECRET.to_uppercase());
    first.spawn(|_| ());
    stranger.spawn(|_| ());
    first.await_log("the cluster secret, or the first entry of `bootstrap.nodes`, differs");
    assert!(!first.dir().join("tollbook.toml").exists());
    assert_has(&stderr(&first.run("status")), "has not joined its cluster yet");
    stranger.stop();
    // Restarting a node that is waiting for its cluster loses nothing.
    first.spawn(|_| ());
    let mut second = PackagedNode::member(1, &ports[..2], SECRET);
    second.start();
    second.await_healthy();
    let mut unlisted = PackagedNode::member(2, &ports, SECRET);
    unlisted.spawn(|_| ());
    unlisted.await_log("does not list this node");
    assert_eq!(members(&first), [("n0".to_owned(), 1), ("n1".to_owned(), 2)]);
    for log in [first.log(), second.log(), unlisted.log()] {
        assert!(!log.contains(SECRET), "{log}");
    }
}

#[test]
fn a_weak_secret_and_an_unlisted_name_are_refused_at_once() {
    let ports = free_ports(2);
    let weak = PackagedNode::member(0, &ports, "password");
    let refused = output_of(&mut weak.serve());
    assert_eq!(code(&refused), 2);
    assert_has(&stderr(&refused), "fewer than 32 characters");
    let unnamed = PackagedNode::member(0, &ports, SECRET);
    let refused = output_of(unnamed.serve().env("TOLLBOOK_NODE_NAME", "other"));
    assert_has(
        &stderr(&refused),
        "error[TB-NODE-BOOTSTRAP]: `bootstrap.nodes` does not list `other`",
    );
    assert!(!weak.dir().exists() && !unnamed.dir().exists());
}
