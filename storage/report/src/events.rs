//! The events that an auditor must know of before signing, because they can lose, stop or remove
//! evidence, or change who vouches for it: recoveries, restores, locks, key changes, erasures and
//! shorter retention.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::actors::{ActorNames, is_automatic};
use super::retention;
use super::show::{count, minute, plural, shortened};
use tollbook_audit::ARCHIVE_ACTOR;
use tollbook_audit::quoting::ReportJson;
use tollbook_audit::read::fields::Fields;
use tollbook_audit::read::{RecordKind, RecordText, RecordView};
use tollbook_audit::record::Micros;
use tollbook_audit::time::{self, day_of};

/// The most events of one group on the page for signing.
pub(super) const ON_PAGE_MAX: usize = 3;
/// The most events of one group in the details. The entries have all of them.
const LISTED_MAX: usize = 200;
/// Characters of an event's description on the page for signing.
const TEXT_CHARS_MAX: usize = 110;
/// Characters of an actor there, with room for `(possibly admin.token)`.
const ACTOR_CHARS_MAX: usize = 40;
/// Precedes the name of a stored credential that holds a key for signed requests and receipts.
pub(super) const SIGNING_KEY_PREFIX: &str = "signing:";

/// The length of a `key` record's `signatures` without the former key's: 132 bytes in base64. The
/// verification checks the signatures themselves.
const ONE_SIGNATURE_CHARS: usize = 176;

/// The heading under which an event is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EventGroup {
    Recoveries,
    Locks,
    KeyChanges,
    Erasures,
}

impl EventGroup {
    pub(super) const ALL: [Self; 4] =
        [Self::Recoveries, Self::Locks, Self::KeyChanges, Self::Erasures];

    pub(super) const fn heading(self) -> &'static str {
        match self {
            Self::Recoveries => "Recoveries, restores",
            Self::Locks => "Locks",
            Self::KeyChanges => "Key changes",
            Self::Erasures => "Erasures, retention",
        }
    }
}

/// In the order of their groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NotableKind {
    Recovery,
    Restore,
    Lock,
    LogKey,
    DataKey,
    SigningKey,
    AdminToken,
    Erasure,
    Prune,
    /// A change after which less is stored, or for less time.
    Retention,
    HoldRelease,
}

impl NotableKind {
    const ALL: [Self; 11] = [
        Self::Recovery,
        Self::Restore,
        Self::Lock,
        Self::LogKey,
        Self::DataKey,
        Self::SigningKey,
        Self::AdminToken,
        Self::Erasure,
        Self::Prune,
        Self::Retention,
        Self::HoldRelease,
    ];

    /// The name in JSON.
    const fn name(self) -> &'static str {
        match self {
            Self::Recovery => "recovery",
            Self::Restore => "restore",
            Self::Lock => "lock",
            Self::LogKey => "log_key",
            Self::DataKey => "data_key",
            Self::SigningKey => "signing_key",
            Self::AdminToken => "admin_token",
            Self::Erasure => "erasure",
            Self::Prune => "prune",
            Self::Retention => "retention",
            Self::HoldRelease => "hold_release",
        }
    }

    pub(super) const fn group(self) -> EventGroup {
        match self {
            Self::Recovery | Self::Restore => EventGroup::Recoveries,
            Self::Lock => EventGroup::Locks,
            Self::LogKey | Self::DataKey | Self::SigningKey | Self::AdminToken => {
                EventGroup::KeyChanges
            }
            Self::Erasure | Self::Prune | Self::Retention | Self::HoldRelease => {
                EventGroup::Erasures
            }
        }
    }

    /// Whether it concerns every grant, so that a report on one grant has it too.
    pub(super) const fn concerns_all(self) -> bool {
        !matches!(self, Self::Lock | Self::Erasure | Self::HoldRelease)
    }
}

#[derive(Clone, Debug)]
pub(super) struct NotableEvent {
    pub(super) kind: NotableKind,
    pub(super) t: Micros,
    pub(super) actor: String,
    /// What the actor did. It is not escaped yet.
    pub(super) text: String,
}

impl NotableEvent {
    /// `None` for a record that is no such event.
    pub(super) fn of(view: &RecordView<'_>, record: &str) -> Option<Self> {
        use RecordKind::{Admin, Erase, Genesis, Key, Prune};
        if !matches!(view.kind, Admin | Erase | Genesis | Key | Prune) {
            return None;
        }
        let fields = Fields::of(record);
        let text = |name| text_of(&fields, name);
        let mut actor = text("actor");
        let (kind, text) = if view.kind == Genesis {
            actor = "restore".into();
            let prior = fields.text("prior")?.decode();
            (NotableKind::Restore, restore(&prior))
        } else if view.kind == Key {
            (NotableKind::LogKey, log_key(&fields))
        } else if view.kind == Prune {
            // An eviction deletes only the nodes' own copies.
            if actor == ARCHIVE_ACTOR {
                return None;
            }
            let before = count(view.pruned?);
            let text = format!("pruned the audit log before record {before}");
            (NotableKind::Prune, text)
        } else if view.kind == Erase {
            let grant = text("grant");
            let day = day_of(Micros(fields.integer("day")?));
            let text = format!("erased the key for the calls of {day} by grant {grant}");
            (NotableKind::Erasure, text)
        } else {
            action(&fields)?
        };
        Some(Self { kind, t: view.t, actor: actor.into_owned(), text })
    }
}

/// The index before which a record lets nodes drop archived records, which deletes no evidence.
pub(super) fn evicted_before(view: &RecordView<'_>, record: &str) -> Option<u64> {
    let is_eviction = |_: &u64| text_of(&Fields::of(record), "actor") == ARCHIVE_ACTOR;
    view.pruned.filter(is_eviction)
}

fn text_of<'a>(fields: &Fields<'a>, name: &str) -> Cow<'a, str> {
    let text = fields.text(name).map(RecordText::decode);
    text.unwrap_or_default()
}

fn restore(prior: &str) -> String {
    let mut lines = prior.lines();
    let log = lines.next().unwrap_or("?");
    let size = lines.next().unwrap_or("?");
    format!("began this log from a backup of {log} ({size} records)")
}

fn log_key(fields: &Fields<'_>) -> String {
    // A verifier key is a name, an ID and the key, joined by `+`.
    let id = |name| {
        let key = text_of(fields, name);
        key.split('+').nth(1).unwrap_or("?").to_owned()
    };
    let signed = if text_of(fields, "signatures").len() > ONE_SIGNATURE_CHARS {
        "the former key signed this"
    } else {
        "the former key did NOT sign this"
    };
    let former = id("former");
    let new = id("log_key");
    format!("replaced the log key {former} with {new}; {signed}")
}

/// The event of an `admin` record.
fn action(fields: &Fields<'_>) -> Option<(NotableKind, String)> {
    let action = text_of(fields, "action");
    let name = text_of(fields, "name");
    let value = |name| fields.values(name).last().unwrap_or_default();
    let reason = || match value("reason") {
        reason if reason.is_empty() => String::new(),
        reason => format!(" ({reason})"),
    };
    let revision = fields.integer("revision").unwrap_or(0);
    Some(match &*action {
        "recover" => (
            NotableKind::Recovery,
            format!("recovered the cluster from one node, without approval: {name}"),
        ),
        "lock_add" => (NotableKind::Lock, format!("locked {name}{}", reason())),
        // The first data key replaces none.
        "vault_rotate" if revision > 1 => (
            NotableKind::DataKey,
            format!("replaced the data key with number {revision}{}", reason()),
        ),
        // The gateway creates the first signing key, and a restore copies the former ones.
        "credential_set"
            if name.starts_with(SIGNING_KEY_PREFIX)
                && !is_automatic(&text_of(fields, "actor"), &action) =>
        {
            let text = "replaced the signing key for requests and receipts";
            (NotableKind::SigningKey, text.to_owned())
        }
        "admin_token_rotate" => {
            let node = text_of(fields, "target");
            let id = value("token_id");
            let text = format!("replaced the admin token of {node} with {id}");
            (NotableKind::AdminToken, text)
        }
        "user_erase" => {
            let keys = plural(value("keys").parse().unwrap_or(0), "day key");
            (NotableKind::Erasure, format!("erased {keys} of {name}, and any known values"))
        }
        "hold_remove" => (NotableKind::HoldRelease, format!("released the legal hold {name}")),
        _ => (NotableKind::Retention, retention::loss(&action, fields)?),
    })
}

/// The events of a report.
#[derive(Clone, Debug, Default)]
pub(super) struct NotableEvents {
    counts: BTreeMap<NotableKind, u64>,
    /// The first events of each group, with the indexes of their records.
    listed: BTreeMap<EventGroup, Vec<(u64, NotableEvent)>>,
    /// The time of the last erasure of a user, and how many of its `erase` records are to come.
    erasing: (u64, u64),
}

impl NotableEvents {
    pub(super) fn add(
        &mut self,
        index: u64,
        event: NotableEvent,
        view: &RecordView<'_>,
        record: &str,
    ) {
        if view.kind == RecordKind::Erase && self.erasing.0 == view.t.0 && self.erasing.1 > 0 {
            self.erasing.1 -= 1;
            return;
        }
        if view.kind == RecordKind::Admin && event.kind == NotableKind::Erasure {
            let keys = Fields::of(record).values("keys").last();
            self.erasing = (view.t.0, keys.and_then(|it| it.parse().ok()).unwrap_or(0));
        }
        *self.counts.entry(event.kind).or_default() += 1;
        let listed = self.listed.entry(event.kind.group()).or_default();
        if listed.len() < LISTED_MAX {
            listed.push((index, event));
        }
    }

    pub(super) fn count(&self, kind: NotableKind) -> u64 {
        self.counts.get(&kind).copied().unwrap_or(0)
    }

    fn counts_of(&self, group: EventGroup) -> impl Iterator<Item = (&NotableKind, &u64)> {
        let counts = self.counts.iter();
        counts.filter(move |(kind, _)| kind.group() == group)
    }

    fn total(&self, group: EventGroup) -> u64 {
        self.counts_of(group).map(|(_, count)| count).sum()
    }

    fn listed(&self, group: EventGroup) -> &[(u64, NotableEvent)] {
        self.listed.get(&group).map_or(&[], Vec::as_slice)
    }

    /// The lines of a group on the page for signing. Empty if it has no event.
    pub(super) fn lines(&self, group: EventGroup, actors: &ActorNames) -> Vec<String> {
        let first = self.listed(group).iter().take(ON_PAGE_MAX);
        let first = first.map(|(_, event)| {
            let actor = shortened(&actors.shown(&event.actor), ACTOR_CHARS_MAX);
            let text = shortened(&event.text, TEXT_CHARS_MAX);
            format!("{}, {actor}: {text}", minute(event.t))
        });
        let mut lines: Vec<String> = first.collect();
        let total = self.total(group);
        if total > ON_PAGE_MAX as u64 {
            let kinds = self.counts_of(group).map(|(kind, number)| {
                format!("{}: {}", kind.name().replace('_', " "), count(*number))
            });
            lines.push(format!(
                "These are the first {ON_PAGE_MAX} of {} ({}). The details list more.",
                count(total),
                kinds.collect::<Vec<_>>().join(", ")
            ));
        }
        lines
    }

    /// The lines of a group in the details, with whole texts. They are not escaped yet.
    pub(super) fn details(&self, group: EventGroup, actors: &ActorNames) -> Vec<String> {
        let lines = self.listed(group).iter().map(|(index, event)| {
            let time = time::short(event.t);
            let actor = actors.shown(&event.actor);
            format!("{time}, {actor}: {}; record {index}", event.text)
        });
        let mut lines: Vec<String> = lines.collect();
        let total = self.total(group);
        if total > LISTED_MAX as u64 {
            lines.push(format!(
                "These are the first {LISTED_MAX} of {}. The entries have all of them.",
                count(total)
            ));
        }
        lines
    }

    /// The count of each kind, and the listed events in the order of the log.
    pub(super) fn to_json(&self, actors: &ActorNames) -> String {
        let mut counts = ReportJson::default();
        for kind in NotableKind::ALL {
            counts.integer(kind.name(), self.count(kind));
        }
        let mut listed: Vec<_> = self.listed.values().flatten().collect();
        listed.sort_by_key(|(index, _)| *index);
        let total: u64 = self.counts.values().sum();
        let not_listed = total.saturating_sub(listed.len() as u64);
        let listed = listed.into_iter().map(|(index, event)| {
            let mut json = ReportJson::default();
            json.text("kind", event.kind.name());
            json.text("time", &time::shown(event.t));
            json.integer("record", *index);
            json.text("actor", &event.actor);
            json.text("actor_type", actors.type_of(&event.actor, "").name());
            json.text("detail", &event.text);
            json.finish()
        });
        let mut json = ReportJson::default();
        json.raw("counts", &counts.finish());
        json.raw("listed", &format!("[{}]", listed.collect::<Vec<_>>().join(",")));
        json.integer("not_listed", not_listed);
        json.finish()
    }
}
