//! The result of any command that checks something. Each part of its input is checked, excluded or
//! unchecked, and only a [`Verdict`] turns that into an exit code.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// What a check concludes, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conclusion {
    /// Something was checked, and everything else is excluded.
    Passed,
    /// No fault was found, but a part of the command's job was not done.
    Incomplete,
    /// Damage or a violation was found.
    Failed,
}

impl Conclusion {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Incomplete => "incomplete",
            Self::Failed => "failed",
        }
    }

    #[must_use]
    pub const fn exit_code(self) -> u8 {
        match self {
            Self::Passed => 0,
            Self::Failed => 3,
            Self::Incomplete => 4,
        }
    }
}

/// A part of the input that was not found to be right.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CheckRemark {
    /// The best conclusion that it allows.
    allows: Conclusion,
    what: String,
    advice: String,
}

/// It has no default, so that a command cannot pass without saying that it has checked something.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Verdict {
    remarks: Vec<CheckRemark>,
}

impl Verdict {
    /// The verdict after `count` items were checked. `if_none` says what to do if that is 0.
    pub fn after(count: impl TryInto<u64>, if_none: &str) -> Self {
        let mut verdict = Self { remarks: Vec::new() };
        if !matches!(count.try_into(), Ok(1..)) {
            verdict.unchecked("anything, because there was nothing to check", if_none);
        }
        verdict
    }

    /// Notes a fault that the check has found.
    pub fn failed(&mut self, what: impl Into<String>, advice: impl Into<String>) {
        self.add(Conclusion::Failed, what.into(), advice.into());
    }

    /// Notes `count` faults of one kind, if there are any.
    pub fn failed_times(&mut self, count: impl TryInto<u64>, what: &str, advice: &str) {
        if let Ok(count @ 1..) = count.try_into() {
            self.failed(format!("{what}: {count}"), advice);
        }
    }

    /// Notes `count` unchecked items of one kind, if there are any.
    pub fn unchecked_times(&mut self, count: impl TryInto<u64>, what: &str, advice: &str) {
        if let Ok(count @ 1..) = count.try_into() {
            self.unchecked(format!("{what}: {count}"), advice);
        }
    }

    /// Notes a part of the command's job that it could not do.
    pub fn unchecked(&mut self, what: impl Into<String>, advice: impl Into<String>) {
        self.add(Conclusion::Incomplete, what.into(), advice.into());
    }

    /// Notes a part that a flag leaves out, or whose absence signed records explain.
    pub fn excluded(&mut self, what: impl Into<String>) {
        self.add(Conclusion::Passed, what.into(), String::new());
    }

    fn add(&mut self, allows: Conclusion, what: String, advice: String) {
        let remark = CheckRemark { allows, what, advice };
        if !self.remarks.contains(&remark) {
            self.remarks.push(remark);
        }
    }

    /// Adds the verdict of another step of the same command.
    pub fn join(&mut self, other: Self) {
        for CheckRemark { allows, what, advice } in other.remarks {
            self.add(allows, what, advice);
        }
    }

    #[must_use]
    pub fn conclusion(&self) -> Conclusion {
        self.remarks.iter().map(|remark| remark.allows).max().unwrap_or(Conclusion::Passed)
    }

    #[must_use]
    pub fn exit_code(&self) -> u8 {
        self.conclusion().exit_code()
    }

    /// The faults, the unchecked parts, or with [`Conclusion::Passed`] the excluded ones.
    pub fn parts(&self, allows: Conclusion) -> impl Iterator<Item = &str> {
        let remarks = self.remarks.iter().filter(move |remark| remark.allows == allows);
        remarks.map(|remark| remark.what.as_str())
    }

    /// What to do about the first of the worst findings. `None` after a pass.
    #[must_use]
    pub fn next_step(&self) -> Option<&str> {
        let conclusion = self.conclusion();
        if conclusion == Conclusion::Passed {
            return None;
        }
        let worst = self.remarks.iter().find(|remark| remark.allows == conclusion)?;
        Some(&worst.advice)
    }

    /// Each part that was not found to be right, with a label.
    #[must_use]
    pub fn rows(&self) -> Vec<(&'static str, String)> {
        let labels = [
            (Conclusion::Passed, "excluded"),
            (Conclusion::Incomplete, "not checked"),
            (Conclusion::Failed, "problem"),
        ];
        let mut rows = Vec::new();
        for (allows, label) in labels {
            rows.extend(self.parts(allows).map(|what| (label, what.into())));
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_needs_something_checked_and_nothing_unchecked() {
        assert_eq!(Verdict::after(0, "name a file").next_step(), Some("name a file"));
        assert_eq!(Verdict::after(0, "name a file").exit_code(), 4);
        let mut verdict = Verdict::after(1, "");
        verdict.excluded("the keys");
        assert_eq!(verdict.exit_code(), 0);
        verdict.unchecked("a call", "pass the key");
        assert_eq!((verdict.exit_code(), verdict.next_step()), (4, Some("pass the key")));
        let mut other = Verdict::after(1, "");
        other.failed("a payload", "use another copy");
        verdict.join(other);
        assert_eq!((verdict.exit_code(), verdict.next_step()), (3, Some("use another copy")));
    }
}
