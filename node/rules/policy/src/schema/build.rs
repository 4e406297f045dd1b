//! Compiles a JSON Schema into checks.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::mem;

use super::references::References;
use super::{
    INTEGER, KeywordCheck, NodeIndex, Properties, PropertyName, Schema, UnusableSchemaPart,
};
use crate::constant::number;
use crate::finding::{pointer_of, shortened};
use crate::fold::folded;
use crate::goregex::{self, Compiler, SchemaPattern};
use crate::json::{Kind, ProfileLimits, Value, parse_any_numbers};
use crate::limits::{SCHEMA_AUTOMATON_BYTES, SCHEMA_DEPTH, SCHEMA_NODES, SCHEMA_PATTERNS};

/// Keywords of both dialects, in evaluation order.
const KEYWORDS: &str = "type properties patternProperties additionalProperties \
    unevaluatedProperties required propertyNames const enum minimum maximum exclusiveMinimum \
    exclusiveMaximum multipleOf minLength maxLength pattern minItems maxItems items \
    additionalItems prefixItems unevaluatedItems contains minContains maxContains uniqueItems \
    minProperties maxProperties dependencies dependentRequired dependentSchemas $ref $dynamicRef \
    $recursiveRef allOf anyOf oneOf not if then else";
const NOT_IN_DRAFT_7: &str = "prefixItems minContains maxContains dependentRequired \
    dependentSchemas unevaluatedProperties";
/// Keywords whose schemas apply to the same value, and so may evaluate its properties.
const IN_PLACE: &str =
    "$ref $dynamicRef $recursiveRef allOf anyOf oneOf if dependencies dependentSchemas";
/// Parts of a schema that are listed as not checked. Further ones are only counted.
const UNCHECKED_LISTED_MAX: usize = 4;

const WRONG_VALUE: &str = "has a value that it cannot have";
const NOT_SUPPORTED: &str = "is not supported";

/// The result of compiling a keyword; the error says why it is not checked.
type Built<T> = Result<T, &'static str>;
type Checks = Vec<(&'static str, KeywordCheck)>;

struct SchemaBuilder<'d> {
    root: Value<'d>,
    is_draft_7: bool,
    references: References<'d>,
    /// The subschemas to compile, by [`NodeIndex`]. `indexes` is the reverse map.
    sources: Vec<Value<'d>>,
    indexes: BTreeMap<u32, NodeIndex>,
    compiler: Compiler,
    patterns: Vec<SchemaPattern>,
    pattern_indexes: BTreeMap<String, Built<usize>>,
    unchecked: (Vec<UnusableSchemaPart>, usize),
}

impl Schema {
    /// Compiles a schema, and adds the bytes that this generates to `cost`. Fails only if the text
    /// is not a schema at all.
    pub fn compile(text: &str, cost: &mut usize) -> Result<Self, UnusableSchemaPart> {
        let whole = |keyword: &str, why| UnusableSchemaPart {
            keyword: keyword.into(),
            place: String::new(),
            why,
        };
        let json = parse_any_numbers(text.into(), &ProfileLimits::CALL)
            .map_err(|_| whole("inputSchema", "cannot be read in one way"))?;
        let root = json.root();
        let is_draft_7 = root.get("$schema").and_then(is_draft_7).unwrap_or(false);
        let mut builder = SchemaBuilder {
            root,
            is_draft_7,
            references: References::of(root, is_draft_7)
                .ok_or_else(|| whole("inputSchema", WRONG_VALUE))?,
            sources: Vec::new(),
            indexes: BTreeMap::new(),
            compiler: Compiler::new(goregex::PatternLimits::default()),
            patterns: Vec::new(),
            pattern_indexes: BTreeMap::new(),
            unchecked: (Vec::new(), 0),
        };
        if !is_schema(root) || builder.node(root).is_err() {
            return Err(whole("inputSchema", WRONG_VALUE));
        }
        let nodes = builder.nodes();
        *cost += builder.compiler.made_bytes()
            + text.len()
            + builder.sources.len() * size_of::<KeywordCheck>();
        let patterns = builder.patterns;
        let unchecked = builder.unchecked;
        Ok(Self { json, nodes, patterns, unchecked })
    }
}

/// Drafts 4 and 6 are read as draft 7, and 2019-09 as 2020-12. None: another dialect.
pub(super) fn is_draft_7(dialect: Value<'_>) -> Option<bool> {
    let address = dialect.as_str()?;
    let path = address.split_once("://json-schema.org/")?.1;
    match path.trim_end_matches('#').strip_suffix("schema")? {
        "draft-04/" | "draft-06/" | "draft-07/" => Some(true),
        "draft/2019-09/" | "draft/2020-12/" | "" => Some(false),
        _ => None,
    }
}

fn is_schema(value: Value<'_>) -> bool {
    matches!(value.kind(), Kind::Bool | Kind::Object)
}

/// A subschema's state in the depth-first search for reference cycles.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Explored {
    No,
    Begun,
    Yes,
}

impl<'d> SchemaBuilder<'d> {
    fn nodes(&mut self) -> Vec<Checks> {
        let mut nodes = Vec::new();
        while let Some(schema) = self.sources.get(nodes.len()) {
            nodes.push(self.checks(*schema));
        }
        let mut explored = vec![Explored::No; nodes.len()];
        for at in 0..nodes.len() {
            self.cut_loops(&mut nodes, at, 0, &mut explored);
        }
        nodes
    }

    /// Marks keywords as unchecked if they form a cycle on the same value. Returns false if `at`
    /// closes a cycle or is nested too deeply.
    fn cut_loops(
        &mut self,
        nodes: &mut [Checks],
        at: NodeIndex,
        depth: usize,
        explored: &mut [Explored],
    ) -> bool {
        let mut checks = match (explored.get_mut(at), nodes.get_mut(at)) {
            (Some(Explored::Yes), _) => return true,
            (Some(mark @ Explored::No), Some(checks)) if depth < SCHEMA_DEPTH => {
                *mark = Explored::Begun;
                mem::take(checks)
            }
            _ => return false,
        };
        for (keyword, check) in &mut checks {
            let mut next = on_same_value(check).into_iter();
            if !next.all(|next| self.cut_loops(nodes, next, depth + 1, explored)) {
                let schema = self.sources.get(at).copied().unwrap_or(self.root);
                *check = self.skip(schema, keyword, "leads back to itself, or too deep");
            }
        }
        if let Some((mark, slot)) = explored.get_mut(at).zip(nodes.get_mut(at)) {
            (*mark, *slot) = (Explored::Yes, checks);
        }
        true
    }

    /// Notes that a keyword is not checked.
    fn skip(&mut self, schema: Value<'d>, keyword: &str, why: &'static str) -> KeywordCheck {
        let (listed, count) = &mut self.unchecked;
        *count += 1;
        if listed.len() < UNCHECKED_LISTED_MAX {
            listed.push(UnusableSchemaPart {
                keyword: shortened(keyword),
                place: shortened(&pointer_of(self.root, schema.offset())),
                why,
            });
        }
        KeywordCheck::Unchecked
    }

    /// The index of a schema, which is built later if it is new.
    fn node(&mut self, schema: Value<'d>) -> Built<NodeIndex> {
        if self.sources.len() >= SCHEMA_NODES && !self.indexes.contains_key(&schema.index()) {
            return Err("is over the limit of schemas in a schema");
        }
        let index = *self.indexes.entry(schema.index()).or_insert(self.sources.len());
        if index == self.sources.len() {
            self.sources.push(schema);
        }
        Ok(index)
    }

    fn list(&mut self, schemas: Value<'d>) -> Built<Vec<NodeIndex>> {
        of_kind(schemas, Kind::Array)?.elements().map(|one| self.node(one)).collect()
    }

    fn optional(&mut self, schema: Value<'d>, keyword: &str) -> Built<Option<NodeIndex>> {
        schema.get(keyword).map(|one| self.node(one)).transpose()
    }

    fn checks(&mut self, schema: Value<'d>) -> Checks {
        if schema.as_bool() == Some(false) {
            return vec![("false", KeywordCheck::Never)];
        }
        if !is_schema(schema) {
            let why = "is neither an object nor a boolean";
            return vec![("schema", self.skip(schema, "schema", why))];
        }
        if schema.get("$schema").is_some_and(|named| is_draft_7(named) != Some(self.is_draft_7)) {
            let why = "names an unknown or second dialect, whose own rules are ignored";
            self.skip(schema, "$schema", why);
        }
        let only_refers = self.is_draft_7 && schema.get("$ref").is_some();
        let known = |(key, value): (Value<'d>, Value<'d>)| {
            let mut keywords = KEYWORDS.split(' ').enumerate();
            let (order, keyword) = keywords.find(|(_, known)| key.is_str(known))?;
            (!only_refers || keyword == "$ref").then_some((order, keyword, value))
        };
        let mut found: Vec<_> = schema.entries().filter_map(known).collect();
        found.sort_unstable_by_key(|(order, ..)| *order);
        let mut checks = Vec::new();
        for (_, keyword, value) in found {
            let is_foreign = self.is_draft_7 && NOT_IN_DRAFT_7.split(' ').any(|one| one == keyword);
            let added = if is_foreign {
                Err("is not a keyword of the schema's dialect")
            } else {
                self.add(&mut checks, schema, keyword, value)
            };
            if let Err(why) = added {
                checks.push((keyword, self.skip(schema, keyword, why)));
            }
        }
        checks
    }

    fn add(
        &mut self,
        checks: &mut Checks,
        schema: Value<'d>,
        keyword: &'static str,
        value: Value<'d>,
    ) -> Built<()> {
        let own = |keyword| if self.is_draft_7 { None } else { schema.get(keyword) };
        let [least, most] = [own("minContains"), own("maxContains")];
        let check = match keyword {
            "$ref" => {
                let target =
                    self.references.target(schema).ok_or("names nothing in this schema")?;
                KeywordCheck::All(vec![self.node(target)?])
            }
            "allOf" => KeywordCheck::All(self.list(value)?),
            "anyOf" => KeywordCheck::Count(self.list(value)?, 1..=u64::MAX),
            "oneOf" => KeywordCheck::Count(self.list(value)?, 1..=1),
            "not" => KeywordCheck::Count(vec![self.node(value)?], 0..=0),
            "if" => KeywordCheck::Conditional(
                self.node(value)?,
                self.optional(schema, "then")?,
                self.optional(schema, "else")?,
            ),
            "unevaluatedProperties" if has_in_place(schema) => return Err(NOT_SUPPORTED),
            "properties"
            | "patternProperties"
            | "additionalProperties"
            | "unevaluatedProperties" => {
                if matches!(checks.last(), Some((_, KeywordCheck::Properties(_)))) {
                    return Ok(());
                }
                KeywordCheck::Properties(self.properties(schema)?)
            }
            "propertyNames" => KeywordCheck::PropertyNames(self.node(value)?),
            "dependencies" | "dependentRequired" | "dependentSchemas" => {
                for (key, then) in of_kind(value, Kind::Object)?.entries() {
                    let then = if then.kind() == Kind::Array {
                        required(then)?
                    } else {
                        KeywordCheck::All(vec![self.node(then)?])
                    };
                    checks.push((keyword, KeywordCheck::Dependent(name(key)?, Box::new(then))));
                }
                return Ok(());
            }
            "prefixItems" => {
                KeywordCheck::Items(self.list(value)?, self.optional(schema, "items")?)
            }
            "items" if value.kind() == Kind::Array => {
                KeywordCheck::Items(self.list(value)?, self.optional(schema, "additionalItems")?)
            }
            "items" if schema.get("prefixItems").is_none() => {
                KeywordCheck::Items(Vec::new(), Some(self.node(value)?))
            }
            "contains" => KeywordCheck::Contains(
                self.node(value)?,
                least.map_or(Ok(1), whole)?..=most.map_or(Ok(u64::MAX), whole)?,
            ),
            "pattern" => KeywordCheck::Pattern(self.pattern(value)?),
            "uniqueItems" if value.as_bool().ok_or(WRONG_VALUE)? => KeywordCheck::Unique,
            "additionalItems" | "else" | "items" | "maxContains" | "minContains" | "then"
            | "uniqueItems" => return Ok(()),
            "exclusiveMinimum" | "exclusiveMaximum" if value.kind() == Kind::Bool => return Ok(()),
            _ => assertion(schema, keyword, value)?,
        };
        checks.push((keyword, check));
        Ok(())
    }

    fn properties(&mut self, schema: Value<'d>) -> Built<Properties> {
        let members = |keyword| {
            let all = schema.get(keyword).map(|all| of_kind(all, Kind::Object)).transpose();
            all.map(|all| all.into_iter().flat_map(Value::entries))
        };
        let mut properties = Properties::default();
        let required = schema.get("required").into_iter().flat_map(Value::elements);
        let required: BTreeSet<_> = required.filter_map(Value::as_str).collect();
        for (key, one) in members("properties")? {
            let name = name(key)?;
            let at = self.node(one)?;
            let default =
                one.get("default").or_else(|| self.references.target(one)?.get("default"));
            if let Some(value) = default
                && !required.contains(&*name.exact)
            {
                properties.defaults.insert(at, value.index());
            }
            properties.named.push((name, at));
        }
        for (key, one) in members("patternProperties")? {
            let pattern = self.pattern(key);
            if let Err(why) = pattern {
                self.skip(schema, "patternProperties", why);
            }
            properties.patterned.push((pattern.ok(), self.node(one)?));
        }
        // If no other subschema can evaluate a property, the two keywords are equivalent.
        let is_alone = !self.is_draft_7 && !has_in_place(schema);
        let rest = schema
            .get("additionalProperties")
            .or_else(|| if is_alone { schema.get("unevaluatedProperties") } else { None });
        properties.additional = rest.map(|one| self.node(one)).transpose()?;
        Ok(properties)
    }

    fn pattern(&mut self, pattern: Value<'d>) -> Built<usize> {
        let pattern = pattern.as_str().ok_or(WRONG_VALUE)?;
        if let Some(known) = self.pattern_indexes.get(&*pattern) {
            return *known;
        }
        if self.pattern_indexes.len() >= SCHEMA_PATTERNS
            || self.compiler.made_bytes() > SCHEMA_AUTOMATON_BYTES
        {
            return Err("is over the limit of a schema's patterns");
        }
        let index = self.compiler.schema_pattern(&pattern).map(|compiled| {
            self.patterns.push(compiled);
            self.patterns.len() - 1
        });
        let index = index.ok_or("has a back-reference, is too large, or is not valid");
        self.pattern_indexes.insert(pattern.into_owned(), index);
        index
    }
}

fn has_in_place(schema: Value<'_>) -> bool {
    IN_PLACE.split(' ').any(|one| schema.get(one).is_some())
}

/// Compiles a keyword that has no subschemas.
fn assertion(schema: Value<'_>, keyword: &str, value: Value<'_>) -> Built<KeywordCheck> {
    // OpenAPI 3.0 and draft 4 qualify a keyword with a boolean beside it.
    let says = |keyword| schema.get(keyword).and_then(Value::as_bool) == Some(true);
    let null = u8::from(says("nullable")) << Kind::Null as u8;
    let bound = |holds: fn(Ordering) -> bool| {
        let near = value.number_text().and_then(|text| text.parse().ok());
        near.map(|near| KeywordCheck::Bound(number(value), near, holds)).ok_or(WRONG_VALUE)
    };
    Ok(match keyword {
        "type" if value.kind() == Kind::Array => KeywordCheck::Type(
            value.elements().try_fold(null, |all, one| type_bit(one).map(|bit| all | bit))?,
        ),
        "type" => KeywordCheck::Type(null | type_bit(value)?),
        "const" => KeywordCheck::Enum(vec![value.index()]),
        "enum" => {
            KeywordCheck::Enum(of_kind(value, Kind::Array)?.elements().map(Value::index).collect())
        }
        "required" => required(value)?,
        "minimum" if says("exclusiveMinimum") => bound(Ordering::is_gt)?,
        "maximum" if says("exclusiveMaximum") => bound(Ordering::is_lt)?,
        "minimum" => bound(Ordering::is_ge)?,
        "maximum" => bound(Ordering::is_le)?,
        "exclusiveMinimum" => bound(Ordering::is_gt)?,
        "exclusiveMaximum" => bound(Ordering::is_lt)?,
        "multipleOf" => {
            let positive = number(value).filter(|step| matches!(step.parts(), (false, 1.., _)));
            KeywordCheck::MultipleOf(positive.ok_or(WRONG_VALUE)?)
        }
        "minLength" => KeywordCheck::Length(Kind::String, whole(value)?..=u64::MAX),
        "maxLength" => KeywordCheck::Length(Kind::String, 0..=whole(value)?),
        "minItems" => KeywordCheck::Length(Kind::Array, whole(value)?..=u64::MAX),
        "maxItems" => KeywordCheck::Length(Kind::Array, 0..=whole(value)?),
        "minProperties" => KeywordCheck::Length(Kind::Object, whole(value)?..=u64::MAX),
        "maxProperties" => KeywordCheck::Length(Kind::Object, 0..=whole(value)?),
        _ => return Err(NOT_SUPPORTED),
    })
}

fn type_bit(name: Value<'_>) -> Built<u8> {
    let kind = match name.as_str().as_deref() {
        Some("array") => Kind::Array,
        Some("boolean") => Kind::Bool,
        Some("integer") => return Ok(INTEGER),
        Some("null") => Kind::Null,
        Some("number") => Kind::Number,
        Some("object") => Kind::Object,
        Some("string") => Kind::String,
        Some(_) | None => return Err(WRONG_VALUE),
    };
    Ok(1 << kind as u8)
}

fn required(names: Value<'_>) -> Built<KeywordCheck> {
    of_kind(names, Kind::Array)?
        .elements()
        .map(name)
        .collect::<Built<_>>()
        .map(KeywordCheck::Required)
}

fn name(text: Value<'_>) -> Built<PropertyName> {
    let text = text.as_str().ok_or(WRONG_VALUE)?;
    Ok(PropertyName { folded: folded(&text).into(), exact: text.into() })
}

fn whole(value: Value<'_>) -> Built<u64> {
    let plain = value.raw().parse().ok();
    plain.or_else(|| number(value)?.as_whole()).ok_or(WRONG_VALUE)
}

fn of_kind(value: Value<'_>, kind: Kind) -> Built<Value<'_>> {
    (value.kind() == kind).then_some(value).ok_or(WRONG_VALUE)
}

fn on_same_value(check: &KeywordCheck) -> Vec<NodeIndex> {
    match check {
        KeywordCheck::All(nodes) | KeywordCheck::Count(nodes, _) => nodes.clone(),
        KeywordCheck::Conditional(test, then, otherwise) => {
            [*test].into_iter().chain(*then).chain(*otherwise).collect()
        }
        KeywordCheck::Dependent(_, check) => on_same_value(check),
        KeywordCheck::Bound(..)
        | KeywordCheck::Contains(..)
        | KeywordCheck::Enum(_)
        | KeywordCheck::Items(..)
        | KeywordCheck::Length(..)
        | KeywordCheck::MultipleOf(_)
        | KeywordCheck::Never
        | KeywordCheck::Pattern(_)
        | KeywordCheck::Properties(_)
        | KeywordCheck::PropertyNames(_)
        | KeywordCheck::Required(_)
        | KeywordCheck::Type(_)
        | KeywordCheck::Unchecked
        | KeywordCheck::Unique => Vec::new(),
    }
}
