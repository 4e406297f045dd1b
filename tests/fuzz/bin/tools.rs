//! Fuzz target for [`tollbook_fuzz::tools`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::tools(data));
