//! The comparison of an audit log with the end of another copy, such as an archive or a backup.

use crate::note::Checkpoint;

/// How a log relates to another copy of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Continuity {
    /// The log has every record of the copy, and perhaps more.
    Continues,
    /// The copy has more records than the log.
    Behind,
    /// The log has other records in place of some of the copy's.
    Forked,
}

impl Continuity {
    /// Compares a log of `size` records with a copy whose signed end is `end`. `begins_with` says
    /// whether the log's first records are those of `end`. Its error means that nothing is known.
    ///
    /// `size` must be read after `end`, and include all that was committed by then. Otherwise a log
    /// that only lags would seem to be behind.
    pub fn of<E>(
        size: u64,
        end: &Checkpoint,
        begins_with: impl FnOnce() -> Result<bool, E>,
    ) -> Result<Self, E> {
        Ok(if size < end.size {
            Self::Behind
        } else if begins_with()? {
            Self::Continues
        } else {
            Self::Forked
        })
    }
}
