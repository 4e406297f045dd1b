//! Keeps instructions and skills that were not accepted out of a server's responses.

use tollbook_mcp::skills::SkillManifest;
use tollbook_mcp::{ResultField, edit, reply};
use tollbook_state::command::OnChange;

use super::exchange::Exchange;
use crate::inventory::{self, texts};
use crate::pinned_content::PinnedContent;

const NOT_ACCEPTED: &str = "This skill is new, has changed, or has no fixed files. An \
    administrator can review it with `tollbook server tools`.";

impl Exchange<'_> {
    /// The response that the client gets instead, if this one has something that is not accepted.
    pub(super) async fn pinned(&self, response: &[u8]) -> Option<Vec<u8>> {
        match self.sent.pinned.as_deref()? {
            PinnedContent::Instructions => Box::pin(self.with_instructions(response)).await,
            PinnedContent::Skills => Box::pin(self.with_skills(response)).await,
            PinnedContent::Skill => Box::pin(self.with_skill(response)).await,
            PinnedContent::SkillFile { uri, manifests } => self.with_file(response, uri, manifests),
        }
    }

    async fn with_instructions(&self, response: &[u8]) -> Option<Vec<u8>> {
        let server = self.grant.server;
        let field = ResultField::of(response, "instructions");
        // An error says nothing about the server's instructions.
        if field.is_none() && ResultField::of(response, "capabilities").is_none() {
            return None;
        }
        let listed = field.as_ref().and_then(ResultField::value);
        let differ_by_caller = listed.is_some()
            && (!self.grant.upstream.passed().is_empty()
                || self.gateway.replica.read(|state| inventory::is_personal(state, server)));
        let given = texts::instructions(self.gateway, server, listed, differ_by_caller).await;
        if listed.is_some() && given.as_deref() == listed {
            return None;
        }
        Some(field?.replaced(given.as_deref()))
    }

    async fn with_skills(&self, response: &[u8]) -> Option<Vec<u8>> {
        let field = ResultField::of(response, "skills")?;
        let entries = field.value().and_then(edit::elements).unwrap_or_default();
        let cursor = ResultField::of(response, "nextCursor").and_then(|it| it.value());
        let is_last = cursor.is_none_or(|cursor| cursor == "null");
        let accepted = texts::skills(self.gateway, self.grant.server, entries, is_last).await;
        Some(field.replaced(Some(&format!("[{}]", accepted.join(",")))))
    }

    async fn with_skill(&self, response: &[u8]) -> Option<Vec<u8>> {
        let entry = Vec::from_iter(ResultField::of(response, "skill")?.value());
        let accepted = texts::skills(self.gateway, self.grant.server, entry, false).await;
        accepted.is_empty().then(|| self.withheld())
    }

    fn with_file(&self, response: &[u8], uri: &str, manifests: &[String]) -> Option<Vec<u8>> {
        let inventory = self.gateway.replica.read(|state| state.tools.inventory(self.grant.server));
        if inventory.on_change == OnChange::Note {
            return None;
        }
        let items = ResultField::of(response, "contents")?.value().and_then(edit::elements);
        let manifests = Vec::from_iter(manifests.iter().filter_map(|it| SkillManifest::read(it)));
        let is_accepted = |item: &&str| manifests.iter().any(|it| it.has_file(uri, item));
        (!items.is_some_and(|items| items.iter().all(is_accepted))).then(|| self.withheld())
    }

    fn withheld(&self) -> Vec<u8> {
        let text = format!("[RESULT WITHHELD] {NOT_ACCEPTED}");
        reply::error(200, self.id(), reply::METHOD_DENIED, &text, None).body
    }
}
