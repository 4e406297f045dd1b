//! The evicted records as a search sees them: one segment, whose summaries are built in memory
//! from the blocks that the archive returns.

use std::ops::Range;
use std::sync::Arc;

use super::error::CallsError;
use super::evicted::EvictedLog;
use super::evicted::catalog::CatalogBlock;
use super::index::CallIndex;
use super::pages::{PageReader, PageStore};
use super::summary::{SummarisedFrames, SummaryBuilder, SummaryHeader, SummaryReader};

#[derive(Debug)]
pub(super) struct ArchivedBlocks {
    pub(super) log: Arc<EvictedLog>,
    records: Range<u64>,
    /// Empty until a search reaches them, so that one of newer records needs no archive.
    blocks: Vec<Arc<CatalogBlock>>,
    /// The block that was read last: its number, its frames and its summary.
    last: Option<(usize, Vec<u8>, Arc<[u8]>)>,
}

impl ArchivedBlocks {
    pub(super) const fn new(log: Arc<EvictedLog>, records: Range<u64>) -> Self {
        Self { log, records, blocks: Vec::new(), last: None }
    }

    /// The numbers of the blocks for which `is_wanted` holds.
    pub(super) fn select(
        &mut self,
        is_wanted: impl Fn(&SummaryHeader) -> bool,
    ) -> Result<Vec<usize>, CallsError> {
        if self.blocks.is_empty() {
            self.blocks = self.log.blocks(&self.records)?;
        }
        let wanted = self.blocks.iter().enumerate().filter(|(_, block)| {
            let mut header = SummaryHeader::of_records(&block.records, block.times);
            block.calls.fill(&mut header);
            is_wanted(&header)
        });
        Ok(wanted.map(|(number, _)| number).collect())
    }

    /// A block's first record, and its index of calls.
    pub(super) fn entry(&self, number: usize) -> Option<(u64, &CallIndex)> {
        let block = self.blocks.get(number)?;
        Some((block.records.start, &block.calls))
    }

    pub(super) fn read<T>(
        &mut self,
        number: usize,
        read: impl FnOnce(&mut SummaryReader<'_>) -> Option<T>,
    ) -> Result<T, CallsError> {
        let block = self.blocks.get(number);
        let record = block.map_or(self.records.start, |block| block.records.start);
        let damaged = || CallsError::Damaged { record };
        let last = if let Some(last) = self.last.take().filter(|(last, ..)| *last == number) {
            last
        } else {
            let frames = self.log.read(block.ok_or_else(damaged)?)?;
            let built = SummaryBuilder::of_frames(&frames, record).and_then(SummaryBuilder::finish);
            (number, frames, built.ok_or_else(damaged)?.1.into())
        };
        let (_, frames, summary) = self.last.insert(last);
        let pages = PageReader::new(PageStore::Memory(Arc::clone(summary)));
        let reader = SummaryReader::open(pages, SummarisedFrames::Memory(frames));
        let found = reader.and_then(|mut reader| read(&mut reader));
        found.ok_or_else(damaged)
    }
}
