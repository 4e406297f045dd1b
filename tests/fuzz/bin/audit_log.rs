//! Fuzz target for [`tollbook_fuzz::book`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::audit_log(data));
