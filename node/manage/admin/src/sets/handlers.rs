//! `/api/v1/sets`, and a user's own sets on the "My access" page.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use tollbook_api::{KnownSet, SetAddition, SetChanged, SetList, SetRemoval, SetSummary};
use tollbook_audit::hex;
use tollbook_state::command::{Command, KnownCommand, Micros, SetHolder};
use tollbook_state::{CommandResult, State as ClusterState, limits};

use super::declared::{DeclaredSets, policy_texts};
use super::describe::holder_name;
use super::operations::{self, SetSnapshot, invalid};
use crate::AdminContext;
use crate::audit::evidence;
use crate::change::checks::shortened;
use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody, QueryParams};

/// The size limit of a request with values.
const REQUEST_BYTES_MAX: usize = 16 << 20;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct HolderParams {
    /// A user's name or ID. Without a user or a grant, the request is about shared sets.
    user: Option<String>,
    /// A grant's name or ID. A grant with an owner uses that user's sets.
    grant: Option<String>,
}

impl HolderParams {
    async fn holder(&self, context: &AdminContext) -> Result<SetHolder, AdminApiError> {
        respond::catch_up(context).await?;
        let user = self.user.as_deref();
        let grant = self.grant.as_deref();
        context.replica.read(|state| operations::holder(state, user, grant))
    }

    async fn set(&self, context: &AdminContext, name: &str) -> Result<SetSnapshot, AdminApiError> {
        operations::check_name(name)?;
        Ok(snapshot(context, self.holder(context).await?, name))
    }
}

fn snapshot(context: &AdminContext, holder: SetHolder, name: &str) -> SetSnapshot {
    let now = respond::now(context);
    context.replica.read(|state| SetSnapshot::of(state, holder, name, now))
}

fn count(state: &ClusterState, holder: SetHolder, name: &str, now: Micros) -> usize {
    let values = state.known.values_of(holder, name).values();
    values.filter(|value| value.is_active(now)).count()
}

pub(super) async fn list(
    State(context): State<Arc<AdminContext>>,
    QueryParams(whose): QueryParams<HolderParams>,
) -> Result<Response, AdminApiError> {
    let holder = whose.holder(&context).await?;
    respond::object(StatusCode::OK, &listing(&context, holder).await?, None)
}

async fn listing(context: &AdminContext, holder: SetHolder) -> Result<SetList, AdminApiError> {
    let is_shared = holder == SetHolder::Shared;
    let now = respond::now(context);
    let texts = context.replica.read(|state| {
        let grants = state.grants_of_holder(holder).filter(|it| it.revoked_at.is_none());
        let used: BTreeSet<_> = grants.filter_map(|grant| grant.policy.as_deref()).collect();
        let mut texts = policy_texts(state);
        texts.retain(|it| {
            is_shared || used.contains(&*it.name) || state.teams.is_guardrail(&it.name)
        });
        texts
    });
    let mut declared = respond::blocking(move || DeclaredSets::compile(&texts)).await?;
    declared.all.retain(|(_, set)| set.is_shared == is_shared);
    Ok(context.replica.read(|state| {
        let mut names: BTreeSet<&str> =
            state.known.sets_of(holder).map(|(name, _)| &**name).collect();
        names.extend(declared.all.iter().map(|(_, set)| &*set.name));
        let summary = |name: &str| {
            let mut kinds: BTreeSet<&str> =
                declared.named(name).map(|(_, set)| set.kind.name()).collect();
            kinds.extend(state.known.values_of(holder, name).values().map(|it| &*it.kind));
            let policies: BTreeSet<_> = declared.named(name).map(|(policy, _)| policy).collect();
            SetSummary {
                name: name.to_owned(),
                kinds: kinds.into_iter().map(str::to_owned).collect(),
                count: count(state, holder, name, now),
                policies: policies.into_iter().cloned().collect(),
                used_for: declared.uses.get(name).into_iter().flatten().cloned().collect(),
            }
        };
        SetList {
            sets: names.into_iter().map(summary).collect(),
            supplied_percent: (!is_shared && context.replica.team().is_none())
                .then(|| state.known.supplied_percent(holder)),
        }
    }))
}

pub(super) async fn show(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    QueryParams(whose): QueryParams<HolderParams>,
) -> Result<Response, AdminApiError> {
    let name = operations::stored_name(context.replica.team(), &name);
    let set = whose.set(&context, &name).await?;
    let key = context.gateway.value_keys().open(set.holder)?;
    if set.values.is_empty() {
        let listed = listing(&context, set.holder).await?.sets;
        if listed.iter().all(|it| it.name != name) {
            let whose = context.replica.read(|state| holder_name(state, set.holder));
            return Err(AdminApiError::SetUnknown { name, whose });
        }
    } else {
        record_access(&context, &admin, set.holder, &name).await?;
    }
    let shown = respond::blocking(move || set.decrypt(key.as_ref())).await??;
    respond::object(StatusCode::OK, &shown, None)
}

/// Records that values are about to be shown. `*` stands for any of the holder's sets.
pub(crate) async fn record_access(
    context: &AdminContext,
    admin: &Actor,
    holder: SetHolder,
    set: &str,
) -> Result<(), AdminApiError> {
    let query = format!("set={set}&holder={}", holder.target());
    evidence::told(context, admin, "disclose", query).await
}

pub(super) async fn add(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    QueryParams(whose): QueryParams<HolderParams>,
    JsonBody(asked): JsonBody<SetAddition, REQUEST_BYTES_MAX>,
) -> Result<Response, AdminApiError> {
    let name = operations::stored_name(context.replica.team(), &name);
    let set = whose.set(&context, &name).await?;
    let holder = set.holder;
    let now = respond::now(&context);
    let actor = admin.0.clone();
    let (texts, subject) =
        context.replica.read(|state| (policy_texts(state), holder_name(state, holder)));
    let is_removed = |id| {
        context.replica.read(|state| state.directory.get(&id).is_none_or(|it| it.names.is_empty()))
    };
    if matches!(holder, SetHolder::User(id) if is_removed(id)) {
        return Err(invalid(format!("nothing was added, because {subject} was removed")));
    }
    let check = move || (set.check_addition(&DeclaredSets::compile(&texts), &asked, now), set);
    let (checked, set) = respond::blocking(check).await?;
    let checked = checked?;
    let mut warnings = checked.warnings;
    if whose.grant.is_some() && matches!(holder, SetHolder::User(_)) {
        warnings.push(format!("the values are known for all grants of {subject}"));
    }
    let key = context.gateway.value_keys().obtain(holder).await?;
    let seal = move || {
        let mut values = Vec::from_iter(checked.values);
        let mut size = set.values.len();
        values.retain(|value| {
            let stored = set.values.get(&key.hash(checked.kind, value));
            size += usize::from(stored.is_none());
            stored.is_none_or(|stored| stored.until != checked.until)
        });
        // The state checks this too, but only after an approver has reviewed the change.
        (size <= limits::SET_VALUES)
            .then(|| (values.len(), set.add(&actor, &key, checked.kind, checked.until, &values)))
    };
    let (changed, commands) =
        respond::blocking(seal).await?.ok_or(AdminApiError::Full(operations::SET_LIMIT))?;
    let plural = if changed == 1 { "" } else { "s" };
    let title = format!("add {changed} value{plural} to set {name} of {subject}");
    commit(&context, &admin, title, &commands)
        .await
        .map_err(|error| error.with_warnings(&warnings))?;
    let count = context.replica.read(|state| count(state, holder, &name, now));
    respond::object(StatusCode::OK, &SetChanged { changed, count, warnings }, None)
}

pub(super) async fn remove(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    QueryParams(whose): QueryParams<HolderParams>,
    JsonBody(asked): JsonBody<SetRemoval, REQUEST_BYTES_MAX>,
) -> Result<Response, AdminApiError> {
    if asked.all != asked.values.is_empty() {
        return Err(invalid("give either the values to remove, or `all`"));
    }
    let name = operations::stored_name(context.replica.team(), &name);
    let set = whose.set(&context, &name).await?;
    let holder = set.holder;
    let now = respond::now(&context);
    let actor = admin.0.clone();
    let unknown = || value_unknown(&context, holder, &name);
    let key = context.gateway.value_keys().open(holder)?.ok_or_else(unknown)?;
    let find = move || {
        let mut hashes: BTreeSet<_> =
            if asked.all { set.values.keys().copied().collect() } else { BTreeSet::new() };
        let mut missing = asked.values;
        missing.retain(|text| {
            let found = set.find(&key, text);
            hashes.extend(&found);
            found.is_empty()
        });
        (hashes.len(), set.remove(&actor, &key, &Vec::from_iter(hashes)), missing)
    };
    let (changed, commands, missing) = respond::blocking(find).await?;
    if changed == 0 {
        return Err(unknown());
    }
    commit(&context, &admin, format!("remove values from set {name}"), &commands).await?;
    let warnings = Vec::from_iter(missing.first().map(|first| {
        format!(
            "the set did not have {} of the values; the first is `{}`",
            missing.len(),
            shortened(first)
        )
    }));
    let count = context.replica.read(|state| count(state, holder, &name, now));
    respond::object(StatusCode::OK, &SetChanged { changed, count, warnings }, None)
}

fn value_unknown(context: &AdminContext, holder: SetHolder, set: &str) -> AdminApiError {
    AdminApiError::SetValueUnknown {
        name: shortened(set),
        whose: context.replica.read(|state| holder_name(state, holder)),
    }
}

pub(super) async fn reset(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    QueryParams(whose): QueryParams<HolderParams>,
) -> Result<Response, AdminApiError> {
    let holder = whose.holder(&context).await?;
    if holder == SetHolder::Shared {
        return Err(invalid("name the user or grant whose supplied values to forget"));
    }
    let has_filter = context
        .replica
        .read(|state| state.known.holder_key(holder).is_some() || state.known.has_supplied(holder));
    let subject = context.replica.read(|state| holder_name(state, holder));
    if has_filter {
        let reset = KnownCommand::SuppliedReset { actor: admin.0.clone(), holder };
        commit(
            &context,
            &admin,
            format!("forget the supplied values of {subject}"),
            &[reset.into()],
        )
        .await?;
    }
    respond::object(StatusCode::OK, &listing(&context, holder).await?, None)
}

async fn commit(
    context: &AdminContext,
    admin: &Actor,
    title: String,
    commands: &[Command],
) -> Result<(), AdminApiError> {
    if commands.is_empty() {
        return Ok(());
    }
    let result = submit::commit_all(context, admin, title, commands).await?;
    if matches!(result, CommandResult::Stale | CommandResult::NotFound) {
        return Err(invalid("nothing was changed, because the user was just removed or erased"));
    }
    problem::done(result)?;
    // Each node looks values up in its own copy of the state.
    context.probe.wait_until_applied().await;
    Ok(())
}

/// The sets that a user sees on "My access". Reading one's own values is not recorded.
pub(crate) fn own_sets(
    context: &AdminContext,
    holder: SetHolder,
) -> Result<Vec<KnownSet>, AdminApiError> {
    let now = respond::now(context);
    let sets = context.replica.read(|state| SetSnapshot::all(state, holder, now));
    let key = context.gateway.value_keys().open(holder)?;
    sets.iter().map(|set| set.decrypt(key.as_ref())).collect()
}

/// Removes the value with this ID. The caller has checked that `holder` is the actor's.
pub(crate) async fn remove_own(
    context: &AdminContext,
    actor: &Actor,
    holder: SetHolder,
    set: &str,
    id: &str,
) -> Result<(), AdminApiError> {
    respond::catch_up(context).await?;
    let stored = snapshot(context, holder, set);
    let hash = stored.values.keys().find(|hash| hex(&hash.0) == id);
    let found = hash.zip(context.gateway.value_keys().open(holder)?);
    let (hash, key) = found.ok_or_else(|| value_unknown(context, holder, set))?;
    let commands = stored.remove(&actor.0, &key, &[*hash]);
    commit(context, actor, format!("remove a value from set {set}"), &commands).await
}
