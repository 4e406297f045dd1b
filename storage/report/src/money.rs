//! Exact amounts of money in a working paper.

use crate::show::count;

/// An amount with its currency.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PaperMoney {
    /// In units of ten to the power of minus [`Self::DECIMALS`].
    pub units: i128,
    /// Empty if it is not known.
    pub currency: String,
}

impl PaperMoney {
    pub const DECIMALS: u32 = 18;

    /// The number without separators, for programs. It has no decimals, or at least two.
    #[must_use]
    pub fn plain(&self) -> String {
        self.written(|whole| whole.to_string())
    }

    /// The number with a separator of thousands.
    #[must_use]
    pub fn grouped(&self) -> String {
        self.written(|whole| u64::try_from(whole).map_or_else(|_| whole.to_string(), count))
    }

    fn written(&self, whole: impl FnOnce(u128) -> String) -> String {
        let units = self.units.unsigned_abs();
        let one = 10_u128.pow(Self::DECIMALS);
        let sign = if self.units < 0 { "-" } else { "" };
        let whole = whole(units / one);
        let width = Self::DECIMALS as usize;
        match format!("{:0width$}", units % one).trim_end_matches('0') {
            "" => format!("{sign}{whole}"),
            fraction => format!("{sign}{whole}.{fraction:0<2}"),
        }
    }
}
