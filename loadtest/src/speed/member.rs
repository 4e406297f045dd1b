//! A node with a lower limit for snapshots than `tollbook serve` can be given.

use std::path::Path;

use tokio::io::{copy, sink, stdin};

use tollbook_control::dir::Dir;
use tollbook_daemon::node::{ServingNode, StartOptions};

use crate::processes::HarnessError;

/// Runs the node in `dir` until stdin is closed.
pub(crate) fn serve(dir: &Path, snapshot_bytes: u64) -> Result<(), HarnessError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        let dir = Dir::open(dir).map_err(HarnessError::of)?;
        let config = dir.config().map_err(HarnessError::of)?;
        let start =
            StartOptions { snapshot_bytes_limit: Some(snapshot_bytes), ..StartOptions::default() };
        let running = ServingNode::start(dir, config, start).await.map_err(HarnessError::of)?;
        copy(&mut stdin(), &mut sink()).await?;
        running.stop().await;
        Ok(())
    })
}
