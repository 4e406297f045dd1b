//! The process log of `tollbook serve`: its format, and a level that a reload can change.

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;
use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, Registry, fmt, reload};

use tollbook_control::config::{LogConfig, LogFormat};
use tollbook_control::names::escape_line;
use tollbook_control::process_log::RecentLog;
use tollbook_control::times::time;
use tollbook_upstream::clock::Clock;

use super::repeats::RepeatFilter;

/// Whether this process writes its log as JSON.
static IS_JSON: AtomicBool = AtomicBool::new(false);

/// The process log, once it is started.
#[derive(Debug)]
pub(super) struct ProcessLog {
    level: reload::Handle<EnvFilter, Registry>,
    pub(super) repeats: RepeatFilter,
}

/// Whether [`say`] writes JSON.
pub(crate) fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// Writes a line in the log's format, whatever the log's level is.
pub(crate) fn say(level: Level, message: &str) {
    let line = if is_json() {
        let (timestamp, level) = (time(Clock::default().wall()), level.as_str());
        let fields = json!({ "message": message });
        json!({"timestamp": timestamp, "level": level, "fields": fields, "target": "tollbook"})
            .to_string()
    } else {
        message.to_owned()
    };
    drop(io::stderr().write_all((line + "\n").as_bytes()));
}

impl ProcessLog {
    /// Starts the log: to stderr, and to the memory that support bundles read.
    pub(super) fn start(config: &LogConfig) -> Self {
        if config.format == LogFormat::Json {
            IS_JSON.store(true, Ordering::Relaxed);
            std::panic::set_hook(Box::new(|panic| say(Level::ERROR, &panic.to_string())));
        }
        if let Err(error) = config.check_level() {
            say(Level::WARN, &format!("warning: {error}"));
        }
        let (filter, level) = reload::Layer::new(filter(&config.level));
        let stderr = fmt::layer()
            .with_ansi(io::stderr().is_terminal())
            .with_writer(io::stderr);
        let stderr = match config.format {
            LogFormat::Json => stderr.json().boxed(),
            LogFormat::Text => stderr.fmt_fields(EscapedFields).boxed(),
        };
        let recent = fmt::layer().with_ansi(false).with_writer(|| RecentLog);
        let recent = recent.fmt_fields(EscapedFields);
        let repeats = RepeatFilter::default();
        let all = tracing_subscriber::registry()
            .with(filter)
            .with(repeats.clone())
            .with(stderr)
            .with(recent);
        if all.try_init().is_err() {
            say(
                Level::WARN,
                "a log writer is already installed and stays in use",
            );
        }
        Self { level, repeats }
    }

    pub(super) fn set(&self, level: &str) {
        if let Err(error) = self.level.reload(filter(level)) {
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
    EnvFilter::try_new(without_openraft(&by_crate(&with_current_modules(level))))
        .unwrap_or_else(|_| EnvFilter::new(without_openraft("info")))
}

/// openraft logs each retry with a dump of its own types, and the node has its own lines for what
/// matters. So openraft is off, unless the filter names it with `info` or a more detailed level.
fn without_openraft(filter: &str) -> String {
    let is_quiet = |part: &&str| {
        let (module, level) = part.trim().split_once('=').unwrap_or_default();
        module == "openraft"
            && level
                .parse()
                .is_ok_and(|it: LevelFilter| it < LevelFilter::INFO)
    };
    let others = filter.split(',').filter(|part| !is_quiet(part));
    let mut parts = Vec::from_iter(others);
    if !parts
        .iter()
        .any(|part| part.trim().split('=').next() == Some("openraft"))
    {
        parts.push("openraft=off");
    }
    parts.join(",")
}

/// Expands the filter target `tollbook_node` to the four crates that implement a node.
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

/// Modules that log and were renamed: crate, former path, current path. Submodules come first.
const RENAMED_MODULES: [(&str, &str, &str); 21] = [
    ("control", "book", "audit_log"),
    ("control", "cluster::authority", "cluster::ca_rotation"),
    ("control", "node::begin", "node::startup"),
    ("control", "node::people", "node::sso"),
    (
        "control",
        "oauth::broker::lend",
        "oauth::broker::access_tokens",
    ),
    ("control", "payload::sealing", "payload::day_key_encryption"),
    ("control", "people::answers", "sso::callback"),
    ("control", "people", "sso"),
    ("control", "rehearsal::kept", "replay::arguments"),
    ("control", "rehearsal", "replay"),
    ("control", "spare_time", "background"),
    ("control", "vault::program", "vault::plugin"),
    ("gate", "door::notice", "ingress::warnings"),
    ("gate", "door", "ingress"),
    ("gate", "elsewhere", "session_routing"),
    ("gate", "gate", "gateway"),
    ("gate", "survey", "tool_poll"),
    ("raft", "backfill::ways", "backfill::sources"),
    ("raft", "keeper", "persister"),
    ("upstream", "program::way", "stdio::transport"),
    ("upstream", "program", "stdio"),
];

/// Keeps a filter working that names a module by its former path.
fn with_current_modules(filter: &str) -> String {
    let rename = |filter: String, (name, former, current): &(&str, &str, &str)| {
        let path = |module: &str| format!("tollbook_{name}::{module}");
        // Only whole names: `gate` is also the beginning of `gateway`.
        let mut parts = filter
            .split(&path(former))
            .map(str::to_owned)
            .collect::<Vec<_>>();
        for rest in parts.iter_mut().skip(1) {
            let is_whole = !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
            rest.insert_str(0, &path(if is_whole { current } else { former }));
        }
        parts.concat()
    };
    RENAMED_MODULES.iter().fold(filter.to_owned(), rename)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_may_name_a_module_by_its_former_path() {
        assert_eq!(
            with_current_modules(
                "warn,tollbook_upstream::program::child=debug,tollbook_gate::door"
            ),
            "warn,tollbook_upstream::stdio::child=debug,tollbook_gate::ingress"
        );
        assert_eq!(
            with_current_modules("tollbook_gate::gate=debug,tollbook_gate::gateway=info"),
            "tollbook_gate::gateway=debug,tollbook_gate::gateway=info"
        );
    }

    #[test]
    fn openraft_logs_only_when_it_is_asked_to() {
        assert_eq!(without_openraft("debug"), "debug,openraft=off");
        assert_eq!(without_openraft("info,openraft=warn"), "info,openraft=off");
        assert_eq!(without_openraft("info,openraft=info"), "info,openraft=info");
    }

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
