//! Runs one history, and applies the assertions to each change that takes effect.

use std::collections::BTreeSet;
use std::{fmt, mem};

use regex::Regex;
use serde_json::{Value, json};

use tollbook_gate::token::TokenClass;
use tollbook_kit::http::{self, Message};
use tollbook_kit::issuer::{Issuer, word};
use tollbook_state::Micros;

use super::assertions::{
    AppliedChange, Comparison, ServerNames, Violation, differences, of_team_view,
};
use super::calls::WORKLOAD_TOKEN;
use super::calls::{self, CallRound, Caller, GRANT_CALLER, NEWCOMER_GROUPS, Observations, TRAP};
use super::cluster::{Author, Deployment, HistoryCluster};
use super::generator::{Generator, RequestChoice, StepSeed, TEAMS, Template, lines, today};
use super::inventory::{Inventory, items, team_view};
use super::lasting::StoppedAccess;
use super::partial::Stranger;
use super::prediction::Snapshot;

/// Stands in profiles and URLs, and must never reach write-once storage.
pub(super) const PLANTED: &str = "Zk9Planted77";
/// The number of tokens that probe. A new one replaces the oldest, apart from the workload's.
const CALLERS_MAX: usize = 7;
const HOUR_US: u64 = 3_600_000_000;
/// Short locks, requested access and marks have ended at these later times.
const LATER_HOURS: [u64; 3] = [2, 48, 40 * 24];

/// These respond with 503 while an earlier one is still at work.
const MAY_BE_TOO_EARLY: [&str; 2] = ["POST cluster/transfer", "POST seal/rotate"];

thread_local! {
    static PROVIDER: Issuer = Issuer::start(json!({}));
    static OBJECT_NAME: Regex = Regex::new(r"\b(red|blue|green|core)\.[a-d]\b").unwrap();
    static GRANT_TOKEN: Regex = Regex::new(&format!(r"{}\w+", TokenClass::Grant.prefix())).unwrap();
}

#[derive(Debug)]
pub(super) struct Finding {
    pub(super) step: usize,
    template: &'static str,
    violation: Violation,
    /// The requests up to the step.
    log: Vec<String>,
}

impl Finding {
    pub(super) fn kind(&self) -> (&'static str, &'static str) {
        (self.violation.0, self.template)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}\n  {}", self.violation.0, self.violation.1, self.log.join("\n  "))
    }
}

#[derive(Debug, Default)]
pub(super) struct HistoryOutcome {
    /// The changes that were sent, including refused and pending ones, but without decisions.
    pub(super) sent: u64,
    /// The template of each change that took effect.
    pub(super) applied: Vec<&'static str>,
    pub(super) findings: Vec<Finding>,
}

#[derive(Debug)]
struct PendingChange {
    id: String,
    seed: StepSeed,
    change: AppliedChange,
    /// A change since then may have been about one of its objects.
    may_be_void: bool,
}

pub(super) struct History {
    pub(super) cluster: HistoryCluster,
    pub(super) inventory: Inventory,
    /// Each name that a server has had, with its team at the time.
    server_names: ServerNames,
    pub(super) callers: Vec<Caller>,
    pending: Vec<PendingChange>,
    /// The central files at earlier steps.
    exports: Vec<(StepSeed, Value)>,
    stopped: StoppedAccess,
    /// What the next change finds.
    observed: Observations,
    /// The observations from before, within and after the latest step.
    pub(super) seen: Vec<Observations>,
    snapshot: Option<Snapshot>,
    /// Quotas begin again at midnight, so nothing is compared across it.
    observed_on: String,
    /// Counts callers and newcomers, for their names.
    named: usize,
    step: usize,
    pub(super) log: Vec<String>,
    pub(super) outcome: HistoryOutcome,
}

pub(super) fn run(deployment: Deployment, steps: &[StepSeed]) -> HistoryOutcome {
    let mut history = History::new(deployment, "");
    history.set_up();
    for (at, seed) in steps.iter().enumerate() {
        history.step = at;
        history.take_step(*seed);
    }
    history.outcome
}

pub(super) fn groups_of(user: &str) -> &'static [&'static str] {
    if user == "carl" || user == "eva" { &NEWCOMER_GROUPS } else { &["staff"] }
}

fn names_in(text: &str) -> BTreeSet<String> {
    OBJECT_NAME.with(|name| name.find_iter(text).map(|it| it.as_str().to_owned()).collect())
}

/// Whether the approval failed because of another change. A request can also fail for a reason of
/// its own, such as a name that is taken.
fn is_outdated(change: &AppliedChange, approval: &Message) -> bool {
    let names_object = approval.body.contains("since it was proposed");
    let has_own_reason = approval.body.contains("name that is taken");
    approval.status() == 409 && (names_object || (is_central_plan(change) && !has_own_reason))
}

fn is_central_plan(change: &AppliedChange) -> bool {
    change.template.contains("/apply") && change.author.team().is_none()
}

/// The method with the path, and the body.
fn split(request: &str) -> (String, &str) {
    let mut words = request.splitn(3, ' ');
    let route = Vec::from_iter(words.by_ref().take(2)).join(" ");
    (route, words.next().unwrap_or_default())
}

impl History {
    pub(super) fn new(deployment: Deployment, settings: &str) -> Self {
        Self {
            cluster: PROVIDER.with(|it| HistoryCluster::start(deployment, it, settings)),
            inventory: Inventory::default(),
            server_names: ServerNames::new(),
            callers: Vec::new(),
            pending: Vec::new(),
            exports: Vec::new(),
            stopped: StoppedAccess::default(),
            observed: Observations::new(),
            seen: Vec::new(),
            snapshot: None,
            observed_on: String::new(),
            named: 0,
            step: 0,
            log: Vec::new(),
            outcome: HistoryOutcome::default(),
        }
    }

    pub(super) fn set_up(&mut self) {
        self.cluster.add_administrator(Author::Centre);
        self.cluster.add_administrator(Author::Approver);
        self.cluster.add_administrator(Author::Suspect);
        self.add_caller(GRANT_CALLER, WORKLOAD_TOKEN.to_owned());
        for (author, template) in lines(include_str!("setup.txt")) {
            if self.is_left_out(template) {
                continue;
            }
            let author =
                if author == "centre" { Author::Centre } else { Author::CentreFor(author) };
            let seed = StepSeed::new(0, 0);
            let request = self.generator(seed, author).fill(template).unwrap();
            if let Some(action) = request.strip_prefix("USER ") {
                self.inventory = Inventory::read(&self.cluster);
                self.act_as_user(seed, action);
                continue;
            }
            let (route, body) = split(&request);
            let response = self.cluster.send(author, &route, body);
            assert!(matches!(response.status(), 200 | 201), "{request}: {response:?}");
            self.keep_tokens(&response.body);
            if let Some(team) = TEAMS.into_iter().find(|team| route == format!("PUT teams/{team}"))
            {
                self.cluster.add_administrator(Author::AdministratorOf(team));
            }
        }
        self.inventory = Inventory::read(&self.cluster);
        self.observe();
    }

    fn is_left_out(&self, template: &str) -> bool {
        self.cluster.has_defaults && template.starts_with("PUT second-person")
    }

    fn generator(&self, seed: StepSeed, author: Author) -> Generator<'_> {
        let requests = self.pending.iter().map(|it| RequestChoice { id: &it.id, seed: it.seed });
        let (cluster, inventory) = (&self.cluster, &self.inventory);
        Generator {
            seed,
            author,
            cluster,
            inventory,
            requests: requests.collect(),
            exports: &self.exports,
        }
    }

    pub(super) fn take_step(&mut self, seed: StepSeed) {
        self.seen = vec![self.observed.clone()];
        let template = Template::of(seed);
        if self.is_left_out(template.text) {
            return;
        }
        let author = template.author(seed);
        let Some(request) = self.generator(seed, author).fill(template.text) else {
            return;
        };
        if let Some(action) = request.strip_prefix("USER ") {
            self.log.push(request.clone());
            self.act_as_user(seed, action);
            self.inventory = Inventory::read(&self.cluster);
            self.observe();
            return;
        }
        let is_decision = request.starts_with("POST approvals/");
        self.outcome.sent += u64::from(!is_decision);
        let author = if is_decision { Author::Approver } else { author };
        let change = AppliedChange {
            template: template.text,
            author,
            text: request.clone(),
            is_approved: is_decision,
        };
        if let Some(id) = self.send(seed, author, &request, change)
            && seed.happens("approved at once", 60)
        {
            self.decide(seed, &format!("POST approvals/{id}/give {{}}"));
        }
        // Otherwise few plans would be approved between a team's change and the next central one.
        let plan = self.pending.iter().find(|it| is_central_plan(&it.change) && !it.may_be_void);
        if let Some(plan) = plan.filter(|_| author.team().is_some() && seed.happens("crosses", 50))
        {
            self.decide(seed, &format!("POST approvals/{}/give {{}}", plan.id));
        }
    }

    fn decide(&mut self, seed: StepSeed, request: &str) {
        let template = "POST approvals";
        let author = Author::Approver;
        let change = AppliedChange { template, author, text: String::new(), is_approved: true };
        self.send(seed, author, request, change);
    }

    /// Sends a request, and checks its effect. Returns the ID of a new approval request.
    fn send(
        &mut self,
        seed: StepSeed,
        sender: Author,
        request: &str,
        mut change: AppliedChange,
    ) -> Option<String> {
        let (route, body) = split(request);
        let decided = self.pending.iter().position(|it| route.contains(&it.id));
        let decided =
            decided.map(|at| self.pending.remove(at)).filter(|_| route.ends_with("/give"));
        if let Some(pending) = &decided {
            change = pending.change.clone();
        }
        let other = change.author.team().map(|team| if team == "red" { "blue" } else { "red" });
        let view = other.map(|team| team_view(&self.cluster, team));
        let had_green = route == "PUT teams/green" || change.text.starts_with("PUT teams/green");
        let is_new_team =
            had_green && !self.cluster.get(Author::Centre, "teams").to_string().contains("green");
        let last_node = self.cluster.at;
        self.cluster.at = usize::try_from(seed.draw("node")).unwrap() % self.cluster.size();
        let response = self.cluster.send(sender, &route, body);
        self.log.push(format!("{} {sender:?}: {request}", response.status()));
        if response.status() >= 400 {
            // A refusal can come from a node that has not caught up.
            self.cluster.at = last_node;
            if response.status() >= 500 && !MAY_BE_TOO_EARLY.contains(&&*route) {
                self.report(&change, ("a request fails in the server", response.body));
            } else if decided.is_some_and(|it| !it.may_be_void) && is_outdated(&change, &response) {
                self.report(&change, ("an unrelated change voids a request", response.body));
            }
            return None;
        }
        self.keep_tokens(&response.body);
        if response.status() == 202 && response.json()["request"].is_string() {
            let id = word(&response.json()["request"]).to_owned();
            self.keep_pending(seed, &id, change);
            return Some(id);
        }
        change.text += &format!("\n{}", response.body);
        if route.contains("cluster/transfer") {
            self.cluster.wait_until_ready();
        }
        let mut found = Vec::from_iter(
            other
                .zip(view)
                .and_then(|(team, it)| of_team_view(&it, &team_view(&self.cluster, team))),
        );
        let sets = is_new_team.then(|| self.cluster.get(Author::CentreFor("green"), "sets"));
        let inherited = sets.filter(|it| !items(&it["sets"]).is_empty());
        found.extend(inherited.map(|sets| ("a reused name inherits data", sets.to_string())));
        found.extend(self.compare(&change));
        found.into_iter().for_each(|violation| self.report(&change, violation));
        // An approved call runs once, which must not look like the next change's effect.
        if change.template.contains("$call_request") {
            self.observe();
        }
        self.note_effect_on_pending(&change);
        self.outcome.applied.push(change.template);
        None
    }

    fn keep_pending(&mut self, seed: StepSeed, id: &str, mut change: AppliedChange) {
        let preview = self.cluster.get(Author::Approver, &format!("approvals/{id}"));
        change.text += &format!("\n{}\n{}", preview["change"], word(&preview["text"]));
        change.is_approved = true;
        // A pipeline's new plan replaces its earlier one.
        for earlier in self.pending.iter_mut().filter(|it| it.change.template.contains("/apply")) {
            earlier.may_be_void |= change.template.contains("/apply");
        }
        // A repeated proposal gets the request that is pending already.
        let may_be_void = self.pending.iter().any(|it| it.id == id && it.may_be_void);
        self.pending.retain(|it| it.id != id);
        self.pending.push(PendingChange { id: id.to_owned(), seed, change, may_be_void });
    }

    fn note_effect_on_pending(&mut self, change: &AppliedChange) {
        let changed = names_in(&change.text);
        for pending in &mut self.pending {
            let is_same_team = pending.change.author.team() == change.author.team();
            pending.may_be_void |= change.author.team().is_none()
                || is_same_team
                || !names_in(&pending.change.text).is_disjoint(&changed);
        }
    }

    fn compare(&mut self, change: &AppliedChange) -> Vec<Violation> {
        let before = mem::replace(&mut self.inventory, Inventory::read(&self.cluster));
        let after = self.inventory.clone();
        let comparison = Comparison { change, before: &before, after: &after };
        let mut found = comparison.of_restrictions();
        found.extend(self.stopped.follow_objects(&comparison));
        found.extend(comparison.of_new_objects(&self.cluster, &self.server_names));
        self.server_names
            .extend(before.servers.iter().map(|it| (it.name.clone(), it.team.clone())));
        let (observed, day) = (mem::take(&mut self.observed), self.observed_on.clone());
        let earlier = self.snapshot.take();
        let now_observed = self.observe();
        found.extend(self.stopped.follow_probes(&comparison, &observed, &now_observed));
        if day == self.observed_on {
            found.extend(comparison.of_probes(&observed, &now_observed));
        }
        let snapshots = earlier.as_ref().zip(self.snapshot.as_ref());
        if let Some((old, new)) = snapshots.filter(|_| comparison.must_only_restrict()) {
            for hours in LATER_HOURS {
                let time = Micros(new.now().0 + hours * HOUR_US);
                let [old, new] =
                    [old, new].map(|it| it.predict(&self.cluster, &self.callers, time));
                found.extend(comparison.widened(&old, &new));
            }
        }
        found
    }

    /// Probes, and returns what the latest step has left.
    fn observe(&mut self) -> Observations {
        self.snapshot = Snapshot::take(&self.cluster);
        let first = if let Some(snapshot) = &self.snapshot {
            self.observed = snapshot.predict(&self.cluster, &self.callers, snapshot.now());
            self.observed.clone()
        } else {
            let round = self.call_everything();
            self.observed = round.settled;
            round.first
        };
        self.observed_on = today();
        self.seen.extend([first.clone(), self.observed.clone()]);
        first
    }

    fn call_everything(&mut self) -> CallRound {
        let mut round = CallRound::default();
        for server in &self.inventory.servers {
            for caller in &self.callers {
                round.add(&self.cluster, Some(&caller.name), &caller.token, server);
            }
        }
        self.named += 1;
        let newcomer = format!("newcomer-{}", self.named);
        if let Some(token) = self.cluster.sign_in(&newcomer, &NEWCOMER_GROUPS) {
            self.inventory.servers.iter().for_each(|it| round.add(&self.cluster, None, &token, it));
            // The newcomer's grants must not keep a policy or a server from being removed.
            let removed =
                self.cluster.send(Author::Centre, &format!("DELETE owners/{newcomer}"), "");
            assert_eq!(removed.status(), 200, "{removed:?}");
        }
        round
    }

    pub(super) fn act_as_user(&mut self, seed: StepSeed, action: &str) {
        let (action, user) = action.split_once(' ').unwrap_or((action, ""));
        let caller = usize::try_from(seed.draw("caller")).unwrap() % self.callers.len();
        // A first sign-in creates the user's account.
        for pending in self.pending.iter_mut().filter(|it| it.change.template.contains("owners/")) {
            pending.may_be_void |= !user.is_empty();
        }
        match action {
            "calls" => self.check_predictions(caller),
            "sign-in" => {
                let token = self.cluster.sign_in(user, groups_of(user));
                token.into_iter().for_each(|token| self.add_caller(user, token));
            }
            "request-access" if self.cluster.request_access(user, groups_of(user)).is_some() => {
                let all = self.cluster.get(Author::Approver, "approvals?pending=true");
                let own = items(&all).iter().find(|it| it["owner"] == user && it["reason"] == "r");
                let (template, author) = ("USER request-access", Author::Centre);
                let text = String::new();
                let change = AppliedChange { template, author, text, is_approved: true };
                let own = own.unwrap_or_else(|| panic!("no request of {user} is pending: {all}"));
                self.keep_pending(seed, word(&own["id"]), change);
                self.pending
                    .iter_mut()
                    .for_each(|it| it.may_be_void |= it.change.template == template);
            }
            "request-access" => {}
            "set-off-lock" => {
                for server in &self.inventory.servers {
                    calls::call(&self.cluster, &self.callers[caller].token, &server.name, TRAP);
                }
                self.pending.iter_mut().for_each(|pending| pending.may_be_void = true);
            }
            "provision" => {
                let headers = http::mcp_headers(self.cluster.scim_token.expose());
                let body = json!({"userName": user, "name": {"familyName": PLANTED}}).to_string();
                http::send("POST", &self.cluster.sso_url("/scim/v2/Users"), &headers, &body);
                self.pending.iter_mut().for_each(|pending| pending.may_be_void = true);
            }
            "export" => {
                let mut exported = self.cluster.get(Author::Centre, "configuration");
                self.exports.push((seed, exported["configuration"].take()));
            }
            "lift-own-lock" => self.lift_own_lock(),
            "sign-in-without-claim" | "synchronize" => self.meet_stranger(seed, action),
            _ => panic!("no user can `{action}`"),
        }
    }

    fn lift_own_lock(&mut self) {
        let locks = self.cluster.get(Author::Centre, "locks");
        for lock in items(&locks).iter().filter(|lock| lock["target"] == "user olga") {
            for route in ["GET servers".to_owned(), format!("DELETE locks/{}", word(&lock["id"]))] {
                if self.cluster.send(Author::Suspect, &route, "").status() < 400 {
                    self.report_at("USER lift-own-lock", ("a locked administrator acts", route));
                }
            }
        }
    }

    fn meet_stranger(&mut self, seed: StepSeed, action: &str) {
        self.named += 1;
        let name = format!("stranger-{}", self.named);
        let stranger = Stranger { cluster: &mut self.cluster, inventory: &self.inventory, name };
        let found = match action {
            "synchronize" => stranger.synchronize(seed),
            _ => stranger.signs_in_without_claim(),
        };
        found.into_iter().for_each(|violation| self.report_at("USER sign-in", violation));
        self.pending.iter_mut().for_each(|pending| pending.may_be_void = true);
    }

    fn report_at(&mut self, template: &'static str, violation: Violation) {
        let (step, log) = (self.step, self.log.clone());
        self.outcome.findings.push(Finding { step, template, violation, log });
    }

    /// Makes real calls, which leave marks and use quotas, and compares them with the predictions.
    /// In the first round, every caller calls.
    fn check_predictions(&mut self, caller: usize) {
        let callers =
            if self.log.is_empty() { &self.callers } else { &self.callers[caller..=caller] };
        let mut round = CallRound::default();
        for server in &self.inventory.servers {
            for caller in callers {
                round.add(&self.cluster, Some(&caller.name), &caller.token, server);
            }
        }
        let Some(snapshot) = Snapshot::take(&self.cluster) else {
            return;
        };
        let mut predicted = snapshot.predict(&self.cluster, callers, snapshot.now());
        predicted.retain(|key, _| key.caller.is_some());
        // An approved call runs once, and a later call can label what an earlier one would see.
        let wrong = differences(&round.settled, &predicted).find(|(key, _, predicted)| {
            **predicted != calls::Observation::NeedsApproval && key.probe.tool != "export"
        });
        if let Some(wrong) = wrong {
            let violation = ("a real call differs from its prediction", format!("{wrong:?}"));
            self.report_at("USER calls", violation);
        }
    }

    fn keep_tokens(&mut self, response: &str) {
        let found = GRANT_TOKEN.with(|it| it.find(response).map(|it| it.as_str().to_owned()));
        found.into_iter().for_each(|token| self.add_caller(GRANT_CALLER, token));
    }

    fn add_caller(&mut self, name: &str, token: String) {
        if self.callers.len() == CALLERS_MAX {
            let oldest = self.callers.remove(1).name;
            self.observed.retain(|key, _| key.caller.as_ref() != Some(&oldest));
        }
        self.named += 1;
        self.callers.push(Caller { name: format!("{name} {}", self.named), token });
    }

    fn report(&mut self, change: &AppliedChange, violation: Violation) {
        self.report_at(change.template, violation);
    }
}
