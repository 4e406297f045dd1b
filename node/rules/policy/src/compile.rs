//! Compiles a validated document into the tables that calls are evaluated against.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::time::Duration;

use jiff::tz::TimeZone;

use crate::audit::{AuditFields, AuditLevel, AuditSection, Capture, CaptureRule};
use crate::auto_lock::AutoLock;
use crate::cost::PlanCost;
use crate::finding::{Finding, push_token};
use crate::json::Value;
use crate::known::{SetDefinition, ValueKind};
use crate::marks::MarkPlan;
use crate::methods::MethodDecision;
use crate::model::RuleSubject;
use crate::model::{
    Amount, ApproverList, Ask, Condition, DefaultAction, Document, Limit, Methods, ResultRule,
    Rule, SchemaMode, Scope, ToolRules, TrustedField, Window,
};
use crate::path::{Found, Path, read};

/// A compiled policy, ready to evaluate calls. Only [`crate::check`] creates one.
#[derive(Debug)]
pub struct Policy {
    pub(crate) default: DefaultAction,
    /// Sorted by [`by_length`].
    pub(crate) hide: Box<[Box<str>]>,
    /// Sorted by [`by_length`] of the names.
    pub(crate) tools: Box<[(Box<str>, Plan)]>,
    /// The rules of `*`, which apply to every tool.
    pub(crate) star: Plan,
    methods: Methods,
    pub(crate) audit: AuditSection,
    auto_locks: Vec<AutoLock>,
    sets: Vec<SetDefinition>,
    approver_lists: Vec<ApproverList>,
    rows: RowTables,
    digest: [u8; 32],
    warnings: Vec<Finding>,
    /// The policy's text, retained only if [`Self::controls_tools`].
    source: Option<Box<str>>,
    pub(crate) needs: PolicyNeeds,
    pub(crate) time_zone: Option<TimeZone>,
}

/// What the policy's rules need from a gateway, computed once because every call asks.
#[derive(Debug)]
pub(crate) struct PolicyNeeds {
    /// The results of single tools, and not only those of `*`.
    named_results: bool,
    /// The caller or the time.
    pub(crate) inputs: bool,
    /// A parser of SQL statements or shell commands.
    pub(crate) parsers: bool,
    learned_kinds: BTreeSet<ValueKind>,
}

/// A part of the policy that can deny a call. A denial refers to it by row index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleRow {
    /// The human-readable name, such as `/tools/x/deny_if/args.amount-gt`.
    pub rule: String,
    /// A JSON pointer (RFC 6901) into the document.
    pub pointer: String,
    /// The rule's `on_deny`.
    pub message: Option<String>,
}

/// One limit, as plain data. A charge refers to it by row index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitRow {
    /// The human-readable name, such as `/tools/x/limits/posts`.
    pub rule: String,
    /// A JSON pointer (RFC 6901) into the document.
    pub pointer: String,
    /// The limit's `on_deny`.
    pub message: Option<String>,
    /// The counter's name. With `decimals` it includes the unit, so that units are never mixed.
    pub counter: String,
    /// When the counter resets.
    pub window: Window,
    /// Which calls share the counter.
    pub scope: Scope,
    /// The counter's maximum in one window.
    pub max: u64,
    /// Whether an approved call may exceed `max`.
    pub asks: bool,
}

/// The compiled rules of one tool.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// Row of the tool's `deny`.
    pub(crate) deny: Option<u32>,
    pub(crate) only: Option<OnlyPlan>,
    pub(crate) require: Box<[RulePlan]>,
    pub(crate) deny_if: Box<[RulePlan]>,
    pub(crate) limits: Box<[LimitPlan]>,
    /// The `deny_if` rules that use `seen`, `not_known` or `ask`, and the limits that ask.
    pub(crate) deferred: Box<[RulePlan]>,
    /// The `schema` rule's row and mode.
    pub(crate) schema: Option<(u32, SchemaMode)>,
    pub(crate) results: Vec<ResultRule>,
    pub(crate) labels: Vec<String>,
    pub(crate) wrap: Option<bool>,
    pub(crate) remember: Vec<TrustedField>,
    /// The tool's `mark`, each entry with its row.
    pub(crate) marks: Vec<(u32, MarkPlan)>,
    pub(crate) cost: PlanCost,
}

impl Plan {
    /// The conditions of all rules and limits.
    pub(crate) fn conditions(&self) -> impl Iterator<Item = &Condition> {
        let rules = self.require.iter().chain(&self.deny_if).chain(&self.deferred);
        let of_limits = self.limits.iter().flat_map(|limit| &limit.conditions);
        rules.flat_map(|rule| &rule.conditions).chain(of_limits.map(|(_, condition)| condition))
    }

    pub(crate) fn inspects(&self) -> bool {
        !self.results.is_empty() || !self.labels.is_empty()
    }
}

#[derive(Debug)]
pub(crate) struct OnlyPlan {
    pub(crate) row: u32,
    pub(crate) keys: Vec<Box<str>>,
}

#[derive(Debug, Default)]
pub(crate) struct RulePlan {
    /// Row of the first condition; the others follow it. A rule without conditions has one row.
    pub(crate) row: u32,
    pub(crate) conditions: Vec<Condition>,
    /// The thresholds of the `seen` conditions, in the form of [`crate::Deferred::seen`].
    pub(crate) seen: Arc<[(String, u64)]>,
    pub(crate) ask: Option<Ask>,
    pub(crate) each: Option<Box<Path>>,
    /// The index of the `not_known` condition.
    pub(crate) value_test: Option<usize>,
    pub(crate) subject: Option<Box<RuleSubject>>,
    /// See [`crate::Deferred::limit`].
    pub(crate) limit: Option<u32>,
}

impl RulePlan {
    fn is_deferred(&self) -> bool {
        self.ask.is_some()
            || !self.seen.is_empty()
            || self.value_test.is_some()
            || self.subject.is_some()
    }
}

#[derive(Debug)]
pub(crate) struct LimitPlan {
    pub(crate) row: u32,
    /// Each with its row of the rules, which names it if it cannot be evaluated.
    pub(crate) conditions: Vec<(u32, Condition)>,
    pub(crate) amount: Amount,
    pub(crate) decimals: u8,
}

impl Policy {
    /// Digest of the document's canonical form. Two texts have the same digest if and only if they
    /// differ at most in key order, white space, or the spelling of strings and numbers.
    pub fn digest(&self) -> [u8; 32] {
        self.digest
    }

    /// Every rule that can deny, and the limits that ask. Policies with the same digest have the
    /// same rows.
    pub fn rules(&self) -> &[RuleRow] {
        &self.rows.rules
    }

    /// Every limit. Policies with the same digest have the same rows.
    pub fn limits(&self) -> &[LimitRow] {
        &self.rows.limits
    }

    /// Lint warnings, which do not prevent the policy from loading.
    pub fn warnings(&self) -> &[Finding] {
        &self.warnings
    }

    /// The action for tools and methods that the policy does not list.
    pub fn default_action(&self) -> DefaultAction {
        self.default
    }

    /// The decision on a client's request or notification other than `tools/call`.
    pub fn method(&self, name: &str) -> MethodDecision {
        self.methods.of_client(name, self.default)
    }

    /// The decision on a request from the upstream server to the client.
    pub fn server_request(&self, name: &str) -> MethodDecision {
        self.methods.of_server(name)
    }

    /// Whether `methods.deny` names this method.
    pub(crate) fn denies_by_name(&self, method: &str) -> bool {
        self.methods.listed(method) == Some(DefaultAction::Deny)
    }

    /// What the audit log records of the arguments of a tool's calls.
    pub fn audit_level(&self, tool: &str) -> AuditLevel {
        self.audit.of_tool(tool).level_under(self.audit.fields)
    }

    /// What is captured of a tool's calls; without a tool, of the other methods.
    pub fn capture(&self, tool: Option<&str>) -> CaptureRule {
        let own = tool.map(|tool| self.audit.of_tool(tool));
        let omits = tool.is_some_and(|tool| self.audit.omitted.contains_key(tool));
        CaptureRule { omits, ..own.unwrap_or_default().rule_under(self.audit.fields) }
    }

    /// The bytes that the payloads of one grant's denied calls may take in a day.
    pub fn denied_bytes_per_day(&self) -> u64 {
        self.audit.denied_bytes.unwrap_or(crate::limits::DENIED_BYTES_PER_DAY)
    }

    /// Whether `tools` or `hide` has this name.
    pub fn names_tool(&self, tool: &str) -> bool {
        self.tools.iter().map(|(name, _)| name).chain(&self.hide).any(|name| **name == *tool)
    }

    /// The sets of known values that the policy declares, ordered by name.
    pub fn sets(&self) -> &[SetDefinition] {
        &self.sets
    }

    /// The kinds of the sets that results can add to.
    pub fn learned_kinds(&self) -> &BTreeSet<ValueKind> {
        &self.needs.learned_kinds
    }

    /// The rules that lock a grant or its user.
    pub fn auto_locks(&self) -> &[AutoLock] {
        &self.auto_locks
    }

    /// Whether the policy captures any calls regardless of the cluster's setting.
    pub fn captures(&self) -> bool {
        let rule = |fields: AuditFields| fields.rule_under(self.audit.fields);
        let mut rules = self.audit.all_fields().map(rule);
        rules.any(|rule| rule.required || rule.capture > Some(Capture::None))
    }

    /// The paths, as written, of arguments whose values may be recorded in plaintext.
    pub fn audit_clear(&self) -> impl Iterator<Item = &str> {
        self.audit.clear.iter().map(|path| &*path.text)
    }

    /// The values at the paths of [`Self::audit_clear`]. Paths with `[*]` are skipped.
    pub fn audit_shown<'d>(
        &self,
        arguments: Option<Value<'d>>,
    ) -> impl Iterator<Item = (&str, Value<'d>)> {
        let clear = self.audit.clear.iter().filter(|path| !path.has_every());
        clear.filter_map(move |path| match read(arguments, &path.steps) {
            Found::Value(value) => Some((&*path.text, value)),
            Found::Absent | Found::Indeterminate => None,
        })
    }

    /// The distinct values of `approved_by`.
    #[must_use]
    pub fn approver_lists(&self) -> &[ApproverList] {
        &self.approver_lists
    }

    /// The approvers that a rule names, if it names any.
    #[must_use]
    pub fn approvers_of(&self, ask: Ask) -> Option<&ApproverList> {
        self.approver_lists.get(usize::from(ask.approved_by?))
    }

    /// Whether it has `schema`, `results`, `labels`, `seen`, `ask` or `has`.
    pub fn controls_tools(&self) -> bool {
        self.source.is_some()
    }

    /// The policy's text, if [`Self::controls_tools`]. Such a policy still applies to the tasks
    /// that it admitted after it is replaced.
    pub fn source(&self) -> Option<&str> {
        self.source.as_deref()
    }

    /// A pessimistic estimate of the time that evaluating arguments of this size takes. It only
    /// tells a gateway where to evaluate them, and never affects a decision.
    pub fn call_cost(&self, tool: &str, bytes: usize) -> Duration {
        let plans = self.plan(tool).into_iter().chain([&self.star]);
        plans.map(|plan| plan.cost.of_call(bytes)).sum()
    }

    /// Whether a tool has `results` or `labels` of its own.
    pub fn inspects_named_tools(&self) -> bool {
        self.needs.named_results
    }

    /// Whether a call of this tool must fit its schema.
    pub fn needs_schema(&self, tool: &str) -> bool {
        self.controls_tools() && self.schema_of(self.plan(tool)).is_some()
    }

    /// The external checks that its rules name.
    pub fn checks(&self) -> BTreeSet<&str> {
        let subjects =
            self.plans().flat_map(|plan| &plan.deferred).filter_map(|it| it.subject.as_deref());
        let of_calls = subjects.filter_map(|it| {
            if let RuleSubject::Check(plan) = it { Some(&*plan.name) } else { None }
        });
        let rules = self.plans().flat_map(|plan| &plan.results);
        of_calls.chain(rules.filter_map(ResultRule::check)).collect()
    }

    /// Whether any rule requires approval.
    pub fn asks(&self) -> bool {
        self.plans().flat_map(|plan| &plan.deferred).any(|rule| rule.ask.is_some())
    }

    /// Whether a rule depends on the labelled data that the user has read.
    pub fn tests_labels(&self) -> bool {
        self.plans().flat_map(|plan| &plan.deferred).any(|rule| !rule.seen.is_empty())
    }

    /// The labels of all tools.
    pub fn labels(&self) -> impl Iterator<Item = &str> {
        self.plans().flat_map(|plan| &plan.labels).map(String::as_str)
    }

    pub(crate) fn plans(&self) -> impl Iterator<Item = &Plan> {
        self.tools.iter().map(|(_, plan)| plan).chain([&self.star])
    }

    pub(crate) fn schema_of(&self, own: Option<&Plan>) -> Option<(u32, SchemaMode)> {
        own.and_then(|plan| plan.schema).or(self.star.schema)
    }

    pub(crate) fn hides(&self, tool: &str) -> bool {
        self.hide.binary_search_by(|name| by_length(name, tool)).is_ok()
    }

    /// Whether the policy names a tool whose name differs from this one only in letter case.
    pub(crate) fn respells(&self, tool: &str) -> bool {
        let folded_tool = crate::fold::folded(tool);
        let mut names = self.tools.iter().map(|(name, _)| name).chain(&self.hide);
        self.plan(tool).is_none() && names.any(|name| crate::fold::folded(name) == folded_tool)
    }

    pub(crate) fn plan(&self, tool: &str) -> Option<&Plan> {
        let at = self.tools.binary_search_by(|(name, _)| by_length(name, tool)).ok()?;
        self.tools.get(at).map(|(_, plan)| plan)
    }
}

/// Orders by length first, so that a lookup needs few byte comparisons.
fn by_length(one: &str, two: &str) -> Ordering {
    one.len().cmp(&two.len()).then_with(|| one.cmp(two))
}

/// Builds the tables. Rows are ordered by tool name, not by position in the text, so that texts
/// with the same digest have the same rows. Audit records refer to rows by digest and index.
pub(crate) fn compile(
    document: Document,
    text: &str,
    digest: [u8; 32],
    warnings: Vec<Finding>,
) -> Policy {
    let Document {
        default,
        mut hide,
        mut tools,
        methods,
        mut audit,
        auto_locks,
        sets,
        approver_lists,
        controls_tools,
        has_parsed_conditions,
        time_zone,
    } = document;
    hide.sort_unstable_by(|one, two| by_length(one, two));
    tools.sort_unstable_by(|one, two| one.name.cmp(&two.name));
    audit.tools.sort_unstable_by(|(one, _), (two, _)| one.cmp(two));
    let mut rows = RowTables::default();
    let mut plans = Vec::with_capacity(tools.len());
    let mut star = Plan::default();
    for tool in tools {
        let name = tool.name.clone();
        let plan = rows.tool(tool);
        if *name == *"*" {
            star = plan;
        } else {
            plans.push((name, plan));
        }
    }
    plans.sort_unstable_by(|(one, _), (two, _)| by_length(one, two));
    let has_input_rules = time_zone.is_some()
        || (plans.iter().map(|(_, plan)| plan).chain([&star]).flat_map(Plan::conditions))
            .any(|condition| condition.input_test().is_some());
    Policy {
        default,
        source: controls_tools.then(|| text.into()),
        time_zone,
        approver_lists,
        needs: PolicyNeeds {
            named_results: plans.iter().any(|(_, plan)| plan.inspects()),
            inputs: has_input_rules,
            parsers: has_parsed_conditions,
            learned_kinds: plans
                .iter()
                .flat_map(|(_, plan)| &plan.remember)
                .map(|field| field.set.kind)
                .collect(),
        },
        hide: hide.into(),
        tools: plans.into(),
        star,
        methods,
        audit,
        auto_locks,
        sets,
        rows,
        digest,
        warnings,
    }
}

#[derive(Debug, Default)]
struct RowTables {
    rules: Vec<RuleRow>,
    limits: Vec<LimitRow>,
}

impl RowTables {
    fn tool(&mut self, tool: ToolRules) -> Plan {
        let ToolRules {
            name,
            deny,
            only,
            require,
            deny_if,
            limits,
            schema,
            mut results,
            labels,
            wrap,
            remember,
            marks,
        } = tool;
        // The human-readable name uses the tool's name as is; RFC 6901 requires escaped slashes.
        let shown = format!("/tools/{name}");
        let mut pointer = String::from("/tools");
        push_token(&mut pointer, &name);
        let deny = deny.map(|message| {
            self.rule(format!("{shown}/deny"), format!("{pointer}/deny"), Some(message))
        });
        let only = only.map(|keys| OnlyPlan {
            row: self.rule(format!("{shown}/only"), format!("{pointer}/only"), None),
            keys,
        });
        let [require, deny_if] = [("require", require), ("deny_if", deny_if)].map(|(step, all)| {
            self.rules(all, &format!("{shown}/{step}"), &format!("{pointer}/{step}"))
        });
        let (mut deferred, deny_if): (Vec<_>, Vec<_>) =
            deny_if.into_iter().partition(|rule| rule.is_deferred());
        let limits = (0_usize..)
            .zip(limits)
            .map(|(index, limit)| {
                let rule = format!("{shown}/limits/{}", limit.counter);
                self.limit(limit, rule, format!("{pointer}/limits/{index}"), &mut deferred)
            })
            .collect();
        let schema = schema.map(|mode| {
            (self.rule(format!("{shown}/schema"), format!("{pointer}/schema"), None), mode)
        });
        for (index, rule) in results.iter_mut().enumerate() {
            rule.name = format!("{shown}/results/{index}");
        }
        let plan = Plan {
            cost: PlanCost::default(),
            deny,
            only,
            require,
            deny_if: deny_if.into(),
            limits,
            deferred: deferred.into(),
            schema,
            results,
            labels,
            wrap,
            remember,
            marks: self.marks(marks, &shown, &pointer),
        };
        Plan { cost: PlanCost::of(plan.conditions(), schema.is_some(), &plan.results), ..plan }
    }

    fn marks(&mut self, marks: Vec<MarkPlan>, shown: &str, pointer: &str) -> Vec<(u32, MarkPlan)> {
        let with_row = |(index, mark): (usize, MarkPlan)| {
            (
                self.rule(
                    format!("{shown}/mark/{}", mark.definition.name),
                    format!("{pointer}/mark/{index}"),
                    None,
                ),
                mark,
            )
        };
        marks.into_iter().enumerate().map(with_row).collect()
    }

    fn rules(&mut self, rules: Vec<Rule>, shown: &str, pointer: &str) -> Box<[RulePlan]> {
        let mut plans = Vec::with_capacity(rules.len());
        for (index, rule) in rules.into_iter().enumerate() {
            let Rule { conditions, each, on_deny, ask, subject } = rule;
            let row = self.next_rule();
            if conditions.is_empty() {
                let name = subject.as_ref().map_or_else(|| "always".into(), |it| it.name());
                self.rule(format!("{shown}/{name}"), format!("{pointer}/{index}"), on_deny.clone());
            }
            for (place, condition) in conditions.iter().enumerate() {
                let rule = format!("{shown}/{}-{}", condition.path.text, condition.operator.name());
                let pointer = format!("{pointer}/{index}/conditions/{place}");
                self.rule(rule, pointer, on_deny.clone());
            }
            let seen = conditions.iter().filter_map(Condition::seen);
            plans.push(RulePlan {
                row,
                seen: seen.map(|(label, least)| (label.into(), least)).collect(),
                value_test: conditions.iter().position(|one| one.sets().is_some()),
                conditions,
                ask,
                each,
                subject,
                limit: None,
            });
        }
        plans.into()
    }

    /// Adds a row and returns its index.
    fn rule(&mut self, rule: String, pointer: String, message: Option<Box<str>>) -> u32 {
        let row = self.next_rule();
        self.rules.push(RuleRow { rule, pointer, message: message.map(String::from) });
        row
    }

    fn next_rule(&self) -> u32 {
        u32::try_from(self.rules.len()).expect("a policy's bytes bound its conditions")
    }

    fn limit(
        &mut self,
        limit: Limit,
        rule: String,
        pointer: String,
        deferred: &mut Vec<RulePlan>,
    ) -> LimitPlan {
        let Limit { conditions, counter, window, scope, max, decimals, ask, amount, on_deny } =
            limit;
        let row = u32::try_from(self.limits.len()).expect("a policy's bytes bound its limits");
        if ask.is_some() {
            deferred.push(RulePlan {
                row: self.rule(rule.clone(), pointer.clone(), on_deny.clone()),
                ask,
                limit: Some(row),
                ..RulePlan::default()
            });
        }
        let with_row = |(place, condition): (usize, Condition)| {
            let name = format!("{rule}/{}-{}", condition.path.text, condition.operator.name());
            (self.rule(name, format!("{pointer}/conditions/{place}"), None), condition)
        };
        let conditions = conditions.into_iter().enumerate().map(with_row).collect();
        let message = on_deny.map(String::from);
        let counter = counter_name(&counter, decimals);
        self.limits.push(LimitRow {
            rule,
            pointer,
            message,
            counter,
            window,
            scope,
            max,
            asks: ask.is_some(),
        });
        LimitPlan { row, conditions, amount, decimals }
    }
}

/// The name under which a counter is stored, such as `money (in 0.01)`.
pub(crate) fn counter_name(counter: &str, decimals: u8) -> String {
    match usize::from(decimals) {
        0 => counter.into(),
        width => format!("{counter} (in 0.{:0width$})", 1),
    }
}
