//! Fuzzes the parsers of SCIM filters and paths. Their files are compiled into this crate, because
//! their own crate links the database.

use serde_json::json;

use crate::filter::{ScimFilter, parse_path};
use crate::schema::ScimResourceKind;

/// `not (…)` inverts a filter, and a resource that matches has each value that the filter requires,
/// because a search looks only that value up.
///
/// # Panics
/// If that does not hold.
pub fn scim_filter(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else {
        return;
    };
    let resource = json!({
        "id": "7", "userName": "ann", "displayName": "Staff", "active": true,
        "emails": [{"value": "ann@example.com", "type": "work", "primary": true}],
        "members": [{"value": "1"}, {"value": "2"}],
        "meta": {"created": "2026-01-01T00:00:00Z"},
    });
    for kind in [ScimResourceKind::User, ScimResourceKind::Group] {
        drop(parse_path(kind, text));
        let Ok(filter) = ScimFilter::parse(kind, text) else {
            continue;
        };
        let matches = filter.matches(&resource);
        // The negation can exceed the limits of length and depth.
        if let Ok(negated) = ScimFilter::parse(kind, &format!("not ({text})")) {
            assert_ne!(negated.matches(&resource), matches);
        }
        // Each value that a filter lists takes at least its two quotes.
        for values in [filter.listed_values(), filter.named_members()].into_iter().flatten() {
            assert!(2 * values.len() <= text.len());
        }
        if let Some(id) = filter.required("id") {
            assert!(!matches || id == "7");
        }
    }
}
