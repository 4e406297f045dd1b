//! The policy engine: validates policies and evaluates calls. It uses no files, sockets, clocks,
//! threads or JSON library.
//!
//! [`check`] compiles a policy's text once into a valid [`Policy`]. [`Policy::decide`] is pure: the
//! same policy and call give the same [`Verdict`] on every node.
#![no_std]

extern crate alloc;

mod amount;
mod audit;
mod auto_lock;
mod check;
mod code;
mod compile;
mod constant;
mod cost;
mod coverage;
mod decide;
mod definition;
mod detect;
mod diff;
mod digest;
mod edition;
mod effects;
mod explain;
mod external;
mod finding;
mod fit;
mod fold;
mod guardrail;
mod input_conditions;
mod input_selection;
mod inputs;
mod instructions;
pub mod json;
mod known;
mod layout;
pub mod limits;
mod marks;
mod methods;
mod model;
mod number;
mod parsed;
mod partial_value;
mod path;
mod place;
mod placeholder;
mod reason;
mod replay;
mod results;
pub mod scan;
mod schema;
mod similar;
mod stack;
mod subschemas;
mod trace;
mod trusted_fields;
mod usage;
mod verdict;

pub use tollbook_shell::{from_windows_path, is_windows_path};

pub use tollbook_goregex as goregex;

pub use self::audit::{AuditLevel, Capture, CaptureRule};
pub use self::auto_lock::{AutoLock, DenialWindows, LockTrigger};
pub use self::check::{check, check_among, is_label, load};
pub use self::compile::{LimitRow, Policy, RuleRow};
pub use self::cost::CallEstimate;
pub use self::coverage::{EntryCoverage, ReadPath};
pub use self::decide::Truth;
pub use self::definition::ToolDefinition;
pub use self::detect::{Detector, DetectorSet};
pub use self::diff::{Change, Direction, diff, is_stricter, only_restricts, redacts_before_check};
pub use self::digest::{call_digest, call_digest_without_input};
pub use self::edition::ConditionEdition;
pub use self::effects::CallEffects;
pub use self::explain::{Explanation, LimitCause, without_policy};
pub use self::external::CheckQuestion;
pub use self::finding::code::{WARN_NO_APPROVER, WARN_NO_CHECK};
pub use self::finding::{Finding, Severity, codes, pointer_of};
pub use self::fit::{FitTolerance, KnownTools, compare_with_tools, lets_calls_pass};
pub use self::fold::{folded, folds_to};
pub use self::guardrail::{Guardrail, guardrail_fault};
pub use self::input_selection::NeededInputs;
pub use self::inputs::{CallInputs, CallerClaims, LocalTime};
pub use self::known::{SetDefinition, TestedValue, ValueKind, ValueTest, team_of_set, team_set};
pub use self::layout::layout;
pub use self::marks::{CallMarks, FormerMark, MarkKind, MarkTest};
pub use self::methods::{MethodDecision, method_without_policy};
pub use self::model::{ApproverKind, ApproverList, Ask, DefaultAction, Scope, Window};
pub use self::parsed::Objection;
pub use self::path::{PathPart, path_parts};
pub use self::placeholder::placeholders;
pub use self::replay::is_omitted;
pub use self::results::{
    Delivery, FilterOutcome, Inspection, LABELS_KEY, LabelsInsertionPoint, ResultCheck,
    parse_result, result_texts, write_labels,
};
pub use self::schema::{
    ArgumentSchemas, ArgumentTypes, Schema, SchemaViolation, UnusableSchemaPart,
};
pub use self::stack::{PolicyStack, StackLayer};
pub use self::trace::{
    IndeterminateReason, PathExpansions, Trace, TraceStep, TracedCondition, TracedLimit,
    TracedRule, TracedStep, TracedSubject, TracedValue,
};
pub use self::trusted_fields::with_result_data;
pub use self::usage::CallerUsage;
pub use self::verdict::{Cause, Charge, Deferred, Permit, Pin, Verdict};
