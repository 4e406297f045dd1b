//! Fuzzes the reader of S3 listings. Its file is compiled into this crate, because it is private to
//! its own.

use crate::listing::{BucketListing, text_of};

/// A page is read only if it is a listing, and a truncated page says where the next one begins.
///
/// # Panics
/// If that does not hold.
pub fn s3_listing(data: &[u8]) {
    let is_truncated = text_of(data, "IsTruncated").as_deref() == Some("true");
    let mut listing = BucketListing::default();
    let Some(next) = listing.add_page(data, "p/") else {
        return;
    };
    assert!(String::from_utf8_lossy(data).contains("ListVersionsResult"));
    assert_eq!(next.is_empty(), !is_truncated);
    assert!(listing.len() < data.len());
}
