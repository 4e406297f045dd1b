//! Recognises the rows that are no payments: titles, and sums. No word alone makes a row a sum,
//! since a payee can have any name. Nor does its amount alone, since payments repeat. A sum must
//! add up, and have nothing that a payment has.

use std::collections::{HashMap, HashSet};

use super::rows::{LedgerRow, LedgerRows};
use super::sheet_row::{OtherCells, RowShape, RowSkip};

/// The sums that a row could be. Each currency has its own, and `None` has those of all rows.
#[derive(Default)]
struct RunningSums {
    sums: HashMap<Option<String>, SectionSums>,
}

#[derive(Default)]
struct SectionSums {
    of_file: i128,
    so_far: Option<i128>,
    since_last_sum: Option<i128>,
}

impl RunningSums {
    fn update(&mut self, currency: &str, mut update: impl FnMut(&mut SectionSums)) {
        for key in [None, Some(currency.to_owned())] {
            update(self.sums.entry(key).or_default());
        }
    }
}

/// How the keys of the file's full rows look.
struct UsualKeys {
    have_digits: bool,
    have_spaces: bool,
}

impl LedgerRows<'_> {
    /// The cells of the key, with the patterns applied.
    fn key_texts<'r>(&'r self, row: &'r LedgerRow) -> impl Iterator<Item = &'r str> {
        let cells = self.options.keys.iter().zip(row.cells()).filter(|(pair, _)| !pair.is_amount());
        cells.map(|(pair, cell)| pair.of_cell.extract(cell).unwrap_or(cell))
    }

    fn usual_keys(&self) -> UsualKeys {
        let mut rows = 0_usize;
        let mut with_digit = 0;
        let mut have_spaces = false;
        for row in self.rows.iter().filter(|row| matches!(row.shape, RowShape::Usual)) {
            let key = String::from_iter(self.key_texts(row));
            rows += usize::from(!key.is_empty());
            with_digit += usize::from(key.contains(char::is_numeric));
            have_spaces |= key.contains(char::is_whitespace) && key.contains(char::is_numeric);
        }
        let have_digits = with_digit > 0 && 2 * with_digit >= rows;
        UsualKeys { have_digits, have_spaces: have_spaces || !have_digits }
    }

    /// Whether a row has at most one word beside its amounts, which cannot be a whole payment.
    fn is_label(&self, row: &LedgerRow, usual: &UsualKeys) -> bool {
        let options = self.options;
        let pairs = options.pairs().zip(row.cells()).zip(&self.is_amount);
        let is_currency = |column| options.currency.column.as_ref() == Some(column);
        let others =
            pairs.filter(|((pair, _), is_amount)| !**is_amount && !is_currency(&pair.column));
        let others = Vec::from_iter(others.map(|((_, cell), _)| cell).chain(self.time_cell(row)));
        let words = others.iter().filter(|cell| !cell.is_empty()).count();
        matches!(row.shape, RowShape::Usual | RowShape::Lone(_))
            && !others.iter().any(|cell| cell.contains(char::is_numeric))
            && (words == 0 || (words == 1 && (others.len() > 1 || usual.have_digits)))
    }

    /// For each row, why it is skipped.
    pub(super) fn skipped(&self) -> Vec<Option<RowSkip>> {
        let usual = self.usual_keys();
        let mut sums = RunningSums::default();
        let is_label = Vec::from_iter(self.rows.iter().map(|row| self.is_label(row, &usual)));
        let rows = || self.rows.iter().zip(&is_label);
        let has_labels = is_label.contains(&true);
        let mut amounts = HashSet::new();
        if has_labels {
            for money in
                rows().filter(|(_, is_label)| !**is_label).filter_map(|(row, _)| self.booked(row))
            {
                amounts.insert(money.units);
                sums.update(&money.currency, |it| {
                    it.of_file = it.of_file.saturating_add(money.units);
                });
            }
        }
        let reason = |(row, is_label): (&LedgerRow, &bool)| {
            let key = || String::from_iter(self.key_texts(row));
            match &row.shape {
                RowShape::Title(_) => return Some(RowSkip::Title),
                RowShape::RepeatedHeader => return Some(RowSkip::RepeatedHeader),
                RowShape::Lone(_) if self.booked(row).is_none() => {
                    let is_phrase = key().contains(char::is_whitespace) && !usual.have_spaces;
                    return (key().is_empty() || is_phrase).then_some(RowSkip::Title);
                }
                RowShape::AboveHeader | RowShape::Lone(_) | RowShape::Usual => {}
            }
            if *is_label && self.amount_at.is_none() && usual.have_digits && !key().is_empty() {
                return Some(RowSkip::UnprovenSum);
            }
            let money = has_labels.then(|| self.booked(row))??;
            let mut is_sum = false;
            sums.update(&money.currency, |it| {
                let known = [Some(it.of_file), it.so_far, it.since_last_sum];
                is_sum |= *is_label && known.contains(&Some(money.units));
            });
            sums.update(&money.currency, |it| {
                let added = |sum: Option<i128>| Some(sum.unwrap_or(0).saturating_add(money.units));
                it.so_far = if is_sum { it.so_far } else { added(it.so_far) };
                it.since_last_sum = if is_sum { None } else { added(it.since_last_sum) };
            });
            let is_clear = match row.content {
                OtherCells::SumLabel => true,
                // A second payment of the same amount would look like the sum of the first.
                OtherCells::Nothing => {
                    !key().contains(char::is_alphanumeric) && !amounts.contains(&money.units)
                }
                OtherCells::Details => false,
            };
            is_sum.then_some(if is_clear { RowSkip::Sum } else { RowSkip::DoubtfulSum })
        };
        rows().map(reason).collect()
    }
}
