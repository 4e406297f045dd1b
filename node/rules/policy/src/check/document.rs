//! Validates the top level of a policy: everything except the rules.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use super::fields::{Checker, shortened};
use crate::finding::{Severity, code, nearest};
use crate::json::{Kind, Value};
use crate::limits;
use crate::methods::{self, PatternFault};
use crate::model::{DefaultAction, Document, Methods, Pattern, ToolRules};

const FIELDS: [&str; 13] = [
    "version",
    "default",
    "description",
    "$schema",
    "methods",
    "audit",
    "hide",
    "tools",
    "auto_lock",
    "sets",
    "time_zone",
    "generated",
    "marks",
];

impl<'d> Checker<'d> {
    /// Validates the whole document. Invalid parts are reported and left out of the result.
    pub(super) fn document(&mut self, root: Value<'d>) -> Document {
        let Some(
            [
                version,
                default,
                description,
                schema,
                methods,
                audit,
                hide,
                tools,
                auto_lock,
                sets,
                time_zone,
                generated,
                marks,
            ],
        ) = self.fields(root, "a policy", FIELDS)
        else {
            return Document::default();
        };
        self.version(root, version);
        if let Some(sets) = sets {
            self.declare_sets(sets);
        }
        if let Some(marks) = marks {
            self.declare_marks(marks);
        }
        for (text, name) in [(description, "`description`"), (schema, "`$schema`")] {
            text.and_then(|text| self.text(text, name));
        }
        // Only `policy recommend` reads its content.
        if let Some(generated) = generated
            && generated.kind() != Kind::Object
        {
            self.wrong_type(generated, "`generated`", "an object");
        }
        let actions = [("allow", DefaultAction::Allow), ("deny", DefaultAction::Deny)];
        let default = default
            .and_then(|value| self.word(value, "`default`", code::DEFAULT, &actions))
            .unwrap_or_default();
        Document {
            time_zone: time_zone.and_then(|name| self.time_zone(name)),
            default,
            hide: hide.map(|hide| self.hide(hide)).unwrap_or_default(),
            tools: tools.map(|tools| self.tools(tools)).unwrap_or_default(),
            methods: methods.map(|methods| self.methods(methods)).unwrap_or_default(),
            audit: audit.map(|audit| self.audit(audit)).unwrap_or_default(),
            auto_locks: auto_lock.map(|rules| self.auto_locks(rules)).unwrap_or_default(),
            sets: self.sets.values().flatten().cloned().collect(),
            approver_lists: core::mem::take(&mut self.approver_lists),
            controls_tools: self.controls_tools,
            has_parsed_conditions: self.has_parsed_conditions,
        }
    }

    fn version(&mut self, root: Value<'d>, version: Option<Value<'d>>) {
        match version {
            Some(version) if version.is_str("1") => {}
            Some(version) => {
                let message = "`version` must be the string \"1\"".into();
                let help = "write `\"version\": \"1\"`; there is no other version".into();
                self.findings.error_with_help(code::VERSION, version, message, help);
            }
            None if root.get("version").is_some() => {}
            None => self.missing(root, "a policy", "version"),
        }
    }

    fn hide(&mut self, value: Value<'d>) -> Vec<Box<str>> {
        let names = self.names(value, "`hide`");
        for (place, name) in &names {
            if **name == *"*" {
                let message = "`hide` does not accept the wildcard `*`".into();
                let help = "`default: deny` hides every tool that is not listed".into();
                self.findings.error_with_help(code::STAR, *place, message, help);
            }
        }
        names.into_iter().map(|(_, name)| name).collect()
    }

    fn tools(&mut self, value: Value<'d>) -> Vec<ToolRules> {
        if value.kind() != Kind::Object {
            self.wrong_type(value, "`tools`", "an object of tool names and their rules");
            return Vec::new();
        }
        if value.len() > limits::TOOLS {
            let message = format!("`tools` is over its limit of {} tools", limits::TOOLS);
            self.findings.error(code::TOOLS_LIMIT, value, message);
        }
        let mut tools = Vec::new();
        let mut charged = Vec::new();
        for (key, rules) in value.entries() {
            let name = self.name(key, "a tool's name", limits::NAME_BYTES);
            let (mut tool, limits) = self.tool(rules, name.as_deref() == Some("*"));
            tool.name = name.unwrap_or_default().into();
            charged.push((tool.name.clone(), rules, limits));
            tools.push(tool);
        }
        self.charged_twice(&charged, &tools);
        self.check_units(&charged, &tools);
        self.check_response_rule_counts(value, &tools);
        self.check_parsed_counts(value, &tools);
        self.check_decision_counts(value, &tools);
        tools
    }

    fn methods(&mut self, value: Value<'d>) -> Methods {
        let Some([allow, deny]) = self.fields(value, "`methods`", ["allow", "deny"]) else {
            return Methods::default();
        };
        Methods {
            allow: allow.map(|list| self.patterns(list, "`methods.allow`")).unwrap_or_default(),
            deny: deny.map(|list| self.patterns(list, "`methods.deny`")).unwrap_or_default(),
        }
    }

    fn patterns(&mut self, value: Value<'d>, what: &str) -> Vec<Pattern> {
        let mut patterns = Vec::new();
        for (place, name) in self.names(value, what) {
            match Pattern::parse(&name) {
                Ok(pattern) => {
                    if !pattern.is_known() {
                        let message = "MCP has no method with this name";
                        let full = self.findings.is_full(Severity::Warning);
                        let known = if full { Vec::new() } else { methods::known() };
                        let near = nearest(&name, &known);
                        let help = match near {
                            Some(near) => format!("did you mean `{near}`?"),
                            None => "unknown methods are always denied, even if they are listed \
                                     here"
                                .into(),
                        };
                        self.findings.warning(code::WARN_METHOD, place, message, help);
                    }
                    patterns.push(pattern);
                }
                Err(PatternFault::Form) => {
                    let message = format!("`{}` is not a valid method name", shortened(&name));
                    let help = "write a method such as `resources/read`, or `resources/*`".into();
                    self.findings.error_with_help(code::METHOD, place, message, help);
                }
                Err(PatternFault::Passes) => {
                    let message = format!(
                        "`{}` includes methods that this section does not control",
                        shortened(&name)
                    );
                    let help = "`tools` and `hide` control tool calls; `initialize`, `ping`, \
                                `server/discover`, `tools/list`, `logging/setLevel` and client \
                                notifications are always allowed";
                    self.findings.error_with_help(code::METHOD_PASSES, place, message, help.into());
                }
            }
        }
        patterns
    }
}
