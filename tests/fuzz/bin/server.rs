//! Fuzz target for [`tollbook_fuzz::server`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::server(data));
