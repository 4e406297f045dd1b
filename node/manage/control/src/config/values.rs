//! Parses a value as the type of its setting. An error describes the valid values.

use super::text_formats::TextValidator;
use super::{Address, GivenValue, read_size};

const COUNT_MAX: usize = 1 << 20;
pub(super) const WANTED_COUNT: &str = "a whole number from 1 to 1048576, without quotes";
pub(super) const WANTED_SIZE: &str = "a size from 1B to 1GiB, such as `4MiB`";

pub(super) fn address(given: &GivenValue<'_>) -> Result<Address, &'static str> {
    text(given).and_then(Address::parse).ok_or("HOST:PORT, such as `127.0.0.1:7300`")
}

pub(super) fn bytes(given: &GivenValue<'_>) -> Option<u64> {
    match given {
        GivenValue::Text(text) | GivenValue::Whole(text) => read_size(text),
        GivenValue::List(_) | GivenValue::Odd | GivenValue::Truth(_) => None,
    }
}

pub(super) fn count(given: &GivenValue<'_>) -> Result<usize, &'static str> {
    let number = match given {
        GivenValue::Whole(text) => text.parse().ok(),
        GivenValue::List(_) | GivenValue::Odd | GivenValue::Text(_) | GivenValue::Truth(_) => None,
    };
    number.filter(|count| (1..=COUNT_MAX).contains(count)).ok_or(WANTED_COUNT)
}

pub(super) fn list(
    given: &GivenValue<'_>,
    words: &TextValidator,
) -> Result<Vec<String>, &'static str> {
    match given {
        GivenValue::List(items) if items.iter().all(|item| (words.good)(item)) => {
            Ok(items.iter().map(|item| (*item).to_owned()).collect())
        }
        GivenValue::List(_)
        | GivenValue::Odd
        | GivenValue::Text(_)
        | GivenValue::Truth(_)
        | GivenValue::Whole(_) => Err(words.wanted),
    }
}

pub(super) fn text<'a>(given: &GivenValue<'a>) -> Option<&'a str> {
    match given {
        GivenValue::Text(text) => Some(text),
        GivenValue::List(_) | GivenValue::Odd | GivenValue::Truth(_) | GivenValue::Whole(_) => None,
    }
}

pub(super) fn word(given: &GivenValue<'_>, words: &TextValidator) -> Result<String, &'static str> {
    text(given).filter(|text| (words.good)(text)).map(str::to_owned).ok_or(words.wanted)
}
