//! Validates `ask` and the fields that say who approves.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::control::{ask_seconds, duration_seconds};
use super::fields::Checker;
use crate::constant::number;
use crate::finding::code;
use crate::json::Value;
use crate::limits::{APPROVER_LISTS, APPROVER_NAMES, NAME_BYTES, WAIT_SECONDS};
use crate::model::{ApproverKind, ApproverList, Ask};

impl<'d> Checker<'d> {
    /// The number of approvers, with the field name that the rule uses for it. `people` is the
    /// older name of `approvers`.
    pub(super) fn approvers(
        &mut self,
        approvers: Option<Value<'d>>,
        approver_count: Option<Value<'d>>,
    ) -> Option<(&'static str, Value<'d>)> {
        if let (Some(_), Some(approver_count)) = (approvers, approver_count) {
            let message = "a rule cannot have both `approvers` and `people`".into();
            let help = "remove `people`, which is the older name of `approvers`".into();
            self.findings.error_with_help(code::ASK, approver_count, message, help);
        }
        let documented = approvers.map(|count| ("approvers", count));
        documented.or_else(|| approver_count.map(|count| ("people", count)))
    }

    pub(super) fn ask(
        &mut self,
        time: Option<Value<'d>>,
        approvers: Option<(&str, Value<'d>)>,
        [reauthenticate, wait, approved_by]: [Option<Value<'d>>; 3],
        in_deny_if: bool,
    ) -> Option<Ask> {
        let options =
            [("reauthenticate", reauthenticate), ("wait", wait), ("approved_by", approved_by)];
        let option = options.into_iter().find_map(|(name, value)| Some((name, value?)));
        let (name, place) = approvers.or(option).or_else(|| Some(("ask", time?)))?;
        let is_word = |word| name == "approvers" && place.is_str(word);
        let is_owner = is_word("owner");
        let is_client = is_word("client");

        self.controls_tools = true;
        let fault = format!("`{name}` requires `ask` in the same rule");
        let time = self.or_error(time, code::ASK, place, &fault)?;
        let fault = "`ask` can only be used in a `deny_if` rule";
        self.require(in_deny_if, code::ASK, time, fault)?;
        let fault = "`ask` must be a duration from \"1m\" to \"7d\", such as \"4h\"";
        let seconds = self.or_error(ask_seconds(time), code::ASK, time, fault);
        let approver = match (is_owner, self.flag(reauthenticate, "`reauthenticate`")) {
            _ if is_client => ApproverKind::Client,
            (true, Some(false)) => ApproverKind::SignedInOwner,
            (true, _) => ApproverKind::ReauthenticatedOwner,
            (false, _) => ApproverKind::OtherUser,
        };
        if let Some(place) = reauthenticate
            && !is_owner
        {
            let message = "`reauthenticate` requires `\"approvers\": \"owner\"`".into();
            self.findings.error(code::ASK, place, message);
        }
        let wait_seconds = wait.map_or(Some(0), |wait| {
            let fault = "`wait` must be a duration from \"1s\" to \"15m\", such as \"50s\"";
            self.or_error(duration_seconds(wait, 1..=WAIT_SECONDS), code::ASK, wait, fault)
        });
        let count = if approver == ApproverKind::OtherUser { approvers } else { None };
        let approver_count = count.map_or(Some(1), |count| self.approver_count(count));
        let needed = approver_count.unwrap_or(1);
        let approved_by =
            approved_by.map_or(Some(None), |it| self.approved_by(it, needed).map(Some));
        Some(Ask {
            seconds: seconds?,
            approver_count: approver_count?,
            approver,
            wait_seconds: u16::try_from(wait_seconds?).ok()?,
            approved_by: approved_by?,
        })
    }

    fn approver_count(&mut self, field: (&str, Value<'d>)) -> Option<u8> {
        let (name, value) = field;
        let count = number(value).and_then(|count| u8::try_from(count.as_whole()?).ok());
        let fault = match name {
            "people" => "`people` must be a whole number from 1 to 5",
            _ => "`approvers` must be a whole number from 1 to 5, \"owner\" or \"client\"",
        };
        self.or_error(count.filter(|count| (1..=5).contains(count)), code::ASK, value, fault)
    }

    /// Returns the list's index. Rules with the same list share it.
    fn approved_by(&mut self, value: Value<'d>, needed: u8) -> Option<u16> {
        let [users, groups, notify] =
            self.fields(value, "`approved_by`", ["users", "groups", "notify"])?;
        let mut names = |list: Option<Value<'d>>, what| -> Vec<String> {
            let names = list.map(|list| self.names(list, what)).unwrap_or_default();
            names.into_iter().map(|(_, name)| name.into()).collect()
        };
        let list = ApproverList {
            users: names(users, "`users`"),
            groups: names(groups, "`groups`"),
            notify: notify.and_then(|it| self.name(it, "`notify`", NAME_BYTES)).map(String::from),
        };
        let fault = format!("`approved_by` must name 1 to {APPROVER_NAMES} `users` and `groups`");
        let count = list.users.len() + list.groups.len();
        let fits = (1..=APPROVER_NAMES).contains(&count);
        self.require(fits, code::ASK, value, &fault)?;
        let users = BTreeSet::from_iter(list.users.iter().map(|user| user.to_lowercase()));
        let is_enough = !list.groups.is_empty() || users.len() >= usize::from(needed);
        let fault = format!("the rule needs {needed} approvers, but `approved_by` names fewer");
        self.require(is_enough, code::ASK, value, &fault)?;
        let known = self.approver_lists.iter().position(|known| *known == list);
        let index = known.unwrap_or(self.approver_lists.len());
        let fault = format!("a policy can have {APPROVER_LISTS} different values of `approved_by`");
        self.require(index < APPROVER_LISTS, code::ASK, value, &fault)?;
        self.approver_lists.extend(known.is_none().then_some(list));
        u16::try_from(index).ok()
    }
}
