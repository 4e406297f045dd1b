//! A pool of message readers, each of which reuses its scratch memory for the next message.

use parking_lot::Mutex;

use tollbook_mcp::{Message, MessageLimits, Parser, Reader};

use crate::limits::Limits;

/// The most idle readers in the pool, each of which retains its scratch memory.
const READERS_MAX: usize = 64;

/// A pool of readers, each of which parses one message at a time.
#[derive(Debug)]
pub(crate) struct Readers {
    limits: MessageLimits,
    reply_bytes: usize,
    free: Mutex<Vec<Reader>>,
}

impl Readers {
    /// Creates a pool for client requests and server responses, within `limits`.
    pub(crate) fn new(limits: &Limits) -> Self {
        let mut message = MessageLimits::DEFAULT;
        message.json.document_bytes = limits.body_bytes;
        Self { limits: message, reply_bytes: limits.reply_bytes, free: Mutex::default() }
    }

    /// Lends a parser for a server's response.
    pub(crate) fn with_parser<T>(&self, work: impl FnOnce(&mut Parser) -> T) -> T {
        let mut limits = self.limits.json;
        limits.document_bytes = self.reply_bytes;
        let mut parser = Parser::new(limits);
        work(&mut parser)
    }

    /// Lends a reader for a message of a client.
    pub(crate) fn with_reader<T>(&self, work: impl FnOnce(&mut Reader) -> T) -> T {
        let free = self.free.lock().pop();
        let mut reader = free.unwrap_or_else(|| Reader::new(self.limits));
        let result = work(&mut reader);
        let mut free = self.free.lock();
        if free.len() < READERS_MAX {
            free.push(reader);
        }
        result
    }

    /// Reuses a message's scratch memory for the next one, and returns the message's bytes.
    pub(crate) fn recycle(&self, message: Message) -> Vec<u8> {
        let mut free = self.free.lock();
        match free.last_mut() {
            Some(reader) => reader.recycle(message),
            None => message.into_body(),
        }
    }
}
