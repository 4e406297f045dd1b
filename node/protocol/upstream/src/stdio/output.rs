//! Reads a process's stdout and stderr, in bounded memory and at a bounded cost.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader};

use crate::mask::SecretMask;
use crate::secret::SecretValue;

/// How much of the end of stderr is retained, and the size limit for one of its lines.
const STDERR_BYTES_MAX: usize = 8 << 10;
const STDERR_LINE_BYTES_MAX: usize = 1024;
/// The size limit for stderr within a sentence.
const SUMMARY_BYTES_MAX: usize = 2048;
/// A longer line of stderr is skipped. It cannot be cut while it is read, because that could cut a
/// credential in two before it is hidden.
const READ_LINE_BYTES_MAX: usize = 256 << 10;
/// Replaces a credential in a server's stderr.
const HIDDEN: &str = "***";
/// The size of a pipe's buffer, and of the pieces of a line that is too long.
const PIECE_BYTES: usize = 64 << 10;
/// Reading pauses after this much output that no request waits for, so that a flood slows only its
/// own process. Each line counts as somewhat longer than it is.
const NOISE_BYTES_MAX: usize = 256 << 10;
const LINE_COST_BYTES: usize = 512;
const NOISE_PAUSE: Duration = Duration::from_millis(10);

/// Splits output into lines.
#[derive(Debug)]
pub(super) struct OutputLines<R> {
    reader: BufReader<R>,
    limit: usize,
    is_in_long_line: bool,
    noise_bytes: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum OutputLine {
    /// Without its line end.
    Whole(Vec<u8>),
    /// A piece of a line that exceeds the limit.
    Piece { bytes: Vec<u8>, is_first: bool },
}

impl<R: AsyncRead + Unpin> OutputLines<R> {
    pub(super) fn new(output: R, limit: usize) -> Self {
        let reader = BufReader::with_capacity(PIECE_BYTES, output);
        Self { reader, limit, is_in_long_line: false, noise_bytes: 0 }
    }

    /// `None` at the end of the output.
    pub(super) async fn next(&mut self) -> Option<OutputLine> {
        // Lines in the buffer are always ready, and their recipients need time too.
        tokio::task::consume_budget().await;
        let is_first = !self.is_in_long_line;
        let most = if is_first { self.limit.saturating_add(1) } else { PIECE_BYTES };
        let mut reader = (&mut self.reader).take(u64::try_from(most).unwrap_or(u64::MAX));
        let mut bytes = Vec::new();
        reader.read_until(b'\n', &mut bytes).await.ok().filter(|count| *count > 0)?;
        self.is_in_long_line = bytes.len() == most && !bytes.ends_with(b"\n");
        if !is_first || self.is_in_long_line {
            self.count_noise(bytes.len()).await;
            return Some(OutputLine::Piece { bytes, is_first });
        }
        bytes.pop_if(|last| *last == b'\n');
        bytes.pop_if(|last| *last == b'\r');
        Some(OutputLine::Whole(bytes))
    }

    /// Counts a line that no request was waiting for.
    pub(super) async fn count_noise(&mut self, bytes: usize) {
        self.noise_bytes += bytes + LINE_COST_BYTES;
        let pauses = u32::try_from(self.noise_bytes / NOISE_BYTES_MAX).unwrap_or(u32::MAX);
        self.noise_bytes %= NOISE_BYTES_MAX;
        if pauses > 0 {
            tokio::time::sleep(NOISE_PAUSE * pauses).await;
        }
    }
}

/// The credentials to remove from what a server says.
#[derive(Default)]
pub(super) struct HiddenValues {
    /// For messages, where short values would match ordinary text.
    pub(super) mask: Option<Arc<SecretMask>>,
    /// For diagnostics, on which nothing depends: all values, longest first.
    pub(super) secrets: Vec<String>,
}

impl HiddenValues {
    pub(super) fn of(values: &[SecretValue]) -> Self {
        let mut secrets: Vec<String> = values.iter().flat_map(SecretValue::pieces).collect();
        // Otherwise a short secret inside a longer one would leave the rest readable.
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        Self { mask: SecretMask::of(values), secrets }
    }

    pub(super) fn hide_in(&self, mut text: String) -> String {
        for secret in &self.secrets {
            text = text.replace(secret, HIDDEN);
        }
        match &self.mask {
            Some(mask) => String::from_utf8_lossy(&mask.message(text.into())).into_owned(),
            None => text,
        }
    }
}

/// The last lines of stderr, without credentials.
#[derive(Debug, Default)]
pub(super) struct StderrTail {
    lines: VecDeque<String>,
    bytes: usize,
}

impl StderrTail {
    /// Reads stderr to its end. `observe` gets each masked line.
    pub(super) async fn read(
        &mut self,
        stderr: impl AsyncRead + Unpin,
        hidden: &HiddenValues,
        observe: impl Fn(&str),
    ) {
        let mut lines = OutputLines::new(stderr, READ_LINE_BYTES_MAX);
        while let Some(line) = lines.next().await {
            let OutputLine::Whole(raw) = line else {
                continue;
            };
            observe(self.push(&raw, hidden));
            lines.count_noise(raw.len()).await;
        }
    }

    /// Adds a line, and returns it as it is retained.
    pub(super) fn push(&mut self, raw: &[u8], hidden: &HiddenValues) -> &str {
        let line = hidden.hide_in(String::from_utf8_lossy(raw).into_owned());
        let line = shortened(line, STDERR_LINE_BYTES_MAX);
        self.bytes += line.len() + 1;
        self.lines.push_back(line);
        while self.bytes > STDERR_BYTES_MAX
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= oldest.len() + 1;
        }
        self.lines.back().map_or("", String::as_str)
    }

    pub(super) fn into_text(self) -> String {
        Vec::from(self.lines).join("\n")
    }
}

/// Reads stderr to its end, and returns its [`summary`], without credentials.
pub(super) async fn last_lines(stderr: impl AsyncRead + Unpin, secrets: &[String]) -> String {
    let mut tail = StderrTail::default();
    tail.read(stderr, &HiddenValues { mask: None, secrets: secrets.to_vec() }, |_| {}).await;
    summary(&tail.into_text())
}

/// Stderr as one line, without the stack frames that Node, Java and .NET print after the cause.
pub(super) fn summary(stderr: &str) -> String {
    let is_frame = |line: &str| line.starts_with([' ', '\t']) && line.trim().starts_with("at ");
    let lines = stderr.lines().filter(|line| !line.trim().is_empty() && !is_frame(line));
    shortened(Vec::from_iter(lines).join(" | "), SUMMARY_BYTES_MAX)
}

/// Leaves out the middle of a long text. Programs name the cause at its start or at its end.
fn shortened(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        let start = text.floor_char_boundary(bytes_max / 2);
        let end = text.ceil_char_boundary(text.len() - bytes_max / 2);
        text.replace_range(start..end, " … ");
        text.shrink_to_fit();
    }
    text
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
        assert!(shown.len() < 2 * STDERR_LINE_BYTES_MAX && !shown.contains("s3"), "{shown}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_cause_survives_a_flood_before_it_and_a_stack_after_it() {
        let stack = "    at load (node:internal/modules:1:1)\n".repeat(100);
        let stderr = format!("{}Error: no URL\n{stack}\nNode.js", "noise\n".repeat(20_000));
        let mut tail = StderrTail::default();
        tail.read(stderr.as_bytes(), &HiddenValues::default(), |_| {}).await;
        let text = tail.into_text();
        assert!((STDERR_BYTES_MAX - 8..=STDERR_BYTES_MAX).contains(&text.len()));
        assert!(summary(&text).ends_with("noise | Error: no URL | Node.js"));
    }

    #[tokio::test]
    async fn reading_goes_on_after_a_line_that_is_too_long() {
        let mut lines = OutputLines::new(&b"1234\n1234567\na\r\nend"[..], 4);
        for expected in [
            OutputLine::Whole(b"1234".into()),
            OutputLine::Piece { bytes: b"12345".into(), is_first: true },
            OutputLine::Piece { bytes: b"67\n".into(), is_first: false },
            OutputLine::Whole(b"a".into()),
            OutputLine::Whole(b"end".into()),
        ] {
            assert_eq!(lines.next().await, Some(expected));
        }
        assert_eq!(lines.next().await, None);
    }
}
