//! Value templates in a server definition: a reference, plain text, or text with references in
//! braces.

use http::header::HeaderValue;

use super::{HeaderError, Reference};

/// A value made of plain text and references to secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template(Vec<TemplatePart>);

/// One part of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TemplatePart {
    /// A reference to a secret.
    From(Reference),
    /// Literal text, which is not secret.
    Text(HeaderValue),
}

impl Template {
    /// Parses `stored:NAME`, `text:VALUE` or `Bearer {stored:NAME}`. Text without a reference is
    /// rejected, because it is most likely a secret.
    pub fn parse(text: &str) -> Result<Self, HeaderError> {
        match Reference::parse(text) {
            Ok(reference) => return Ok(Self(vec![TemplatePart::From(reference)])),
            Err(HeaderError::Unreferenced) => {}
            Err(wrong) => return Err(wrong),
        }
        if let Some(plain) = text.strip_prefix("text:") {
            return Ok(Self(vec![TemplatePart::Text(shown(plain)?)]));
        }
        if !text.contains('{') {
            return Err(HeaderError::Unreferenced);
        }
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, behind)) = rest.split_once('{') {
            let (reference, after) = behind.split_once('}').ok_or(HeaderError::Braces)?;
            // Cursor and VS Code write `${env:NAME}`.
            let before = before.strip_suffix('$').unwrap_or(before);
            if !before.is_empty() {
                parts.push(TemplatePart::Text(shown(before)?));
            }
            let reference = Reference::parse(reference).map_err(|wrong| {
                // Do not echo the text, which may be part of a secret.
                let is_unread = matches!(wrong, HeaderError::Unreferenced);
                if is_unread { HeaderError::Braces } else { wrong }
            })?;
            parts.push(TemplatePart::From(reference));
            rest = after;
        }
        if !rest.is_empty() {
            parts.push(TemplatePart::Text(shown(rest)?));
        }
        Ok(Self(parts))
    }

    pub fn parts(&self) -> &[TemplatePart] {
        &self.0
    }

    /// The secrets that the template refers to.
    pub fn references(&self) -> impl Iterator<Item = &Reference> {
        self.0.iter().filter_map(|part| match part {
            TemplatePart::From(reference) => Some(reference),
            TemplatePart::Text(_) => None,
        })
    }

    /// Whether the template has exactly one part.
    pub(super) fn is_whole(&self) -> bool {
        self.0.len() == 1
    }
}

fn shown(text: &str) -> Result<HeaderValue, HeaderError> {
    let value = HeaderValue::from_str(text);
    value.map_err(|_unprintable| HeaderError::Unreferenced)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_needs_a_reference_or_the_text_prefix() {
        let stored = |name: &str| TemplatePart::From(Reference::Stored(name.into()));
        let plain = |text: &'static str| TemplatePart::Text(HeaderValue::from_static(text));
        let cases = [
            ("stored:a", Ok(vec![stored("a")])),
            ("own:b.c-d", Ok(vec![TemplatePart::From(Reference::Own("b.c-d".into()))])),
            ("text:eu-1", Ok(vec![plain("eu-1")])),
            ("Bearer {stored:a}", Ok(vec![plain("Bearer "), stored("a")])),
            ("{stored:a}:{stored:b};", Ok(vec![stored("a"), plain(":"), stored("b"), plain(";")])),
            ("Bearer ${stored:a}", Ok(vec![plain("Bearer "), stored("a")])),
            ("$${stored:a}", Ok(vec![plain("$"), stored("a")])),
            ("Bearer ${TOKEN}", Err(HeaderError::Braces)),
            ("Bearer sk_live_1", Err(HeaderError::Unreferenced)),
            ("Bearer {stored:a", Err(HeaderError::Braces)),
            ("Bearer {sk_live_1}", Err(HeaderError::Braces)),
            ("{}", Err(HeaderError::Braces)),
            ("stored:", Err(HeaderError::Stored { name: String::new() })),
            ("{own:a/b}", Err(HeaderError::Stored { name: "a/b".into() })),
            ("text:a\nb", Err(HeaderError::Unreferenced)),
        ];
        for (text, wanted) in cases {
            assert_eq!(Template::parse(text).map(|read| read.0), wanted, "{text}");
        }
    }
}
