//! Work that gives way to calls.

use std::io;

use tokio::sync::oneshot;

/// The niceness of the lowest priority.
const LOWEST: i32 = 19;

/// Does it on a thread of its own: one of a pool could not get its priority back.
pub(crate) async fn run<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (done, result) = oneshot::channel();
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || {
            // On Linux each thread has a priority of its own.
            if let Err(error) =
                rustix::process::setpriority_process(Some(rustix::thread::gettid()), LOWEST)
            {
                tracing::debug!(%error, "a thread's priority was not lowered");
            }
            drop(done.send(work()));
        })?;
    result.await.map_err(io::Error::other)
}
