//! Classifies a server's tools by the library or by rules, and corrects that with the facts.

use crate::classify::ToolClass::{self, Money, Send};
use crate::classify::{Destinations, ToolSubjects, classify};
use crate::facts::{InvalidFacts, OperatorFacts};
use crate::library::{KnownTool, LibraryEntry};
use crate::roles::ArgumentRole;
use crate::tools::DescribedTool;

pub(super) fn known(
    entry: Option<&'static LibraryEntry>,
    tool: &DescribedTool,
    server: &str,
) -> KnownTool {
    let reviewed = entry.and_then(|entry| entry.review(tool));
    reviewed.unwrap_or_else(|| {
        let classes = classify(tool);
        KnownTool {
            destinations: if classes.is(Send) || classes.is(Money) {
                Destinations::of(tool, &classes, None)
            } else {
                None
            },
            tool: classes,
            rules: &[],
            is_restricted: false,
            subjects: ToolSubjects::of(tool, server),
            is_reviewed: false,
        }
    })
}

pub(super) fn correct(known: &mut KnownTool, tool: &DescribedTool, facts: &OperatorFacts) {
    let stated = facts.roles.get(tool.name());
    if !facts.correct(&mut known.tool) && stated.is_none() {
        return;
    }
    known.is_reviewed = true;
    for (role, _) in stated.into_iter().flatten().filter(|(_, names)| !names.is_empty()) {
        known.tool.add(
            ToolClass::of_role(*role),
            &format!("the facts give it the role `{}`", role.name()),
        );
    }
    stated.inspect(|roles| known.subjects.replace(roles));
    let of = |recipient| Destinations::of(tool, &known.tool, recipient);
    known.destinations = match stated.and_then(|roles| roles.get(&ArgumentRole::Recipient)) {
        Some(names) => names.first().and_then(|name| of(Some(name))),
        None => known.destinations.take().or_else(|| of(None)),
    };
}

impl OperatorFacts {
    /// Checks that the roles name tools and arguments of this server.
    pub fn fit(&self, tools: &[DescribedTool]) -> Result<(), InvalidFacts> {
        for (name, roles) in &self.roles {
            let invalid = |why: &str| {
                InvalidFacts(format!("the roles of the tool `{name}` cannot be used: {why}"))
            };
            let tool = tools.iter().find(|tool| tool.name() == name);
            let tool = tool.ok_or_else(|| invalid("this server has no such tool"))?;
            if roles.iter().filter(|(role, names)| role.is_run() && !names.is_empty()).count() > 1 {
                return Err(invalid("give only one of `shell` and the dialects of SQL"));
            }
            let subjects = ToolSubjects::of(tool, "");
            for (role, names) in roles {
                if names.len() > 1 && !role.takes_several() {
                    return Err(invalid(&format!("only one argument can be `{}`", role.name())));
                }
                if let Some(why) = names.iter().find_map(|name| subjects.fault(*role, name)) {
                    return Err(invalid(&why));
                }
            }
        }
        Ok(())
    }
}
