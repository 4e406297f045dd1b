//! Derives notifications for administrators from the replicated state.
//!
//! Each notification has a time on the audit log's clock. A webhook's position is a time too, so
//! the next leader finds the same notifications that are still unsent. One that has become
//! pointless, such as a request that was decided meanwhile, is never sent.

mod webhook;

use std::collections::BTreeMap;

use tollbook_audit::Micros;
use tollbook_state::command::{NotificationKind, ProposedChange};
use tollbook_state::{ApprovalRequest, ApprovalStatus, Destination, State, StoredLock};

pub use self::webhook::{Webhook, signing_key};
use crate::iso_time;

/// How long before a token expires its notification is due.
const EXPIRY_NOTICE_US: u64 = 7 * 86_400_000_000;
/// The most names that one notification lists.
const NAMES_MAX: usize = 10;
/// The most characters of one value.
const VALUE_CHARS_MAX: usize = 200;

/// One message. It never has a call's arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    /// `None` for a test notification.
    pub kind: Option<NotificationKind>,
    /// When the event happened.
    pub time: Micros,
    /// Together with the kind, identifies the notification across retries and nodes.
    pub key: String,
    /// The destinations that get it, whichever events they have chosen.
    pub named_destinations: Vec<String>,
    title: &'static str,
    /// The console page that the notification links to.
    page: &'static str,
    /// The page on which the grant's owner can confirm the call.
    confirmation_link: Option<String>,
    fields: Vec<(&'static str, String)>,
}

impl Notification {
    fn new(kind: NotificationKind, time: Micros, key: String) -> Self {
        let (title, page) = match kind {
            NotificationKind::ApprovalPending => ("A request needs approval", "approvals"),
            NotificationKind::ToolQuarantined => ("Tools were quarantined", "servers"),
            NotificationKind::BreakGlass => ("Two-person approval was overridden", "audit-log"),
            NotificationKind::LockPlaced => ("A lock was placed", "locks"),
            NotificationKind::ServerFailing => ("Calls to a server are failing", "servers"),
            NotificationKind::TokenExpiring => ("Tokens expire within 7 days", "grants"),
            NotificationKind::VersionChanged => ("A server's version changed", "servers"),
        };
        Self {
            kind: Some(kind),
            time,
            key,
            title,
            page,
            confirmation_link: None,
            named_destinations: Vec::new(),
            fields: Vec::new(),
        }
    }

    /// The message of `tollbook destination test`.
    #[must_use]
    pub fn test(time: Micros, actor: &str) -> Self {
        let test = Self {
            kind: None,
            time,
            key: time.0.to_string(),
            title: "This is a test notification",
            page: "overview",
            confirmation_link: None,
            named_destinations: Vec::new(),
            fields: Vec::new(),
        };
        test.with("user", actor)
    }

    /// One summary notification that replaces those for many approval requests.
    #[must_use]
    pub fn many_requests(count: usize, time: Micros) -> Self {
        let all = Self {
            title: "Several requests need approval",
            ..Self::new(NotificationKind::ApprovalPending, time, time.0.to_string())
        };
        all.with("requests", &count.to_string())
    }

    /// A server that keeps failing causes at most one notification per clock hour.
    #[must_use]
    pub fn server_failing(server: &str, time: Micros, cause: &str) -> Self {
        let key = format!("{server} {}", time.0 / 3_600_000_000);
        let notification = Self::new(NotificationKind::ServerFailing, time, key);
        notification.with("server", server).with("cause", cause)
    }

    /// Adds a field, unless it is empty.
    fn with(mut self, name: &'static str, value: &str) -> Self {
        if !value.is_empty() {
            self.fields.push((name, printable(value)));
        }
        self
    }

    fn with_list(mut self, name: &'static str, all: &[&str]) -> Self {
        let mut shown: Vec<String> = all.iter().take(NAMES_MAX).copied().map(printable).collect();
        if all.len() > NAMES_MAX {
            shown.push(format!("and {} more", all.len() - NAMES_MAX));
        }
        if !all.is_empty() {
            self.fields.push((name, shown.join(", ")));
        }
        self
    }
}

/// Truncates `text` to one short line, and escapes control and bidirectional characters.
fn printable(text: &str) -> String {
    let mut short: String = text.chars().take(VALUE_CHARS_MAX).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    let escaped = short.escape_debug().to_string();
    escaped.replace("\\'", "'").replace("\\\"", "\"")
}

/// Items in the order of their times.
#[derive(Debug)]
struct ByTime<T>(Vec<(Micros, T)>);

impl<T> ByTime<T> {
    fn new(items: impl Iterator<Item = (Micros, T)>) -> Self {
        let mut items = Vec::from_iter(items);
        items.sort_by_key(|(time, _)| *time);
        Self(items)
    }

    fn after(&self, after: Micros) -> &[(Micros, T)] {
        self.0.split_at(self.0.partition_point(|(time, _)| *time <= after)).1
    }
}

/// The events that one pass over the state has found, for any number of webhooks.
#[derive(Debug)]
pub struct NotifiableEvents {
    /// The notifications that are the same at every position.
    single: ByTime<Notification>,
    /// The quarantined tools, by the name of their server.
    quarantined: Vec<(String, ByTime<String>)>,
    /// The names of grants and of roles, by the expiry of their tokens.
    expiring: [ByTime<String>; 2],
}

impl NotifiableEvents {
    /// Finds the events with a time after `after`, up to `now`.
    #[must_use]
    pub fn find(
        state: &State,
        after: Micros,
        now: Micros,
        confirmation_link: impl Fn(&ApprovalRequest) -> Option<String>,
    ) -> Self {
        let mut single = approvals(state, after, now, confirmation_link);
        single.extend(locks(state, after, now));
        single.extend(version_changes(state, after));
        let broken = state.changes.last_break_glass().filter(|broken| after < broken.time);
        single.extend(broken.map(|broken| {
            let key = broken.time.0.to_string();
            Notification::new(NotificationKind::BreakGlass, broken.time, key)
                .with("reason", &broken.reason)
                .with("two_person", state.changes.two_person_mode().name())
        }));
        Self {
            single: ByTime::new(single.into_iter().map(|one| (one.time, one))),
            quarantined: quarantined_tools(state, after),
            expiring: expiring_tokens(state, after, now).map(|tokens| {
                ByTime::new(tokens.into_iter().map(|(name, expires)| (expires, name.to_owned())))
            }),
        }
    }

    /// A destination's notifications with a time after `after`, oldest first.
    #[must_use]
    pub fn due(&self, destination: &Destination, after: Micros) -> Vec<Notification> {
        let settings = &destination.settings;
        let single = self.single.after(after).iter().map(|(_, one)| one);
        let wanted = single.filter(|one| {
            one.kind.is_some_and(|kind| settings.sends(kind))
                || one.named_destinations.contains(&destination.name)
        });
        let mut all = Vec::from_iter(wanted.cloned());
        if settings.sends(NotificationKind::ToolQuarantined) {
            for (server, tools) in &self.quarantined {
                all.extend(quarantine(server, tools.after(after)));
            }
        }
        if settings.sends(NotificationKind::TokenExpiring) {
            let announced = Micros(after.0.saturating_add(EXPIRY_NOTICE_US));
            let [grants, roles] = &self.expiring;
            all.extend(expiries(grants.after(announced), roles.after(announced)));
        }
        all.sort_by_key(|one| one.time);
        all
    }
}

fn sorted_names(items: &[(Micros, String)]) -> Vec<&str> {
    let mut names = Vec::from_iter(items.iter().map(|(_, name)| name.as_str()));
    names.sort_unstable();
    names
}

fn locks(state: &State, after: Micros, now: Micros) -> impl Iterator<Item = Notification> {
    let new = state.locks.active(now).filter(move |lock| after < lock.placed);
    new.map(|StoredLock { terms, placed }| {
        Notification::new(NotificationKind::LockPlaced, *placed, terms.id.to_string())
            .with("lock", &terms.id.to_string())
            .with("target", &state.lock_title(&terms.target))
            .with("reason", &terms.reason)
            .with("user", &terms.author)
            .with("expires", &terms.until.map(iso_time).unwrap_or_default())
    })
}

/// The state limits how often a server's changes are announced.
fn version_changes(state: &State, after: Micros) -> impl Iterator<Item = Notification> {
    state.servers.iter().flat_map(move |server| {
        let versions = state.software.versions(&server.id).iter();
        versions.filter_map(move |version| {
            let notice = version.notice.as_ref().filter(|it| after < it.time)?;
            let key = format!("{} {}", server.name, notice.time.0);
            let notification =
                Notification::new(NotificationKind::VersionChanged, notice.time, key)
                    .with("server", &server.name)
                    .with("version", &version.software.to_string())
                    .with("previous", &notice.previous);
            Some(notification)
        })
    })
}

fn approvals(
    state: &State,
    after: Micros,
    now: Micros,
    confirmation_link: impl Fn(&ApprovalRequest) -> Option<String>,
) -> Vec<Notification> {
    let is_new =
        |status, asked, until| status == ApprovalStatus::Waiting && after < asked && now < until;
    let pending = |id: &str, asked: Micros, until| {
        Notification::new(NotificationKind::ApprovalPending, asked, format!("{id} {}", asked.0))
            .with("request", id)
            .with("expires", &iso_time(until))
    };
    let calls = state.requests.iter();
    let calls = calls.filter(|one| is_new(one.status, one.asked, one.until));
    let calls = calls.filter_map(|request| {
        let grant = state.grants.get(&request.grant)?;
        let notification = pending(&request.id, request.asked, request.until)
            .with("user", grant.owner.as_deref().unwrap_or_default())
            .with("grant", &grant.label)
            .with("server", &state.servers.get(&grant.server)?.name);
        let lists = request.named.iter().map(|named| &named.list);
        let approvers = lists.clone().flat_map(|it| it.groups.iter().chain(&it.users));
        let approvers = Vec::from_iter(approvers.map(String::as_str));
        Some(Notification {
            confirmation_link: confirmation_link(request),
            named_destinations: lists.filter_map(|list| list.notify.clone()).collect(),
            ..notification.with("tool", &request.tool).with_list("approvers", &approvers)
        })
    });
    let changes = state.changes.iter();
    let changes = changes.filter(|one| is_new(one.status, one.asked, one.until));
    let changes = changes.map(|request| {
        let (author, change) = match &request.change {
            ProposedChange::Policy(put) => (&put.actor, format!("apply policy {}", put.name)),
            ProposedChange::Setting(actor, mode) => {
                (actor, format!("set two-person approval to {}", mode.name()))
            }
            ProposedChange::Set(set) => (&set.actor, set.title.clone()),
            ProposedChange::Action(actor, action) => (actor, action.clone()),
            ProposedChange::Access(access) => {
                (&access.user, format!("get access to {}", access.server_name))
            }
        };
        pending(&request.id, request.asked, request.until)
            .with("user", author)
            .with("change", &change)
    });
    calls.chain(changes).collect()
}

fn quarantined_tools(state: &State, after: Micros) -> Vec<(String, ByTime<String>)> {
    let servers = state.servers.iter().filter_map(|server| {
        let tools = state.tools.pins_of(server.id);
        let tools = tools.map(|tool| (tool.changed.unwrap_or(tool.first_seen), tool));
        let tools = tools.filter(|(time, tool)| after < *time && state.is_quarantined(tool));
        let tools = ByTime::new(tools.map(|(time, tool)| (time, String::from(&*tool.name))));
        (!tools.0.is_empty()).then(|| (String::from(&*server.name), tools))
    });
    servers.collect()
}

/// One notification for each server, because one release can change all of its tools.
fn quarantine(server: &str, tools: &[(Micros, String)]) -> Option<Notification> {
    let (time, _) = tools.last()?;
    let key = format!("{server} {}", time.0);
    let notification = Notification::new(NotificationKind::ToolQuarantined, *time, key);
    Some(notification.with("server", server).with_list("tools", &sorted_names(tools)))
}

/// The grants and the roles whose tokens expire within a week of `now`, but not within a week of
/// `after`, each with its expiry. A grant that never had a week left does not count, and neither
/// does access through SSO, which a sign-in renews.
#[must_use]
pub fn expiring_tokens(state: &State, after: Micros, now: Micros) -> [BTreeMap<&str, Micros>; 2] {
    let [from, until] = [after, now].map(|time| Micros(time.0.saturating_add(EXPIRY_NOTICE_US)));
    let from = from.max(now);
    let grants = state.grants.expiring(from, until).filter_map(|grant| {
        let expires = grant.expires?;
        let had_time = grant.created.0.saturating_add(EXPIRY_NOTICE_US) < expires.0;
        (had_time && grant.has_token()).then_some((&*grant.label, expires))
    });
    let roles = state.roles.iter().filter(|role| !state.is_sso_role(&role.user));
    let roles = roles.map(|role| (&*role.user, role.expires));
    let roles = roles.filter(|(_, expires)| from < *expires && *expires <= until);
    [grants.collect(), roles.collect()]
}

/// One notification for all tokens that are due.
fn expiries(grants: &[(Micros, String)], roles: &[(Micros, String)]) -> Option<Notification> {
    let ends = || grants.iter().chain(roles).map(|(expires, _)| *expires);
    let (first, last) = ends().min().zip(ends().max())?;
    let time = Micros(last.0.saturating_sub(EXPIRY_NOTICE_US));
    let [grants, roles] = [grants, roles].map(sorted_names);
    let notification = Notification::new(NotificationKind::TokenExpiring, time, time.0.to_string())
        .with_list("grants", &grants)
        .with_list("roles", &roles);
    Some(notification.with("first_expiry", &iso_time(first)))
}
