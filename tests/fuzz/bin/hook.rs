//! Fuzz target for [`tollbook_fuzz::hook`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::hook(data));
