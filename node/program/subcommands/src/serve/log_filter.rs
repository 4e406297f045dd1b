//! Turns the setting `log.level` into a filter for the process log.

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

pub(super) fn filter(level: &str) -> EnvFilter {
    EnvFilter::try_new(without_openraft(level))
        .unwrap_or_else(|_| EnvFilter::new(without_openraft("info")))
}

/// openraft logs each retry with a dump of its own types, and the node has its own lines for what
/// matters. So openraft is off, unless the filter names it with `info` or a more detailed level.
fn without_openraft(filter: &str) -> String {
    let is_quiet = |part: &&str| {
        let (module, level) = part.trim().split_once('=').unwrap_or_default();
        module == "openraft" && level.parse().is_ok_and(|it: LevelFilter| it < LevelFilter::INFO)
    };
    let others = filter.split(',').map(str::trim).filter(|part| !is_quiet(part));
    let mut parts = Vec::from_iter(others);
    if !parts.iter().any(|part| part.trim().split('=').next() == Some("openraft")) {
        parts.push("openraft=off");
    }
    parts.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openraft_logs_only_when_it_is_asked_to() {
        assert_eq!(without_openraft("debug"), "debug,openraft=off");
        assert_eq!(without_openraft("info,openraft=warn"), "info,openraft=off");
        assert_eq!(without_openraft("info,openraft=info"), "info,openraft=info");
    }
}
