//! Asks peers for payloads. The requests are backfill messages.

use crate::backfill::limits::READ_BYTES_LIMIT;
use crate::backfill::messages::{SegmentsAnswer, SegmentsRequest};
use crate::backfill::{BackfillSources, Fetch, ask};
use crate::types::NodeId;

/// The functions that list the other members and send them requests.
pub(super) struct PayloadSources {
    pub(super) fetch: Fetch,
    pub(super) members: BackfillSources,
}

impl PayloadSources {
    /// Up to `length` unchecked bytes of a peer's payload file. `None` if the peer does not answer.
    pub(super) async fn read(
        &self,
        node: NodeId,
        file: u64,
        at: u64,
        length: u64,
    ) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        while let Some(rest @ 1..) = length.checked_sub(bytes.len() as u64) {
            let wanted = u32::try_from(rest).map_or(READ_BYTES_LIMIT, |n| n.min(READ_BYTES_LIMIT));
            let request = SegmentsRequest::Payloads {
                file,
                offset: at.saturating_add(bytes.len() as u64),
                length: wanted,
            };
            let SegmentsAnswer::Bytes(piece) = ask(&self.fetch, node, request).await? else {
                break;
            };
            bytes.extend_from_slice(&piece);
            if piece.len() as u64 != u64::from(wanted) {
                break;
            }
        }
        Some(bytes)
    }

    /// The index below which every other member has let the payloads expire. `None` if there is no
    /// other member, or one does not respond.
    pub(super) async fn expired_everywhere(&self) -> Option<u64> {
        let mut lowest: Option<u64> = None;
        for node in (self.members)() {
            let answer = ask(&self.fetch, node, SegmentsRequest::Expired).await?;
            let SegmentsAnswer::Bytes(index) = answer else {
                return None;
            };
            let index = u64::from_be_bytes(index.as_ref().try_into().ok()?);
            lowest = Some(lowest.map_or(index, |lowest| lowest.min(index)));
        }
        lowest
    }
}
