//! Finds the requests whose responses have instructions or skills.

use tollbook_mcp::edit;
use tollbook_mcp::methods::{RESOURCES_READ, SKILLS_GET, SKILLS_LIST};
use tollbook_mcp::skills::is_in_skill;
use tollbook_policy::{MethodDecision, PolicyStack};
use tollbook_raft::Replica;
use tollbook_state::State;
use tollbook_state::command::{SKILL_PREFIX, ServerId};

use crate::call::Call;

/// What a response has that is pinned.
#[derive(Debug)]
pub(crate) enum PinnedContent {
    Instructions,
    Skills,
    Skill,
    /// With the accepted manifests of the skills in whose directories it is.
    SkillFile {
        uri: String,
        manifests: Vec<String>,
    },
}

impl PinnedContent {
    pub(crate) fn of(
        replica: &Replica,
        server: ServerId,
        policy: Option<&PolicyStack>,
        call: &Call,
    ) -> Option<Box<Self>> {
        Some(Box::new(match call.method() {
            "initialize" | "server/discover" => Self::Instructions,
            SKILLS_LIST => Self::Skills,
            SKILLS_GET => Self::Skill,
            RESOURCES_READ if policy.is_some_and(allows_skills) => {
                let uri = call.message()?.params()?.get("uri")?.as_str()?.into_owned();
                let manifests = replica.read(|state| manifests_over(state, server, &uri))?;
                Self::SkillFile { uri, manifests }
            }
            _ => return None,
        }))
    }
}

/// Whether a policy allows all that a client needs to use skills.
pub(crate) fn allows_skills(policy: &PolicyStack) -> bool {
    let methods = [SKILLS_LIST, SKILLS_GET, RESOURCES_READ];
    methods.iter().all(|method| matches!(policy.method(method), MethodDecision::Allow(_)))
}

/// The accepted manifests of the skills in whose directories a resource is. `None` if it is in no
/// skill's directory.
fn manifests_over(state: &State, server: ServerId, uri: &str) -> Option<Vec<String>> {
    let is_over =
        |name: &str| name.strip_prefix(SKILL_PREFIX).is_some_and(|it| is_in_skill(it, uri));
    let mut skills = state.tools.pins_of(server).filter(|pin| is_over(&pin.name)).peekable();
    skills.peek()?;
    let texts =
        skills.flat_map(|pin| state.tools.accepted_of(pin)).filter_map(|it| it.text.as_deref());
    Some(texts.filter_map(|text| edit::field(text, &["skill"])).map(str::to_owned).collect())
}
