//! Fetches several objects at once, because a bucket takes about 100 ms for each, however small.

use std::thread;

use crate::error::ArchiveError;
use crate::layout::CHANGES_BYTES_MAX;

/// How many requests a command has in flight. Each can hold an object of 32 MiB.
pub const FETCHED_AT_ONCE: usize = 32;

/// The same for objects of up to `bytes_max`.
pub(crate) const fn at_once(bytes_max: u64) -> usize {
    if bytes_max <= CHANGES_BYTES_MAX { FETCHED_AT_ONCE } else { 4 }
}

/// The results of `fetch` for each item, in order. Each group of `at_once` items is fetched when
/// the iterator reaches it.
pub(crate) fn fetch_each<'a, T: Sync, R: Send + 'a>(
    items: &'a [T],
    at_once: usize,
    fetch: impl Fn(&T) -> Result<R, ArchiveError> + Sync + 'a,
) -> impl Iterator<Item = (&'a T, Result<R, ArchiveError>)> {
    items.chunks(at_once).flat_map(move |group| group.iter().zip(fetch_group(group, &fetch)))
}

fn fetch_group<T: Sync, R: Send>(
    items: &[T],
    fetch: &(impl Fn(&T) -> Result<R, ArchiveError> + Sync),
) -> Vec<Result<R, ArchiveError>> {
    if let [item] = items {
        return vec![fetch(item)];
    }
    thread::scope(|scope| {
        let start = |item| thread::Builder::new().spawn_scoped(scope, move || fetch(item));
        let threads: Vec<_> = items.iter().map(start).collect();
        let failed = || ArchiveError::Store("cannot run a thread for the archive".into());
        let results = threads.into_iter().map(|thread| thread.ok()?.join().ok());
        results.map(|result| result.unwrap_or_else(|| Err(failed()))).collect()
    })
}
