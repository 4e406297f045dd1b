//! Fuzz target for [`tollbook_fuzz::shell`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::shell(data));
