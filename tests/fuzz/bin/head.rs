//! Fuzz target for [`tollbook_fuzz::head`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::head(data));
