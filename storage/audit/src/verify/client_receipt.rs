//! The record position reported to a client (`--seen`), which the audit log must match.

use alloc::string::String;
use core::str::FromStr;

use crate::unhex;

/// The position of a call's record, which the gateway reported to the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientReceipt {
    /// Origin of the log.
    pub log: String,
    /// Index of the record.
    pub index: u64,
    /// Hash of its frame.
    pub frame: [u8; 32],
}

impl FromStr for ClientReceipt {
    type Err = &'static str;

    /// Parses `LOG:INDEX:FRAME`, with the values from the response.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parsed = || {
            let (rest, frame) = text.rsplit_once(':')?;
            let (log, index) = rest.rsplit_once(':')?;
            Some(Self { log: log.into(), index: index.parse().ok()?, frame: unhex(frame)? })
        };
        parsed().ok_or("expected LOG:INDEX:FRAME, as given in the response")
    }
}
