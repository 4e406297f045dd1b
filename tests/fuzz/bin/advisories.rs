//! Fuzz target for [`tollbook_fuzz::advisories`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::advisories(data));
