//! Fuzz target for [`tollbook_fuzz::response`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::response(data));
