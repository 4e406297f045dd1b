//! Filters (RFC 7644 section 3.4.2.2), and the paths of PATCH operations, which can contain one.

use serde_json::Value;

use tollbook_base::times::read_rfc_3339;
use tollbook_state::UserKey;

use crate::error::{ScimError, ScimResult, quoted};
use crate::schema::{ScimAttribute, ScimPath, ScimResourceKind, ScimType, boolean, items};

const FILTER_BYTES_MAX: usize = 4096;
const NESTING_MAX: usize = 16;
const OPERATORS: [&str; 9] = ["eq", "ne", "co", "sw", "ew", "gt", "ge", "lt", "le"];

#[derive(Debug)]
pub(crate) enum ScimFilter {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    Present(&'static ScimAttribute),
    /// A simple attribute, one of [`OPERATORS`], and a value of the attribute's type.
    Compare(&'static ScimAttribute, &'static str, Value),
    /// Some value of a complex attribute matches.
    Within(&'static ScimAttribute, Box<Self>),
}

/// The filter about an attribute that is not stored.
const NEVER: ScimFilter = ScimFilter::Any(Vec::new());

/// Where attribute names are looked up.
#[derive(Clone, Copy)]
enum FilterScope {
    Resource(ScimResourceKind),
    /// Between brackets. `None` if their attribute is not stored.
    Values(Option<&'static ScimAttribute>),
}

struct FilterParser<'a> {
    rest: &'a str,
    depth: usize,
}

impl ScimFilter {
    pub(crate) fn parse(kind: ScimResourceKind, text: &str) -> ScimResult<Self> {
        let parse = || {
            let mut parser = FilterParser::new(text)?;
            let filter = parser.any(FilterScope::Resource(kind))?;
            parser.end().map(|()| filter)
        };
        parse().map_err(|error| error.of_type("invalidFilter"))
    }

    pub(crate) fn matches(&self, object: &Value) -> bool {
        match self {
            Self::All(all) => all.iter().all(|one| one.matches(object)),
            Self::Any(any) => any.iter().any(|one| one.matches(object)),
            Self::Not(inner) => !inner.matches(object),
            Self::Present(attribute) => {
                let found = object.get(attribute.name);
                found.is_some_and(|found| !items(found).is_empty())
            }
            Self::Compare(attribute, operator, wanted) => {
                let found = object.get(attribute.name);
                let holds = found.and_then(|it| compare(attribute.kind, it, operator, wanted));
                holds.unwrap_or(*operator == "ne")
            }
            Self::Within(attribute, inner) => {
                let mut values = object.get(attribute.name).into_iter().flat_map(items);
                values.any(|value| inner.matches(value))
            }
        }
    }

    /// The value that this attribute has in every match.
    pub(crate) fn required(&self, name: &str) -> Option<&str> {
        if let Self::All(all) = self {
            all.iter().find_map(|one| one.required(name))
        } else if let Self::Compare(attribute, "eq", value) = self {
            if attribute.name == name { value.as_str() } else { None }
        } else {
            None
        }
    }

    /// The values, if the filter only lists some: `value eq "a" or value eq "b"`.
    pub(crate) fn listed_values(&self) -> Option<Vec<&str>> {
        if let Self::Any(any) = self {
            let lists: Option<Vec<_>> = any.iter().map(Self::listed_values).collect();
            lists.map(|lists| lists.concat())
        } else if let Self::Compare(..) = self {
            Some(vec![self.required("value")?])
        } else {
            None
        }
    }

    /// The only members of a group that the filter asks about; `None` if it needs all of them.
    pub(crate) fn named_members(&self) -> Option<Vec<&str>> {
        match self {
            Self::All(all) | Self::Any(all) => {
                let lists: Option<Vec<_>> = all.iter().map(Self::named_members).collect();
                lists.map(|lists| lists.concat())
            }
            Self::Not(inner) => inner.named_members(),
            Self::Within(attribute, inner) if attribute.name == "members" => inner.listed_values(),
            Self::Present(attribute) if attribute.name == "members" => None,
            Self::Within(..) | Self::Present(_) | Self::Compare(..) => Some(Vec::new()),
        }
    }
}

/// Reads a path such as `emails[type eq "work"].value`. `None` if its target is not stored.
pub(crate) fn parse_path(
    kind: ScimResourceKind,
    text: &str,
) -> ScimResult<Option<(ScimPath, Option<ScimFilter>)>> {
    let parse = || {
        let mut parser = FilterParser::new(text)?;
        let (_, path, filter) = parser.target(FilterScope::Resource(kind))?;
        parser.end().map(|()| path.map(|path| (path, filter)))
    };
    parse().map_err(|error| error.of_type("invalidPath"))
}

fn compare(kind: ScimType, found: &Value, operator: &str, wanted: &Value) -> Option<bool> {
    let order = if kind == ScimType::Boolean {
        found.as_bool()?.cmp(&wanted.as_bool()?)
    } else if kind == ScimType::Time {
        read_rfc_3339(found.as_str()?)?.cmp(&read_rfc_3339(wanted.as_str()?)?)
    } else {
        let key = |text: &str| {
            if kind == ScimType::Text { UserKey::of(text).into() } else { text.to_owned() }
        };
        let found: String = key(found.as_str()?);
        let wanted: String = key(wanted.as_str()?);
        match operator {
            "co" => return Some(found.contains(&wanted)),
            "sw" => return Some(found.starts_with(&wanted)),
            "ew" => return Some(found.ends_with(&wanted)),
            _ => found.cmp(&wanted),
        }
    };
    Some(match operator {
        "eq" => order.is_eq(),
        "ne" => order.is_ne(),
        "gt" => order.is_gt(),
        "ge" => order.is_ge(),
        "lt" => order.is_lt(),
        _ => order.is_le(),
    })
}

/// Checks that the operator and the value fit the attribute.
fn comparison(
    attribute: &'static ScimAttribute,
    operator: &'static str,
    value: Value,
) -> ScimResult<ScimFilter> {
    let is_equality = matches!(operator, "eq" | "ne");
    if value.is_null() && is_equality {
        let present = ScimFilter::Present(attribute);
        return Ok(match operator {
            "eq" => ScimFilter::Not(present.into()),
            _ => present,
        });
    }
    let value = match attribute.kind {
        ScimType::Boolean => {
            if is_equality {
                boolean(&value).map(Value::from)
            } else {
                None
            }
        }
        ScimType::Time => {
            let is_time = value.as_str().and_then(read_rfc_3339).is_some();
            (is_time && !matches!(operator, "co" | "sw" | "ew")).then_some(value)
        }
        ScimType::Complex(_) | ScimType::List(_) => {
            let sub = attribute.part("value")?.unwrap_or(attribute);
            let inner = comparison(sub, operator, value)?;
            return Ok(ScimFilter::Within(attribute, inner.into()));
        }
        ScimType::Text | ScimType::ExactText | ScimType::Reference => {
            Some(value).filter(Value::is_string)
        }
    };
    let name = attribute.name;
    let wrong = || ScimError::value(format!("`{name}` does not take `{operator}` with this value"));
    Ok(ScimFilter::Compare(attribute, operator, value.ok_or_else(wrong)?))
}

impl<'a> FilterParser<'a> {
    fn new(text: &'a str) -> ScimResult<Self> {
        if text.len() > FILTER_BYTES_MAX {
            let detail = format!("a filter or path has at most {FILTER_BYTES_MAX} bytes");
            return Err(ScimError::value(detail));
        }
        Ok(Self { rest: text, depth: 0 })
    }

    fn expected(&self, what: &str) -> ScimError {
        ScimError::value(match self.rest.trim() {
            "" => format!("expected {what} at the end"),
            rest => format!("expected {what} at {}", quoted(rest)),
        })
    }

    fn end(&self) -> ScimResult<()> {
        let is_done = self.rest.trim().is_empty();
        if is_done { Ok(()) } else { Err(self.expected("the end")) }
    }

    fn peek(&self) -> (&'a str, &'a str) {
        let text = self.rest.trim_start();
        let end = text.find(|it: char| it.is_whitespace() || "()[]\"".contains(it));
        text.split_at(end.unwrap_or(text.len()))
    }

    fn word(&mut self, what: &str) -> ScimResult<&'a str> {
        let (word, rest) = self.peek();
        if word.is_empty() {
            return Err(self.expected(what));
        }
        self.rest = rest;
        Ok(word)
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        let (word, rest) = self.peek();
        let is_next = word.eq_ignore_ascii_case(keyword);
        self.rest = if is_next { rest } else { self.rest };
        is_next
    }

    fn sign(&mut self, sign: char) -> bool {
        let rest = self.rest.trim_start().strip_prefix(sign);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn any(&mut self, scope: FilterScope) -> ScimResult<ScimFilter> {
        let mut any = Vec::new();
        while any.is_empty() || self.keyword("or") {
            let mut all = Vec::new();
            while all.is_empty() || self.keyword("and") {
                all.push(self.factor(scope)?);
            }
            any.push(<[_; 1]>::try_from(all).map_or_else(ScimFilter::All, |[one]| one));
        }
        Ok(<[_; 1]>::try_from(any).map_or_else(ScimFilter::Any, |[one]| one))
    }

    /// Reads a filter up to its closing bracket.
    fn enclosed(&mut self, scope: FilterScope, closing: char) -> ScimResult<ScimFilter> {
        self.depth += 1;
        if self.depth > NESTING_MAX {
            return Err(self.expected("fewer nested brackets"));
        }
        let filter = self.any(scope)?;
        self.depth -= 1;
        if !self.sign(closing) {
            return Err(self.expected(&format!("`{closing}`")));
        }
        Ok(filter)
    }

    fn factor(&mut self, scope: FilterScope) -> ScimResult<ScimFilter> {
        let is_negated = self.keyword("not");
        if self.sign('(') {
            let inner = self.enclosed(scope, ')')?;
            return Ok(if is_negated { ScimFilter::Not(inner.into()) } else { inner });
        } else if is_negated {
            return Err(self.expected("`(`"));
        }
        let (name, path, values) = self.target(scope)?;
        // Microsoft Entra ID asks about a user's manager before it sets one.
        let is_manager = matches!(name.rsplit(':').next(), Some("manager" | "manager.value"));
        if path.is_none() && !is_manager && !matches!(scope, FilterScope::Values(None)) {
            let detail = "the filter names an attribute that is not stored; see `/Schemas`";
            return Err(ScimError::value(detail));
        }
        // Brackets are a whole condition, unless a sub-attribute follows them.
        let is_whole = values.is_some() && name.is_empty();
        let attribute = path.map(|path| path.sub.unwrap_or(path.attribute));
        let condition = (!is_whole).then(|| self.condition(name, attribute));
        let mut conditions = Vec::from_iter(values.into_iter().chain(condition.transpose()?));
        let inner = match conditions.pop() {
            Some(only) if conditions.is_empty() => only,
            last => ScimFilter::All(conditions.into_iter().chain(last).collect()),
        };
        Ok(match path {
            Some(path) if is_whole || path.sub.is_some() => {
                ScimFilter::Within(path.attribute, inner.into())
            }
            Some(_) => inner,
            None => NEVER,
        })
    }

    /// Reads an attribute path with its optional brackets. Returns the name that ends it, which is
    /// empty after brackets, what it refers to, and the filter between the brackets.
    fn target(
        &mut self,
        scope: FilterScope,
    ) -> ScimResult<(&'a str, Option<ScimPath>, Option<ScimFilter>)> {
        let name = self.word("an attribute")?;
        let mut path = match scope {
            FilterScope::Resource(kind) => kind.resolve(name)?,
            FilterScope::Values(Some(of)) => {
                return Ok((name, of.part(name)?.map(ScimPath::of), None));
            }
            FilterScope::Values(None) => return Ok((name, None, None)),
        };
        let is_list = |it: ScimPath| matches!(it.attribute.kind, ScimType::List(_));
        if path.is_some_and(|it| it.sub.is_some() || !is_list(it)) || !self.sign('[') {
            return Ok((name, path, None));
        }
        let attribute = path.map(|path| path.attribute);
        let filter = self.enclosed(FilterScope::Values(attribute), ']')?;
        let mut name = "";
        if self.sign('.') {
            name = self.word("a sub-attribute")?;
            let sub = attribute.map(|it| it.part(name)).transpose()?.flatten();
            path = sub.and(attribute).map(|attribute| ScimPath { attribute, sub });
        }
        Ok((name, path, Some(filter)))
    }

    fn condition(
        &mut self,
        name: &str,
        attribute: Option<&'static ScimAttribute>,
    ) -> ScimResult<ScimFilter> {
        if self.keyword("pr") {
            return Ok(attribute.map_or(NEVER, ScimFilter::Present));
        }
        let operator = OPERATORS.into_iter().find(|it| self.keyword(it));
        let operator = operator.ok_or_else(|| self.expected("an operator such as `eq`"))?;
        let value = self.value(name)?;
        attribute.map_or(Ok(NEVER), |it| comparison(it, operator, value))
    }

    fn value(&mut self, name: &str) -> ScimResult<Value> {
        let text = self.rest.trim_start();
        if text.starts_with('"') {
            let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
            let string = strings.next().and_then(Result::ok);
            let string = string.ok_or_else(|| self.expected("a JSON string"))?;
            self.rest = text.get(strings.byte_offset()..).unwrap_or_default();
            return Ok(string.into());
        }
        let wrong = self.expected("a value in double quotes");
        let word = self.word("a value")?;
        let literal = serde_json::from_str::<Value>(&word.to_ascii_lowercase()).ok();
        // Microsoft Entra ID documents these attributes with values that have no quotes.
        let is_id = ["externalId", "id", "manager"].contains(&name);
        match literal {
            Some(Value::Null) => Ok(Value::Null),
            _ if is_id => Ok(word.into()),
            literal => literal.ok_or(wrong),
        }
    }
}
