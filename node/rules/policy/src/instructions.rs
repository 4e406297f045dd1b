//! Chooses the vector instructions of the readers and scanners at run time.

use alloc::vec::Vec;

use fearless_simd::Level;

/// A set of vector instructions that this processor has. All sets give the same results.
#[derive(Clone, Copy, Debug)]
pub struct InstructionSet(pub(crate) Level);

impl InstructionSet {
    /// The set that the gateway uses. AVX-512 is left out, because no test has run with it.
    #[inline]
    pub fn best() -> Self {
        let level = Level::new();
        #[cfg(target_arch = "x86_64")]
        let level = level.as_avx2().map_or(level, Level::Avx2);
        Self(level)
    }

    /// The best set and each lesser one that this build supports, for tests to compare.
    pub fn available() -> Vec<Self> {
        let mut sets = Vec::from([Self(Level::baseline())]);
        #[cfg(target_arch = "x86_64")]
        sets.extend(Level::new().as_sse4_2().map(Level::Sse4_2).map(Self));
        sets.push(Self::best());
        sets.dedup_by_key(|set| core::mem::discriminant(&set.0));
        sets
    }
}
