//! Patterns of JSON Schema: the meaning of ECMA-262 with the `u` flag, in linear time.
//!
//! Whether a look-around holds depends only on the position in the text. So each one is decided
//! for all positions in a single pass, backwards for a look-ahead, and the pattern around it then
//! looks the answer up. Back-references have no such method and are not supported.

mod syntax;

use alloc::vec;
use alloc::vec::Vec;
use core::mem;

use regex_automata::nfa::thompson::{NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;

use self::syntax::{EcmaSyntax, Lookaround, ScanDirection};
use super::engine::{self, RegexEngine};
use super::{Compiler, parse, vm};

/// A compiled pattern of a schema.
#[derive(Debug)]
pub struct SchemaPattern(PatternForm);

#[derive(Debug)]
enum PatternForm {
    /// A full DFA, which is the fast path for most patterns.
    Table(RegexEngine),
    /// The look-arounds, inner ones first, and then the whole pattern.
    Passes(Vec<Lookaround<NFA>>, NFA),
}

impl Compiler {
    /// Compiles a schema's pattern. Returns `None` if it has a back-reference, is too large, or is
    /// invalid. A pattern that is valid only in Go, such as `(?i)a` or `\Aa\z`, has Go's meaning.
    pub fn schema_pattern(&mut self, pattern: &str) -> Option<SchemaPattern> {
        if pattern.len() > self.limits.pattern_bytes_max {
            return None;
        }
        let made = &mut self.automaton_bytes;
        let (whole, lookarounds) = match syntax::parse(pattern, made) {
            Some(EcmaSyntax { whole, lookarounds }) => (whole, lookarounds),
            None => {
                let whole = parse::parse(pattern, &self.limits, &mut self.library);
                (whole.ok()?, Vec::new())
            }
        };
        if lookarounds.is_empty() {
            let engine = RegexEngine::new(&whole, &self.limits, made).ok()?;
            if engine.has_table() {
                return Some(SchemaPattern(PatternForm::Table(engine)));
            }
        }
        let mut nfa = |hir| engine::nfa_with(hir, WhichCaptures::All, &self.limits, made).ok();
        let passes = lookarounds.iter().map(|one| {
            Some(Lookaround {
                body: nfa(&one.body)?,
                direction: one.direction,
                is_negative: one.is_negative,
            })
        });
        let passes = passes.collect::<Option<_>>()?;
        Some(SchemaPattern(PatternForm::Passes(passes, nfa(&whole)?)))
    }
}

impl SchemaPattern {
    /// Whether the pattern matches anywhere in the text. `None` if `steps` runs out.
    pub fn is_match(&self, text: &str, steps: &mut usize) -> Option<bool> {
        let (lookarounds, whole) = match &self.0 {
            PatternForm::Table(engine) => return engine.search(text),
            PatternForm::Passes(lookarounds, whole) => (lookarounds, whole),
        };
        let mut holds: Vec<Vec<bool>> = Vec::with_capacity(lookarounds.len());
        for one in lookarounds {
            let mut at_each = vec![one.is_negative; text.len() + 1];
            PatternPass::new(&one.body, text, &holds, steps)?.run(one.direction, |at| {
                if let Some(slot) = at_each.get_mut(at) {
                    *slot = !one.is_negative;
                }
                false
            })?;
            holds.push(at_each);
        }
        PatternPass::new(whole, text, &holds, steps)?.run(ScanDirection::Forward, |_| true)
    }
}

/// One pass of an automaton over a text, in which a match may begin at every character.
struct PatternPass<'a> {
    nfa: &'a NFA,
    text: &'a str,
    /// For each look-around evaluated so far, whether it holds at each byte offset.
    holds: &'a [Vec<bool>],
    steps: &'a mut usize,
    /// States whose transitions are still to be followed, and states that wait for a byte.
    pending: Vec<StateID>,
    waiting: Vec<StateID>,
    /// The round in which each state was last reached.
    reached: Vec<usize>,
    round: usize,
}

impl<'a> PatternPass<'a> {
    fn new(
        nfa: &'a NFA,
        text: &'a str,
        holds: &'a [Vec<bool>],
        steps: &'a mut usize,
    ) -> Option<Self> {
        // Clearing memory is far cheaper than a step, but is charged so that many short texts add
        // up.
        *steps = steps.checked_sub(1 + nfa.states().len() / 256)?;
        Some(Self {
            nfa,
            text,
            holds,
            steps,
            pending: Vec::new(),
            waiting: Vec::new(),
            reached: vec![0; nfa.states().len()],
            round: 0,
        })
    }

    /// Calls `found` with each offset at which a match ends, until it returns true.
    fn run(
        mut self,
        direction: ScanDirection,
        mut found: impl FnMut(usize) -> bool,
    ) -> Option<bool> {
        let mut chars = self.text.chars();
        let is_forward = direction == ScanDirection::Forward;
        let mut at = if is_forward { 0 } else { self.text.len() };
        loop {
            self.pending.push(self.nfa.start_anchored());
            if self.follow(at)? && found(at) {
                return Some(true);
            }
            let next = match direction {
                ScanDirection::Forward => chars.next().map(|c| (c, at + c.len_utf8())),
                ScanDirection::Backward => chars.next_back().map(|c| (c, at - c.len_utf8())),
            };
            let Some((c, behind)) = next else {
                return Some(false);
            };
            // In both directions the bytes of one character keep their order.
            for (index, byte) in c.encode_utf8(&mut [0; 4]).bytes().enumerate() {
                if index > 0 {
                    self.follow(at)?;
                }
                let nfa = self.nfa;
                let waiting = self.waiting.drain(..);
                self.pending.extend(waiting.filter_map(|id| vm::after(nfa.state(id), byte)));
            }
            at = behind;
        }
    }

    /// Follows the pending states to those that consume a byte; true if a match state is reached.
    fn follow(&mut self, at: usize) -> Option<bool> {
        self.round += 1;
        let mut is_match = false;
        while let Some(id) = self.pending.pop() {
            *self.steps = self.steps.checked_sub(1)?;
            if mem::replace(self.reached.get_mut(id.as_usize())?, self.round) == self.round {
                continue;
            }
            match self.nfa.state(id) {
                State::ByteRange { .. } | State::Sparse(_) | State::Dense(_) => {
                    self.waiting.push(id);
                }
                State::Look { look, next } => {
                    let looks = self.nfa.look_matcher();
                    let holds = looks.matches(*look, self.text.as_bytes(), at);
                    self.pending.extend(holds.then_some(*next));
                }
                // Group 0 is the whole automaton. Group n stands for the nth look-around.
                State::Capture { next, group_index, .. } => {
                    let holds = match group_index.as_usize().checked_sub(1) {
                        Some(index) => *self.holds.get(index)?.get(at)?,
                        None => true,
                    };
                    self.pending.extend(holds.then_some(*next));
                }
                State::Union { alternates } => self.pending.extend(alternates.iter()),
                State::BinaryUnion { alt1, alt2 } => self.pending.extend([*alt1, *alt2]),
                State::Fail => {}
                State::Match { .. } => is_match = true,
            }
        }
        Some(is_match)
    }
}
