//! Validates a policy's `audit` section.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::fields::Checker;
use crate::audit::{AuditFields, AuditLevel, AuditSection, Capture, OmittedKeys};
use crate::constant::number;
use crate::finding::code;
use crate::json::{Kind, Value};
use crate::limits;
use crate::path::{Path, PathStep};

impl<'d> Checker<'d> {
    pub(super) fn audit(&mut self, value: Value<'d>) -> AuditSection {
        let known = [
            "level",
            "capture",
            "required",
            "clear",
            "tools",
            "denied_bytes_per_day",
            "large_bytes_per_day",
        ];
        let Some([level, capture, required, clear, tools, denied_bytes, large_bytes]) =
            self.fields(value, "`audit`", known)
        else {
            return AuditSection::default();
        };
        let fields = self.audit_fields([level, capture, required], AuditFields::default());
        let clear = clear.map(|clear| self.list(clear, "`audit.clear`"));
        let clear = clear.unwrap_or_default().into_iter();
        let omitted = tools.map(|tools| self.omitted(tools)).unwrap_or_default();
        let clear = clear.filter_map(|place| self.clear_path(place, &omitted)).collect();
        let tools = tools.map(|tools| self.audit_tools(tools, fields));
        let denied_bytes = denied_bytes.and_then(|bytes| {
            let fault = "`denied_bytes_per_day` must be a whole number of bytes";
            self.or_error(number(bytes).and_then(|it| it.as_whole()), code::CAPTURE, bytes, fault)
        });
        let large_bytes = large_bytes.and_then(|bytes| {
            let fault = "`large_bytes_per_day` must be a whole number of bytes";
            self.or_error(number(bytes).and_then(|it| it.as_whole()), code::CAPTURE, bytes, fault)
        });
        AuditSection {
            fields,
            clear,
            denied_bytes,
            large_bytes,
            tools: tools.unwrap_or_default(),
            omitted,
        }
    }

    fn clear_path(&mut self, place: Value<'d>, omitted: &OmittedKeys) -> Option<Path> {
        let path = self.path(place)?;
        let is_omitted = |keys: &BTreeSet<Box<str>>| match path.steps.first() {
            Some(PathStep::Key { folded, .. }) => keys.contains(folded),
            Some(PathStep::Index(_) | PathStep::Every) | None => true,
        };
        if omitted.values().any(is_omitted) {
            let message = "`clear` would record in plain text what `omit` leaves out".into();
            let help = "remove this path, or that entry of `omit`".into();
            self.findings.error_with_help(code::CAPTURE_CONFLICT, place, message, help);
        }
        Some(path)
    }

    fn omitted(&mut self, tools: Value<'d>) -> OmittedKeys {
        let mut all = OmittedKeys::new();
        let lists = tools.entries().filter_map(|(key, it)| Some((key.as_str()?, it.get("omit")?)));
        for (tool, list) in lists {
            for place in self.list(list, "`omit`") {
                match self.path(place).as_ref().map(|path| &*path.steps) {
                    Some([PathStep::Key { folded, .. }]) => {
                        all.entry((*tool).into()).or_default().insert(folded.clone());
                    }
                    Some(_) => {
                        let message = "`omit` takes whole arguments, such as `args.input`".into();
                        self.findings.error(code::CAPTURE, place, message);
                    }
                    None => {}
                }
            }
        }
        all
    }

    fn audit_tools(
        &mut self,
        value: Value<'d>,
        section: AuditFields,
    ) -> Vec<(Box<str>, AuditFields)> {
        if value.kind() != Kind::Object {
            self.wrong_type(value, "`audit.tools`", "an object of tool names");
            return Vec::new();
        }
        let mut tools = Vec::new();
        for (key, entry) in value.entries() {
            let name = self.name(key, "a tool's name", limits::NAME_BYTES);
            let what = "an entry of `audit.tools`";
            let known = ["level", "capture", "required", "omit"];
            let Some([level, capture, required, _]) = self.fields(entry, what, known) else {
                continue;
            };
            if known.iter().all(|name| entry.get(name).is_none()) {
                self.missing(entry, what, "level");
            }
            let fields = self.audit_fields([level, capture, required], section);
            tools.extend(name.map(|name| (name.into(), fields)));
        }
        tools
    }

    fn audit_fields(
        &mut self,
        [level, capture, required]: [Option<Value<'d>>; 3],
        section: AuditFields,
    ) -> AuditFields {
        let levels = AuditLevel::ALL.map(|level| (level.name(), level));
        let captures = Capture::ALL.map(|capture| (capture.name(), capture));
        let fields = AuditFields {
            level: level.and_then(|it| self.word(it, "an audit level", code::AUDIT_LEVEL, &levels)),
            capture: capture.and_then(|it| self.word(it, "`capture`", code::CAPTURE, &captures)),
            required: required.and_then(Value::as_bool),
        };
        if let Some(required) = required
            && fields.required.is_none()
        {
            self.wrong_type(required, "`required`", "`true` or `false`");
        }
        let capture = if fields.capture > Some(Capture::None) { capture } else { None };
        let required = if fields.required == Some(true) { required } else { None };
        if let Some(place) = capture.or(required)
            && fields.rule_under(section).capture == Some(Capture::None)
        {
            let (message, help) = match fields.level_under(section) {
                AuditLevel::Keys => (
                    "nothing can be captured at the audit level `keys`",
                    "set `\"level\": \"commit\"` here, or remove this field",
                ),
                AuditLevel::Commit | AuditLevel::Sealed => (
                    "capture cannot be required while `capture` is `none`",
                    "set `\"capture\": \"arguments\"` here, or remove this field",
                ),
            };
            self.findings.error_with_help(
                code::CAPTURE_CONFLICT,
                place,
                message.into(),
                help.into(),
            );
        }
        fields
    }
}
