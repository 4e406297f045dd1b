//! Tests of parsing, writing and rewriting MCP messages.
#![cfg(test)]

mod blocks;
mod decisions;
mod links;
mod messages;
mod properties;
mod simd_json;
mod vectors;
