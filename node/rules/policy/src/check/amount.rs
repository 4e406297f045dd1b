//! Validates `as` and `sum`, which say how a condition or a limit reads an amount.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;

use super::fields::Checker;
use crate::amount::{AmountReading, AmountTest};
use crate::code;
use crate::constant::number;
use crate::json::Value;
use crate::model::{Condition, Operator, Predicate};
use crate::path::{Path, PathStep};

/// The operators that compare amounts, with the orders for which each is true.
const OPERATORS: [(Operator, &[Ordering]); 6] = [
    (Operator::Eq, &[Ordering::Equal]),
    (Operator::Neq, &[Ordering::Less, Ordering::Greater]),
    (Operator::Lt, &[Ordering::Less]),
    (Operator::Lte, &[Ordering::Less, Ordering::Equal]),
    (Operator::Gt, &[Ordering::Greater]),
    (Operator::Gte, &[Ordering::Greater, Ordering::Equal]),
];

impl<'d> Checker<'d> {
    /// For a sum, the returned path leads to the array.
    pub(super) fn amount_reading(
        &mut self,
        mut path: Path,
        [spelling, sum]: [Option<Value<'d>>; 2],
    ) -> Option<(Path, AmountReading)> {
        let mut reading = AmountReading::default();
        if let Some(spelling) = spelling {
            reading.is_string = self.word(spelling, "`as`", code::WORD, &[("decimal", true)])?;
        }
        if let Some(place) = sum
            && self.flag(sum, "`sum`") == Some(true)
        {
            let array = path.steps.iter().position(|step| *step == PathStep::Every);
            let fault = "`sum` needs a path with `[*]`, such as `args.payments[*].amount`";
            let array = self.or_error(array, code::AMOUNT, place, fault)?;
            let mut steps = Vec::from(path.steps);
            reading.parts = steps.split_off(array).into();
            path.steps = steps.into();
        }
        Some((path, reading))
    }

    /// A condition with `as` or `sum`. `path` is `None` if it is not one into the arguments.
    pub(super) fn amount_condition(
        &mut self,
        condition: Value<'d>,
        path: Option<Path>,
        operator: Operator,
        options: [Option<Value<'d>>; 2],
    ) -> Option<Condition> {
        let orders = OPERATORS.iter().find(|(known, _)| *known == operator).map(|it| it.1);
        let bound = condition.get("value").and_then(number);
        let parts =
            if condition.get("value_from").is_none() { path.zip(bound.zip(orders)) } else { None };
        let fault = "`as` and `sum` compare an argument with a number in `value`, by `eq`, `neq`, \
                     `lt`, `lte`, `gt` or `gte`";
        let (path, (bound, orders)) = self.or_error(parts, code::AMOUNT, condition, fault)?;
        let (path, reading) = self.amount_reading(path, options)?;
        let test = Predicate::Amount(Box::new(AmountTest { reading, orders, bound }));
        Some(Condition { path, operator, test })
    }
}
