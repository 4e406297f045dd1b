//! Checks `log.level`. The log library takes an unknown word for the name of a module, and then
//! logs nothing but that module.

use tracing::level_filters::LevelFilter;

use super::LogConfig;

/// A word in `log.level` that was probably meant as a level.
#[derive(Debug, thiserror::Error)]
#[error(
    "`log.level` has `{0}`, which is not a level; use `error`, `warn`, `info`, `debug` or `trace`"
)]
pub struct UnknownLevel(String);

impl LogConfig {
    /// Accepts a word by itself as a module's name only if it looks like one, or a level is given
    /// too.
    pub fn check_level(&self) -> Result<(), UnknownLevel> {
        let is_level = |word: &str| word.trim().parse::<LevelFilter>().is_ok();
        let has_level = self.level.split(',').any(is_level);
        let is_module = |word: &str| has_level || word.contains(['_', ':']) || word == "tollbook";
        let wrong = self.level.split(',').find(|part| match part.rsplit_once('=') {
            _ if part.contains(['[', ']']) => false,
            Some((_, level)) => !is_level(level),
            None => !is_module(part),
        });
        wrong.map_or(Ok(()), |word| Err(UnknownLevel(word.to_owned())))
    }
}
