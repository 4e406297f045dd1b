//! Chooses the regex engine: a full DFA, a lazy DFA, or the step-counting VM. Text that cannot be
//! part of any match is skipped first.
//!
//! Each engine either returns the correct answer or gives up, so two answers never differ. The same
//! searches must give up on every node, so state cached between searches is used only where an
//! answer is guaranteed anyway.
//!
//! Searches run forwards only: the end of the first match shows that there is one, and a reverse
//! automaton to find its start would take most of the memory.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::panic::{RefUnwindSafe, UnwindSafe};

use regex_automata::dfa::{Automaton, StartKind, dense};
use regex_automata::nfa::thompson::{self, NFA, WhichCaptures};
use regex_automata::util::pool::Pool;
use regex_automata::util::prefilter::Prefilter;
use regex_automata::util::primitives::StateID;
use regex_automata::{Anchored, Input, MatchKind, hybrid};
use regex_syntax::hir::literal::{ExtractKind, Extractor};
use regex_syntax::hir::{Dot, Hir, Look, Repetition};

use super::error::{GoRegexError, GoRegexErrorKind};
use super::vm::{self, Threads};
use super::{PREFILTER_LITERALS_MAX, PatternLimits, SKIP_BYTES_MAX};

/// The memory charged per byte of a literal prefix: one DFA state, with mostly unused classes.
const SKIP_MEMORY_A_BYTE: usize = 256;
/// Shorter texts are searched without the prefilter.
const SKIP_TEXT_BYTES_MIN: usize = 64;
/// How far a cache may grow beyond its empty size and still be retained for the next search.
const CACHE_KEPT_BYTES_MAX: usize = 256 << 10;
/// This many steps of DFA construction are charged as one byte of a policy's compile budget.
const STEPS_A_BYTE: usize = 32;
/// The minimum size of a lazy DFA state, excluding its row of transitions.
const LAZY_STATE_BYTES_MIN: usize = 64;

/// A pool of scratch memory for concurrent searches.
type Caches<C> = Pool<C, Box<dyn Fn() -> C + Send + Sync + UnwindSafe + RefUnwindSafe>>;

/// A compiled expression.
pub(super) struct RegexEngine {
    nfa: NFA,
    /// Whether a search is anchored at its first byte: see [`begin_at_characters`].
    anchored: Anchored,
    /// A prefilter that finds the earliest position where a match may begin.
    skip: Option<Prefilter>,
    searcher: Searcher,
    steps_max: usize,
}

/// The engine that runs a search.
enum Searcher {
    /// A full DFA: takes constant time per byte, and always has an answer.
    Table(Box<dense::DFA<Vec<u32>>>),
    /// For patterns whose full DFA would be too large: tries the lazy DFA, and falls back to the
    /// VM.
    Threads {
        lazy: Option<Box<Lazy>>,
        threads: Caches<Threads>,
        /// The most steps that the VM takes per byte.
        cost: usize,
    },
}

/// A lazy DFA, which builds states on demand and gives up when its cache is full.
struct Lazy {
    dfa: hybrid::dfa::DFA,
    caches: Caches<hybrid::dfa::Cache>,
    /// The largest cache that is retained for the next search.
    kept_bytes_max: usize,
}

impl RegexEngine {
    /// Adds the size of every automaton that is built to `made`, including those that are too
    /// large.
    pub(super) fn new(
        hir: &Hir,
        limits: &PatternLimits,
        made: &mut usize,
    ) -> Result<Self, GoRegexError> {
        let skip = if hir.properties().look_set_prefix().contains(Look::Start) {
            // A prefilter is useless if a match can begin only at the start.
            None
        } else {
            skip(hir, made)
        };
        let (nfa, anchored) = if hir.properties().look_set().contains(Look::WordAsciiNegate) {
            (nfa(&begin_at_characters(hir), limits, made)?, Anchored::Yes)
        } else {
            (nfa(hir, limits, made)?, Anchored::No)
        };
        let cost = vm::cost(&nfa);
        let searcher = match table(&nfa, anchored, cost, limits, made) {
            Some(table) => Searcher::Table(Box::new(table)),
            None => {
                let model = nfa.clone();
                let threads = Pool::new(Box::new(move || Threads::new(&model)) as Box<_>);
                Searcher::Threads { lazy: lazy(nfa.clone(), limits).map(Box::new), threads, cost }
            }
        };
        Ok(Self { nfa, anchored, skip, searcher, steps_max: limits.search_steps_max })
    }

    /// Whether the text has a match; `None` if the search exceeds the step limit. The result
    /// depends only on the pattern and the text, not on earlier searches.
    pub(super) fn search(&self, text: &str) -> Option<bool> {
        let from = match &self.skip {
            Some(skip) if text.len() >= SKIP_TEXT_BYTES_MIN => {
                match skip.find(text.as_bytes(), (0..text.len()).into()) {
                    Some(found) => found.start,
                    None => return Some(false),
                }
            }
            _ => 0,
        };
        let input = Input::new(text).range(from..).anchored(self.anchored).earliest(true);
        let (lazy, threads, cost) = match &self.searcher {
            Searcher::Table(table) => {
                let found = table.try_search_fwd(&input);
                return found.ok().map(|found| found.is_some());
            }
            Searcher::Threads { lazy, threads, cost } => (lazy, threads, *cost),
        };
        if let Some(Lazy { dfa, caches, kept_bytes_max }) = lazy.as_deref() {
            let mut cache = caches.get();
            // If the VM is sure to finish, cached states only save time. Otherwise they could
            // decide whether there is an answer, so start with an empty cache. It is recreated, not
            // reset: a reset retains and counts grown capacity, which can panic.
            if cost.saturating_mul(text.len() + 1) > self.steps_max {
                *cache = dfa.create_cache();
            }
            let found = dfa.try_search_fwd(&mut cache, &input);
            // A full cache would make every later search give up too, so one crafted text could
            // slow down all that follow. Large caches are dropped to bound memory per pattern.
            if found.is_err() || cache.memory_usage() > *kept_bytes_max {
                *cache = dfa.create_cache();
            }
            if let Ok(found) = found {
                return Some(found.is_some());
            }
        }
        let mut left = self.steps_max;
        vm::search(&self.nfa, &mut threads.get(), self.start(), from, text.as_bytes(), &mut left)
    }

    fn start(&self) -> StateID {
        match self.anchored {
            Anchored::No => self.nfa.start_unanchored(),
            Anchored::Yes | Anchored::Pattern(_) => self.nfa.start_anchored(),
        }
    }

    pub(super) fn has_table(&self) -> bool {
        matches!(self.searcher, Searcher::Table(_))
    }

    pub(super) fn size_bytes(&self) -> usize {
        let table = match &self.searcher {
            Searcher::Table(table) => table.memory_usage(),
            Searcher::Threads { .. } => 0,
        };
        let skip = self.skip.as_ref().map_or(0, Prefilter::memory_usage);
        table + skip + self.nfa.memory_usage()
    }
}

/// Builds a prefilter from the literal prefixes of matches. A few case-insensitive letters can
/// expand to hundreds of prefixes, so they are charged to `made`. The prefilter's real size is not
/// used: it differs between processors, and whether a policy loads must not.
fn skip(hir: &Hir, made: &mut usize) -> Option<Prefilter> {
    let mut beginnings = Extractor::new().kind(ExtractKind::Prefix).extract(hir);
    beginnings.optimize_for_prefix_by_preference();
    let beginnings = beginnings.literals()?;
    let bytes: usize = beginnings.iter().map(|one| one.as_bytes().len()).sum();
    if beginnings.len() > PREFILTER_LITERALS_MAX || bytes > SKIP_BYTES_MAX {
        return None;
    }
    *made = made.saturating_add(bytes.saturating_mul(SKIP_MEMORY_A_BYTE));
    Prefilter::new(MatchKind::LeftmostFirst, beginnings)
}

impl fmt::Debug for RegexEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegexEngine")
            .field("has_table", &self.has_table())
            .field("size_bytes", &self.size_bytes())
            .finish_non_exhaustive()
    }
}

/// Prepends a lazy loop over whole characters. An automaton that may begin at every byte would let
/// `\B` hold between the bytes of a character, where Go never looks.
fn begin_at_characters(hir: &Hir) -> Hir {
    let any = Hir::repetition(Repetition {
        min: 0,
        max: None,
        greedy: false,
        sub: Box::new(Hir::dot(Dot::AnyChar)),
    });
    Hir::concat([any, hir.clone()].into())
}

pub(super) fn nfa(
    hir: &Hir,
    limits: &PatternLimits,
    made: &mut usize,
) -> Result<NFA, GoRegexError> {
    nfa_with(hir, WhichCaptures::None, limits, made)
}

pub(super) fn nfa_with(
    hir: &Hir,
    captures: WhichCaptures,
    limits: &PatternLimits,
    made: &mut usize,
) -> Result<NFA, GoRegexError> {
    // Construction uses temporary states that the finished automaton does not have.
    let max = limits.nfa_bytes_max.saturating_mul(2);
    let config = thompson::Config::new()
        .which_captures(captures)
        // Only valid UTF-8 is searched, and no match begins inside a character.
        .utf8(false)
        .nfa_size_limit(Some(max));
    let nfa = thompson::Compiler::new().configure(config).build_from_hir(hir);
    let bytes = nfa.as_ref().map_or(max, NFA::memory_usage);
    *made = made.saturating_add(bytes);
    // Every error here is a size limit: of the automaton, or of its state ids.
    let nfa = if bytes <= limits.nfa_bytes_max { nfa.ok() } else { None };
    nfa.ok_or(GoRegexError {
        at: 0,
        kind: GoRegexErrorKind::SizeLimit { max: limits.nfa_bytes_max },
    })
}

/// Builds the full DFA, unless it would be too large or take too long.
fn table(
    nfa: &NFA,
    anchored: Anchored,
    cost: usize,
    limits: &PatternLimits,
    made: &mut usize,
) -> Option<dense::DFA<Vec<u32>>> {
    // Computing one table entry may follow every epsilon transition.
    let entries = limits.table_steps_max / vm::epsilon_cost(nfa).max(1);
    let bytes_max = limits.dfa_bytes_max.min(entries.saturating_mul(size_of::<u32>()));
    // Construction also visits each row's set of NFA states once per byte class.
    let columns = nfa.byte_classes().alphabet_len();
    let sets_bytes_max = limits.determinize_bytes_max.min(limits.table_steps_max / columns.max(1));
    let start = match anchored {
        Anchored::No => StartKind::Unanchored,
        Anchored::Yes | Anchored::Pattern(_) => StartKind::Anchored,
    };
    let config = dense::Config::new()
        .start_kind(start)
        .dfa_size_limit(Some(bytes_max))
        .determinize_size_limit(Some(sets_bytes_max));
    let table = dense::Builder::new().configure(config).build_from_nfa(nfa).ok();
    let bytes = table.as_ref().map_or(limits.dfa_bytes_max, dense::DFA::memory_usage);
    // A small DFA may take as long to build as the largest, so charge for time, up to that cap.
    let steps = (bytes / size_of::<u32>()).saturating_mul(cost);
    let worth = bytes.max((steps / STEPS_A_BYTE).min(limits.dfa_bytes_max));
    *made = made.saturating_add(worth);
    table
}

/// Builds the lazy DFA, with a cache small enough to bound the work of filling it.
fn lazy(nfa: NFA, limits: &PatternLimits) -> Option<Lazy> {
    let classes = nfa.byte_classes();
    let row = size_of::<u32>().checked_shl(u32::try_from(classes.stride2()).ok()?)?;
    // As for the full DFA: each entry may follow every epsilon transition, and visits its row's set
    // of NFA states.
    let steps = limits.lazy_steps_max / classes.alphabet_len().max(1);
    let rows = steps / vm::epsilon_cost(&nfa).max(1);
    if rows == 0 {
        return None;
    }
    let capacity = rows.saturating_mul(row + LAZY_STATE_BYTES_MIN).min(steps);
    let config = hybrid::dfa::Config::new()
        // A large pattern gets room for a few states in any case.
        .cache_capacity(capacity.min(limits.cache_bytes_max))
        .skip_cache_capacity_check(true)
        // Never clear the cache: give up when it is full.
        .minimum_cache_clear_count(Some(0));
    let dfa = hybrid::dfa::Builder::new().configure(config).build_from_nfa(nfa).ok()?;
    let kept_bytes_max = dfa.create_cache().memory_usage() + CACHE_KEPT_BYTES_MAX;
    let model = dfa.clone();
    let caches = Pool::new(Box::new(move || model.create_cache()) as Box<_>);
    Some(Lazy { dfa, caches, kept_bytes_max })
}
