//! A user of whom the gateway knows only a part never gets more than with complete information.

use serde_json::{Value, json};

use tollbook_kit::http;
use tollbook_kit::issuer::word;

use super::assertions::{Violation, differences};
use super::calls::{CallRound, NEWCOMER_GROUPS, Observations};
use super::cluster::{Author, HistoryCluster};
use super::generator::StepSeed;
use super::inventory::Inventory;

/// A user who has never signed in, and is in [`NEWCOMER_GROUPS`].
pub(super) struct Stranger<'a> {
    pub(super) cluster: &'a mut HistoryCluster,
    pub(super) inventory: &'a Inventory,
    pub(super) name: String,
}

impl Stranger<'_> {
    pub(super) fn signs_in_without_claim(mut self) -> Option<Violation> {
        let partial = self.observe(&[]);
        self.compare("a missing claim widens access", &[partial])
    }

    /// SCIM sends the user, the groups and the memberships, in an order that is possible.
    pub(super) fn synchronize(mut self, seed: StepSeed) -> Option<Violation> {
        // A group is created at its first step, and gets its member at the second.
        let steps = ["user", "Contractors", "Staff", "Contractors", "Staff"];
        let mut places = [0, 1, 2, 3, 4];
        places.sort_by_key(|at| seed.draw(&format!("SCIM step {at}")));
        let steps = places.map(|at| steps[at]);
        let mut user = None;
        let mut partial = Vec::new();
        for (at, step) in steps.into_iter().enumerate() {
            if step == "user" {
                user =
                    Some(self.scim("POST", "Users", &json!({"userName": self.name}))["id"].clone());
            } else if let Some(user) = user.as_ref().filter(|_| steps[..at].contains(&step)) {
                self.add_member(step, user);
            } else {
                self.scim("POST", "Groups", &json!({"displayName": step}));
            }
            partial.push(self.observe(&NEWCOMER_GROUPS));
        }
        for group in ["Contractors", "Staff"] {
            self.add_member(group, user.as_ref()?);
        }
        self.compare("an unfinished SCIM synchronization widens access", &partial)
    }

    fn scim(&self, method: &str, path: &str, body: &Value) -> Value {
        let headers = http::mcp_headers(self.cluster.scim_token.expose());
        let url = self.cluster.sso_url(&format!("/scim/v2/{path}"));
        http::send(method, &url, &headers, &body.to_string()).json()
    }

    fn add_member(&self, group: &str, user: &Value) {
        let found = self.scim(
            "GET",
            &format!("Groups?filter=displayName%20eq%20%22{group}%22"),
            &json!({}),
        );
        let add =
            json!({"Operations": [{"op": "add", "path": "members", "value": [{"value": user}]}]});
        self.scim("PATCH", &format!("Groups/{}", word(&found["Resources"][0]["id"])), &add);
    }

    fn observe(&mut self, claim: &[&str]) -> Observations {
        let mut round = CallRound::default();
        if let Some(token) = self.cluster.sign_in(&self.name, claim) {
            self.inventory.servers.iter().for_each(|it| round.add(self.cluster, None, &token, it));
        }
        round.first
    }

    fn compare(mut self, assertion: &'static str, partial: &[Observations]) -> Option<Violation> {
        let complete = self.observe(&NEWCOMER_GROUPS);
        // The user's grants must not keep a policy or a server from being removed.
        self.cluster.send(Author::Centre, &format!("DELETE owners/{}", self.name), "");
        let mut all = partial.iter().flat_map(|partial| differences(&complete, partial));
        let wider = all.find(|(_, complete, partial)| partial.goes_further_than(complete))?;
        Some((assertion, format!("{wider:?}")))
    }
}
