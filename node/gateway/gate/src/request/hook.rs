//! The pipeline for the hooks of AI clients. The hook before a built-in tool becomes an ordinary
//! `tools/call`, which the client runs itself. The hook after it reports the call's late outcome.

use std::sync::Arc;

use http::HeaderName;
use parking_lot::Mutex;
use serde_json::json;

use tollbook_audit::commitment::commit;
use tollbook_hooks::{
    HookClient, HookEvent, HookPhase, HookStatus, MANAGED_SERVER_HEADER, POWERSHELL, ReportOutline,
    RolloutStage, STAGE_HEADER, UNREPORTED_HEADER,
};
use tollbook_policy::PolicyStack;
use tollbook_state::command::{
    ClaimedStage, HookFact, HookFactKind, HookKey, Label, Labels, SetHolder, Status,
};

use crate::answer::hook::{self, pass};
use crate::answer::refusal::{Refusal, RequesterInfo};
use crate::answer::reply::{Reply, ResponseSender};
use crate::call::{Call, HookCall, HookCallIdentity};
use crate::gateway::Gateway;
use crate::grants::Grant;
use crate::inbound::Inbound;
use crate::read::{self, Listener};
use crate::record::ledger::Admitted;

/// One parsed request of a client's hook.
struct HookRequest<'a> {
    gateway: &'a Arc<Gateway>,
    grant: &'a Grant,
    inbound: &'a Inbound,
    client: HookClient,
    event: HookEvent,
    /// The size of a result that was rejected, and is not in `event`.
    rejected_bytes: Option<u64>,
}

pub(super) async fn handle(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    client: HookClient,
    mut inbound: Inbound,
    mut answer: ResponseSender,
) {
    let handled = async {
        let (mut event, rejected_bytes) = read_event(gateway, grant, client, &mut inbound).await?;
        if event.tool() == POWERSHELL || event.is_shell_patch() {
            let policy = gateway.caches.policies.active_policy(grant).await.ok().flatten();
            let policy = policy.as_ref();
            if event.is_shell_patch() && policy.is_some_and(|it| it.capture(Some("write")).omits) {
                event.without_patch_text();
            }
            if !policy.is_some_and(evaluates_powershell) {
                event.without_powershell();
            }
        }
        let mut request =
            HookRequest { gateway, grant, inbound: &inbound, client, event, rejected_bytes };
        let mut result = request.handle(&mut answer).await;
        if request.event.phase == HookPhase::Before
            && let Ok(first) = &result
            && hook::is_admitted(client, first)
            && request.event.turn_into_write()
        {
            let question = client.prompt_reason(&first.body);
            let second = request.handle(&mut answer).await;
            result = second.map(|reply| hook::with_question(client, question, reply));
        }
        match (result, request.event.phase) {
            // The call has run, so a failure to record its end must not look like a denial.
            (Err(refusal), HookPhase::After(_)) => {
                gateway.note_refusal(grant, &refusal);
                Ok(pass())
            }
            (result, _) => result,
        }
    };
    let reply = handled.await.unwrap_or_else(|refusal| {
        gateway.note_refusal(grant, &refusal);
        refusal.reply(&RequesterInfo::UNREAD)
    });
    answer.finish(reply).await;
}

/// Reads the message. Of a report that must be rejected, returns the outline and the result's size.
async fn read_event(
    gateway: &Gateway,
    grant: &Grant,
    client: HookClient,
    inbound: &mut Inbound,
) -> Result<(HookEvent, Option<u64>), Refusal> {
    // Arguments get their own limit when the call is read.
    let memory = gateway.places.capacity.hook_memory(grant.party);
    let time = gateway.deadlines().body;
    let (refusal, outline) =
        match inbound.take_body(gateway.limits.hook_bytes(), memory, time).await {
            Ok(body) => match HookEvent::parse(client, &body) {
                Ok(event) => return Ok((event, None)),
                Err(error) => {
                    let mut outline = ReportOutline::default();
                    outline.push(&body);
                    (Refusal::HookMalformed(error.to_string()), outline)
                }
            },
            Err(Refusal::BodyLate) => return Err(Refusal::BodyLate),
            Err(refusal) => (refusal, inbound.outline(time).await),
        };
    let Some((event, bytes)) = outline.report(client) else {
        return Err(refusal);
    };
    gateway.note_refusal(grant, &refusal);
    Ok((event, Some(bytes)))
}

/// Lets the client run an admitted call.
pub(super) async fn release(
    gateway: &Gateway,
    grant: &Grant,
    admitted: Admitted,
    call: &Call,
    hook: &HookCall,
) -> Result<Reply, Refusal> {
    let after_us = gateway.clock.moment().micros_since(call.received());
    gateway.metrics.admitted(grant.server, after_us);
    let question = hook.question.lock().take();
    let mut identity = hook.identity;
    if question.is_some() {
        // A repeat of the call must not pass as one that was just allowed.
        identity.arguments = [0; 32];
    }
    gateway.ledger.leave_to_client(grant, admitted, identity).await?;
    Ok(hook::admitted(hook.client, question.as_deref()))
}

impl HookRequest<'_> {
    async fn handle(&mut self, answer: &mut ResponseSender) -> Result<Reply, Refusal> {
        if self.event.has_paths_in_any_case()
            && let Some(stack) = self.gateway.caches.policies.active_policy(self.grant).await?
        {
            let all = stack.guardrails().iter().map(|it| &it.policy).chain([stack.own()]);
            let listed = all.flat_map(|policy| policy.listed_directories(self.event.tool()));
            self.event.list_spellings_of(listed.collect());
        }
        let Self { gateway, grant, event, .. } = &*self;
        let managed = self.header(MANAGED_SERVER_HEADER);
        let is_skipped = managed.is_some_and(|server| event.is_managed_mcp(server));
        let key =
            HookKey::new(HookFactKind::Call, SetHolder::Grant(grant.id), &event.pairing_key());
        // Like any outcome, that of an admitted call is recorded while new calls are rejected.
        let ends_call = event.phase != HookPhase::Before
            && self.rejected_bytes.is_none()
            && gateway.replica.read(|state| state.unreported_call(&key).is_some());
        if !ends_call {
            gateway.health.check_writable()?;
        }
        match event.phase {
            HookPhase::Before if is_skipped => self.announce_conversation().await?,
            HookPhase::After(_) if is_skipped => {}
            HookPhase::Before => {
                let secret = &gateway.sessions.key.for_call_digests();
                let text = self.arguments(secret).await?;
                let mut call = self.call(&text)?;
                let arguments = commit(secret, text.as_bytes());
                let identity = HookCallIdentity { key, arguments };
                if self.may_be_repeat()
                    && gateway.ledger.was_just_allowed(&identity)
                    && !grant.has_locked_call(&gateway.replica, &[&call])
                {
                    return Ok(pass());
                }
                call.hook = Some(Box::new(self.hook_call(identity)));
                return Ok(super::respond(gateway, grant, call, answer).await);
            }
            HookPhase::After(status) => {
                let status = match status {
                    HookStatus::Ok => Status::Ok,
                    HookStatus::Failed => Status::ToolError,
                    HookStatus::Cancelled => Status::Cancelled,
                };
                let policy = gateway.caches.policies.active_policy(grant).await?;
                if let Some(bytes) = self.rejected_bytes {
                    // The status may have been in the result, so the outcome stays unreported.
                    let mut labels = Labels::new();
                    if let Some(policy) = &policy {
                        labels
                            .extend(policy.inspection(Some(event.tool())).labels().map(Label::new));
                    }
                    if !labels.is_empty() {
                        gateway.ledger.record_seen(grant, labels, bytes).await?;
                    }
                    return Ok(pass());
                }
                gateway
                    .ledger
                    .record_reported(
                        grant,
                        key,
                        policy.as_ref(),
                        event.tool(),
                        status,
                        event.result(),
                    )
                    .await?;
            }
        }
        Ok(pass())
    }

    fn header(&self, name: &'static str) -> Option<&str> {
        self.inbound.header(&HeaderName::from_static(name))
    }

    /// The arguments that the policy sees.
    async fn arguments(&self, secret: &[u8; 32]) -> Result<String, Refusal> {
        let Self { gateway, grant, event, .. } = self;
        let Some((session, cwd)) = event.session.as_deref().zip(event.cwd.as_deref()) else {
            return Ok(event.arguments(None, None));
        };
        let workspace = gateway.ledger.workspace(grant, session, cwd, secret).await?;
        let mut roots = event.worktrees();
        let mut first = None;
        for root in &roots {
            if gateway.ledger.workspace(grant, session, root, secret).await? == Some(root) {
                first = Some(root.clone());
            }
        }
        // The agent can change into any repository, so the session must have begun in this one.
        roots.retain(|root| first.is_some() && Some(&**root) != workspace);
        Ok(event.arguments(workspace, event.written_worktree(&roots)))
    }

    fn hook_call(&self, identity: HookCallIdentity) -> HookCall {
        let stage = self.header(STAGE_HEADER).and_then(RolloutStage::from_name);
        let unreported = self.header(UNREPORTED_HEADER).and_then(|it| it.parse().ok());
        HookCall {
            client: self.client,
            identity,
            stage: stage.map(|stage| match stage {
                RolloutStage::Pilot => ClaimedStage::Pilot,
                RolloutStage::Enforce => ClaimedStage::Enforce,
            }),
            unreported: unreported.unwrap_or(0),
            can_prompt: self.event.can_prompt(),
            question: Mutex::new(None),
        }
    }

    /// Claude Code asks twice about a call with a relative path. One approval must cover both.
    fn may_be_repeat(&self) -> bool {
        self.client == HookClient::ClaudeCode
            && self.event.tool_call.is_some()
            && matches!(self.event.tool(), "read" | "write")
    }

    /// The `tools/call` that stands for this request.
    fn call(&self, arguments: &str) -> Result<Call, Refusal> {
        let meta = json!({"sessionId": self.event.session, "callId": self.event.tool_call});
        let tool = self.event.tool();
        let params = format!(r#"{{"name":"{tool}","arguments":{arguments},"_meta":{meta}}}"#);
        let client = Listener {
            id: None,
            era: tollbook_mcp::Era::Legacy,
            session: None,
            client: Some(&http::HeaderValue::from_static(self.client.name())),
            from: self.inbound.from(),
        };
        read::on_behalf(self.gateway, &client, "tools/call", &params)
    }

    /// Claude Code names the conversation in its hooks, but not in its MCP calls.
    async fn announce_conversation(&self) -> Result<(), Refusal> {
        let context = self.call("{}")?.context().unwrap_or_default();
        let holder = self.gateway.replica.read(|state| state.directory.holder_of(&self.grant.id));
        let (HookClient::ClaudeCode, Some(holder), Some(id), Some(conversation)) =
            (self.client, holder, context.tool_call, context.conversation)
        else {
            return Ok(());
        };
        let key = HookKey::new(HookFactKind::Conversation, holder, id.as_bytes());
        self.gateway.ledger.put_fact(key, Some(HookFact::Conversation(conversation))).await
    }
}

/// Whether PowerShell is a tool of its own. It must not escape a guardrail's rules for `shell`.
fn evaluates_powershell(stack: &PolicyStack) -> bool {
    let mut guardrails = stack.guardrails().iter().map(|it| &it.policy);
    stack.own().names_tool(POWERSHELL)
        && guardrails.all(|it| it.names_tool(POWERSHELL) || !it.names_tool("shell"))
}
