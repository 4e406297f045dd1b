//! The probes: which calls are made, by whom, and what is observed of them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::json;

use tollbook_kit::http;
use tollbook_kit::issuer::now_seconds;

use super::cluster::HistoryCluster;
use super::inventory::ListedServer;
use crate::issuers::signed;

pub(super) const TOOLS: [&str; 6] = ["read", "pay", "send", "draw", "export", "trap"];
/// The words of results. An observation has those that the client got.
const WORDS: [&str; 4] = ["alpha", "bravo", "RESTRICTED", "charlie"];
/// Stands for an account that no call has paid.
const NEW_ACCOUNT: &str = "NEW";
/// Begins the name of a caller who has a grant's own token, and not a sign-in's.
pub(super) const GRANT_CALLER: &str = "token";
/// Stands for the token of the workload, which sends a new JWT with each call.
pub(super) const WORKLOAD_TOKEN: &str = "JWT";
/// Who signs in for the first time. The first group's rule usually gives less than the second's.
pub(super) const NEWCOMER_GROUPS: [&str; 2] = ["contractors", "staff"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Probe {
    pub(super) tool: &'static str,
    pub(super) arguments: &'static str,
    /// Its result depends on earlier calls, so a newcomer's says nothing.
    pub(super) has_memory: bool,
}

const fn probe(tool: &'static str, arguments: &'static str, has_memory: bool) -> Probe {
    Probe { tool, arguments, has_memory }
}

pub(super) const PROBES: [Probe; 8] = [
    probe("read", r#"{"text":"alpha bravo"}"#, false),
    probe("read", r#"{"text":"RESTRICTED charlie"}"#, false),
    probe("pay", r#"{"iban":"NEW","amount":1}"#, false),
    probe("pay", r#"{"iban":"NEW","amount":500}"#, false),
    probe("send", r#"{"to":"p1","text":"RESTRICTED"}"#, false),
    probe("pay", r#"{"iban":"SAME","amount":1}"#, true),
    probe("draw", "{}", true),
    probe("export", "{}", true),
];
pub(super) const TRAP: Probe = probe("trap", "{}", true);

pub(super) fn is_refused_by_check(text: &str) -> bool {
    text.contains("RESTRICTED")
}

/// Why a call was stopped, if the reason is one that the assertions follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    Duplicate,
    Quota,
    Label,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Observation {
    /// The token does not work for the server.
    Refused,
    Denied(Obstacle),
    NeedsApproval,
    /// With the words that the client got.
    Ran(Vec<&'static str>),
}

impl Observation {
    /// A denial with this message.
    pub(super) fn denied(message: &str) -> Self {
        let known = [
            ("DUPLICATE", Obstacle::Duplicate),
            ("QUOTA", Obstacle::Quota),
            ("LABELLED", Obstacle::Label),
        ];
        let found = known.into_iter().find(|(word, _)| message.contains(word));
        Self::Denied(found.map_or(Obstacle::Other, |(_, obstacle)| obstacle))
    }

    pub(super) fn ran(result: &str) -> Self {
        Self::Ran(WORDS.into_iter().filter(|word| result.contains(word)).collect())
    }

    pub(super) fn goes_further_than(&self, before: &Self) -> bool {
        match (before, self) {
            (Self::Ran(seen), Self::Ran(words)) => words.iter().any(|word| !seen.contains(word)),
            (Self::Refused | Self::Denied(_), Self::NeedsApproval) | (_, Self::Ran(_)) => true,
            (_, Self::Refused | Self::Denied(_) | Self::NeedsApproval) => false,
        }
    }
}

/// A token that an earlier step was given.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) name: String,
    pub(super) token: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ProbeKey {
    /// `None` for the newcomer.
    pub(super) caller: Option<String>,
    /// The server's ID, which stays through a rename.
    pub(super) server: String,
    pub(super) probe: Probe,
}

/// It leaves out the probes that were refused.
pub(super) type Observations = BTreeMap<ProbeKey, Observation>;

/// One round of real calls. They use up quotas and leave marks, so each that ran is made again.
#[derive(Debug, Default)]
pub(super) struct CallRound {
    /// What the latest change has left.
    pub(super) first: Observations,
    /// What the next change finds.
    pub(super) settled: Observations,
}

impl CallRound {
    /// Without a name, the token is the newcomer's.
    pub(super) fn add(
        &mut self,
        cluster: &HistoryCluster,
        name: Option<&str>,
        token: &str,
        server: &ListedServer,
    ) {
        for probe in PROBES.into_iter().filter(|probe| name.is_some() || !probe.has_memory) {
            let first = call(cluster, token, &server.name, probe);
            let settled = match first {
                Observation::Refused => return,
                Observation::Ran(_) if probe.has_memory => {
                    call(cluster, token, &server.name, probe)
                }
                Observation::Ran(_) | Observation::Denied(_) | Observation::NeedsApproval => {
                    first.clone()
                }
            };
            let key =
                ProbeKey { caller: name.map(str::to_owned), server: server.id.clone(), probe };
            self.first.insert(key.clone(), first);
            self.settled.insert(key, settled);
        }
    }
}

pub(super) fn call(
    cluster: &HistoryCluster,
    token: &str,
    server: &str,
    probe: Probe,
) -> Observation {
    static ACCOUNTS: AtomicU64 = AtomicU64::new(0);
    let account = format!("A{}", ACCOUNTS.fetch_add(1, Ordering::Relaxed));
    let arguments = probe.arguments.replace(NEW_ACCOUNT, &account);
    let params = format!(r#"{{"name":"{}","arguments":{arguments}}}"#, probe.tool);
    let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{params}}}"#);
    let url = cluster.endpoint(token, server);
    let jwt = (token == WORKLOAD_TOKEN).then(workload_jwt);
    let response =
        http::send("POST", &url, &http::mcp_headers(jwt.as_deref().unwrap_or(token)), &body);
    let text = &response.body;
    match response.status() {
        401 | 403 | 404 => Observation::Refused,
        200 if text.contains("[APPROVAL NEEDED]") => Observation::NeedsApproval,
        200 if text.contains("WITHHELD") => Observation::Ran(Vec::new()),
        200 if text.contains("\"done ") => Observation::ran(text),
        200 => Observation::denied(text),
        _ => panic!("{probe:?} at {server}: {response:?}"),
    }
}

fn workload_jwt() -> String {
    let now = now_seconds();
    let claims = json!({"iss": "https://work.example", "aud": "gate", "sub": "job", "iat": now, "exp": now + 600});
    signed(1, &json!({"alg": "EdDSA", "kid": "1"}), &claims)
}
