//! The process log of `tollbook serve`: its format, and a level that a reload can change.

use std::io::IsTerminal as _;

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, Registry, fmt, reload};

use tollbook_control::config::{LogConfig, LogFormat};
use tollbook_control::names::escape_line;
use tollbook_control::process_log::RecentLog;

/// Changes the level of the process log.
#[derive(Debug)]
pub(super) struct LogLevel(reload::Handle<EnvFilter, Registry>);

impl LogLevel {
    /// Starts the log: to stderr, and to the memory that support bundles read.
    pub(super) fn start(config: &LogConfig) -> Self {
        if let Err(error) = config.check_level() {
            super::say(&format!("warning: {error}"));
        }
        let (filter, handle) = reload::Layer::new(filter(&config.level));
        let stderr = fmt::layer()
            .with_ansi(std::io::stderr().is_terminal())
            .with_writer(std::io::stderr);
        let stderr = match config.format {
            LogFormat::Json => stderr.json().boxed(),
            LogFormat::Text => stderr.fmt_fields(EscapedFields).boxed(),
        };
        let recent = fmt::layer().with_ansi(false).with_writer(|| RecentLog);
        let recent = recent.fmt_fields(EscapedFields);
        let all = tracing_subscriber::registry()
            .with(filter)
            .with(stderr)
            .with(recent);
        if all.try_init().is_err() {
            super::say("a log writer is already installed and stays in use");
        }
        Self(handle)
    }

    pub(super) fn set(&self, level: &str) {
        if let Err(error) = self.0.reload(filter(level)) {
            tracing::warn!(%error, "the log level was not changed");
        }
    }
}

/// Keeps each event on one line, whatever a server or a client has put into its fields.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut to: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut plain = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut plain), fields)?;
        to.write_str(&escape_line(&plain))
    }
}

fn filter(level: &str) -> EnvFilter {
    EnvFilter::try_new(by_crate(level)).unwrap_or_else(|_| EnvFilter::new("info"))
}

/// `tollbook_node` is the name by which settings may know what stands in four crates.
fn by_crate(filter: &str) -> String {
    const CRATES: [&str; 4] = [
        "tollbook::",
        "tollbook_control",
        "tollbook_gate",
        "tollbook_upstream",
    ];
    let each = |directive: &str| match directive.trim().strip_prefix("tollbook_node=") {
        Some(level) => CRATES.map(|name| format!("{name}={level}")).join(","),
        None => directive.to_owned(),
    };
    filter.split(',').map(each).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_for_the_whole_node_holds_for_each_of_its_crates() {
        assert_eq!(by_crate("info"), "info");
        assert_eq!(
            by_crate("warn,tollbook_node=debug,hyper=info"),
            "warn,tollbook::=debug,tollbook_control=debug,tollbook_gate=debug,\
             tollbook_upstream=debug,hyper=info"
        );
    }
}
