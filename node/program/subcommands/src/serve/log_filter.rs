//! Turns the setting `log.level` into a filter for the process log.

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

/// Modules that log, by former and current path. They apply in order, so a module that moved twice
/// has two rows, and submodules come before their parents.
#[rustfmt::skip]
const MOVED_MODULES: &[(&str, &str)] = &[
    ("tollbook_control::book", "tollbook_control::audit_log"),
    ("tollbook_control::cluster::authority", "tollbook_control::cluster::ca_rotation"),
    ("tollbook_control::node::begin", "tollbook_control::node::startup"),
    ("tollbook_control::node::people", "tollbook_control::node::sso"),
    ("tollbook_control::oauth::broker::lend", "tollbook_control::oauth::broker::access_tokens"),
    ("tollbook_control::payload::sealing", "tollbook_control::payload::day_key_encryption"),
    ("tollbook_control::people::answers", "tollbook_control::sso::callback"),
    ("tollbook_control::people", "tollbook_control::sso"),
    ("tollbook_control::rehearsal::kept", "tollbook_control::replay::arguments"),
    ("tollbook_control::rehearsal", "tollbook_control::replay"),
    ("tollbook_control::spare_time", "tollbook_control::background"),
    ("tollbook_control::vault::program", "tollbook_control::vault::plugin"),
    ("tollbook_gate::door::notice", "tollbook_gate::ingress::warnings"),
    ("tollbook_gate::door", "tollbook_gate::ingress"),
    ("tollbook_gate::elsewhere", "tollbook_gate::session_routing"),
    ("tollbook_gate::gate", "tollbook_gate::gateway"),
    ("tollbook_gate::survey", "tollbook_gate::tool_poll"),
    ("tollbook_raft::backfill::ways", "tollbook_raft::backfill::sources"),
    ("tollbook_raft::keeper", "tollbook_raft::persister"),
    ("tollbook_upstream::program::way", "tollbook_upstream::stdio::transport"),
    ("tollbook_upstream::program", "tollbook_upstream::stdio"),
    ("tollbook::dev_scene", "tollbook::sample_workload"),
    ("tollbook::sample", "tollbook_load::sample"),
    ("tollbook_control::admin::backup", "tollbook_admin::cluster::backup"),
    ("tollbook_control::admin::calls", "tollbook_admin::audit::calls"),
    ("tollbook_control::admin::changes", "tollbook_admin::approvals::two_person"),
    ("tollbook_control::admin::evidence", "tollbook_admin::audit::evidence"),
    ("tollbook_control::admin::guard", "tollbook_admin::web::guard"),
    ("tollbook_control::admin::problem", "tollbook_admin::web::problem"),
    ("tollbook_control::admin::respond", "tollbook_admin::web::respond"),
    ("tollbook_control::admin::sso_roles", "tollbook_admin::roles::sso_roles"),
    ("tollbook_control::admin", "tollbook_admin"),
    ("tollbook_control::node", "tollbook_daemon::node"),
    ("tollbook_control::oauth", "tollbook_identity::oauth"),
    ("tollbook_control::sso", "tollbook_identity::sso"),
    ("tollbook_control::watchers", "tollbook_daemon::watchers"),
    ("tollbook_gate::listen::accept", "tollbook_base::accept"),
    ("tollbook_upstream::clock", "tollbook_base::clock"),
];

/// What the target `tollbook_node` stands for, before [`MOVED_MODULES`] apply.
const NODE: [&str; 4] = ["tollbook::", "tollbook_control", "tollbook_gate", "tollbook_upstream"];

pub(super) fn filter(level: &str) -> EnvFilter {
    EnvFilter::try_new(without_openraft(&with_current_modules(level)))
        .unwrap_or_else(|_| EnvFilter::new(without_openraft("info")))
}

/// openraft logs each retry with a dump of its own types, and the node has its own lines for what
/// matters. So openraft is off, unless the filter names it with `info` or a more detailed level.
fn without_openraft(filter: &str) -> String {
    let is_quiet = |part: &&str| {
        let (module, level) = part.trim().split_once('=').unwrap_or_default();
        module == "openraft" && level.parse().is_ok_and(|it: LevelFilter| it < LevelFilter::INFO)
    };
    let others = filter.split(',').filter(|part| !is_quiet(part));
    let mut parts = Vec::from_iter(others);
    if !parts.iter().any(|part| part.trim().split('=').next() == Some("openraft")) {
        parts.push("openraft=off");
    }
    parts.join(",")
}

/// Makes a filter that names former modules select the same lines as it did.
fn with_current_modules(filter: &str) -> String {
    let split = |directive| {
        let end = str::find(directive, ['[', '=']).unwrap_or(directive.len());
        str::split_at(directive, end)
    };
    let mut directives: Vec<_> = filter.split(',').map(str::trim).map(split).collect();
    // Of two directives with the same target, the later one wins. So a module's comes after its
    // crate's, and one that the user wrote with a current name comes last.
    directives.sort_by_key(|(target, _)| (current_targets(target) == [*target], target.len()));
    let expand = |(target, rest): (&str, &str)| {
        let targets = current_targets(target).into_iter();
        Vec::from_iter(targets.map(|target| target + rest))
    };
    Vec::from_iter(directives.into_iter().flat_map(expand)).join(",")
}

/// The modules that hold the code which was in `target`.
fn current_targets(target: &str) -> Vec<String> {
    let mut targets = match target {
        "tollbook_node" => NODE.map(str::to_owned).to_vec(),
        other => vec![other.to_owned()],
    };
    for (former, current) in MOVED_MODULES {
        for target in &mut targets {
            if is_within(target, former) {
                target.replace_range(..former.len(), current);
            }
        }
        let new_crate = current.split("::").next().unwrap_or(current);
        let selects = |module: &str| targets.iter().any(|target| is_within(module, target));
        if !is_within(former, new_crate) && selects(former) && !selects(new_crate) {
            targets.push(new_crate.to_owned());
        }
    }
    targets
}

/// Compares whole names, because `gate` is also the beginning of `gateway`.
fn is_within(module: &str, parent: &str) -> bool {
    let rest = module.strip_prefix(parent.trim_end_matches("::"));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The level that a filter gives a module: that of the longest target, and the last of equals.
    fn level_of(module: &str, filter: &str) -> Option<String> {
        let filter = with_current_modules(filter);
        let directives = filter.split(',').filter_map(|part| part.split_once('='));
        let matching = directives.filter(|(target, _)| module.starts_with(target));
        let (_, level) = matching.max_by_key(|(target, _)| target.len())?;
        Some(level.to_owned())
    }

    #[test]
    fn a_filter_may_name_a_module_by_its_former_path() {
        assert_eq!(
            with_current_modules(
                "warn,tollbook_upstream::program::child=debug,tollbook_gate::door"
            ),
            "tollbook_gate::ingress,tollbook_upstream::stdio::child=debug,warn"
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
    fn a_filter_for_a_crate_holds_for_the_modules_that_left_it() {
        let filter = "tollbook_control::admin=trace,tollbook_control=debug";
        let level = |module| level_of(module, filter);
        assert_eq!(level("tollbook_admin::web::guard").unwrap(), "trace");
        assert_eq!(level("tollbook_identity::sso::flow").unwrap(), "debug");
        assert_eq!(level("tollbook_control::vault").unwrap(), "debug");
        assert_eq!(level("tollbook_gate::listen"), None);
        let both = "tollbook_identity=trace,tollbook_control=warn";
        assert_eq!(level_of("tollbook_identity::sso", both).unwrap(), "trace");
        assert_eq!(
            with_current_modules("tollbook_control::people::answers=debug"),
            "tollbook_identity::sso::callback=debug"
        );
    }

    #[test]
    fn a_filter_for_the_whole_node_holds_for_each_of_its_crates() {
        assert_eq!(with_current_modules("info"), "info");
        let level = |module| level_of(module, "warn,tollbook_node=debug,hyper=info");
        for name in ["admin", "control", "daemon::node", "gate", "identity::oauth", "upstream"] {
            assert_eq!(
                level_of(&format!("tollbook_{name}"), "tollbook_node=debug").unwrap(),
                "debug"
            );
        }
        assert_eq!(level("tollbook::serve").unwrap(), "debug");
        assert_eq!(level("hyper").unwrap(), "info");
        assert_eq!(level("tollbook_raft"), None);
    }
}
