//! Stable codes of policy errors and warnings, with the descriptions that SARIF output shows.

pub(crate) const SYNTAX: &str = "TB-POL-001";
pub(crate) const DOCUMENT_BYTES: &str = "TB-POL-002";
pub(crate) const DEPTH: &str = "TB-POL-003";
pub(crate) const NODES: &str = "TB-POL-004";
pub(crate) const DUPLICATE_KEY: &str = "TB-POL-005";
pub(crate) const PROFILE: &str = "TB-POL-006";
pub(crate) const UNKNOWN_FIELD: &str = "TB-POL-010";
pub(crate) const MISSING_FIELD: &str = "TB-POL-011";
pub(crate) const TYPE: &str = "TB-POL-012";
pub(crate) const NULL: &str = "TB-POL-013";
pub(crate) const EMPTY_LIST: &str = "TB-POL-014";
pub(crate) const EMPTY_NAME: &str = "TB-POL-015";
pub(crate) const TWICE: &str = "TB-POL-016";
pub(crate) const VERSION: &str = "TB-POL-020";
pub(crate) const DEFAULT: &str = "TB-POL-021";
pub(crate) const STAR: &str = "TB-POL-022";
pub(crate) const PATH: &str = "TB-POL-030";
pub(crate) const OPERATOR: &str = "TB-POL-031";
pub(crate) const VALUE_MISSING: &str = "TB-POL-032";
pub(crate) const VALUE: &str = "TB-POL-033";
pub(crate) const NUMBER: &str = "TB-POL-034";
pub(crate) const PATTERN: &str = "TB-POL-035";
pub(crate) const WHOLE_NUMBER: &str = "TB-POL-040";
pub(crate) const WINDOW: &str = "TB-POL-041";
pub(crate) const SCOPE: &str = "TB-POL-042";
pub(crate) const TWO_INCREMENTS: &str = "TB-POL-043";
pub(crate) const EVERY_IN_INCREMENT: &str = "TB-POL-044";
pub(crate) const CHARGED_TWICE: &str = "TB-POL-045";
pub(crate) const METHOD: &str = "TB-POL-050";
pub(crate) const METHOD_PASSES: &str = "TB-POL-051";
pub(crate) const AUDIT_LEVEL: &str = "TB-POL-060";
pub(crate) const CAPTURE: &str = "TB-POL-061";
pub(crate) const CAPTURE_CONFLICT: &str = "TB-POL-062";
pub(crate) const TOOLS_LIMIT: &str = "TB-POL-070";
pub(crate) const RULES_LIMIT: &str = "TB-POL-071";
pub(crate) const CONDITIONS_LIMIT: &str = "TB-POL-072";
pub(crate) const LIMITS_LIMIT: &str = "TB-POL-073";
pub(crate) const NAME_LIMIT: &str = "TB-POL-074";
pub(crate) const MESSAGE_LIMIT: &str = "TB-POL-075";
pub(crate) const PATH_LIMIT: &str = "TB-POL-076";
pub(crate) const PATTERN_LIMIT: &str = "TB-POL-077";
pub(crate) const AUTOMATON_LIMIT: &str = "TB-POL-078";
pub(crate) const PATTERN_DEPTH_LIMIT: &str = "TB-POL-079";
pub(crate) const WORD: &str = "TB-POL-080";
pub(crate) const FIND: &str = "TB-POL-081";
pub(crate) const LABEL: &str = "TB-POL-082";
pub(crate) const SEEN: &str = "TB-POL-083";
pub(crate) const ASK: &str = "TB-POL-084";
pub(crate) const RESULTS_LIMIT: &str = "TB-POL-085";
pub(crate) const AUTO_LOCK: &str = "TB-POL-086";
pub(crate) const SET: &str = "TB-POL-087";
pub(crate) const EACH: &str = "TB-POL-088";
pub(crate) const DECIMALS: &str = "TB-POL-089";
pub(crate) const INPUT: &str = "TB-POL-090";
pub(crate) const AMOUNT: &str = "TB-POL-091";
pub(crate) const MARK: &str = "TB-POL-092";
pub(crate) const CHECK: &str = "TB-POL-093";
pub(crate) const UNMATCHED: &str = "TB-POL-094";
pub(crate) const FINDINGS_LIMIT: &str = "TB-POL-099";
pub(crate) const WARN_UNREACHED: &str = "TB-POL-101";
pub(crate) const WARN_METHOD: &str = "TB-POL-102";
pub(crate) const WARN_OPEN_START: &str = "TB-POL-103";
pub(crate) const WARN_OPEN_END: &str = "TB-POL-104";
pub(crate) const WARN_ANYTHING: &str = "TB-POL-105";
pub(crate) const WARN_STAR_KEY: &str = "TB-POL-106";
pub(crate) const WARN_PARENT: &str = "TB-POL-107";
pub(crate) const WARN_UNGUARDED: &str = "TB-POL-108";
pub(crate) const WARN_NEVER: &str = "TB-POL-109";
pub(crate) const WARN_ALWAYS: &str = "TB-POL-110";
pub(crate) const WARN_DENIED_TOOL: &str = "TB-POL-111";
pub(crate) const WARN_LIMIT_CLOSED: &str = "TB-POL-112";
pub(crate) const WARN_LIMIT_IDLE: &str = "TB-POL-113";
pub(crate) const WARN_DEFAULT_ALLOW: &str = "TB-POL-114";
pub(crate) const WARN_NOTHING_REQUIRED: &str = "TB-POL-115";
pub(crate) const WARN_TEMPLATE: &str = "TB-POL-116";
pub(crate) const WARN_ASCII: &str = "TB-POL-117";
pub(crate) const WARN_SPELLING: &str = "TB-POL-118";
pub(crate) const WARN_UNSEEN_ARGUMENTS: &str = "TB-POL-119";
pub(crate) const WARN_ALIKE: &str = "TB-POL-120";
pub(crate) const WARN_NO_LABEL: &str = "TB-POL-121";
pub(crate) const WARN_USELESS_ASK: &str = "TB-POL-122";
pub(crate) const WARN_USELESS_REDACT: &str = "TB-POL-123";
pub(crate) const WARN_NO_MATCH: &str = "TB-POL-124";
pub(crate) const WARN_PARSED_DENYLIST: &str = "TB-POL-125";
/// Only a node can report it, because it depends on the cluster's roles and groups.
pub const WARN_NO_APPROVER: &str = "TB-POL-126";
/// Only a node can report it.
pub const WARN_NO_CHECK: &str = "TB-POL-127";
pub(crate) const WARN_UNMATCHED_PASSES: &str = "TB-POL-128";
pub(crate) const WARN_UNMATCHED: &str = "TB-POL-129";
pub(crate) const WARN_ARGUMENT_TYPE: &str = "TB-POL-130";
pub(crate) const WARN_WARNINGS_LIMIT: &str = "TB-POL-199";

/// Every code with its description, in order. `docs/reference/errors.md` has the same rows.
pub(crate) const ALL: &[(&str, &str)] = &[
    (SYNTAX, "invalid JSON"),
    (DOCUMENT_BYTES, "the document is too large"),
    (DEPTH, "the document is nested too deeply"),
    (NODES, "too many values"),
    (DUPLICATE_KEY, "duplicate key in an object"),
    (
        PROFILE,
        "ambiguous JSON: an unpaired surrogate, `__proto__`, a control character in a key, or a \
         number out of range",
    ),
    (UNKNOWN_FIELD, "unknown field"),
    (MISSING_FIELD, "missing field"),
    (TYPE, "wrong type of value"),
    (NULL, "`null` is not allowed"),
    (EMPTY_LIST, "empty list"),
    (EMPTY_NAME, "empty name"),
    (TWICE, "duplicate name in a list"),
    (VERSION, "`version` is not `\"1\"`"),
    (DEFAULT, "`default` is neither `allow` nor `deny`"),
    (STAR, "`*` in `hide` or `auto_lock`, or `deny` or `only` under `\"*\"`"),
    (PATH, "invalid path"),
    (OPERATOR, "unknown operator"),
    (VALUE_MISSING, "the operator needs a `value`"),
    (VALUE, "invalid `value` for this operator"),
    (NUMBER, "a number that servers parse differently"),
    (
        PATTERN,
        "a pattern that is invalid in Go's `regexp`, or has both `^` and an unpaired surrogate",
    ),
    (WHOLE_NUMBER, "`max` or `increment` is not an integer in range"),
    (WINDOW, "`window` is not `minute`, `hour`, `day` or `month`"),
    (SCOPE, "`scope` is not `grant`, `policy`, `server` or `owner`"),
    (TWO_INCREMENTS, "both `increment` and `increment_from` are set"),
    (EVERY_IN_INCREMENT, "`[*]` in `increment_from`"),
    (CHARGED_TWICE, "one call would charge a counter twice in the same window and scope"),
    (METHOD, "invalid method name"),
    (METHOD_PASSES, "a method that `methods` cannot control"),
    (AUDIT_LEVEL, "`audit.level` is not `keys`, `commit` or `sealed`"),
    (
        CAPTURE,
        "`audit.capture` is not `none`, `arguments` or `all`, or a budget or `omit` is invalid",
    ),
    (CAPTURE_CONFLICT, "capture is requested where it is turned off"),
    (TOOLS_LIMIT, "too many tools"),
    (RULES_LIMIT, "too many rules"),
    (CONDITIONS_LIMIT, "too many conditions"),
    (LIMITS_LIMIT, "too many limits apply to one call"),
    (NAME_LIMIT, "a name is too long"),
    (MESSAGE_LIMIT, "a message is too long"),
    (PATH_LIMIT, "a path is too long"),
    (PATTERN_LIMIT, "a pattern is too long"),
    (AUTOMATON_LIMIT, "a compiled pattern, or the total of all, is too large"),
    (PATTERN_DEPTH_LIMIT, "a pattern's groups are nested too deeply"),
    (WORD, "unknown keyword in `schema`, `find`, `do` or `has`"),
    (FIND, "`value`, `except` or `do` does not fit its `find`"),
    (LABEL, "invalid label"),
    (SEEN, "`seen` outside `deny_if`, or without `gt` or `gte` and an integer"),
    (ASK, "`ask` or `approvers` is misplaced or out of range"),
    (RESULTS_LIMIT, "too many `results` rules or labels for one response"),
    (AUTO_LOCK, "a rule of `auto_lock` is incomplete or out of range"),
    (SET, "a set of known values is undeclared, invalid or misused"),
    (EACH, "`each` does not name the array that its rule tests"),
    (DECIMALS, "a limit's `decimals` is out of range, or does not fit its counter"),
    (INPUT, "invalid `time_zone`, `value_from`, or condition on `user` or `time`"),
    (AMOUNT, "`as` or `sum` does not fit its condition or limit"),
    (MARK, "a mark is undeclared, invalid or misused"),
    (CHECK, "a rule that names an external check is invalid"),
    (UNMATCHED, "a restriction names no tool or argument of its servers, so it lets calls pass"),
    (FINDINGS_LIMIT, "further errors are not shown"),
    (WARN_UNREACHED, "the rules of a hidden tool are unreachable"),
    (WARN_METHOD, "`methods` names an unknown MCP method, which is denied anyway"),
    (WARN_OPEN_START, "an allowlist pattern does not begin with `^` in every branch"),
    (WARN_OPEN_END, "an allowlist pattern does not end with `$` in every branch"),
    (WARN_ANYTHING, "an allowlist pattern contains `.*`, `.+` or an equally wide class"),
    (WARN_STAR_KEY, "`*` is used as a key in a path; `[*]` selects every element"),
    (WARN_PARENT, "an allowlist pattern lets `..` through"),
    (WARN_UNGUARDED, "a call can avoid a `deny_if` by omitting an argument that is not required"),
    (
        WARN_NEVER,
        "a rule has no effect: it contradicts itself or `require`, or repeats an earlier rule",
    ),
    (WARN_ALWAYS, "no call can pass these rules"),
    (WARN_DENIED_TOOL, "a tool's `deny` makes its other rules unreachable"),
    (WARN_LIMIT_CLOSED, "a limit allows no calls"),
    (WARN_LIMIT_IDLE, "another limit on the same counter is always reached first"),
    (WARN_DEFAULT_ALLOW, "`default: allow` allows every unlisted tool"),
    (
        WARN_NOTHING_REQUIRED,
        "`default: allow` with only `deny_if` rules requires nothing of any call",
    ),
    (WARN_TEMPLATE, "`on_deny` or `deny` looks like a template, but is sent literally"),
    (WARN_ASCII, "a character class matches only ASCII here, but more in other engines"),
    (WARN_SPELLING, "a denylist compares addresses as text, so another spelling bypasses it"),
    (
        WARN_UNSEEN_ARGUMENTS,
        "a tool has both checked and unchecked arguments (reported once per policy)",
    ),
    (WARN_ALIKE, "a tool name resembles another, or contains invisible characters"),
    (WARN_NO_LABEL, "`seen` names a label that no policy assigns"),
    (WARN_USELESS_ASK, "another rule denies the calls before `ask` applies"),
    (WARN_USELESS_REDACT, "`redact` matches text that another rule blocks"),
    (WARN_NO_MATCH, "a name, value or pattern is taken literally and is unlikely to match"),
    (
        WARN_PARSED_DENYLIST,
        "`sql` or `shell` under `deny_if` denies what it lists, and nothing else",
    ),
    (WARN_NO_APPROVER, "`approved_by` names a user, group or destination that is of no use yet"),
    (WARN_NO_CHECK, "a rule names an external check that is not registered"),
    (
        WARN_UNMATCHED_PASSES,
        "the same as `TB-POL-094`, for a rule that is already active or was accepted as unlisted",
    ),
    (
        WARN_UNMATCHED,
        "a rule names no tool or argument of its servers, and lets no more calls pass",
    ),
    (WARN_ARGUMENT_TYPE, "a rule needs another type than the tool's schema declares, so it denies"),
    (WARN_WARNINGS_LIMIT, "further warnings are not shown"),
];
