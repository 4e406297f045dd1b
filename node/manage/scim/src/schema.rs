//! The attributes that are stored, how a path names one, and how values are checked.

use serde_json::{Map, Value};

use crate::error::{ScimError, ScimResult, quoted};

/// A resource, or the value of a complex attribute, under the attributes' declared names.
pub(crate) type ScimObject = Map<String, Value>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScimResourceKind {
    User,
    Group,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScimType {
    /// A string that is compared without letter case.
    Text,
    ExactText,
    Boolean,
    Time,
    Reference,
    Complex(&'static [ScimAttribute]),
    /// A multi-valued complex attribute.
    List(&'static [ScimAttribute]),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ScimAttribute {
    pub(crate) name: &'static str,
    pub(crate) kind: ScimType,
}

/// What a path such as `name.givenName` refers to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScimPath {
    pub(crate) attribute: &'static ScimAttribute,
    pub(crate) sub: Option<&'static ScimAttribute>,
}

const fn attribute(name: &'static str, kind: ScimType) -> ScimAttribute {
    ScimAttribute { name, kind }
}

const NAME: &[ScimAttribute] = &[
    attribute("formatted", ScimType::Text),
    attribute("familyName", ScimType::Text),
    attribute("givenName", ScimType::Text),
];
const EMAIL: &[ScimAttribute] = &[
    attribute("value", ScimType::Text),
    attribute("type", ScimType::Text),
    attribute("primary", ScimType::Boolean),
];
const MEMBER: &[ScimAttribute] = &[
    attribute("value", ScimType::ExactText),
    attribute("$ref", ScimType::Reference),
    attribute("type", ScimType::Text),
];
const META: &[ScimAttribute] = &[
    attribute("resourceType", ScimType::ExactText),
    attribute("created", ScimType::Time),
    attribute("lastModified", ScimType::Time),
    attribute("location", ScimType::Reference),
];
const USER: &[ScimAttribute] = &[
    attribute("userName", ScimType::Text),
    attribute("externalId", ScimType::ExactText),
    attribute("active", ScimType::Boolean),
    attribute("displayName", ScimType::Text),
    attribute("name", ScimType::Complex(NAME)),
    attribute("emails", ScimType::List(EMAIL)),
];
const GROUP: &[ScimAttribute] = &[
    attribute("displayName", ScimType::Text),
    attribute("externalId", ScimType::ExactText),
    attribute("members", ScimType::List(MEMBER)),
];
const READ_ONLY: &[ScimAttribute] =
    &[attribute("id", ScimType::ExactText), attribute("meta", ScimType::Complex(META))];

/// Attributes of RFC 7643 and its enterprise extension that are accepted, and never stored.
const DISCARDED: &str = "addresses costCenter department description division employeeNumber \
    entitlements ims locale manager nickName organization password phoneNumbers photos \
    preferredLanguage profileUrl roles timezone title userType x509Certificates";
/// The same for sub-attributes.
const DISCARDED_PARTS: &str = "display honorificPrefix honorificSuffix middleName";
const CORE: &str = "urn:ietf:params:scim:schemas:core:";

impl ScimResourceKind {
    pub(crate) const ALL: [Self; 2] = [Self::User, Self::Group];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::User => "User",
            Self::Group => "Group",
        }
    }

    pub(crate) const fn urn(self) -> &'static str {
        match self {
            Self::User => "urn:ietf:params:scim:schemas:core:2.0:User",
            Self::Group => "urn:ietf:params:scim:schemas:core:2.0:Group",
        }
    }

    /// The attributes that a client can write. The first is required and unique.
    pub(crate) const fn attributes(self) -> &'static [ScimAttribute] {
        match self {
            Self::User => USER,
            Self::Group => GROUP,
        }
    }

    /// `None` for an attribute that is accepted but not stored, such as any of an extension.
    pub(crate) fn resolve(self, path: &str) -> ScimResult<Option<ScimPath>> {
        let own = after_prefix(path, self.urn()).and_then(|rest| rest.strip_prefix(':'));
        if after_prefix(path, "urn:").is_some() && after_prefix(path, CORE).is_none() {
            return Ok(None);
        }
        let path = own.unwrap_or(path);
        let (name, sub) =
            path.split_once('.').map_or((path, None), |(name, sub)| (name, Some(sub)));
        let Some(attribute) = find(self.attributes(), name).or_else(|| find(READ_ONLY, name))
        else {
            return discarded(DISCARDED, name);
        };
        Ok(match sub {
            None => Some(ScimPath::of(attribute)),
            Some(sub) => attribute.part(sub)?.map(|sub| ScimPath { attribute, sub: Some(sub) }),
        })
    }
}

impl ScimPath {
    pub(crate) const fn of(attribute: &'static ScimAttribute) -> Self {
        Self { attribute, sub: None }
    }

    pub(crate) fn is_read_only(self) -> bool {
        READ_ONLY.contains(self.attribute)
    }
}

impl ScimAttribute {
    pub(crate) const fn parts(&self) -> &'static [Self] {
        if let ScimType::Complex(parts) | ScimType::List(parts) = self.kind { parts } else { &[] }
    }

    /// A sub-attribute; `None` for one that is accepted but not stored.
    pub(crate) fn part(&self, name: &str) -> ScimResult<Option<&'static Self>> {
        match find(self.parts(), name) {
            None if self.parts().is_empty() => discarded("", name),
            None => discarded(DISCARDED_PARTS, name),
            found => Ok(found),
        }
    }

    /// The value as it is stored; `None` if it is null or empty.
    pub(crate) fn checked(&self, value: &Value) -> ScimResult<Option<Value>> {
        let wrong = |wanted| ScimError::value(format!("`{}` must be {wanted}", self.name));
        let object = |parts, value: &Value| -> ScimResult<Option<Value>> {
            let object = checked(parts, value.as_object().ok_or_else(|| wrong("an object"))?)?;
            Ok((!object.is_empty()).then_some(Value::Object(object)))
        };
        match self.kind {
            _ if value.is_null() => Ok(None),
            ScimType::Boolean => {
                let value = boolean(value).ok_or_else(|| wrong("`true` or `false`"))?;
                Ok(Some(value.into()))
            }
            ScimType::Complex(parts) => object(parts, value),
            ScimType::List(parts) => {
                let items = items(value).iter().map(|item| object(parts, item));
                let items: Vec<_> =
                    items.filter_map(Result::transpose).collect::<Result<_, _>>()?;
                Ok((!items.is_empty()).then_some(Value::Array(items)))
            }
            ScimType::Text | ScimType::ExactText | ScimType::Time | ScimType::Reference => {
                let text = value.as_str().ok_or_else(|| wrong("a string"))?;
                Ok((!text.is_empty()).then(|| text.into()))
            }
        }
    }
}

/// The declared attributes of an object, with checked values. All others are left out.
pub(crate) fn checked(attributes: &[ScimAttribute], object: &ScimObject) -> ScimResult<ScimObject> {
    let mut checked = ScimObject::new();
    for attribute in attributes {
        let value = attribute.checked(field(object, attribute.name)?)?;
        checked.extend(value.map(|value| (attribute.name.to_owned(), value)));
    }
    Ok(checked)
}

/// An object's field under any letter case; null if it is missing.
pub(crate) fn field<'a>(object: &'a ScimObject, name: &str) -> ScimResult<&'a Value> {
    let mut found = object.iter().filter(|it| it.0.eq_ignore_ascii_case(name));
    match (found.next(), found.next()) {
        (first, None) => Ok(first.map_or(&Value::Null, |(_, value)| value)),
        (_, Some(_)) => Err(ScimError::syntax(format!("`{name}` is given twice"))),
    }
}

/// The values of a list, or else the one value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or_else(|| std::slice::from_ref(value), Vec::as_slice)
}

/// Microsoft Entra ID sends booleans as the strings `True` and `False`.
pub(crate) fn boolean(value: &Value) -> Option<bool> {
    value.as_bool().or_else(|| value.as_str()?.to_ascii_lowercase().parse().ok())
}

/// A `userName`, or a group's `displayName`.
pub(crate) fn required_name(attribute: &str, value: Option<&Value>) -> ScimResult<String> {
    let name = value.and_then(Value::as_str).unwrap_or_default();
    if name.trim().is_empty() || name.contains(char::is_control) {
        let detail = format!("`{attribute}` is required, and must have no control characters");
        return Err(ScimError::value(detail));
    }
    Ok(name.to_owned())
}

fn find(attributes: &'static [ScimAttribute], name: &str) -> Option<&'static ScimAttribute> {
    let mut all = attributes.iter();
    all.find(|attribute| attribute.name.eq_ignore_ascii_case(name))
}

fn discarded<T>(names: &str, name: &str) -> ScimResult<Option<T>> {
    let mut known = names.split_whitespace();
    if known.any(|known| known.eq_ignore_ascii_case(name)) {
        return Ok(None);
    }
    let detail = format!("there is no attribute {}; see `/Schemas`", quoted(name));
    Err(ScimError::bad("invalidPath", detail))
}

fn after_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (first, rest) = text.split_at_checked(prefix.len())?;
    first.eq_ignore_ascii_case(prefix).then_some(rest)
}
