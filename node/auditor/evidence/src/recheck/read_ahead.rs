//! Produces an iterator's items on another thread, while the caller works on earlier ones.

use std::sync::mpsc::sync_channel;
use std::thread::Scope;

/// Items are handed over in batches of about this size.
const BATCH_BYTES: usize = 256 << 10;
const BATCHES_AHEAD: usize = 2;

pub(super) type Items<'s, T> = Box<dyn Iterator<Item = T> + Send + 's>;

/// Without a `scope`, the caller's thread produces the items. The thread ends with the iterator,
/// and its panic becomes that of the scope.
pub(super) fn read_ahead<'s, T: Send + 's>(
    scope: Option<&'s Scope<'s, '_>>,
    items: impl Iterator<Item = T> + Send + 's,
    bytes_of: fn(&T) -> usize,
) -> Items<'s, T> {
    let Some(scope) = scope else {
        return Box::new(items);
    };
    let (full, batches) = sync_channel(BATCHES_AHEAD);
    scope.spawn(move || {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for item in items {
            bytes += size_of::<T>() + bytes_of(&item);
            batch.push(item);
            if bytes >= BATCH_BYTES {
                bytes = 0;
                full.send(std::mem::take(&mut batch))?;
            }
        }
        full.send(batch)
    });
    Box::new(batches.into_iter().flatten())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_items_arrive_in_order_and_the_reader_may_stop_early() {
        std::thread::scope(|scope| {
            for count in [0, 1, 1000] {
                assert!(read_ahead(Some(scope), 0..count, |_| 4096).eq(0..count));
            }
            assert_eq!(read_ahead(Some(scope), 0_u64.., |_| 0).nth(7), Some(7));
        });
    }
}
