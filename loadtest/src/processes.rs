//! The `tollbook` binary under test, the sample server, and the harness's error.

use std::path::PathBuf;

use tokio_util::task::TaskTracker;

/// A failure of the load test or of one of its processes.
#[derive(Debug)]
pub(crate) struct HarnessError(String);

impl HarnessError {
    /// Wraps another error's message.
    pub(crate) fn of(error: impl std::fmt::Display) -> Self {
        Self(error.to_string())
    }

    pub(crate) const fn new(why: String) -> Self {
        Self(why)
    }
}

impl std::fmt::Display for HarnessError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<std::io::Error> for HarnessError {
    fn from(error: std::io::Error) -> Self {
        Self(error.to_string())
    }
}

/// Runs the sample server until its parent ends it.
pub(crate) fn serve_upstream() -> Result<(), HarnessError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let sample = tollbook_load::sample::Sample::start(listener, &TaskTracker::new())?;
        println!("{}", sample.address());
        std::future::pending::<()>().await;
        Ok(())
    })
}

/// The `tollbook` binary next to this executable.
pub(crate) fn executable() -> Result<PathBuf, HarnessError> {
    let beside = std::env::current_exe()?.with_file_name("tollbook");
    if beside.exists() {
        Ok(beside)
    } else {
        Err(HarnessError(format!("{} is missing; run `make build`", beside.display())))
    }
}
