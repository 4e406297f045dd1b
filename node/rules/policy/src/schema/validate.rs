//! Validates a value against a compiled schema. An ambiguous value aborts the whole validation, so
//! that `not` or `anyOf` cannot turn it into a pass.
//!
//! An unchecked part of the schema is different: its result is unknown, and the value fails only if
//! it would fail either way.

use core::mem;
use core::ops::RangeInclusive;

use super::equal::{all, equal, is_unique};
use super::{INTEGER, KeywordCheck, NodeIndex, Properties, PropertyName, Schema, SchemaViolation};
use crate::constant::number;
use crate::fold::folds_to;
use crate::json::{Kind, Value};
use crate::limits::{REGEX_TEXT_BYTES, SCHEMA_DEPTH, SCHEMA_STEPS, STEPS_PER_BYTE};

/// The state of validating one value against one schema.
struct Validation<'s> {
    schema: &'s Schema,
    steps: usize,
    depth: usize,
    /// Whether the result so far depends on an unchecked part of the schema.
    is_assumed: bool,
    /// The latest list of required properties that an object did not have.
    unmet: &'s [PropertyName],
}

impl Schema {
    /// Validates a value, which must meet the strict profile.
    pub fn validate(&self, value: Value<'_>) -> Result<(), SchemaViolation> {
        Validation::new(self, value).node(0, "false", value)
    }

    /// The `required` list that caused a failure. It is recomputed by validating again, so that a
    /// [`SchemaViolation`] stays small.
    #[cold]
    pub(super) fn last_required(&self, value: Value<'_>) -> &[PropertyName] {
        let mut validation = Validation::new(self, value);
        match validation.node(0, "false", value) {
            Ok(()) => &[],
            Err(_) => validation.unmet,
        }
    }

    /// Like [`Self::validate`], but also rejects top-level fields that are not declared in
    /// `properties`, either in the schema itself or in one included by `$ref` or `allOf`.
    pub fn validate_closed(&self, value: Value<'_>) -> Result<(), SchemaViolation> {
        self.validate(value)?;
        let mut steps = SCHEMA_STEPS + STEPS_PER_BYTE * value.span().len();
        value.entries().try_for_each(|(key, member)| {
            verdict(self.names(0, key, 0, &mut steps), "closed", member)
        })
    }

    fn names(
        &self,
        at: NodeIndex,
        key: Value<'_>,
        depth: usize,
        steps: &mut usize,
    ) -> Option<bool> {
        let checks = self.nodes.get(at)?;
        if depth >= SCHEMA_DEPTH {
            return None;
        }
        *steps = steps.checked_sub(1 + checks.len())?;
        for (_, check) in checks {
            if let KeywordCheck::Properties(Properties { named, .. }) = check {
                *steps = steps.checked_sub(named.len() / 4)?;
                if named.iter().any(|(name, _)| key.is_str(&name.exact)) {
                    return Some(true);
                }
            } else if let KeywordCheck::All(nodes) = check {
                for next in nodes {
                    if self.names(*next, key, depth + 1, steps)? {
                        return Some(true);
                    }
                }
            }
        }
        Some(false)
    }
}

/// Converts a check's outcome to a result. `fits` is `None` if it is indeterminate.
fn verdict(
    fits: Option<bool>,
    keyword: &'static str,
    value: Value<'_>,
) -> Result<(), SchemaViolation> {
    if fits == Some(true) {
        Ok(())
    } else {
        Err(SchemaViolation { indeterminate: fits.is_none(), ..doubt(keyword, value) })
    }
}

fn doubt(keyword: &'static str, value: Value<'_>) -> SchemaViolation {
    SchemaViolation { keyword, indeterminate: true, at: u32::try_from(value.offset()).unwrap_or(0) }
}

/// The steps needed to compare a key with one name, both exactly and folded.
fn key_cost(key: Value<'_>) -> usize {
    if key.is_simple() { 1 } else { 4 * key.span().len() }
}

impl<'s> Validation<'s> {
    #[inline]
    fn new(schema: &'s Schema, value: Value<'_>) -> Self {
        Self {
            schema,
            steps: SCHEMA_STEPS + STEPS_PER_BYTE * value.span().len(),
            depth: 0,
            is_assumed: false,
            unmet: &[],
        }
    }

    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps = self.steps.checked_sub(steps)?;
        Some(())
    }

    /// `under` is the keyword that contains this subschema.
    fn node(
        &mut self,
        index: NodeIndex,
        under: &'static str,
        value: Value<'_>,
    ) -> Result<(), SchemaViolation> {
        let checks = if self.depth < SCHEMA_DEPTH { self.schema.nodes.get(index) } else { None };
        let checks = checks.ok_or_else(|| doubt(under, value))?;
        let each = if value.kind() == Kind::Number { value.span().len() } else { 1 };
        self.spend(1 + checks.len() * each).ok_or_else(|| doubt(under, value))?;
        // Numbers cannot use the shortcut below, because their type check depends on their digits.
        let plain_type = u8::from(value.kind() != Kind::Number) << value.kind() as u8;
        self.depth += 1;
        let evaluated = checks.iter().try_for_each(|(keyword, check)| {
            // Shortcut for the most common check by far, to avoid the call.
            if matches!(check, KeywordCheck::Type(bits) if bits & plain_type != 0) {
                return Ok(());
            }
            let is_false = matches!(check, KeywordCheck::Never);
            self.check(if is_false { under } else { keyword }, check, value)
        });
        self.depth -= 1;
        evaluated
    }

    /// Whether the value matches a subschema. `None` if that depends on an unchecked part.
    fn fits(
        &mut self,
        index: NodeIndex,
        under: &'static str,
        value: Value<'_>,
    ) -> Result<Option<bool>, SchemaViolation> {
        let outer = mem::take(&mut self.is_assumed);
        let evaluated = self.node(index, under, value);
        let is_assumed = mem::replace(&mut self.is_assumed, outer);
        match evaluated {
            Err(misfit) if misfit.indeterminate => Err(misfit),
            Err(_) => Ok(Some(false)),
            Ok(()) => Ok((!is_assumed).then_some(true)),
        }
    }

    fn check(
        &mut self,
        keyword: &'static str,
        check: &'s KeywordCheck,
        value: Value<'_>,
    ) -> Result<(), SchemaViolation> {
        let fits = match (check, value.kind()) {
            (KeywordCheck::All(nodes), _) => {
                return nodes.iter().try_for_each(|at| self.node(*at, keyword, value));
            }
            (KeywordCheck::Conditional(test, then, otherwise), _) => {
                let branch = match (self.fits(*test, keyword, value)?, then) {
                    (Some(true), _) => then,
                    (Some(false), _) => otherwise,
                    // Either branch may be the one that applies.
                    (None, Some(at)) if self.fits(*at, keyword, value)? == Some(false) => {
                        self.is_assumed = true;
                        otherwise
                    }
                    (None, _) => {
                        self.is_assumed = true;
                        &None
                    }
                };
                return branch.map_or(Ok(()), |at| self.node(at, keyword, value));
            }
            (KeywordCheck::Count(nodes, wanted), _) => {
                Some(self.count(keyword, nodes.iter().map(|at| (*at, value)), wanted)?)
            }
            (KeywordCheck::Contains(at, wanted), Kind::Array) => {
                Some(self.count(keyword, value.elements().map(|one| (*at, one)), wanted)?)
            }
            (KeywordCheck::Dependent(name, then), _) => match self.has(value, name) {
                Some(true) => return self.check(keyword, then, value),
                has => has.map(|_| true),
            },
            (KeywordCheck::Items(first, rest), _) => {
                let mut pairs = first.iter().chain(rest.iter().cycle()).zip(value.elements());
                return pairs.try_for_each(|(at, element)| self.node(*at, keyword, element));
            }
            (KeywordCheck::Properties(properties), _) => return self.properties(properties, value),
            (KeywordCheck::PropertyNames(at), _) => {
                return value.entries().try_for_each(|(key, _)| self.node(*at, keyword, key));
            }
            _ => self.assertion(check, value),
        };
        verdict(fits, keyword, value)
    }

    /// Runs a check that has no subschemas. A check for another type of value passes.
    #[inline]
    fn assertion(&mut self, check: &'s KeywordCheck, value: Value<'_>) -> Option<bool> {
        let bit: u8 = 1 << value.kind() as u8;
        match (check, value.kind()) {
            (KeywordCheck::Never, _) => Some(false),
            (KeywordCheck::Unchecked, _) => {
                self.is_assumed = true;
                Some(true)
            }
            (KeywordCheck::Type(bits), Kind::Number) if bits & (bit | INTEGER) != 0 => {
                Some(number(value)?.is_integer() || bits & bit != 0)
            }
            (KeywordCheck::Type(bits), _) => Some(bits & bit != 0),
            (KeywordCheck::Bound(Some(bound), _, holds), Kind::Number) => {
                Some(holds(number(value)?.cmp(bound)))
            }
            (KeywordCheck::Bound(None, bound, holds), Kind::Number) => {
                let near: f64 = number(value).and_then(|_| value.raw().parse().ok())?;
                near.partial_cmp(bound).filter(|order| order.is_ne()).map(holds)
            }
            (KeywordCheck::MultipleOf(step), Kind::Number) => {
                Some(number(value)?.is_multiple_of(*step))
            }
            (KeywordCheck::Enum(members), _) => {
                let members = members.iter().map(|index| self.schema.json.value(*index));
                let differences = members.map(|one| Some(!equal(one, value, &mut self.steps)?));
                Some(!all(differences)?)
            }
            (KeywordCheck::Length(Kind::String, wanted), Kind::String) => {
                self.spend(value.span().len() / 2)?;
                let length = match value.as_plain_str() {
                    Some(ascii) if value.is_simple() => ascii.len(),
                    Some(plain) => plain.chars().count(),
                    None => value.chars()?.count(),
                };
                Some(wanted.contains(&(length as u64)))
            }
            (KeywordCheck::Length(of, wanted), kind) if *of == kind => {
                Some(wanted.contains(&(value.len() as u64)))
            }
            (KeywordCheck::Pattern(at), Kind::String) => self.matches(*at, value),
            (KeywordCheck::Required(names), Kind::Object) => {
                let has_all = all(names.iter().map(|name| self.has(value, name)))?;
                if !has_all {
                    self.unmet = names;
                }
                Some(has_all)
            }
            (KeywordCheck::Unique, Kind::Array) => is_unique(value, &mut self.steps),
            _ => Some(true),
        }
    }

    /// Whether the number of values that match their schemas can be within `wanted`.
    #[inline(never)]
    fn count<'d>(
        &mut self,
        keyword: &'static str,
        pairs: impl Iterator<Item = (NodeIndex, Value<'d>)>,
        wanted: &RangeInclusive<u64>,
    ) -> Result<bool, SchemaViolation> {
        let mut least = 0;
        let mut most = 0;
        for (at, value) in pairs {
            let fits = self.fits(at, keyword, value)?;
            least += u64::from(fits == Some(true));
            most += u64::from(fits != Some(false));
            if *wanted.end() == u64::MAX && wanted.contains(&least) {
                break;
            }
        }
        self.is_assumed |= !(wanted.contains(&least) && wanted.contains(&most));
        Ok(least.max(*wanted.start()) <= most.min(*wanted.end()))
    }

    fn has(&mut self, object: Value<'_>, name: &PropertyName) -> Option<bool> {
        self.spend(1 + object.len())?;
        let mut folds = false;
        for (key, _) in object.entries_of_length([name.exact.len(), name.folded.len()]) {
            if key.is_str(&name.exact) {
                return Some(true);
            }
            self.spend(key_cost(key))?;
            folds |= folds_to(key, &name.folded);
        }
        (!folds).then_some(false)
    }

    #[inline(never)]
    fn matches(&mut self, pattern: usize, text: Value<'_>) -> Option<bool> {
        self.spend(text.span().len())?;
        let pattern = self.schema.patterns.get(pattern)?;
        if text.span().len() > REGEX_TEXT_BYTES {
            return None;
        }
        pattern.is_match(&text.as_str()?, &mut self.steps)
    }

    // Not inlined, to keep the stack frames of the other checks small.
    #[inline(never)]
    fn properties(
        &mut self,
        properties: &Properties,
        object: Value<'_>,
    ) -> Result<(), SchemaViolation> {
        let named = &properties.named;
        let mut evaluated = Ok(());
        // Fields mostly come in the schema's order, so try the next property first.
        let mut in_order = named.iter();
        // Keep scanning after a failure: a server may read a similar key in place of the failed
        // one.
        for (key, member) in object.entries() {
            let in_doubt = || doubt("properties", member);
            self.spend(1 + named.len() * key_cost(key) / 4).ok_or_else(in_doubt)?;
            let is_own = |(name, _): &&(PropertyName, NodeIndex)| key.is_str(&name.exact);
            let own = in_order.next().filter(is_own);
            let own = own.or_else(|| named.iter().find(is_own));
            if own.is_none() && named.iter().any(|(name, _)| folds_to(key, &name.folded)) {
                return Err(in_doubt());
            }
            evaluated = evaluated
                .and_then(|()| self.member(properties, own.map(|(_, at)| *at), key, member));
        }
        evaluated
    }

    fn member(
        &mut self,
        properties: &Properties,
        own: Option<NodeIndex>,
        key: Value<'_>,
        member: Value<'_>,
    ) -> Result<(), SchemaViolation> {
        if let Some(at) = own
            && let Err(misfit) = self.node(at, "properties", member)
        {
            self.excuse_default(properties.defaults.get(&at), member, misfit)?;
        }
        let mut additional = if own.is_none() { properties.additional } else { None };
        for (pattern, at) in &properties.patterned {
            let Some(pattern) = pattern else {
                // The key may match the unchecked pattern, so it cannot be treated as additional.
                (additional, self.is_assumed) = (None, true);
                continue;
            };
            if self.matches(*pattern, key).ok_or_else(|| doubt("patternProperties", member))? {
                additional = None;
                self.node(*at, "patternProperties", member)?;
            }
        }
        additional.map_or(Ok(()), |at| self.node(at, "additionalProperties", member))
    }

    /// Accepts an optional property's `default`, since sending it equals omitting the property.
    /// Servers write `{"type": "string", "default": null}`, and agents send that null.
    #[cold]
    fn excuse_default(
        &mut self,
        default: Option<&u32>,
        member: Value<'_>,
        misfit: SchemaViolation,
    ) -> Result<(), SchemaViolation> {
        let default = default.map(|index| self.schema.json.value(*index));
        if default.and_then(|one| equal(one, member, &mut self.steps)) != Some(true) {
            return Err(misfit);
        }
        self.is_assumed = true;
        Ok(())
    }
}
