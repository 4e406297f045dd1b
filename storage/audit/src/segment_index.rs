//! The segment index: a file in which the writing node lists the segments in order, so that
//! searches and startup need not open every segment. It is not evidence: a row that does not match
//! the files is ignored, and everything works without the index, only more slowly.

/// Name of the file in the folder of the segments.
pub const ORDER: &str = "order";
/// Length of a row.
pub const ROW_BYTES: usize = 24;

/// One row of the index, which links a segment to its predecessor. Rows are in log order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentLink {
    /// Index of its first record.
    pub segment: u64,
    /// The first index of the previous segment.
    pub below: u64,
    /// The length of the previous segment.
    pub below_bytes: u64,
}

impl SegmentLink {
    /// Three integers, little endian.
    #[must_use]
    pub fn to_bytes(self) -> [u8; ROW_BYTES] {
        let mut bytes = [0; ROW_BYTES];
        let fields = [self.segment, self.below, self.below_bytes];
        for (place, field) in bytes.as_chunks_mut().0.iter_mut().zip(fields) {
            *place = field.to_le_bytes();
        }
        bytes
    }

    /// Reads a row.
    #[must_use]
    pub fn from_bytes(bytes: &[u8; ROW_BYTES]) -> Self {
        let mut fields = bytes.as_chunks::<8>().0.iter().copied();
        let mut field = || fields.next().map_or(0, u64::from_le_bytes);
        Self { segment: field(), below: field(), below_bytes: field() }
    }
}
