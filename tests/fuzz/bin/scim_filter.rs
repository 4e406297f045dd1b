//! Fuzz target for [`tollbook_fuzz::scim_filter`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::scim_filter(data));
