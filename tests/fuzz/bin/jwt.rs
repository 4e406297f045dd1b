//! Fuzz target for [`tollbook_fuzz::jwt`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::jwt(data));
