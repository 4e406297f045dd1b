//! Says what each fact gives up, and warns of facts that are too wide.

use std::collections::BTreeSet;

use crate::classify::ToolClass::{Destroy, Execute};
use crate::classify::{ClassifiedTool, ToolClass};
use crate::facts::OperatorFacts;
use crate::roles::role_names;

/// Domains at which anybody can get an address or a site.
const OPEN_DOMAINS: &str = "163.com amazonaws.com aol.com appspot.com azurewebsites.net \
    blogspot.com cloudfront.net dropbox.com fastmail.com github.com github.io \
    githubusercontent.com gmail.com gmx.com gmx.de gmx.net google.com googleapis.com \
    googlemail.com herokuapp.com hotmail.com icloud.com live.com mail.com mail.ru me.com msn.com \
    netlify.app onmicrosoft.com outlook.com pages.dev proton.me protonmail.com qq.com \
    sharepoint.com vercel.app web.de windows.net workers.dev yahoo.com yandex.com yandex.ru \
    zoho.com";
/// Labels under which a country registers the domains of everybody, as in `co.uk`.
const OPEN_LABELS: [&str; 7] = ["ac", "co", "com", "edu", "gov", "net", "org"];
/// Everything in these belongs to the system.
const SYSTEM_FOLDERS: [&str; 12] = [
    "Library", "System", "bin", "boot", "dev", "etc", "lib", "lib64", "proc", "sbin", "sys", "usr",
];
/// These hold the folders of several users or services.
const PARENT_FOLDERS: [&str; 10] =
    ["/Users", "/home", "/mnt", "/opt", "/private", "/root", "/run", "/srv", "/var", "/var/lib"];

fn listed<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    Vec::from_iter(names.into_iter().map(|name| format!("`{name}`"))).join(", ")
}

/// Names the tools that a fact changes. `remark` says what more it allows of those of a class.
fn changes(tools: &[ClassifiedTool], remark: Option<(ToolClass, &str)>) -> String {
    if tools.is_empty() {
        return "This changes no tool of this server.".to_owned();
    }
    let more = remark.and_then(|(class, text)| {
        let names = listed(tools.iter().filter(|it| it.is(class)).map(|it| &it.name));
        (!names.is_empty()).then(|| format!(" {text} {names}."))
    });
    format!("This changes {}.{}", listed(tools.iter().map(|it| &it.name)), more.unwrap_or_default())
}

/// One text for each fact. `changed_by` finds the tools whose rules differ from those under other
/// facts, so that a text cannot leave one out.
pub(super) fn of(
    facts: &OperatorFacts,
    has_tool: impl Fn(&str) -> bool,
    changed_by: impl Fn(&dyn Fn(&mut OperatorFacts)) -> Vec<ClassifiedTool>,
) -> Vec<String> {
    let mut all = Vec::new();
    if !facts.domains.is_empty() {
        all.push(format!(
            "Addresses and sites of {} need no approval. A hijacked agent can mislead a \
             colleague, give them access, or send data to an attacker's account there. {}",
            listed(&facts.domains),
            changes(&changed_by(&|facts| facts.domains.clear()), None)
        ));
    }
    if !facts.work_folders.is_empty() {
        let runs = "Until untrusted text was read, scripts there can run, and packages and commits \
                    can be added, through";
        let base = facts.base_folder.as_ref().map(|it| format!(" Relative paths begin at `{it}`."));
        all.push(format!(
            "Files in {} can be overwritten and deleted without approval, also whole folders with \
             their repositories. Keep a copy, and let no link lead out of them.{} {}",
            listed(&facts.work_folders),
            base.unwrap_or_default(),
            changes(&changed_by(&|facts| facts.work_folders.clear()), Some((Execute, runs)))
        ));
    }
    if let Some((amount, budget)) = facts.max_amount.as_ref().zip(facts.daily_budget.as_ref()) {
        let ends = "Within the budget, things can also be cancelled or overwritten through";
        let units = match &facts.currency {
            Some(code) => format!("An amount without a currency counts as {code}"),
            None => "National currencies count alike, unless you give `--currency`".to_owned(),
        };
        all.push(format!(
            "Amounts up to {amount} need no approval, until a user has spent {budget} in a UTC \
             day. A hijacked agent can spend that much each day. {units}, and cents count as \
             whole units. {}",
            changes(&changed_by(&|facts| facts.max_amount = None), Some((Destroy, ends)))
        ));
    }
    for (tool, cost) in facts.costs.iter().filter(|(tool, _)| has_tool(tool)) {
        all.push(format!(
            "Unless an argument has the role `money`, a call of `{tool}` counts as {cost}, \
             whatever it really moves or ends."
        ));
    }
    for tool in facts.classes.keys().filter(|tool| has_tool(tool)) {
        all.push(format!("`{tool}` has your classes, even if its definition changes."));
    }
    for (tool, roles) in &facts.roles {
        all.push(format!(
            "`{tool}` has your roles ({}). A call passes if those arguments do, whatever else the \
             tool does.",
            role_names(roles)
        ));
    }
    for tool in facts.signed_links.iter().filter(|tool| has_tool(tool)) {
        all.push(format!(
            "The signed links of `{tool}` are delivered whole. Anyone who gets one from the agent \
             can use it until it expires."
        ));
    }
    let named = facts.costs.keys().chain(facts.classes.keys()).chain(&facts.signed_links);
    let absent = BTreeSet::from_iter(named.filter(|tool| !has_tool(tool)));
    if !absent.is_empty() {
        all.push(format!("The facts name tools that this server lacks: {}.", listed(absent)));
    }
    all
}

pub(super) fn warnings(facts: &OperatorFacts) -> Vec<String> {
    let is_open = |domain: &&String| {
        let is_suffix = domain
            .split_once('.')
            .is_some_and(|(label, country)| OPEN_LABELS.contains(&label) && country.len() == 2);
        is_suffix || OPEN_DOMAINS.split_whitespace().any(|open| open == *domain)
    };
    let is_wide = |folder: &&String| match Vec::from_iter(folder.split('/').skip(1))[..] {
        ["Users" | "home", _] => true,
        [first, ..] if SYSTEM_FOLDERS.contains(&first) => !folder.starts_with("/usr/src/"),
        _ => PARENT_FOLDERS.contains(&folder.as_str()),
    };
    let domains = facts.domains.iter().filter(is_open).map(|domain| {
        format!(
            "anybody can get an address or a site at `{domain}`, so a hijacked agent can send \
             data to an attacker without approval; give only domains that your organisation owns"
        )
    });
    let folders = facts.work_folders.iter().filter(is_wide).map(|folder| {
        format!(
            "`{folder}` holds the system's files, or all of a user's, and they can be replaced \
             without approval; give a folder that has only the agent's work"
        )
    });
    domains.chain(folders).collect()
}
