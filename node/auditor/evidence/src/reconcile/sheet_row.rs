//! One row of a ledger file, in any format.

use crate::amounts::ExactAmount;

/// Words for a sum, and parts of such words.
const SUM_WORDS: &str = "alt celkem razem soma somma somme sum suma summa sums toplam yhteensä \
    összesen всего итого";
const SUM_WORD_PARTS: [&str; 11] =
    ["gesamt", "summe", "totaal", "total", "合計", "合计", "小計", "小计", "总计", "총계", "합계"];

/// Three other letters can be a payee, such as `SAP`, so a sum in a rarer currency stays doubtful.
const USUAL_CURRENCIES: &str = "AED AUD BGN BRL CAD CHF CLP CNY COP CZK DKK EUR GBP HKD HUF IDR \
    ILS INR ISK JPY KRW KWD MXN MYR NOK NZD PHP PLN RON RUB SAR SEK SGD THB TRY TWD UAH USD ZAR";

fn is_currency(cell: &str) -> bool {
    USUAL_CURRENCIES.split_whitespace().any(|code| code == cell || code.to_lowercase() == cell)
}

/// What all cells of a row have, beside amounts and currencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OtherCells {
    Nothing,
    /// One label such as `Total`.
    SumLabel,
    /// A date, a name or the like.
    Details,
}

impl OtherCells {
    pub(super) fn of<'c>(cells: impl Iterator<Item = &'c str>) -> Self {
        let is_amount =
            |cell: &str| ['.', ','].iter().any(|it| ExactAmount::of_cell(cell, *it).is_some());
        let names_sum = |cell: &str| {
            let text = cell.to_lowercase();
            let mut words = text.split(|c: char| !c.is_alphabetic());
            SUM_WORD_PARTS.iter().any(|part| text.contains(part))
                || words.any(|word| SUM_WORDS.split_whitespace().any(|known| known == word))
        };
        let mut content = Self::Nothing;
        for cell in cells.filter(|it| it.contains(char::is_alphanumeric) && !is_amount(it)) {
            if content == Self::Nothing && names_sum(cell) {
                content = Self::SumLabel;
            } else if !is_currency(cell) {
                return Self::Details;
            }
        }
        content
    }
}

/// What a row looks like as a whole. The text is that of its cells.
#[derive(Debug)]
pub(super) enum RowShape {
    Usual,
    /// It has only one cell with a word, in a file with several columns.
    Lone(Box<str>),
    /// It stands above the header, or has no letter or digit.
    Title(Box<str>),
    RepeatedHeader,
    /// It stands above the header, but is as full as a row below it.
    AboveHeader,
}

/// Why a row is not matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowSkip {
    Title,
    RepeatedHeader,
    Sum,
    /// It looks like a sum, but no amounts are compared.
    UnprovenSum,
    /// It adds up, but could as well be a payment.
    DoubtfulSum,
}

/// One row of the file.
pub(super) struct SheetRow<'r> {
    pub(super) line: u32,
    /// In the chosen columns.
    pub(super) cells: &'r [&'r str],
    /// Those of them that the row ends before.
    pub(super) missing: Box<[usize]>,
    pub(super) shape: RowShape,
    pub(super) content: OtherCells,
}

pub(super) type EachRow<'a> = &'a mut dyn FnMut(SheetRow<'_>);
