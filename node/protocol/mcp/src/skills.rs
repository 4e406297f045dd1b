//! MCP's Skills extension: a server lists each skill with a manifest of its files, which a client
//! then reads as resources.

use std::fmt::Write as _;

use base64ct::{Base64, Encoding as _};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use crate::inspect::RawFields;

pub const SKILLS_EXTENSION: &str = "io.modelcontextprotocol/skills";

/// An entry of `skills/list`, or the result of `skills/get`.
#[derive(Debug, Deserialize)]
pub struct SkillManifest {
    /// The URI of its main file.
    pub uri: String,
    resources: Vec<SkillFile>,
}

#[derive(Debug, Deserialize)]
struct SkillFile {
    uri: String,
    digest: String,
}

impl SkillManifest {
    /// `None` if the entry is malformed, or if its files are `dynamic` and so have no digests.
    pub fn read(entry: &str) -> Option<Self> {
        serde_json::from_str(entry).ok()
    }

    /// Whether an item of a resource's `contents` is this file, exactly as the manifest has it.
    pub fn has_file(&self, uri: &str, item: &str) -> bool {
        digest_of(item).is_some_and(|digest| {
            let mut files = self.resources.iter();
            files.any(|file| file.uri == uri && file.digest.eq_ignore_ascii_case(&digest))
        })
    }
}

/// Whether a resource is in the directory of the skill whose main file has this URI.
pub fn is_in_skill(skill: &str, resource: &str) -> bool {
    let directory = skill.rsplit_once('/').map_or(skill, |(directory, _)| directory);
    resource.strip_prefix(directory).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn digest_of(item: &str) -> Option<String> {
    let fields = RawFields::read(item, &["blob", "text"]).ok()?;
    let string = |json| serde_json::from_str::<String>(json).ok();
    let bytes = match (fields.get("text"), fields.get("blob")) {
        (Some(text), None) => string(text)?.into_bytes(),
        (None, Some(blob)) => Base64::decode_vec(&string(blob)?).ok()?,
        (Some(_), Some(_)) | (None, None) => return None,
    };
    let mut digest = "sha256:".to_owned();
    for byte in Sha256::digest(bytes) {
        write!(digest, "{byte:02x}").ok()?;
    }
    Some(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ABC: &str = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    #[test]
    fn a_file_matches_its_manifest_as_text_or_as_a_blob_but_not_as_both() {
        let file = serde_json::json!({"uri": "s://a/f", "digest": ABC});
        let entry = serde_json::json!({"uri": "s://a/SKILL.md", "resources": [file]}).to_string();
        let manifest = SkillManifest::read(&entry).unwrap();
        assert!(manifest.has_file("s://a/f", r#"{"text":"abc"}"#));
        assert!(manifest.has_file("s://a/f", r#"{"blob":"YWJj"}"#));
        assert!(!manifest.has_file("s://a/g", r#"{"text":"abc"}"#));
        for other in
            [r#"{"text":"abd"}"#, r#"{"text":"x","blob":"YWJj"}"#, r#"{"text":"abc","Text":"x"}"#]
        {
            assert!(!manifest.has_file("s://a/f", other), "{other}");
        }
        assert!(SkillManifest::read(r#"{"uri":"s://a/SKILL.md","resources":"dynamic"}"#).is_none());
    }

    #[test]
    fn a_skill_has_only_the_files_below_its_directory() {
        assert!(is_in_skill("skill://pdf/SKILL.md", "skill://pdf/scripts/fill.py"));
        assert!(!is_in_skill("skill://pdf/SKILL.md", "skill://pdf-forms/SKILL.md"));
    }
}
