//! The calls that a load test repeats. They are kept in an unnamed temporary file, so that a
//! million of them need only their offsets in memory.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::FileExt as _;

use serde_json::value::RawValue;

/// In a call's arguments, this text is replaced by one that no other call has.
pub(crate) const UNIQUE: &str = "{{unique}}";
/// The argument that is padded in a call without a string argument.
const PADDING: &str = "padding";
/// The most distinct tools.
const TOOLS_MAX: usize = 10_000;
/// A record begins with the index of its tool, and the offset at which its arguments are padded.
const RECORD_HEAD_BYTES: usize = 8;

/// Collects calls in their order.
#[derive(Debug)]
pub struct CallMixBuilder {
    file: BufWriter<File>,
    ends: Vec<u64>,
    tools: Vec<MixedTool>,
    tool_indexes: HashMap<String, usize>,
    request_bytes: usize,
}

/// A sequence of calls, which each user goes through from a place of their own.
#[derive(Debug)]
pub struct CallMix {
    file: File,
    /// Where each call's record ends in the file.
    ends: Vec<u64>,
    pub(crate) tools: Vec<MixedTool>,
    /// Shorter requests are padded to this size.
    pub(crate) request_bytes: usize,
}

/// A tool, and how many of the calls are its own.
#[derive(Debug)]
pub(crate) struct MixedTool {
    pub(crate) name: String,
    pub(crate) calls: u64,
}

/// One call, in a buffer that is reused for the next.
#[derive(Debug, Default)]
pub(crate) struct MixedCall {
    /// Which call the buffer holds.
    index: Option<usize>,
    record: Vec<u8>,
}

impl CallMixBuilder {
    /// Requests that are shorter than `request_bytes` will be padded.
    pub fn new(request_bytes: usize) -> io::Result<Self> {
        Ok(Self {
            file: BufWriter::new(tempfile::tempfile()?),
            ends: Vec::new(),
            tools: Vec::new(),
            tool_indexes: HashMap::new(),
            request_bytes,
        })
    }

    /// `arguments` is a JSON object. Its text is sent as it is, so that no number is rounded.
    pub fn push(&mut self, tool: &str, arguments: &str) -> io::Result<()> {
        let tool = self.count_call_of(tool)?;
        let (arguments, pad_at) = match self.request_bytes {
            0 => (arguments.to_owned(), 0),
            _ => with_place_for_padding(arguments)?,
        };
        for number in [tool, pad_at] {
            self.file.write_all(&u32::try_from(number).map_err(io::Error::other)?.to_le_bytes())?;
        }
        self.file.write_all(arguments.as_bytes())?;
        let begin = self.ends.last().copied().unwrap_or(0);
        self.ends.push(begin + (RECORD_HEAD_BYTES + arguments.len()) as u64);
        Ok(())
    }

    /// Returns the tool's index.
    fn count_call_of(&mut self, name: &str) -> io::Result<usize> {
        let index = self.tool_indexes.get(name).copied().unwrap_or(self.tools.len());
        match self.tools.get_mut(index) {
            Some(tool) => tool.calls += 1,
            None if index == TOOLS_MAX => {
                return Err(io::Error::other("the calls name more than 10,000 tools; use fewer"));
            }
            None => {
                self.tools.push(MixedTool { name: name.to_owned(), calls: 1 });
                self.tool_indexes.insert(name.to_owned(), index);
            }
        }
        Ok(index)
    }

    /// Fails without a call.
    pub fn finish(self) -> io::Result<CallMix> {
        if self.ends.is_empty() {
            return Err(io::Error::other("there is no call"));
        }
        let file = self.file.into_inner().map_err(io::IntoInnerError::into_error)?;
        Ok(CallMix { file, ends: self.ends, tools: self.tools, request_bytes: self.request_bytes })
    }
}

/// The arguments, and the offset of the closing quote of their longest string. That is most likely
/// free text, which stays valid when it grows. Without a string, one is added.
fn with_place_for_padding(arguments: &str) -> io::Result<(String, usize)> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(arguments)?;
    let strings = fields.values().map(|value| value.get()).filter(|text| text.starts_with('"'));
    if let Some(longest) = strings.max_by_key(|text| text.len()) {
        // Each value is a part of `arguments`.
        let begin = longest.as_ptr().addr() - arguments.as_ptr().addr();
        return Ok((arguments.to_owned(), begin + longest.len() - 1));
    }
    let unclosed = arguments.trim_end().strip_suffix('}').unwrap_or(arguments);
    let comma = if fields.is_empty() { "" } else { "," };
    let before = format!(r#"{unclosed}{comma}"{PADDING}":""#);
    Ok((format!(r#"{before}"}}"#), before.len()))
}

impl CallMix {
    /// A mix of one call.
    pub(crate) fn of_one(tool: &str, arguments: &str, request_bytes: usize) -> io::Result<Self> {
        let mut builder = CallMixBuilder::new(request_bytes)?;
        builder.push(tool, arguments)?;
        builder.finish()
    }

    pub(crate) fn len(&self) -> u64 {
        self.ends.len() as u64
    }

    /// The names of the tools, in the order of their first calls.
    pub fn tool_names(&self) -> impl Iterator<Item = &str> {
        self.tools.iter().map(|tool| &*tool.name)
    }

    /// Reads the call with this number of a run, in which `users` take turns. Their places are
    /// spread evenly, so that each moment of the run has the whole mix.
    pub(crate) fn read(&self, number: u64, users: u64, call: &mut MixedCall) -> io::Result<()> {
        let first = number % users * self.len() / users;
        let index = usize::try_from((first + number / users) % self.len());
        let index = index.map_err(io::Error::other)?;
        if call.index == Some(index) {
            return Ok(());
        }
        let begin = index.checked_sub(1).and_then(|before| self.ends.get(before)).unwrap_or(&0);
        let end = self.ends.get(index).unwrap_or(begin);
        call.index = None;
        call.record.resize(usize::try_from(end - begin).map_err(io::Error::other)?, 0);
        self.file.read_exact_at(&mut call.record, *begin)?;
        call.index = Some(index);
        Ok(())
    }
}

impl MixedCall {
    /// The index of its tool in the mix.
    pub(crate) fn tool(&self) -> usize {
        self.number_at(0)
    }

    /// Its arguments before and after the place for padding.
    pub(crate) fn arguments(&self) -> (&[u8], &[u8]) {
        let arguments = self.record.get(RECORD_HEAD_BYTES..).unwrap_or_default();
        arguments.split_at_checked(self.number_at(4)).unwrap_or_default()
    }

    fn number_at(&self, offset: usize) -> usize {
        let bytes = self.record.get(offset..).and_then(<[u8]>::first_chunk);
        bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_goes_through_the_calls_in_order_from_a_place_of_their_own() {
        let mut builder = CallMixBuilder::new(0).unwrap();
        for (tool, number) in [("a", 0), ("b", 1), ("a", 2), ("c", 3)] {
            builder.push(tool, &format!(r#"{{"n":{number}}}"#)).unwrap();
        }
        let mix = builder.finish().unwrap();
        let mut call = MixedCall::default();
        let mut of_user = |user: u64| {
            String::from_iter((0..5).map(|turn| {
                mix.read(turn * 2 + user, 2, &mut call).unwrap();
                format!("{}{} ", mix.tools[call.tool()].name, char::from(call.arguments().1[5]))
            }))
        };
        assert_eq!(of_user(0), "a0 b1 a2 c3 a0 ");
        assert_eq!(of_user(1), "a2 c3 a0 b1 a2 ");
    }

    #[test]
    fn padding_goes_into_the_longest_string_or_a_new_one() {
        for (arguments, padded) in [
            (r#"{"id":"7", "note":"a\"b" }"#, r#"{"id":"7", "note":"a\"b~" }"#),
            (r#"{"n":12345678901234567890}"#, r#"{"n":12345678901234567890,"padding":"~"}"#),
            ("{ }", r#"{ "padding":"~"}"#),
        ] {
            let (mut text, pad_at) = with_place_for_padding(arguments).unwrap();
            text.insert(pad_at, '~');
            assert_eq!(text, padded);
        }
    }
}
