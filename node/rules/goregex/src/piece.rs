//! Parsed fragments of a pattern, with the sizes that Go's limits apply to.

use alloc::vec::Vec;
use core::mem;

use regex_syntax::hir::{Hir, Repetition};

use super::class::CaseFolding;

/// The kind of node that Go would use for a piece, as far as it affects the tree's height.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GoShape {
    Alternation,
    Concatenation,
    Literal(CaseFolding),
    Other,
}

/// One part of a pattern.
#[derive(Debug)]
pub(super) struct PatternPiece {
    hir: Hir,
    shape: GoShape,
    /// The height of Go's syntax tree for this piece, which includes capturing groups.
    pub(super) height: u32,
    /// The height of our tree, which omits capturing groups.
    pub(super) depth: u32,
    /// The highest product of nested repeat counts in this piece.
    pub(super) copies: u32,
}

impl PatternPiece {
    pub(super) fn literal(hir: Hir, case: CaseFolding) -> Self {
        Self { shape: GoShape::Literal(case), ..Self::single(hir) }
    }

    /// A class, a zero-width assertion, or the empty pattern.
    pub(super) fn single(hir: Hir) -> Self {
        Self { hir, shape: GoShape::Other, height: 1, depth: 1, copies: 1 }
    }

    pub(super) fn into_hir(self) -> Hir {
        self.hir
    }

    /// Wraps the piece in a capturing group. Captures are never read, so only the height changes.
    pub(super) fn captured(self) -> Self {
        Self { shape: GoShape::Other, height: self.height + 1, ..self }
    }

    pub(super) fn repeated(self, min: u32, max: Option<u32>, greedy: bool) -> Self {
        // `{0}` discards its operand, so the counts inside it do not matter.
        let copies = match max.unwrap_or(min) {
            0 if max.is_some() => 1,
            count => count.max(1).saturating_mul(self.copies),
        };
        let height = self.height + 1;
        let depth = self.depth + 1;
        let sub = self.hir.into();
        let hir = Hir::repetition(Repetition { min, max, greedy, sub });
        Self { hir, shape: GoShape::Other, height, depth, copies }
    }

    /// Concatenates the pieces. No pieces match the empty text; a single piece is unchanged.
    pub(super) fn concatenated(pieces: &mut Vec<Self>) -> Self {
        let first = pieces.first().map(|piece| piece.shape);
        let one_string = matches!(first, Some(GoShape::Literal(_)))
            && pieces.iter().all(|piece| Some(piece.shape) == first);
        let mut whole = Self::combined(pieces, GoShape::Concatenation, Hir::concat);
        if let (true, Some(shape)) = (one_string, first) {
            (whole.shape, whole.height) = (shape, 1);
        }
        whole
    }

    /// The alternation of the pieces.
    pub(super) fn alternated(pieces: &mut Vec<Self>) -> Self {
        Self::combined(pieces, GoShape::Alternation, Hir::alternation)
    }

    fn combined(pieces: &mut Vec<Self>, shape: GoShape, make: fn(Vec<Hir>) -> Hir) -> Self {
        if pieces.len() == 1
            && let Some(only) = pieces.pop()
        {
            return only;
        }
        let mut height = 1;
        let mut depth = 1;
        let mut copies = 1;
        for piece in pieces.iter() {
            // Go flattens nested nodes of the same kind, so they add no level.
            let level = u32::from(piece.shape != shape);
            height = height.max(piece.height + level);
            depth = depth.max(piece.depth + level);
            copies = copies.max(piece.copies);
        }
        let hir = make(mem::take(pieces).into_iter().map(Self::into_hir).collect());
        Self { hir, shape, height, depth, copies }
    }
}
