//! The size limits of the audit log format. `FORMAT.md` repeats them; changing one requires a new
//! format version.

/// Longest record. The limits of a record's fields add up to less, so the encoder cannot exceed it.
pub const RECORD_BYTES_MAX: usize = 32 * 1024;

/// Longest body of a frame. A record that would exceed it begins a new frame.
pub const FRAME_BODY_BYTES_MAX: usize = 65_536;

/// Largest segment. A frame that would exceed it begins a new segment.
pub const SEGMENT_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// A frame that is this much newer than its segment's first frame begins a new segment.
pub const SEGMENT_SPAN_US_MAX: u64 = 3_600_000_000;

/// Longest ciphertext of a payload: 16 MiB of plaintext, and room for its header and tag.
pub const PAYLOAD_BYTES_MAX: usize = (16 << 20) + 64;

/// Largest payload file. A payload that would exceed it begins a new file.
pub const PAYLOAD_FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// A payload that is this much newer than its file's first payload begins a new file.
pub const PAYLOAD_FILE_SPAN_US_MAX: u64 = 3_600_000_000;

/// Largest integer that is written as a JSON number; a larger one is a string of digits.
pub const INTEGER_MAX: u64 = (1 << 53) - 1;

/// Ids, hashes, statuses, reasons: encoded bytes.
pub const ID_BYTES_MAX: usize = 128;
/// Windows and scopes: encoded bytes.
pub const WINDOW_BYTES_MAX: usize = 16;
/// User-chosen names and labels, tools, methods: encoded bytes.
pub const NAME_BYTES_MAX: usize = 256;
/// Rule, pointer: encoded bytes.
pub const POINTER_BYTES_MAX: usize = 2_048;
/// The policy's `on_deny` message; origins, keys, note bodies: encoded bytes.
pub const TEXT_BYTES_MAX: usize = 2_048;
/// One top-level argument key: encoded bytes.
pub const ARGUMENT_KEY_BYTES_MAX: usize = 64;

/// Argument keys and commitments that one intent names; the rest is a count.
pub const ARGUMENTS_MAX: usize = 64;
/// Reservations or refunds that one record names; the rest is a count.
pub const RESERVATIONS_MAX: usize = 24;
/// Arguments whose values one intent shows; the rest is a count.
pub const CLEAR_MAX: usize = 8;
/// One such value: encoded bytes.
pub const CLEAR_BYTES_MAX: usize = 256;
/// Grants that one `census` record names.
pub const CENSUS_MAX: usize = 192;
/// Unused grants that one `census` record names.
pub const UNUSED_MAX: usize = 64;
/// The ID of an unused grant: encoded bytes.
pub const UNUSED_BYTES_MAX: usize = 16;
/// Credentials that one outcome names; the rest is a count.
pub const CREDENTIALS_MAX: usize = 16;
/// Rules, labels or findings that one record names. No count of further ones is recorded.
pub const FINDS_MAX: usize = 16;
/// Fields of an object that one record describes. No object has more.
pub const FIELDS_MAX: usize = 24;
/// The value of one such field: encoded bytes.
pub const FIELD_BYTES_MAX: usize = 512;
/// One part of a recorded text: encoded bytes.
pub const CHUNK_BYTES_MAX: usize = 30_000;
/// Members that one record names; the rest is a count.
pub const MEMBERS_MAX: usize = 32;

/// Longest signed note that is read. C2SP asks for at least 16 signatures.
pub const NOTE_BYTES_MAX: usize = 65_536;
/// Signature lines in a note.
pub const SIGNATURES_MAX: usize = 64;
/// Longest origin or key name.
pub const ORIGIN_BYTES_MAX: usize = 255;
/// Longest trust file.
pub const TRUST_BYTES_MAX: usize = 256 * 1024;
/// The most logs, witnesses or groups in a trust file, each counted separately.
pub const TRUST_ENTRIES_MAX: usize = 64;

/// Open calls that a report names; it counts all.
pub const OPEN_NAMED_MAX: usize = 256;
/// Bytes of an intent's `groups`.
pub const GROUPS_BYTES_MAX: usize = 1024;
/// Bytes of an intent's `local_time`.
pub const LOCAL_TIME_BYTES_MAX: usize = 32;
/// Hex digits of an intent's `claims`.
pub const CLAIMS_BYTES_MAX: usize = 1600;
/// How far an intent's `local_time` can be from its `t`.
pub const LOCAL_TIME_SKEW_US: u64 = 60_000_000;
/// Changes of the log's key that a verifier takes from checkpoints. It ignores further ones.
pub const KEY_CHANGES_MAX: usize = 256;

/// The guardrails that can apply to one call.
pub const GUARDRAILS_MAX: usize = 12;
/// The name or the digest of a guardrail, or the name of a team.
pub const GUARDRAIL_BYTES_MAX: usize = 64;

/// The marks that one call can leave.
pub const MARKS_MAX: usize = 100;
/// The decisions of external checks in one record.
pub const CHECKS_MAX: usize = 16;
/// A mark's hash, the ID of its key, or the name of a check.
pub const SHORT_BYTES_MAX: usize = 32;
/// The ciphertext of the checks' reasons, in hex.
pub const CHECK_REASON_BYTES_MAX: usize = 1600;
