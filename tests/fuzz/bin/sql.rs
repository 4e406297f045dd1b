//! Fuzz target for [`tollbook_fuzz::sql`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tollbook_fuzz::sql(data));
