//! Fuzz target for [`tollbook_fuzz::s3_listing`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::s3_listing(data));
