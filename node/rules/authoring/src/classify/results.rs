//! Decides which data labels a tool's results get.

use super::ClassifiedTool;
use super::ToolClass::{Execute, Read, Secret};
use super::vocabulary::{self as known, list};
use super::words::SplitWords;
use crate::tools::DescribedTool;

list!(
    /// Words for what a clock returns.
    CLOCK,
    "date datetime day now time timestamp timezone"
);
list!(
    /// Verbs that return stored data, although they may change something too.
    DELIVERS,
    "clone consume dequeue download export import load next open pop pull receive sync transcribe"
);
list!(
    /// Words and word pairs for identity documents, payment cards and health records.
    SENSITIVE,
    "card_number credit_card cvc cvv debit_card driver_license driving_licence health_record \
     medical_history medical_record national_id passport social_security ssn tax_id"
);

/// A result with data is untrusted, because almost any field can hold an outsider's text. It is
/// private unless it comes from the web or the tool's name says that it is public.
pub(super) fn label(
    tool: &DescribedTool,
    name: &SplitWords,
    texts: &[SplitWords],
    takes_url: bool,
    found: &mut ClassifiedTool,
) {
    let changes = [known::WRITE_VERBS, known::DESTROY, known::SEND]
        .iter()
        .any(|it| name.find_verb(it).is_some());
    let reads = [known::READ_VERBS, DELIVERS].iter().any(|it| name.find_verb(it).is_some());
    let returns_data = found.is(Read) || found.is(Execute) || reads || !changes;
    let is_web = name.find(known::WEB).is_some() || (returns_data && takes_url);
    let is_clock = name.0.len() <= 3
        && matches!(name.0.as_slice(), [.., word, unit] if word == "current" && CLOCK.has(unit))
        && tool.hint("openWorldHint") != Some(true);
    found.untrusted = is_web || (returns_data && !is_clock);
    found.private = found.is(Secret)
        || found.is(Execute)
        || (returns_data && !is_web && name.find(known::PUBLIC).is_none());
    let mentions =
        |text: &SplitWords| text.find(SENSITIVE).is_some() || text.find_pair(SENSITIVE).is_some();
    found.sensitive =
        returns_data && (found.is(Secret) || texts.iter().chain([name]).any(mentions));
}
