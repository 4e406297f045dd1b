//! Reads the flags that exempt a command from an entry of a blocklist. A flag that blocks counts
//! wherever it may stand. One that exempts counts only where the program certainly reads it.

use alloc::string::String;
use alloc::vec::Vec;

use crate::flags::KnownFlags;
use crate::objection::ShellResult;
use crate::rule::ShellCheck;
use crate::synopsis::{ArgumentSlot, SlotKind};
use crate::word::ShellWord;

/// One occurrence of an exempting flag.
struct FlagUse<'a> {
    value: Option<ShellWord<'a>>,
    /// The values that the rule's `flags` give it.
    listed: Option<&'a ArgumentSlot>,
}

/// The flags of one mark, as `!-n|--dry-run` or `!-c=<text:query>`.
#[derive(Clone, Copy)]
pub(crate) struct ExemptingFlag<'a> {
    pub(crate) names: &'a [String],
    pub(crate) value: Option<&'a ArgumentSlot>,
}

impl ShellCheck<'_> {
    /// Programs differ in which of several occurrences wins, so each must exempt.
    pub(crate) fn is_exempt(
        &self,
        flag: ExemptingFlag<'_>,
        flags: KnownFlags<'_>,
        words: &[ShellWord<'_>],
    ) -> ShellResult<bool> {
        self.spend_on_flags(words)?;
        self.spend(flag.names.len() * words.len())?;
        let uses = flag.uses(flags, words).unwrap_or_default();
        for FlagUse { value, listed } in &uses {
            let is_known = match (*value, flag.value.or(*listed)) {
                (None, _) => flag.value.is_none(),
                (Some(value), None) => value.is_literal() && value.text == "true",
                (Some(value), Some(slot)) if matches!(slot.kind, SlotKind::OneOf(_)) => {
                    value.is_literal() && slot.lists(value.text)
                }
                (Some(value), Some(slot)) => self.has_patterns(slot, value)?,
            };
            if !is_known {
                return Ok(false);
            }
        }
        Ok(!uses.is_empty())
    }
}

impl ExemptingFlag<'_> {
    fn has_name(self, name: &str) -> bool {
        self.names.iter().any(|it| it == name)
    }

    /// `None` if the command turns the flag off, as `--no-dry-run` and `--dry-run false` do.
    fn uses<'a>(self, flags: KnownFlags<'a>, words: &[ShellWord<'a>]) -> Option<Vec<FlagUse<'a>>> {
        let mut found = Vec::new();
        let mut rest = words.iter().skip(1).copied().peekable();
        while let Some(word) = rest.next().filter(|it| it.text != "--") {
            if !word.text.starts_with('-') || word.text == "-" {
                if flags.end_at_operand() {
                    break;
                }
                continue;
            }
            let (whole, after) = word.text.split_at(word.text.find('=').unwrap_or(word.text.len()));
            if let Some(negated) = whole.strip_prefix("--no-")
                && self.names.iter().any(|name| name.strip_prefix("--") == Some(negated))
            {
                return None;
            }
            let parts = match flags.is_one_flag(word.text) || self.has_name(whole) {
                true => Vec::from([(whole.into(), after)]),
                false => flags.parts(word.text),
            };
            for (name, after) in parts {
                let is_exempting = self.has_name(&name);
                let needs_value = is_exempting && self.value.is_some();
                let listed = flags.listed(&name);
                let slot = listed.and_then(|it| it.value.as_ref());
                let is_open = after.is_empty() && !word.is_literal();
                let is_attached = !after.is_empty() && (needs_value || slot.is_some());
                let value = if is_open || is_attached || after.starts_with('=') {
                    Some(ShellWord { text: after.strip_prefix('=').unwrap_or(after), ..word })
                } else if needs_value || flags.takes_value(&name) == Some(true) {
                    rest.next()
                } else {
                    None
                };
                if is_exempting {
                    if value.is_none() && rest.peek().is_some_and(|next| next.text == "false") {
                        return None;
                    }
                    found.push(FlagUse { value, listed: slot });
                }
                // The letters after an unknown flag may be its value.
                if value.is_some() || (listed.is_none() && !is_exempting) {
                    break;
                }
            }
        }
        Some(found)
    }
}
