//! The data model of a validated policy.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use jiff::tz::TimeZone;

use crate::amount::{AmountReading, AmountTest};
use crate::audit::AuditSection;
use crate::auto_lock::AutoLock;
use crate::constant::{Constant, ScalarSet};
use crate::detect::{Detector, DetectorTest};
use crate::external::CheckPlan;
use crate::goregex::{Finder, GoRegex};
use crate::known::SetDefinition;
use crate::marks::MarkPlan;
use crate::number::Decimal;
use crate::parsed::ParsedTest;
use crate::path::{Path, PathStep};
use crate::place::{AllowedUrls, Directories};

/// The action for a tool or method that the policy does not list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DefaultAction {
    Allow,
    #[default]
    Deny,
}

/// The whole document.
#[derive(Debug, Default)]
pub(crate) struct Document {
    pub(crate) default: DefaultAction,
    pub(crate) hide: Vec<Box<str>>,
    pub(crate) tools: Vec<ToolRules>,
    pub(crate) methods: Methods,
    pub(crate) audit: AuditSection,
    pub(crate) auto_locks: Vec<AutoLock>,
    pub(crate) sets: Vec<SetDefinition>,
    pub(crate) approver_lists: Vec<ApproverList>,
    /// Whether the policy uses a tool control field.
    pub(crate) controls_tools: bool,
    /// Whether any rule has `sql` or `shell`.
    pub(crate) has_parsed_conditions: bool,
    pub(crate) time_zone: Option<TimeZone>,
}

/// One entry of `tools`.
#[derive(Debug, Default)]
pub(crate) struct ToolRules {
    pub(crate) name: Box<str>,
    /// The denial message.
    pub(crate) deny: Option<Box<str>>,
    pub(crate) only: Option<Vec<Box<str>>>,
    pub(crate) require: Vec<Rule>,
    pub(crate) deny_if: Vec<Rule>,
    pub(crate) limits: Vec<Limit>,
    pub(crate) schema: Option<SchemaMode>,
    pub(crate) results: Vec<ResultRule>,
    pub(crate) labels: Vec<String>,
    pub(crate) wrap: Option<bool>,
    pub(crate) remember: Vec<TrustedField>,
    pub(crate) marks: Vec<MarkPlan>,
}

/// How arguments must fit the tool's schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SchemaMode {
    Match,
    Closed,
}

/// One rule of `results`.
#[derive(Debug)]
pub(crate) struct ResultRule {
    /// The human-readable name, such as `/tools/x/results/0`.
    pub(crate) name: String,
    pub(crate) find: Find,
    pub(crate) withholds: bool,
    /// The letters and digits at the end of a match that a redaction leaves.
    pub(crate) keep_last: u8,
    /// The tools whose signed links the rule leaves alone.
    pub(crate) keep_links_of: Vec<String>,
    pub(crate) on_deny: Option<Box<str>>,
}

impl ResultRule {
    pub(crate) fn check(&self) -> Option<&str> {
        if let Find::Check(name) = &self.find { Some(name) } else { None }
    }
}

/// What a `results` rule searches for.
#[derive(Debug)]
pub(crate) enum Find {
    /// The external check of this name does not allow the message.
    Check(String),
    /// Card numbers or IBANs.
    Payment(Detector),
    /// E-mail addresses, except those at these lower-case hosts.
    Emails(Vec<Box<str>>),
    Hidden,
    Regex(Arc<Finder>),
    /// One of the detectors of secrets.
    Secrets(Detector),
    /// More bytes of text than this.
    Size(u64),
    /// URLs, except the listed ones.
    Urls(Option<AllowedUrls>),
}

/// The approval that a rule requires before it lets one call pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ask {
    /// The time allowed for approving and repeating the call, from its first attempt.
    pub seconds: u32,
    /// The number of distinct approvers.
    pub approver_count: u8,
    pub approver: ApproverKind,
    /// How long the gateway holds the call for a decision. With 0 it responds at once.
    pub wait_seconds: u16,
    /// The rule's `approved_by`, as an index into [`crate::Policy::approver_lists`].
    pub approved_by: Option<u16>,
}

/// The only users with the approver role whose approvals count for a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApproverList {
    pub users: Vec<String>,
    /// Groups from SSO or SCIM.
    pub groups: Vec<String>,
    /// The destination that is told of the rule's requests.
    pub notify: Option<String>,
}

impl Ask {
    /// The approval that satisfies both rules, apart from their `approved_by`: each of those must
    /// be met by itself.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            seconds: self.seconds.min(other.seconds),
            approver_count: self.approver_count.max(other.approver_count),
            approver: self.approver.max(other.approver),
            wait_seconds: self.wait_seconds.max(other.wait_seconds),
            approved_by: None,
        }
    }
}

/// Who may approve a call, from the weakest requirement to the strictest. Another user with the
/// approver role always may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ApproverKind {
    /// The user of the agent's client, in that client's own dialog.
    Client,
    /// The grant's owner, in an SSO session.
    SignedInOwner,
    /// The grant's owner, after authenticating again for this call.
    ReauthenticatedOwner,
    OtherUser,
}

/// The section `methods`.
#[derive(Debug, Default)]
pub(crate) struct Methods {
    pub(crate) allow: Vec<Pattern>,
    pub(crate) deny: Vec<Pattern>,
}

/// A method, or all below a prefix.
#[derive(Debug)]
pub(crate) enum Pattern {
    Exact(Box<str>),
    /// The prefix includes its trailing slash.
    Prefix(Box<str>),
}

/// One rule of `require` or `deny_if`.
#[derive(Debug)]
pub(crate) struct Rule {
    /// Empty in a rule that always asks, or that has only a `subject`.
    pub(crate) conditions: Vec<Condition>,
    /// The conditions at or below this path test the same element.
    pub(crate) each: Option<Box<Path>>,
    pub(crate) on_deny: Option<Box<str>>,
    pub(crate) ask: Option<Ask>,
    pub(crate) subject: Option<Box<RuleSubject>>,
}

/// What a `deny_if` rule tests besides its conditions.
#[derive(Debug)]
pub(crate) enum RuleSubject {
    /// `marked`, and whether only the marks of the caller's user count.
    Mark(MarkPlan, bool),
    /// `refused_by`
    Check(CheckPlan),
}

impl RuleSubject {
    pub(crate) fn paths(&self) -> &[Path] {
        match self {
            Self::Mark(plan, _) => &plan.paths,
            Self::Check(plan) => &plan.send,
        }
    }

    /// The end of the name of a rule without conditions.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Mark(plan, _) => ["marked-", &plan.definition.name].concat(),
            Self::Check(plan) => ["refused_by-", &plan.name].concat(),
        }
    }
}

impl Rule {
    pub(crate) fn reads_seen(&self) -> bool {
        self.conditions.iter().any(|one| one.seen().is_some())
    }

    /// Whether the rule depends on more than the arguments.
    pub(crate) fn is_deferred(&self) -> bool {
        self.ask.is_some()
            || self.reads_seen()
            || self.subject.is_some()
            || self.conditions.iter().any(|one| one.sets().is_some())
    }
}

#[derive(Debug)]
pub(crate) struct Condition {
    pub(crate) path: Path,
    pub(crate) operator: Operator,
    pub(crate) test: Predicate,
}

impl Condition {
    /// The sets of a `not_known` condition.
    pub(crate) fn sets(&self) -> Option<&Arc<[SetDefinition]>> {
        let Predicate::NotKnown(sets) = &self.test else {
            return None;
        };
        Some(sets)
    }

    /// The test of a `sql` or `shell` condition, or of its negation.
    pub(crate) fn parsed(&self) -> Option<&ParsedTest> {
        let Predicate::Parsed(test) = &self.test else {
            return None;
        };
        Some(test)
    }

    /// The test of a condition that reads the caller or the time.
    pub(crate) fn input_test(&self) -> Option<&InputTest> {
        let Predicate::Input(test) = &self.test else {
            return None;
        };
        Some(test)
    }

    /// Whether the condition's `path` is the caller or the time, and not an argument.
    pub(crate) fn is_on_input(&self) -> bool {
        self.input_test().is_some_and(|test| !test.reads_argument())
    }

    /// For a `seen` condition: the label, and the smallest total for which it is true.
    pub(crate) fn seen(&self) -> Option<(&str, u64)> {
        let Predicate::Seen(least) = self.test else {
            return None;
        };
        Some((self.path.text.strip_prefix("seen.")?, least))
    }
}

/// The operator of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Contains,
    Eq,
    Exists,
    Gt,
    Gte,
    Has,
    In,
    Integer,
    Lt,
    Lte,
    Neq,
    NotContains,
    NotIn,
    NotKnown,
    NotPathIn,
    NotRegex,
    NotShell,
    NotSql,
    NotUrlIn,
    PathIn,
    Regex,
    Shell,
    Sql,
    UrlIn,
}

impl Operator {
    pub(crate) const ALL: [Self; 24] = [
        Self::Eq,
        Self::Neq,
        Self::Lt,
        Self::Lte,
        Self::Gt,
        Self::Gte,
        Self::In,
        Self::NotIn,
        Self::Exists,
        Self::Regex,
        Self::NotRegex,
        Self::Contains,
        Self::NotContains,
        Self::UrlIn,
        Self::PathIn,
        Self::Has,
        Self::Integer,
        Self::NotUrlIn,
        Self::NotPathIn,
        Self::NotKnown,
        Self::Sql,
        Self::NotSql,
        Self::Shell,
        Self::NotShell,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Contains => "contains",
            Self::Eq => "eq",
            Self::Exists => "exists",
            Self::Gt => "gt",
            Self::Gte => "gte",
            Self::Has => "has",
            Self::In => "in",
            Self::Integer => "integer",
            Self::Lt => "lt",
            Self::Lte => "lte",
            Self::Neq => "neq",
            Self::NotContains => "not_contains",
            Self::NotIn => "not_in",
            Self::NotKnown => "not_known",
            Self::NotPathIn => "not_path_in",
            Self::NotRegex => "not_regex",
            Self::NotShell => "not_shell",
            Self::NotSql => "not_sql",
            Self::NotUrlIn => "not_url_in",
            Self::PathIn => "path_in",
            Self::Regex => "regex",
            Self::Shell => "shell",
            Self::Sql => "sql",
            Self::UrlIn => "url_in",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|operator| operator.name() == name)
    }
}

/// The test that a condition applies to a value.
#[derive(Debug)]
pub(crate) enum Predicate {
    /// A comparison with `as` or `sum`.
    Amount(Box<AmountTest>),
    /// Substring or element.
    Contains(Constant),
    Equals(Constant),
    /// Present, or absent if false.
    Exists(bool),
    Greater(Decimal),
    Has(DetectorTest),
    /// Reads the caller or the time.
    Input(Box<InputTest>),
    /// A number without a fraction, or with one if false.
    Integer(bool),
    Less(Decimal),
    Matches(Arc<GoRegex>),
    MemberOf(ScalarSet),
    /// Negates a test. An indeterminate result stays indeterminate.
    Not(Box<Self>),
    /// The value is in none of these sets. Evaluated at admission.
    NotKnown(Arc<[SetDefinition]>),
    Parsed(Box<ParsedTest>),
    PathIn(Directories),
    /// The owner has received at least this many bytes. Evaluated at admission.
    Seen(u64),
    UrlIn(AllowedUrls),
}

/// The fact about the caller or the time that a condition reads.
#[derive(Debug)]
pub(crate) enum Input {
    Name,
    Groups,
    /// `user.groups[*]`
    EachGroup,
    /// The steps after `user.claims`, of which the first is a key.
    Claim(Box<[PathStep]>),
    Weekday,
    TimeOfDay,
}

/// A condition that reads an input.
#[derive(Debug)]
pub(crate) struct InputTest {
    pub(crate) input: Input,
    pub(crate) check: InputCheck,
    /// Negates a result that is not indeterminate.
    pub(crate) is_negated: bool,
    /// In `require`, `[*]` needs every element to pass. In `deny_if`, one is enough.
    pub(crate) needs_all: bool,
}

#[derive(Debug)]
pub(crate) enum InputCheck {
    /// The input passes this test.
    Passes(Predicate),
    /// The time of day is before this minute.
    Before(u16),
    /// `value_from`: the argument equals the input.
    EqualsArgument,
    /// `value_from`: the argument is an element of the input.
    HasArgument,
}

impl Input {
    pub(crate) fn claim(&self) -> Option<&str> {
        if let Self::Claim(steps) = self
            && let Some(PathStep::Key { exact, .. }) = steps.first()
        {
            return Some(exact);
        }
        None
    }

    pub(crate) fn is_groups(&self) -> bool {
        matches!(self, Self::Groups | Self::EachGroup)
    }
}

#[derive(Debug)]
pub(crate) struct Limit {
    /// The limit applies only to calls for which all of these are true.
    pub(crate) conditions: Vec<Condition>,
    pub(crate) counter: Box<str>,
    pub(crate) window: Window,
    pub(crate) scope: Scope,
    /// In units of `10^-decimals`, like the amounts.
    pub(crate) max: u64,
    pub(crate) decimals: u8,
    /// The approval that lets a call exceed `max`.
    pub(crate) ask: Option<Ask>,
    pub(crate) amount: Amount,
    pub(crate) on_deny: Option<Box<str>>,
}

/// What a call is charged.
#[derive(Debug)]
pub(crate) enum Amount {
    Fixed(u64),
    /// The number at this path, which has no `[*]`.
    From(Path),
    /// The amount that `as` and `sum` read at this path.
    Read(Path, AmountReading),
    /// The size of the JSON text at this path, which has no `[*]`.
    Bytes(Path),
}

/// The calendar period, in UTC, after which a counter resets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Window {
    Minute,
    Hour,
    Day,
    Month,
}

impl Window {
    pub(crate) const ALL: [Self; 4] = [Self::Minute, Self::Hour, Self::Day, Self::Month];

    /// The name used in policies.
    pub fn name(self) -> &'static str {
        match self {
            Self::Minute => "minute",
            Self::Hour => "hour",
            Self::Day => "day",
            Self::Month => "month",
        }
    }
}

/// Which calls share a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    /// The calls of one grant, across all its tokens.
    Grant,
    /// The calls of all grants that use the policy, identified by name.
    Policy,
    /// The calls of all grants for the server.
    Server,
    /// The calls of all grants that belong to one user.
    Owner,
}

impl Scope {
    pub(crate) const ALL: [Self; 4] = [Self::Grant, Self::Policy, Self::Server, Self::Owner];

    /// The name used in policies.
    pub fn name(self) -> &'static str {
        match self {
            Self::Grant => "grant",
            Self::Policy => "policy",
            Self::Server => "server",
            Self::Owner => "owner",
        }
    }
}

/// One entry of a tool's `remember`.
#[derive(Debug)]
pub(crate) struct TrustedField {
    pub(crate) set: SetDefinition,
    /// Relative to the result. The other paths are relative to a row.
    pub(crate) rows: Path,
    pub(crate) path: Path,
    /// The field is an object, whose keys are the values.
    pub(crate) takes_keys: bool,
    pub(crate) filter: Vec<Condition>,
    /// The fields that must be the name of the grant's owner.
    pub(crate) owner_fields: Vec<Path>,
}
