//! Assigns the arguments of a command to the slots of a synopsis, as GNU `getopt` reads them.

use alloc::format;
use alloc::vec::Vec;

use crate::limits;
use crate::objection::{ShellObjection, ShellResult, forbidden, over_limit, quoted, unknown};
use crate::synopsis::{
    ANY_FLAG, ANY_GLOB, ArgumentSlot, FlagList, ListedFlag, NUMBER_FLAG, SlotKind, Synopsis,
};
use crate::word::{ShellWord, WordForm, assigned_name, joined};

pub(crate) struct ArgumentBinding<'a> {
    words: &'a [ShellWord<'a>],
    /// The words that are not assigned yet. In the end, the command that a wrapper runs.
    pub(crate) rest: &'a [ShellWord<'a>],
    pub(crate) values: Vec<(&'a ArgumentSlot, ShellWord<'a>)>,
    /// A list of paths that got no argument. Many programs then use the working directory.
    pub(crate) empty_paths: Option<&'a ArgumentSlot>,
    /// How many subcommands matched.
    pub(crate) subcommands: usize,
    /// Whether a word after the program was taken by a placeholder before a subcommand.
    pub(crate) has_placeholder_in_head: bool,
    pub(crate) short_flags: usize,
}

impl<'a> ArgumentBinding<'a> {
    pub(crate) fn new(words: &'a [ShellWord<'a>]) -> Self {
        Self {
            words,
            rest: words,
            values: Vec::new(),
            empty_paths: None,
            subcommands: 0,
            has_placeholder_in_head: false,
            short_flags: 0,
        }
    }

    /// Binds the program and its subcommands.
    pub(crate) fn head(&mut self, synopsis: &'a Synopsis) -> ShellResult {
        for (flags, slot) in &synopsis.head {
            let mut word = self.required()?;
            while is_flag(word) && !slot.lists(word.text) {
                self.flag(flags, word)?;
                word = self.required()?;
            }
            word.literal()?;
            if slot.lists(word.text) {
                self.subcommands += 1;
            } else if matches!(slot.kind, SlotKind::OneOf(_)) {
                return Err(self.mismatch("is not an allowed command"));
            } else {
                self.has_placeholder_in_head |= self.subcommands > 0;
                self.values.push((slot, word));
            }
        }
        Ok(())
    }

    /// Binds the flags and operands that follow the head.
    pub(crate) fn tail(&mut self, synopsis: &'a Synopsis) -> ShellResult {
        let flags = &synopsis.flags;
        let slots = synopsis.operands.as_slice();
        if synopsis.is_wrapper() {
            return self.wrapper(flags, slots);
        }
        let has_any_flag = flags.has(ANY_FLAG);
        let is_unrestricted = has_any_flag && flags.listed.len() == 1;
        if is_unrestricted && matches!(slots, [slot] if slot.repeats && slot.is_any_text()) {
            self.rest = &[];
            return Ok(());
        }
        // `find` goes on reading flags after `--`.
        let has_separator = flags.has("--")
            || (has_any_flag && !flags.has_single_dash_words && !flags.listed.contains_key("--"));
        let mut operands = Vec::new();
        while let Some(word) = self.next() {
            if has_separator && word.is_literal() && word.text == "--" {
                operands.extend_from_slice(core::mem::take(&mut self.rest));
            } else if is_flag(word) {
                self.flag(flags, word)?;
            } else if word.is_literal() || !word.prefix().is_empty() {
                operands.push(word);
            } else if word.form != WordForm::Glob {
                return Err(word.unknown());
            } else if is_unrestricted || flags.has(ANY_GLOB) {
                operands.push(word);
            } else {
                return Err(unknown(word.source, "could expand to a flag; begin it with `./`"));
            }
        }
        self.operands(slots, &operands)
    }

    fn operands(&mut self, slots: &'a [ArgumentSlot], operands: &[ShellWord<'a>]) -> ShellResult {
        let required = slots.iter().filter(|slot| !slot.repeats).count();
        let Some(extra) = operands.len().checked_sub(required) else {
            return Err(self.mismatch("has fewer operands than the rule requires"));
        };
        let mut operands = operands.iter().copied();
        for slot in slots {
            if slot.repeats && extra == 0 && slot.is_path() {
                self.empty_paths = Some(slot);
            }
            for word in operands.by_ref().take(if slot.repeats { extra } else { 1 }) {
                self.values.push((slot, if slot.repeats { word } else { single(word)? }));
            }
        }
        operands.next().map_or(Ok(()), |word| Err(self.not_allowed(word.source, "operand")))
    }

    /// A wrapper's flags end at its first operand.
    fn wrapper(&mut self, flags: &'a FlagList, slots: &'a [ArgumentSlot]) -> ShellResult {
        while let Some(word) = self.next_if(is_flag) {
            if word.literal()? == "--" && flags.has("--") {
                break;
            }
            self.flag(flags, word)?;
        }
        for slot in slots.iter().filter(|slot| slot.kind != SlotKind::Command) {
            if slot.repeats {
                while let Some(word) = self.next_if(|word| assigned_name(word.text).is_some()) {
                    self.values.push((slot, single(word)?));
                }
            } else {
                let word = self.required()?;
                word.literal()?;
                self.values.push((slot, word));
            }
        }
        match self.rest {
            [] => Err(self.mismatch("is allowed only with a command to run")),
            _ => Ok(()),
        }
    }

    fn flag(&mut self, flags: &'a FlagList, mut word: ShellWord<'a>) -> ShellResult {
        // If no file is named like a flag, `--include=*.rs` stays as it is.
        if word.form == WordForm::Glob && flags.has(ANY_GLOB) {
            word.form = WordForm::Literal;
        }
        let known = word.prefix();
        let letters = known.get(1..).unwrap_or_default();
        if word.is_literal()
            && flags.has(NUMBER_FLAG)
            && letters.bytes().all(|c| c.is_ascii_digit())
        {
            return Ok(());
        }
        if !known.starts_with("--") && !flags.has_single_dash_words {
            return self.cluster(flags, word);
        }
        let (name, attached) = match known.split_once('=') {
            Some((name, _)) => (name, word.text.get(name.len() + 1..)),
            None => (word.literal()?, None),
        };
        match (flags.listed.get(name), attached) {
            _ if name == "--" => Err(self.not_allowed(name, "flag")),
            (Some(flag), None) if flag.is_allowed_alone => Ok(()),
            (Some(ListedFlag { value: Some(slot), .. }), _) => self.value(slot, word, attached),
            (None, _) if flags.has(ANY_FLAG) => check_abbreviation(flags, name),
            _ => Err(self.not_allowed(word.source, "flag")),
        }
    }

    /// Binds short flags such as `-la` and `-n5`.
    fn cluster(&mut self, flags: &'a FlagList, word: ShellWord<'a>) -> ShellResult {
        let known = word.prefix();
        let has_any_flag = flags.has(ANY_FLAG);
        for (at, letter) in known.char_indices().skip(1) {
            self.short_flags += 1;
            if self.short_flags > limits::SHORT_FLAGS {
                return Err(over_limit(limits::SHORT_FLAGS, "short flags"));
            }
            let name = format!("-{letter}");
            let end = at + letter.len_utf8();
            let listed = if letter == '-' { None } else { flags.listed.get(&name) };
            match listed {
                Some(ListedFlag { value: Some(slot), .. }) if end < known.len() => {
                    let attached = word.text.get(end..).unwrap_or_default();
                    if attached.starts_with('=') && !slot.is_any_text() {
                        return Err(unknown(word.source, "has a `=` that only some programs drop"));
                    }
                    return self.value(slot, word, Some(attached));
                }
                Some(flag) if flag.is_allowed_alone => {}
                Some(ListedFlag { value: Some(slot), .. }) => {
                    word.literal()?;
                    return self.value(slot, word, None);
                }
                None if has_any_flag => {}
                _ => return Err(self.not_allowed(&name, "flag")),
            }
        }
        word.literal().map(drop)
    }

    fn value(
        &mut self,
        slot: &'a ArgumentSlot,
        flag: ShellWord<'a>,
        attached: Option<&'a str>,
    ) -> ShellResult {
        let value = match attached {
            Some(_) if !flag.is_literal() && !slot.is_any_text() => return Err(flag.unknown()),
            Some(text) => ShellWord { text, ..flag },
            None => single(self.next().ok_or_else(|| forbidden(flag.source, "needs a value"))?)?,
        };
        self.values.push((slot, value));
        Ok(())
    }

    fn next(&mut self) -> Option<ShellWord<'a>> {
        self.rest.split_off_first().copied()
    }

    fn next_if(&mut self, test: impl Fn(ShellWord<'a>) -> bool) -> Option<ShellWord<'a>> {
        self.rest.first().filter(|word| test(**word))?;
        self.next()
    }

    fn required(&mut self) -> ShellResult<ShellWord<'a>> {
        self.next().ok_or_else(|| self.mismatch("is not an allowed command"))
    }

    /// Objects to the words that were read so far.
    fn mismatch(&self, reason: &str) -> ShellObjection {
        let read = self.words.get(..self.words.len() - self.rest.len());
        forbidden(&joined(read.unwrap_or_default()), reason)
    }

    fn not_allowed(&self, part: &str, what: &str) -> ShellObjection {
        forbidden(part, &format!("is not an allowed {what} in {}", quoted(&joined(self.words))))
    }
}

fn is_flag(word: ShellWord<'_>) -> bool {
    word.prefix().starts_with('-') && !(word.is_literal() && word.text == "-")
}

fn single(word: ShellWord<'_>) -> ShellResult<ShellWord<'_>> {
    match word.is_single() {
        true => Ok(word),
        false => Err(unknown(word.source, "could expand to several arguments")),
    }
}

/// Many programs accept `--out` for `--output`, and some accept `--exec` for `-exec`.
fn check_abbreviation(flags: &FlagList, name: &str) -> ShellResult {
    let meant = flags.listed.iter().find(|(listed, flag)| {
        let is_similar = (name.starts_with("--") && listed.starts_with(name))
            || (flags.has_single_dash_words
                && listed.trim_start_matches('-') == name.trim_start_matches('-'));
        is_similar && (flag.is_forbidden() || flag.value.is_some())
    });
    meant.map_or(Ok(()), |(listed, _)| {
        Err(unknown(name, &format!("could stand for {}", quoted(listed))))
    })
}
