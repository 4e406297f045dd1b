//! Currencies, and the decimals of their minor units.

use std::collections::BTreeMap;

use tollbook_policy::ReadPath;
use tollbook_policy::json::Value;
use tollbook_report::PaperMoney;

use super::amounts::ExactAmount;
use super::fields::CallField;

/// The currencies of ISO 4217 whose minor unit is not a hundredth.
const DECIMALS: [(u8, &str); 3] = [
    (0, "BIF CLP DJF GNF ISK JPY KMF KRW PYG RWF UGX UYI VND VUV XAF XOF XPF"),
    (3, "BHD IQD JOD KWD LYD OMR TND"),
    (4, "CLF UYW"),
];
/// A longer text is no currency's code.
const CODE_CHARS_MAX: usize = 5;

/// Where the currency of a row and of a call is.
#[derive(Clone, Debug, Default)]
pub(super) struct CurrencySource {
    pub(super) column: Option<String>,
    pub(super) field: Option<CallField>,
    /// For a side that does not state its currency.
    pub(super) code: Option<String>,
    /// Where a processor differs from the standard.
    pub(super) decimals: BTreeMap<String, u8>,
}

impl CurrencySource {
    /// The code of a row or a call that states this. Empty if it is unknown.
    pub(super) fn code_of(&self, stated: Option<&str>) -> String {
        normal_code(stated.or(self.code.as_deref()).unwrap_or_default())
    }

    pub(super) fn decimals_of(&self, code: &str) -> Option<u8> {
        let listed = DECIMALS.iter().find(|(_, codes)| codes.split(' ').any(|it| it == code));
        let standard = is_code(code).then(|| listed.map_or(2, |(decimals, _)| *decimals));
        self.decimals.get(code).copied().or(standard)
    }
}

pub(super) fn is_code(text: &str) -> bool {
    text.len() == 3 && text.bytes().all(|byte| byte.is_ascii_alphabetic())
}

fn normal_code(text: &str) -> String {
    if text.chars().count() <= CODE_CHARS_MAX { text.to_uppercase() } else { String::new() }
}

/// The sum of the amounts at a path of a policy. Without a currency beside them, the path stands
/// in for it, so that unlike amounts are never added up.
pub(crate) fn amount_of_call(path: ReadPath<'_>, arguments: Value<'_>) -> Option<PaperMoney> {
    let amounts = path.values(arguments).into_iter().map(|value| {
        ExactAmount::of_call(value.as_str().as_deref().unwrap_or_else(|| value.raw()))?.units()
    });
    let units = amounts.reduce(|sum, more| sum?.checked_add(more?))??;
    let (keys, _) = path.text().rsplit_once('.').unwrap_or_default();
    let parent = keys.split('.').skip(1).try_fold(arguments, Value::get);
    let stated = parent.into_iter().chain([arguments]).find_map(|object| {
        ["currency", "currency_code"].into_iter().find_map(|key| object.get(key)?.as_str())
    });
    let code = stated.map(|code| normal_code(&code)).filter(|code| !code.is_empty());
    Some(PaperMoney { units, currency: code.unwrap_or_else(|| format!("({})", path.text())) })
}
