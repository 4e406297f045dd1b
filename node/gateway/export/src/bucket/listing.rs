//! Reads S3's XML responses.

use std::collections::BTreeSet;

use roxmltree::{Document, Node};

use tollbook_archive::ObjectVersion;

/// The pages of a `ListObjectVersions` response, with keys relative to the store's prefix.
#[derive(Debug, Default)]
pub(super) struct BucketListing {
    pub(super) versions: Vec<ObjectVersion>,
    pub(super) folders: BTreeSet<String>,
}

fn child<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.children().find(|it| it.tag_name().name() == name)?.text()
}

/// The text of an element directly below the root.
pub(super) fn text_of(xml: &[u8], name: &str) -> Option<String> {
    let document = Document::parse(str::from_utf8(xml).ok()?).ok()?;
    child(document.root_element(), name).map(str::to_owned)
}

impl BucketListing {
    pub(super) fn len(&self) -> usize {
        self.versions.len() + self.folders.len()
    }

    /// Returns the query that asks for the next page, which is empty after the last. `None` if this
    /// is no listing, because that must not be taken for an empty one.
    pub(super) fn add_page(
        &mut self,
        xml: &[u8],
        prefix: &str,
    ) -> Option<Vec<(&'static str, String)>> {
        let document = Document::parse(str::from_utf8(xml).ok()?).ok()?;
        let root = Some(document.root_element());
        let root = root.filter(|root| root.tag_name().name() == "ListVersionsResult")?;
        let relative = |node, name| Some(child(node, name)?.strip_prefix(prefix)?.to_owned());
        for node in root.children() {
            match node.tag_name().name() {
                kind @ ("Version" | "DeleteMarker") => self.versions.push(ObjectVersion {
                    key: relative(node, "Key")?,
                    id: child(node, "VersionId").map(str::to_owned),
                    is_delete_marker: kind == "DeleteMarker",
                }),
                "CommonPrefixes" => drop(self.folders.insert(relative(node, "Prefix")?)),
                _ => {}
            }
        }
        if child(root, "IsTruncated") != Some("true") {
            return Some(Vec::new());
        }
        let mut next = vec![("key-marker", child(root, "NextKeyMarker")?.to_owned())];
        let version = child(root, "NextVersionIdMarker");
        next.extend(version.map(|id| ("version-id-marker", id.to_owned())));
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_versions_markers_and_folders_in_order() {
        let page = r#"<?xml version="1.0"?>
            <ListVersionsResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">
              <IsTruncated>true</IsTruncated><NextKeyMarker>p/a/x&amp;y</NextKeyMarker>
              <NextVersionIdMarker>v1</NextVersionIdMarker>
              <DeleteMarker><Key>p/a/x&amp;y</Key><VersionId>v2</VersionId></DeleteMarker>
              <Version><Key>p/a/x&amp;y</Key><VersionId>v1</VersionId></Version>
              <CommonPrefixes><Prefix>p/a/b/</Prefix></CommonPrefixes>
            </ListVersionsResult>"#;
        let mut listing = BucketListing::default();
        let next = listing.add_page(page.as_bytes(), "p/").unwrap();
        assert_eq!(next[0], ("key-marker", "p/a/x&y".to_owned()));
        assert_eq!(next[1], ("version-id-marker", "v1".to_owned()));
        let versions = listing.versions.iter();
        let versions: Vec<_> = versions.map(|it| (&*it.key, it.is_delete_marker)).collect();
        assert_eq!(versions, [("a/x&y", true), ("a/x&y", false)]);
        assert_eq!(Vec::from_iter(&listing.folders), ["a/b/"]);
    }

    #[test]
    fn another_document_is_not_an_empty_listing() {
        let cut = "<ListVersionsResult><IsTruncated>true</IsTruncated></ListVersionsResult>";
        let entity = r#"<!DOCTYPE a [<!ENTITY b "c">]><ListVersionsResult/>"#;
        for page in ["", "<html>Sign in</html>", "<ListBucketResult/>", cut, entity] {
            assert_eq!(BucketListing::default().add_page(page.as_bytes(), ""), None, "{page}");
        }
    }
}
