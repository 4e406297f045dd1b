//! Validates the settings of external checks, and converts them to and from their stored form.

use std::time::Duration;

use tollbook_api::CheckConfig;
use tollbook_base::units::{read_duration, read_size, write_duration, write_size};
use tollbook_clients::literal_secrets;
use tollbook_gate::checks::check_target;
use tollbook_policy::limits::LABEL_BYTES;
use tollbook_state::command::{CheckCommand, CheckSettings};
use tollbook_state::{ExternalCheck, State};

use crate::change::checks::{self, shortened};
use crate::web::problem::AdminApiError;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);
const TIMEOUT_MS_MAX: u32 = 30_000;
const BYTES_DEFAULT: u64 = 256 << 10;
const BYTES_MIN: u32 = 1 << 10;
const BYTES_MAX: u32 = 4 << 20;

pub(super) fn find(state: &State, name: &str) -> Result<(ExternalCheck, u64), AdminApiError> {
    let check = state.checks.get(name).ok_or_else(|| unknown(shortened(name)))?;
    Ok((check.clone(), check.revision))
}

pub(super) const fn unknown(name: String) -> AdminApiError {
    AdminApiError::CheckUnknown(name)
}

fn invalid(why: impl Into<String>) -> AdminApiError {
    AdminApiError::Check(why.into())
}

/// Builds the command that stores a check; `None` if the check is unchanged.
pub(super) fn put(
    state: &State,
    actor: &str,
    name: &str,
    config: &CheckConfig,
) -> Result<Option<CheckCommand>, AdminApiError> {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
    if !(1..=LABEL_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(invalid(format!(
            "a check's name has 1 to {LABEL_BYTES} characters from `a-z 0-9 _ -`"
        )));
    }
    let settings = settings(config)?;
    let old = state.checks.get(name);
    if old.is_some_and(|old| old.settings == settings) {
        return Ok(None);
    }
    if let Some(name) = &settings.credential {
        let stored = state.credential(None, name).filter(|it| !it.is_internal());
        stored.ok_or_else(|| AdminApiError::CredentialUnknown { name: shortened(name) })?;
    }
    let expected = old.map_or(0, |old| old.revision);
    Ok(Some(CheckCommand::Put {
        actor: actor.to_owned(),
        name: name.to_owned(),
        settings,
        expected,
    }))
}

fn settings(config: &CheckConfig) -> Result<CheckSettings, AdminApiError> {
    if config.url.contains(['?', '#']) {
        return Err(invalid("a check's URL cannot have a query; pass a secret in `credential`"));
    }
    if !literal_secrets("", &config.url).is_empty() {
        return Err(invalid("a check's URL cannot contain a secret; pass it in `credential`"));
    }
    let timeout = config.timeout.as_deref().map_or(Some(TIMEOUT_DEFAULT), read_duration);
    let timeout = timeout.and_then(|time| u32::try_from(time.as_millis()).ok());
    let size = config.max_size.as_deref().map_or(Some(BYTES_DEFAULT), read_size);
    let size = size.and_then(|bytes| u32::try_from(bytes).ok());
    let settings = CheckSettings {
        url: config.url.clone(),
        credential: config.credential.clone(),
        ca: checks::private_ca(config.ca.as_deref()).map_err(invalid)?,
        networks: checks::networks(&config.networks)?,
        timeout_ms: timeout
            .filter(|millis| (1..=TIMEOUT_MS_MAX).contains(millis))
            .ok_or_else(|| invalid("`timeout` must be a duration from `1ms` to `30s`"))?,
        max_bytes: size
            .filter(|bytes| (BYTES_MIN..=BYTES_MAX).contains(bytes))
            .ok_or_else(|| invalid("`max_size` must be a size from `1KiB` to `4MiB`"))?,
        is_record_only: config.record_only,
    };
    check_target(&settings).map_err(|error| invalid(error.to_string()))?;
    Ok(settings)
}

/// The stored settings as they are shown and written in files.
pub(crate) fn config(settings: &CheckSettings) -> CheckConfig {
    CheckConfig {
        url: settings.url.clone(),
        credential: settings.credential.clone(),
        ca: settings.ca.clone(),
        networks: settings.networks.clone(),
        timeout: Some(write_duration(Duration::from_millis(settings.timeout_ms.into()))),
        max_size: Some(write_size(settings.max_bytes.into())),
        record_only: settings.is_record_only,
    }
}
