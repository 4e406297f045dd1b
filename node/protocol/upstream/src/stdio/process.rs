//! Runs one stdio process, from its start until nothing is left of it.

use std::io;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::process::{ChildStdin, ChildStdout};
use tokio_util::sync::CancellationToken;

use tollbook_base::clock::Moment;

use super::envelope::EnvelopeScanner;
use super::exits::ChildExits;
use super::launch::{Supervisor, terminate};
use super::lifecycle::StopReason;
use super::output::{HiddenValues, OutputLine, OutputLines, StderrTail};
use super::sandbox::SIGNAL_EXIT_BASE;
use super::table::ChildSlot;
use crate::ResponseReadError;

/// How long a process gets to exit after its stdin is closed, before it is sent `SIGTERM`.
const ENDS_WITHIN: Duration = Duration::from_secs(1);
/// How long to keep reading stderr after the process has exited.
const LAST_WORDS_WAIT: Duration = Duration::from_millis(500);
/// .NET and PowerShell can begin their output with this.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A process that the lifecycle has decided to start.
pub(super) struct ProcessRun {
    pub(super) slot: ChildSlot,
    /// It starts at this time, even if its predecessors are not gone.
    pub(super) start_by: Moment,
    /// The size limit for a line of stdout.
    pub(super) line_bytes: usize,
    pub(super) hidden: HiddenValues,
    pub(super) exits: Arc<ChildExits>,
}

impl ProcessRun {
    pub(super) async fn run(mut self, supervisor: Supervisor) {
        let predecessors = std::mem::take(&mut self.slot.predecessors);
        let gone = predecessors.into_iter().map(|other| other.gone.clone().cancelled_owned());
        let child = &self.slot.child;
        let turn = child.clock.within(self.start_by, join_all(Vec::from_iter(gone)));
        if child.stopped.run_until_cancelled(turn).await.is_none() {
            return;
        }
        let mut stderr = StderrTail::default();
        let status = self.supervise(supervisor, &mut stderr).await;
        self.slot.exit();
        let reason = match (child.stop_reason.get(), status) {
            (_, Err(error)) => format!("could not be started: {error}"),
            (Some(StopReason::Exited), Ok(status)) => describe(status),
            (Some(StopReason::Hung), Ok(_)) => "stopped responding, and was ended".to_owned(),
            (_, Ok(_)) => return,
        };
        self.exits.note(child, reason, stderr.into_text());
    }

    async fn supervise(
        &self,
        supervisor: Supervisor,
        tail: &mut StderrTail,
    ) -> io::Result<ExitStatus> {
        let exited = CancellationToken::new();
        let is_running = exited.clone().drop_guard();
        let mut process = supervisor.spawn(&exited)?;
        let stdin = process.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let stdout = process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let stderr = process.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?;
        self.slot.child.supervisor.get_or_init(|| process.id());
        let mut startup_line = None;
        let served = async {
            self.exchange(stdin, stdout, &mut startup_line).await;
            if tokio::time::timeout(ENDS_WITHIN, process.wait()).await.is_err() {
                terminate(&process);
            }
            let status = process.wait().await;
            drop(is_running);
            status
        };
        let heard = async {
            let late = async {
                exited.cancelled().await;
                tokio::time::sleep(LAST_WORDS_WAIT).await;
            };
            let child = &self.slot.child;
            let log = |words: &str| {
                // After a call, stderr may repeat its arguments, which only auditors may read.
                if tracing::enabled!(tracing::Level::DEBUG)
                    && !child.routing.lock().history.has_seen_arguments
                {
                    // Support bundles leave out the field `words`.
                    tracing::debug!(server = child.server_name, words, "stderr of a stdio server");
                }
            };
            tokio::select! {
                () = tail.read(stderr, &self.hidden, log) => {}
                () = late => {}
            }
        };
        let (status, ()) = tokio::join!(served, heard);
        // Some servers say on stdout why they cannot start.
        if let Some(line) = startup_line {
            tail.push(&[b"stdout: ", &*line].concat(), &self.hidden);
        }
        status
    }

    /// Exchanges messages until the process ends or is stopped. Closing stdin then asks it to exit.
    async fn exchange(
        &self,
        stdin: ChildStdin,
        stdout: ChildStdout,
        startup_line: &mut Option<Bytes>,
    ) {
        let child = &self.slot.child;
        let written = async {
            child.input.write_to(stdin, child.clock).await;
            // Its last responses may still be in the pipe.
            tokio::time::sleep(ENDS_WITHIN).await;
        };
        tokio::select! {
            biased;
            () = child.stopped.cancelled() => {}
            () = written => self.slot.exit(),
            () = self.read(stdout, startup_line) => self.slot.exit(),
        }
    }

    /// `startup_line` is the last line of a process that has not responded to anything.
    async fn read(&self, stdout: ChildStdout, startup_line: &mut Option<Bytes>) {
        let mut lines = OutputLines::new(stdout, self.line_bytes);
        let mut oversized = EnvelopeScanner::default();
        let mut oversized_bytes = 0_usize;
        let mut has_responded = false;
        while let Some(line) = lines.next().await {
            match line {
                OutputLine::Whole(line) => {
                    let length = line.len();
                    let line = self.cleaned(line.into());
                    if !has_responded && !line.is_empty() {
                        *startup_line = Some(line.clone());
                    }
                    if self.slot.hear(line) {
                        has_responded = true;
                        *startup_line = None;
                    } else {
                        lines.count_noise(length).await;
                    }
                }
                OutputLine::Piece { bytes, is_first } => {
                    if is_first {
                        oversized = EnvelopeScanner::default();
                        oversized_bytes = 0;
                    }
                    oversized.push(&bytes);
                    oversized_bytes = oversized_bytes.saturating_add(bytes.len());
                    let bytes = u64::try_from(oversized_bytes).unwrap_or(u64::MAX);
                    let error = ResponseReadError::TooLarge { limit: self.line_bytes, bytes };
                    self.slot.child.routing.lock().fail(&oversized, error);
                }
            }
        }
    }

    fn cleaned(&self, mut line: Bytes) -> Bytes {
        if line.starts_with(BYTE_ORDER_MARK) {
            line = line.slice(BYTE_ORDER_MARK.len()..);
        }
        line.truncate(line.trim_ascii_end().len());
        match &self.hidden.mask {
            Some(mask) => mask.message(line),
            None => line,
        }
    }
}

/// The supervisor exits with its server's code.
fn describe(status: ExitStatus) -> String {
    let base = i32::from(SIGNAL_EXIT_BASE);
    match status.code() {
        Some(code) if (base + 1..base + 32).contains(&code) => {
            format!("exited with code {code} (signal {})", code - base)
        }
        Some(code) => format!("exited with code {code}"),
        None => format!("was killed ({status})"),
    }
}
