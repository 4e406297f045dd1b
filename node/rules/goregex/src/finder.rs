//! Finds all matches of a pattern, like Go's `FindAll`. Searches share one step budget, so many
//! short texts cost no more than one long one.

use alloc::vec::Vec;
use core::mem;
use core::ops::Range;

use regex_automata::nfa::thompson::{NFA, State};
use regex_automata::util::pool::Pool;
use regex_automata::util::primitives::StateID;

use super::{Compiler, GoRegex, GoRegexError, engine, parse, vm};

/// A compiled pattern that also reports match positions.
#[derive(Debug)]
pub struct Finder {
    regex: GoRegex,
    nfa: NFA,
    memory: Pool<SearchMemory>,
}

/// A search has used up its steps.
#[derive(Clone, Copy, Debug)]
pub struct OutOfSteps;

#[derive(Debug, Default)]
struct SearchMemory {
    /// Threads in priority order, each with the start of its match.
    here: Vec<(StateID, usize)>,
    next: Vec<(StateID, usize)>,
    pending: Vec<StateID>,
    /// The round in which each state was last reached.
    reached: Vec<u64>,
    round: u64,
}

impl Compiler {
    pub fn finder(&mut self, pattern: &str) -> Result<Finder, GoRegexError> {
        let regex = self.compile(pattern)?;
        let hir = parse::parse(pattern, &self.limits, &mut self.library)?;
        let nfa = engine::nfa(&hir, &self.limits, &mut self.automaton_bytes)?;
        Ok(Finder { regex, nfa, memory: Pool::new(SearchMemory::default) })
    }
}

impl Finder {
    /// Whether the pattern matches anywhere. An empty match counts.
    pub fn is_match(&self, text: &str, steps: &mut usize) -> Result<bool, OutOfSteps> {
        if self.regex.has_dfa() {
            return self.regex.is_match(text).ok_or(OutOfSteps);
        }
        Ok(self.first(&mut self.memory.get(), text, 0, steps)?.is_some())
    }

    /// Calls `show` for each non-empty match, from left to right.
    pub fn each(
        &self,
        text: &str,
        steps: &mut usize,
        show: &mut dyn FnMut(Range<usize>),
    ) -> Result<(), OutOfSteps> {
        if self.regex.has_dfa() && !self.is_match(text, steps)? {
            return Ok(());
        }
        let mut memory = self.memory.get();
        let mut from = 0;
        while let Some(found) = self.first(&mut memory, text, from, steps)? {
            from = found.end + usize::from(found.is_empty());
            if !found.is_empty() {
                show(found);
            }
        }
        Ok(())
    }

    fn first(
        &self,
        memory: &mut SearchMemory,
        text: &str,
        from: usize,
        steps: &mut usize,
    ) -> Result<Option<Range<usize>>, OutOfSteps> {
        let SearchMemory { here, next, pending, reached, round } = memory;
        reached.resize(self.nfa.states().len(), 0);
        next.clear();
        let bytes = text.as_bytes();
        let mut found = None;
        for at in from..=bytes.len() {
            mem::swap(here, next);
            next.clear();
            pending.clear();
            *round += 1;
            match found {
                None if text.is_char_boundary(at) => here.push((self.nfa.start_anchored(), at)),
                Some(_) if here.is_empty() => break,
                Some(_) | None => {}
            }
            'threads: for &(id, start) in &*here {
                pending.push(id);
                while let Some(id) = pending.pop() {
                    *steps = steps.checked_sub(1).ok_or(OutOfSteps)?;
                    let last = reached.get_mut(id.as_usize());
                    if last.is_none_or(|last| mem::replace(last, *round) == *round) {
                        continue;
                    }
                    match self.nfa.state(id) {
                        state @ (State::ByteRange { .. } | State::Sparse(_) | State::Dense(_)) => {
                            let after = bytes.get(at).and_then(|byte| vm::after(state, *byte));
                            next.extend(after.map(|id| (id, start)));
                        }
                        State::Look { look, next } => {
                            let holds = self.nfa.look_matcher().matches(*look, bytes, at);
                            pending.extend(holds.then_some(*next));
                        }
                        State::Union { alternates } => pending.extend(alternates.iter().rev()),
                        State::BinaryUnion { alt1, alt2 } => pending.extend([*alt2, *alt1]),
                        State::Capture { next, .. } => pending.push(*next),
                        State::Fail => {}
                        // Only the threads before this one can still find a better match.
                        State::Match { .. } => {
                            found = Some(start..at);
                            break 'threads;
                        }
                    }
                }
            }
        }
        Ok(found)
    }
}
