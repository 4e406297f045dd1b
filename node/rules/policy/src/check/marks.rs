//! Validates the fields for marks: `marks`, a tool's `mark`, and a rule's `marked`.

use alloc::format;
use alloc::vec::Vec;

use super::control::{duration_seconds, is_label};
use super::fields::{Checker, quoted};
use crate::code;
use crate::json::{Kind, Value};
use crate::limits::{LABEL_BYTES, MARK_SECONDS, MARK_VALUES, MARKS};
use crate::marks::{MarkDefinition, MarkKind, MarkPlan, split_at_array};

impl<'d> Checker<'d> {
    pub(super) fn declare_marks(&mut self, value: Value<'d>) {
        self.controls_tools = true;
        if value.kind() != Kind::Object {
            return self.wrong_type(value, "`marks`", "an object of names and their settings");
        }
        let fault = format!("a policy can have at most {MARKS} marks");
        self.require(value.len() <= MARKS, code::MARK, value, &fault);
        for (key, fields) in value.entries().take(MARKS) {
            let name = key.as_str().unwrap_or_default();
            let fault =
                format!("a mark's name has 1 to {LABEL_BYTES} characters from `a-z 0-9 _ -`");
            self.require(is_label(&name), code::MARK, key, &fault);
            let mark = self.mark_definition(&name, fields);
            self.marks.insert(name.into_owned(), mark);
        }
    }

    fn mark_definition(&mut self, name: &str, value: Value<'d>) -> Option<MarkDefinition> {
        let [kinds, expires] = self.fields(value, "a mark", ["kinds", "expires"])?;
        self.require_fields(value, "a mark", &["kinds", "expires"]);
        let fault = "`expires` must be a duration from \"1m\" to \"400d\", such as \"30d\"";
        let seconds = duration_seconds(expires?, 60..=MARK_SECONDS);
        let expires_seconds = self.or_error(seconds, code::MARK, expires?, fault)?;
        let listed = self.filled_list(kinds?, "`kinds`");
        let fault = format!("a mark has at most {MARK_VALUES} values");
        self.require(listed.len() <= MARK_VALUES, code::MARK, kinds?, &fault)?;
        let kinds =
            listed.into_iter().map(|it| self.word(it, "a kind", code::WORD, &MarkKind::NAMED));
        Some(MarkDefinition {
            name: name.into(),
            kinds: kinds.collect::<Option<_>>()?,
            expires_seconds,
        })
    }

    /// A tool's `mark`.
    pub(super) fn left_marks(&mut self, list: Value<'d>) -> Vec<MarkPlan> {
        let entries = self.list(list, "`mark`");
        let fault = format!("`mark` can have at most {MARK_VALUES} entries");
        self.require(entries.len() <= MARK_VALUES, code::MARK, list, &fault);
        let plans = entries.into_iter().filter_map(|entry| {
            let [name, values] = self.fields(entry, "an entry of `mark`", ["name", "values"])?;
            self.require_fields(entry, "an entry of `mark`", &["name", "values"]);
            self.mark_plan(name?, values?)
        });
        plans.collect()
    }

    /// A rule's `marked`, and whether only the marks of the caller's user count.
    pub(super) fn marked(&mut self, value: Value<'d>) -> Option<(MarkPlan, bool)> {
        let [name, values, by] = self.fields(value, "`marked`", ["name", "values", "by"])?;
        self.require_fields(value, "`marked`", &["name", "values", "by"]);
        let is_own = self.word(by?, "`by`", code::WORD, &[("anyone", false), ("user", true)]);
        self.mark_plan(name?, values?).zip(is_own)
    }

    fn mark_plan(&mut self, name: Value<'d>, values: Value<'d>) -> Option<MarkPlan> {
        let text = self.text(name, "a mark's name")?;
        let fault = format!("there is no mark {}; declare it under `marks`", quoted(&text));
        let definition =
            self.or_error(self.marks.get(&*text).cloned(), code::MARK, name, &fault)??;
        let paths = self.filled_list(values, "`values`").into_iter().map(|path| self.path(path));
        let paths: Vec<_> = paths.collect::<Option<_>>()?;
        let mut arrays = paths.iter().map(|it| split_at_array(it).0).filter(|it| !it.is_empty());
        let first = arrays.next();
        let fault = if paths.len() != definition.kinds.len() {
            format!(
                "`values` needs {} paths, one for each of the mark's `kinds`",
                definition.kinds.len()
            )
        } else if arrays.any(|array| Some(array) != first) {
            "the paths with `[*]` must lead into the same array".into()
        } else {
            return Some(MarkPlan { definition, paths: paths.into() });
        };
        self.or_error(None, code::MARK, values, &fault)
    }
}
