//! The operation that adds or changes a destination.

use tollbook_api::DestinationConfig;
use tollbook_audit::note::{KeyKind, VerifierKey};
use tollbook_clients::literal_secrets;
use tollbook_control::config::is_name;
use tollbook_export::delivery::{DeliveryError, confidential_target, receiver_target};
use tollbook_export::sinks::syslog_address;
use tollbook_state::command::{
    DestinationKind, DestinationSettings, EventFormat, ExportCommand, NotificationKind,
};
use tollbook_state::{State, limits};
use tollbook_upstream::tls::PrivateCa;

use crate::change::checks;
use crate::web::problem::AdminApiError;

const SECRET_IN_URL: &str = "the URL contains a secret; with the type `http`, store the whole URL \
                             with `tollbook credential set`, and give only the credential";

/// Builds the command; `None` if the destination already has these settings.
pub(crate) fn put(
    state: &State,
    actor: &str,
    name: &str,
    config: &DestinationConfig,
) -> Result<Option<ExportCommand>, AdminApiError> {
    checks::name("destination", name)?;
    let settings = settings(config).map_err(AdminApiError::Destination)?;
    checks::version(state, settings.version())?;
    if let Some(old) = state.destinations.get(name).map(|old| &old.settings) {
        if *old == settings {
            return Ok(None);
        }
        let purpose = |kind: DestinationKind| (kind.is_export(), kind.is_webhook());
        if purpose(old.kind) != purpose(settings.kind) {
            return Err(AdminApiError::Destination(format!(
                "`{name}` has the type `{}`; remove it first, or choose another name",
                old.kind.name()
            )));
        }
    }
    Ok(Some(ExportCommand::DestinationPut {
        actor: actor.to_owned(),
        name: name.to_owned(),
        settings,
        skips_existing: config.skip_existing,
    }))
}

/// Converts stored settings to the form that the API and configuration files use.
pub(crate) fn config(settings: &DestinationSettings) -> DestinationConfig {
    let events = Vec::from_iter(NotificationKind::ALL.into_iter().filter(|it| settings.sends(*it)));
    let settings = settings.clone();
    DestinationConfig {
        kind: settings.kind,
        url: settings.url,
        format: settings.format,
        credential: settings.credential,
        ca: settings.ca,
        events: settings.kind.is_webhook().then_some(events),
        console_url: settings.console_url,
        key: settings.key,
        skip_existing: false,
    }
}

fn settings(config: &DestinationConfig) -> Result<DestinationSettings, String> {
    check_fields(config)?;
    let kind = config.kind;
    let text = |error: DeliveryError| error.to_string();
    if let Some(url) = &config.url {
        if kind == DestinationKind::Syslog {
            syslog_address(url).map_err(text)?;
        } else if kind == DestinationKind::Witness {
            receiver_target(url, None).map_err(text)?;
        } else {
            confidential_target(url, None).map_err(text)?;
        }
        if !literal_secrets("", url).is_empty() {
            return Err(SECRET_IN_URL.to_owned());
        }
        if config.ca.is_some() && url.starts_with("http:") {
            return Err("a CA has no effect without TLS; use an `https://` URL".to_owned());
        }
    }
    if let Some(url) = &config.console_url
        && (receiver_target(url, None).is_err() || url.contains(['?', '<', '>', '|']))
    {
        return Err("the console URL must be like `https://tollbook.example.com:7301`".to_owned());
    }
    if config.credential.as_ref().is_some_and(|name| !is_name(name)) {
        return Err("give the name of a stored credential, not its value".to_owned());
    }
    let mut events = config.events.clone().unwrap_or_else(|| NotificationKind::ALL.into());
    events.retain(|_| kind.is_webhook());
    events.sort_unstable();
    events.dedup();
    if events == NotificationKind::ALL {
        events = NotificationKind::EVERY_KIND.into();
    }
    Ok(DestinationSettings {
        kind,
        url: config.url.clone(),
        format: kind.is_export().then(|| config.format.unwrap_or(EventFormat::Flat)),
        credential: config.credential.clone(),
        ca: config.ca.as_deref().map(ca).transpose()?,
        events,
        console_url: config.console_url.clone(),
        key: config.key.as_deref().map(witness_key).transpose()?,
    })
}

/// Checks that the destination has the fields that its type needs, and no others.
fn check_fields(config: &DestinationConfig) -> Result<(), String> {
    let (needed, optional): (&[&str], &[&str]) = match config.kind {
        DestinationKind::File => (&[], &["format", "skip_existing"]),
        DestinationKind::Syslog => (&["url"], &["format", "skip_existing", "ca", "credential"]),
        DestinationKind::Splunk => (&["url", "credential"], &["format", "skip_existing", "ca"]),
        // Without `url`, the credential holds the whole URL.
        DestinationKind::Http if config.url.is_none() && config.credential.is_some() => {
            (&["credential"], &["format", "skip_existing", "ca"])
        }
        DestinationKind::Http => (&["url"], &["format", "skip_existing", "ca", "credential"]),
        DestinationKind::Webhook => (&["url", "credential", "console_url"], &["events", "ca"]),
        DestinationKind::Slack | DestinationKind::Teams => {
            (&["credential", "console_url"], &["events", "ca"])
        }
        DestinationKind::Witness => (&["url", "key"], &["ca"]),
    };
    let given = [
        ("url", config.url.is_some()),
        ("format", config.format.is_some()),
        ("credential", config.credential.is_some()),
        ("ca", config.ca.is_some()),
        ("events", config.events.is_some()),
        ("console_url", config.console_url.is_some()),
        ("key", config.key.is_some()),
        ("skip_existing", config.skip_existing),
    ];
    let kind = config.kind.name();
    for (field, is_given) in given {
        let advice = match (field, kind) {
            ("url" | "credential", "slack" | "teams") => {
                "; its URL is a secret, so store that with `tollbook credential set`"
            }
            ("url", "file") => "; set `dir` under `[export]` on each node",
            _ => "",
        };
        if !is_given && needed.contains(&field) {
            return Err(format!("the type `{kind}` needs `{field}`{advice}"));
        } else if is_given && !needed.contains(&field) && !optional.contains(&field) {
            return Err(format!("the type `{kind}` takes no `{field}`{advice}"));
        }
    }
    Ok(())
}

fn ca(pem: &str) -> Result<String, String> {
    let ca = PrivateCa::parse(pem.as_bytes()).map_err(|fault| format!("`ca`: {fault}"))?;
    if ca.pem().len() > limits::CA_BYTES {
        return Err("`ca` is larger than 16 KiB; give only the receiver's own CA".to_owned());
    }
    Ok(ca.pem().to_owned())
}

/// Takes a key, or the whole line that `tollbook-verify witness --new` prints.
fn witness_key(text: &str) -> Result<String, String> {
    let mut keys = text.split_whitespace().flat_map(VerifierKey::parse);
    let key = keys.find(|key| key.kind() == KeyKind::Cosigner);
    let wrong = "`key` must be the witness's public key, in the form `NAME+ID+KEY`";
    key.map(|key| key.to_string()).ok_or_else(|| wrong.to_owned())
}
