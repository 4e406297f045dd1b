//! Forward compatibility for records of version 2: fields that this reader does not know are
//! skipped and counted. The hashes cover them like all other fields.

use super::cursor::RecordCursor;

/// The deepest nesting of lists and objects in an unknown field.
const DEPTH_MAX: u32 = 32;
/// The most digits before, and after, the decimal point of a number in an unknown field.
const DIGITS_MAX: usize = 32;
/// The most digits in an exponent, so that no JSON parser reads the number as infinite.
const EXPONENT_DIGITS_MAX: usize = 2;

/// Tells whether a key is known.
type KnownFields = fn(&str) -> bool;

/// The state for reading a record that may have unknown fields.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnknownFieldState {
    /// The known keys: of the current object, of the record's `verdict` or `event`, and of every
    /// record.
    known: [KnownFields; 3],
    /// The remaining input length at which the next field was last found to be known.
    known_at: usize,
    /// The number of fields skipped.
    pub(crate) passed: u32,
}

impl UnknownFieldState {
    pub(crate) fn of(is_field: KnownFields) -> Self {
        let is_common = |name: &str| matches!(name, "v" | "k" | "call" | "t" | "node");
        Self { known: [is_field, |_| false, is_common], known_at: usize::MAX, passed: 0 }
    }
}

impl<'a> RecordCursor<'a> {
    /// Adds the known fields that the record's `verdict` or `event` implies.
    pub(crate) fn add_known_fields(&mut self, more: KnownFields) {
        if let Some(newer) = &mut self.newer {
            let [names, _, common] = newer.known;
            newer.known = [names, more, common];
            newer.known_at = usize::MAX;
        }
    }

    /// Reads a nested object with its braces.
    pub(crate) fn value_object<T>(
        &mut self,
        known: KnownFields,
        read: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<T> {
        if !self.rest.starts_with('{') {
            return None;
        }
        self.separator = b'{';
        let around = self.newer;
        if let Some(newer) = &mut self.newer {
            newer.known = [known, |_| false, |_| false];
        }
        let found = read(self)?;
        self.pass_over();
        self.token("}")?;
        if let Some((newer, around)) = self.newer.as_mut().zip(around) {
            let passed = newer.passed;
            *newer = UnknownFieldState { passed, ..around };
        }
        Some(found)
    }

    /// Skips unknown fields up to the next known one. Returns whether it skipped any.
    pub(crate) fn pass_over(&mut self) -> bool {
        let Some(mut newer) = self.newer else {
            return false;
        };
        let before = newer.passed;
        // Each optional field calls this at the same position, so `known_at` caches the result.
        while newer.known_at != self.rest.len() {
            if let Some(rest) = self.behind_unknown(&newer) {
                self.rest = rest;
                newer.passed += 1;
            } else {
                newer.known_at = self.rest.len();
            }
        }
        self.newer = Some(newer);
        newer.passed > before
    }

    /// The input after the next field, if that field is complete and unknown.
    fn behind_unknown(&self, newer: &UnknownFieldState) -> Option<&'a str> {
        let mut c = Self::new(self.rest.strip_prefix(',')?);
        let name = c.value_text()?;
        if newer.known.iter().any(|is_known| is_known(name.raw())) {
            return None;
        }
        c.token(":")?;
        c.any_value()?;
        Some(c.rest)
    }

    /// Skips any JSON value without white space, whose strings are escaped as in records.
    fn any_value(&mut self) -> Option<()> {
        // A bit stack of the open containers, innermost in the lowest bit: 1 is an object.
        let mut objects = 0_u32;
        let mut depth = 0;
        loop {
            let is_object = self.rest.starts_with('{');
            if is_object || self.rest.starts_with('[') {
                self.rest = self.rest.get(1..)?;
                if depth == DEPTH_MAX {
                    return None;
                }
                if !self.literal(if is_object { "}" } else { "]" }) {
                    depth += 1;
                    objects = objects << 1 | u32::from(is_object);
                    self.name_in(objects)?;
                    continue;
                }
            } else {
                self.plain_value()?;
            }
            loop {
                if depth == 0 {
                    return Some(());
                }
                if self.literal(",") {
                    self.name_in(objects)?;
                    break;
                }
                self.token(if objects & 1 == 1 { "}" } else { "]" })?;
                depth -= 1;
                objects >>= 1;
            }
        }
    }

    /// Consumes a field name and its colon, if the innermost container is an object.
    fn name_in(&mut self, objects: u32) -> Option<()> {
        if objects & 1 == 1 {
            self.value_text()?;
            self.token(":")?;
        }
        Some(())
    }

    fn plain_value(&mut self) -> Option<()> {
        if self.rest.starts_with('"') {
            return self.value_text().map(|_| ());
        }
        if ["true", "false", "null"].iter().any(|word| self.literal(word)) {
            return Some(());
        }
        let is_of_number =
            |byte: &u8| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
        let length = self.rest.bytes().take_while(is_of_number).count();
        let (number, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        is_number(number).then_some(())
    }
}

fn is_number(text: &str) -> bool {
    let digits = |text: &str, most| {
        (1..=most).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit())
    };
    let text = text.strip_prefix('-').unwrap_or(text);
    let (text, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    digits(whole, DIGITS_MAX)
        && (whole == "0" || !whole.starts_with('0'))
        && digits(fraction, DIGITS_MAX)
        && digits(exponent, EXPONENT_DIGITS_MAX)
}
