//! Reads the output of a supervisor's process, and stops it.

use std::collections::VecDeque;

use futures_util::StreamExt as _;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::AsyncRead;
use tokio_util::codec::{AnyDelimiterCodec, AnyDelimiterCodecError, FramedRead};

use crate::mask::SecretMask;

/// How many of the last stderr lines are retained, and the size limit for one.
const LAST_WORDS: usize = 8;
const WORDS_BYTES_MAX: usize = 1024;
/// A longer line is skipped. It cannot be cut while it is read, because that could cut a credential
/// in two before it is hidden.
const READ_LINE_BYTES_MAX: usize = 256 << 10;
/// Replaces a credential in a server's stderr.
const HIDDEN: &str = "***";

/// Asks a supervisor to end. Not `SIGKILL`: it must live to stop the server's descendants.
pub(super) fn terminate(supervisor: &tokio::process::Child) {
    if let Some(pid) = supervisor.id().and_then(pid) {
        kill_process(pid, Signal::TERM).unwrap_or_default();
    }
}

pub(super) fn pid(id: u32) -> Option<Pid> {
    Pid::from_raw(i32::try_from(id).ok()?)
}

/// Reads stderr to its end, and returns its last lines as one, without credentials.
pub(super) async fn last_lines(stderr: impl AsyncRead + Unpin, secrets: &[String]) -> String {
    let mut lines = VecDeque::new();
    retain_last_lines(stderr, (None, secrets), &mut lines).await;
    join_lines(lines)
}

pub(super) fn join_lines(lines: VecDeque<String>) -> String {
    Vec::from(lines).join(" | ")
}

/// Retains the last lines of stderr, without credentials. Here short values are hidden too, since
/// nothing depends on this text.
pub(super) async fn retain_last_lines(
    stderr: impl AsyncRead + Unpin,
    (mask, secrets): (Option<&SecretMask>, &[String]),
    words: &mut VecDeque<String>,
) {
    let mut lines = split(stderr, READ_LINE_BYTES_MAX);
    loop {
        match lines.next().await {
            Some(Ok(line)) => {
                let mut line = String::from_utf8_lossy(&line).into_owned();
                for secret in secrets {
                    line = line.replace(secret, HIDDEN);
                }
                if let Some(mask) = mask {
                    line = String::from_utf8_lossy(&mask.message(line.into())).into_owned();
                }
                if words.len() >= LAST_WORDS {
                    words.pop_front();
                }
                words.push_back(shortened(line));
            }
            Some(Err(AnyDelimiterCodecError::MaxChunkLengthExceeded)) => {
                drop(lines.next().await);
            }
            Some(Err(AnyDelimiterCodecError::Io(_))) | None => return,
        }
    }
}

/// Leaves out the middle of a long line. Programs name the cause at its start or at its end.
fn shortened(mut line: String) -> String {
    if line.len() > WORDS_BYTES_MAX {
        let start = line.floor_char_boundary(WORDS_BYTES_MAX / 2);
        let end = line.ceil_char_boundary(line.len() - WORDS_BYTES_MAX / 2);
        line.replace_range(start..end, " … ");
    }
    line
}

pub(super) fn split<R: AsyncRead + Unpin>(
    from: R,
    bytes: usize,
) -> FramedRead<R, AnyDelimiterCodec> {
    let codec = AnyDelimiterCodec::new_with_max_length(b"\n".to_vec(), b"\n".to_vec(), bytes);
    FramedRead::new(from, codec)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_line_keeps_its_ends_and_no_part_of_a_credential() {
        let secret = "s3cret".repeat(20);
        let line = format!("cause {}{secret}{} advice", "é".repeat(240), "é".repeat(5000));
        let shown = last_lines(line.as_bytes(), &[secret]).await;
        assert!(shown.starts_with("cause é") && shown.ends_with("é advice"), "{shown}");
        assert!(shown.len() < 2 * WORDS_BYTES_MAX && !shown.contains("s3"), "{shown}");
    }
}
