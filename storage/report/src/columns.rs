//! The columns of a report's rows, in CSV and JSON.

/// Declares each column once, with its name.
macro_rules! columns {
    ($($variant:ident = $name:literal,)*) => {
        /// In the order of the CSV report. Programs rely on it, so new columns go to the end.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum RowColumn {
            $($variant,)*
        }

        impl RowColumn {
            pub(super) const ALL: [Self; [$($name),*].len()] = [$(Self::$variant),*];

            pub(super) const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

columns! {
    Entry = "entry",
    Time = "time",
    Record = "record",
    OutcomeRecord = "outcome_record",
    Signed = "signed",
    Gs = "gs",
    Grant = "grant",
    Label = "label",
    Owner = "owner",
    Client = "client",
    Server = "server",
    Method = "method",
    Tool = "tool",
    ArgumentKeys = "argument_keys",
    ArgumentKeysMore = "argument_keys_more",
    Verdict = "verdict",
    Rule = "rule",
    Reason = "reason",
    Message = "message",
    Policy = "policy",
    PolicyRevision = "policy_revision",
    Outcome = "outcome",
    Cause = "cause",
    DurationUs = "duration_us",
    Bytes = "bytes",
    Call = "call",
    Actor = "actor",
    Detail = "detail",
    From = "from",
    Resumes = "resumes",
    Request = "request",
    Approver = "approver",
    ActorType = "actor_type",
    Execution = "execution",
}
