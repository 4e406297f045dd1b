//! The flags of `policy recommend` with which an operator states facts.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use serde_json::Number;

use tollbook_authoring::classify::ToolClass;
use tollbook_authoring::facts::OperatorFacts;
use tollbook_authoring::roles::ToolRoles;

use super::call::text_of;
use super::generated::unusable;
use crate::commands::Failure;

#[derive(Args, Debug)]
#[command(next_help_heading = "Facts")]
pub(super) struct FactArgs {
    /// JSON file with facts, or a policy that was generated with some. The flags below add to it
    #[arg(long, value_name = "FILE")]
    facts: Option<PathBuf>,
    /// A domain of your organisation, whose addresses and sites need no approval; repeatable
    #[arg(long, value_name = "DOMAIN", value_delimiter = ',')]
    domain: Vec<String>,
    /// A folder on the server in which files can be changed without approval; repeatable
    #[arg(long, value_name = "PATH")]
    work_folder: Vec<String>,
    /// The folder from which the server resolves relative paths
    #[arg(long, value_name = "PATH")]
    base_folder: Option<String>,
    /// The largest amount of one call that needs no approval
    #[arg(long, value_name = "NUMBER")]
    max_amount: Option<Number>,
    /// The sum of a user's amounts in one day that needs no approval
    #[arg(long, value_name = "NUMBER")]
    daily_budget: Option<Number>,
    /// The currency of those amounts; a call in another one needs approval
    #[arg(long, value_name = "CODE")]
    currency: Option<String>,
    /// What a call counts as, for a tool that moves money without naming an amount; repeatable
    #[arg(long, value_name = "TOOL=NUMBER", value_parser = cost)]
    cost: Vec<(String, Number)>,
    /// Replace a tool's classes, as in `transfer_to_agent=write`; repeatable
    #[arg(long, value_name = "TOOL=CLASS,…", value_parser = classes)]
    classes: Vec<(String, BTreeSet<ToolClass>)>,
    /// Replace the roles of a tool's arguments, as in `pay=money:total,recipient:iban`; repeatable
    ///
    /// The roles are money, currency, written, uploaded, recipient, edited, shell, sql, postgres,
    /// mysql and sqlite. Join several arguments with `+`, or give none to remove a role.
    #[arg(long, value_name = "TOOL=ROLE:ARGUMENT,…", value_parser = roles)]
    roles: Vec<(String, ToolRoles)>,
    /// A tool whose signed links are delivered with their signatures; repeatable
    #[arg(long, value_name = "TOOL", value_delimiter = ',')]
    signed_links: Vec<String>,
    /// Leave out the facts of the server's applied policy
    #[arg(long, conflicts_with = "tools")]
    pub(super) forget_facts: bool,
}

fn cost(text: &str) -> Result<(String, Number), &'static str> {
    let cost = text.rsplit_once('=').and_then(|(tool, it)| Some((tool.into(), it.parse().ok()?)));
    cost.ok_or("write a tool and a number, as in `cancel_order=50`")
}

fn classes(text: &str) -> Result<(String, BTreeSet<ToolClass>), String> {
    let (tool, names) =
        text.rsplit_once('=').ok_or("write a tool and its classes, as in `a=write`")?;
    let classes = names.split(',').map(|name| serde_json::from_value(name.trim().into()));
    Ok((tool.to_owned(), classes.collect::<Result<_, _>>().map_err(|error| error.to_string())?))
}

fn roles(text: &str) -> Result<(String, ToolRoles), String> {
    const FORM: &str = "write a tool, a role and an argument, as in `pay=money:total`";
    let (tool, roles) = text.rsplit_once('=').ok_or(FORM)?;
    let roles = roles.split(',').map(|one| {
        let (role, names) = one.split_once(':').ok_or(FORM)?;
        let role = serde_json::from_value(role.trim().into()).map_err(|error| error.to_string())?;
        let names = names.split('+').map(str::trim).filter(|name| !name.is_empty());
        Ok((role, names.map(str::to_owned).collect()))
    });
    Ok((tool.to_owned(), roles.collect::<Result<_, String>>()?))
}

impl FactArgs {
    /// The tools that flags name. A file of facts can serve several servers, and may name others.
    pub(super) fn flagged_tools(&self) -> Vec<String> {
        let of_costs = self.cost.iter().map(|(tool, _)| tool);
        let of_classes = self.classes.iter().map(|(tool, _)| tool);
        of_costs.chain(of_classes).chain(&self.signed_links).cloned().collect()
    }

    /// The facts as given. They are checked together with those that are kept.
    pub(super) fn read(self) -> Result<OperatorFacts, Failure> {
        let mut facts = OperatorFacts::default();
        if let Some(file) = &self.facts {
            facts = OperatorFacts::parse(&text_of(file)?).map_err(|it| unusable(file, &it))?;
        }
        facts.add(OperatorFacts {
            domains: self.domain.into_iter().collect(),
            work_folders: self.work_folder.into_iter().collect(),
            max_amount: self.max_amount,
            daily_budget: self.daily_budget,
            costs: self.cost.into_iter().collect(),
            classes: self.classes.into_iter().collect(),
            base_folder: self.base_folder,
            currency: self.currency,
            signed_links: self.signed_links.into_iter().collect(),
            ..OperatorFacts::default()
        });
        for roles in self.roles {
            facts.add(OperatorFacts { roles: [roles].into(), ..OperatorFacts::default() });
        }
        Ok(facts)
    }
}
