//! Resolves `$ref` within a schema. Nothing is ever fetched.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use url::Url;

use crate::json::{Kind, Value};
use crate::subschemas::{SubschemaForm, holds};

/// The base URI of a schema without an `$id`.
const BASE: &str = "schema://tool/";
/// The longest `$id`, in bytes.
const ADDRESS_BYTES_MAX: usize = 1_024;

/// The URIs defined within one schema.
pub(super) struct References<'d> {
    is_draft_7: bool,
    /// `None` for a URI that two different subschemas claim.
    named: BTreeMap<Url, Option<Value<'d>>>,
    /// The base URI of each subschema that has a `$ref`, by its index.
    bases: BTreeMap<u32, Url>,
}

impl<'d> References<'d> {
    /// Collects all `$id` and anchor URIs. Invalid ones are ignored.
    pub(super) fn of(root: Value<'d>, is_draft_7: bool) -> Option<Self> {
        let base = Url::parse(BASE).ok()?;
        let named = [(base.clone(), Some(root))].into();
        let mut references = Self { is_draft_7, named, bases: BTreeMap::new() };
        references.add(root, &base);
        Some(references)
    }

    /// The depth of the document bounds the recursion.
    fn add(&mut self, schema: Value<'d>, base: &Url) {
        if schema.kind() != Kind::Object {
            return schema.elements().for_each(|one| self.add(one, base));
        }
        let mut base = base.clone();
        let refers = schema.get("$ref").is_some();
        let text = |key| schema.get(key)?.as_str();
        let id = if self.is_draft_7 && refers { None } else { text("$id") };
        let id = id.and_then(|id| base.join(id.trim_end_matches('#')).ok());
        if let Some(id) = id.filter(|id| id.as_str().len() <= ADDRESS_BYTES_MAX) {
            base = id;
            self.name(&base, schema);
        }
        for anchor in ["$anchor", "$dynamicAnchor"].into_iter().filter_map(text) {
            base.set_fragment(Some(&anchor));
            self.name(&base, schema);
        }
        base.set_fragment(None);
        for (key, value) in schema.entries() {
            match key.as_str().and_then(|key| holds(&key)) {
                Some(SubschemaForm::Directly) => self.add(value, &base),
                Some(SubschemaForm::ByName) => {
                    value.entries().for_each(|(_, one)| self.add(one, &base));
                }
                None => {}
            }
        }
        let is_needed = refers || schema.index() == 0;
        self.bases.extend(is_needed.then_some((schema.index(), base)));
    }

    fn name(&mut self, address: &Url, schema: Value<'d>) {
        let first = self.named.entry(address.clone()).or_insert(Some(schema));
        *first = first.filter(|first| first.raw() == schema.raw());
    }

    /// The target of a schema's `$ref`, if it is in this document.
    pub(super) fn target(&self, schema: Value<'d>) -> Option<Value<'d>> {
        // A schema below an unknown keyword, such as `components`, has the base of the root.
        let base = self.bases.get(&schema.index());
        let base = base.or_else(|| self.bases.get(&0))?;
        let mut address = base.join(&schema.get("$ref")?.as_str()?).ok()?;
        let fragment = percent_decoded(address.fragment().unwrap_or_default())?;
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return *self.named.get(&address)?;
        }
        address.set_fragment(None);
        (*self.named.get(&address)?)?.pointed(&fragment)
    }
}

fn percent_decoded(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}
