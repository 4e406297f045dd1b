//! The production checklist. `docs/how-to/production-checklist.md` has the same items.
//!
//! A node that misses an item is still healthy, so these are not findings.

use std::collections::BTreeMap;
use std::time::Duration;

use tollbook_api::{ChecklistItem, ChecklistStatus};
use tollbook_raft::NodeId;
use tollbook_state::command::{DestinationKind, StaffRole, TwoPersonMode};
use tollbook_state::{Micros, State};

use crate::cluster::status::{NodeReport, NodeStatusProbe};
use crate::config::{ArchiveSettings, Config, StdioMode};

/// A daily backup may be late or slow.
const BACKUP_AGE_MAX: Duration = Duration::from_hours(36);
const SCRAPE_AGE_MAX: Duration = Duration::from_mins(10);
const VOTERS_MIN: usize = 3;

struct Requirement {
    id: &'static str,
    text: &'static str,
    /// How to meet the requirement.
    advice: &'static str,
    /// `None` if a node cannot tell.
    is_met: fn(&Deployment<'_>) -> Option<bool>,
}

/// What a node knows about itself and its cluster.
struct Deployment<'a> {
    probe: &'a NodeStatusProbe,
    reports: &'a BTreeMap<NodeId, NodeReport>,
    config: &'a Config,
    state: &'a State,
    voters: usize,
    sso_roles: &'a [StaffRole],
}

const REQUIREMENTS: [Requirement; 25] = [
    Requirement {
        id: "log_id",
        text: "The log ID names your organisation",
        advice: "set `bootstrap.origin` before the first start; later, only `tollbook backup \
                 restore --origin` gives a new log ID",
        is_met: |it| Some(!it.config.cluster.origin.starts_with("local/")),
    },
    Requirement {
        id: "nodes",
        text: "The cluster has at least three voters",
        advice: "add nodes with `tollbook cluster token` and `tollbook join`, and promote them",
        is_met: |it| Some(it.voters >= VOTERS_MIN),
    },
    Requirement {
        id: "service_user",
        text: "This node does not run as root",
        advice: "run the node as the user `tollbook`, as the packaged service does",
        is_met: |_| Some(!rustix::process::geteuid().is_root()),
    },
    Requirement {
        id: "tls",
        text: "Tokens never cross the network without TLS",
        advice: "set `tls.certificate` and `tls.key`, or use a TLS proxy on this machine; do not \
                 set `http.allow_plain_http_from_other_machines`",
        is_met: |it| {
            let has_tls = it.config.tls.certificate.is_some() || it.has_https_url();
            Some(has_tls && !it.config.http.plain_from_others)
        },
    },
    Requirement {
        id: "load_balancer",
        text: "Clients use one HTTPS address for all nodes",
        advice: "set `http.public_url` to the load balancer's `https` address",
        is_met: |it| Some(it.has_https_url()),
    },
    Requirement {
        id: "stdio",
        text: "Stdio servers are off, or sandboxed with limits",
        advice: "set `stdio.mode = \"confined\"` and `stdio.strict = true`",
        is_met: |it| {
            Some(match it.config.stdio.mode {
                StdioMode::Off => true,
                StdioMode::Sandboxed => it.config.stdio.strict,
                StdioMode::Unconfined => false,
            })
        },
    },
    Requirement {
        id: "sso",
        text: "Users sign in through your identity provider",
        advice: "set `sso.listen` and `sso.url`, and run `tollbook sso apply`",
        is_met: |it| Some(it.config.sso.listen.is_some() && it.state.sign_in_rules().is_some()),
    },
    Requirement {
        id: "scim",
        text: "The identity provider provisions users with SCIM",
        advice: "run `tollbook scim enable` and `tollbook scim token`, and start provisioning at \
                 the provider",
        is_met: |it| {
            let is_on =
                it.state.scim_setting().is_some_and(|it| it.is_enabled && it.token.is_some());
            Some(is_on && it.state.has_scim_users())
        },
    },
    Requirement {
        id: "administrators",
        text: "Administrators have personal roles",
        advice: "give the role `administrator` in the SSO rules or with `tollbook role add`, and \
                 reserve `admin.token` for emergencies",
        is_met: |it| Some(it.gives_role(StaffRole::Administrator)),
    },
    Requirement {
        id: "responders",
        text: "On-call staff can place locks",
        advice: "give the role `responder` in the SSO rules or with `tollbook role add`",
        is_met: |it| Some(it.gives_role(StaffRole::Responder)),
    },
    Requirement {
        id: "two_person",
        text: "Every change needs a second user's approval",
        advice: "run `tollbook two-person everything`",
        is_met: |it| Some(it.state.two_person() == TwoPersonMode::Everything),
    },
    Requirement {
        id: "recovery_key",
        text: "The recovery key has been saved",
        advice: "run `tollbook seal recovery-key`, and store the key away from the nodes",
        is_met: |it| Some(it.state.vault().is_some_and(|vault| vault.shown)),
    },
    Requirement {
        id: "backup",
        text: "The last backup is at most 36 hours old",
        advice: "schedule `tollbook backup create` daily",
        is_met: |it| {
            let last = it.reports.values().filter_map(|node| node.last_backup_us).max();
            Some(it.is_within(last.map(Micros), BACKUP_AGE_MAX))
        },
    },
    Requirement {
        id: "archive",
        text: "The audit log is archived to write-once storage",
        advice: "set `archive.url` to a bucket with Object Lock, and wait for the first upload; \
                 a folder must be on storage that the gateway's operators cannot change",
        is_met: |it| it.has_write_once_archive(),
    },
    Requirement {
        id: "retention",
        text: "Audit records have a retention period",
        advice: "run `tollbook audit retention` with the period that applies to you, or skip \
                 this item if you retain records forever",
        is_met: |it| Some(it.state.retention_us().is_some()),
    },
    Requirement {
        id: "lock_period",
        text: "The archive locks records for their whole retention period",
        advice: "set `archive.lock_period` to at least the retention of audit records",
        is_met: |it| {
            let retention = Duration::from_micros(it.state.retention_us()?);
            Some(it.config.archive.lock_period? >= retention)
        },
    },
    Requirement {
        id: "metrics",
        text: "This node's metrics were read in the last 10 minutes",
        advice: "let Prometheus scrape `/metrics` with a token of the role `monitor`",
        is_met: |it| Some(it.is_within(*it.probe.identity.last_scrape.lock(), SCRAPE_AGE_MAX)),
    },
    Requirement {
        id: "siem",
        text: "Audit events are exported",
        advice: "run `tollbook destination add` with the type syslog, splunk, http or file",
        is_met: |it| Some(it.has_destination(DestinationKind::is_export)),
    },
    Requirement {
        id: "notifications",
        text: "Approvals and incidents are announced",
        advice: "run `tollbook destination add` with the type slack, teams or webhook",
        is_met: |it| Some(it.has_destination(DestinationKind::is_webhook)),
    },
    Requirement {
        id: "firewall",
        text: "Agents cannot reach servers except through the gateway",
        advice: "firewall the upstream servers, and open only the nodes' ports that you need",
        is_met: |_| None,
    },
    Requirement {
        id: "alerts",
        text: "Alerts reach on-call staff, who know the incident runbook",
        advice: "load the packaged `alerts.yaml`, and practise `tollbook lock add`",
        is_met: |_| None,
    },
    Requirement {
        id: "git",
        text: "The configuration is in git, and is checked daily",
        advice: "schedule `tollbook plan`, and for stdio servers `tollbook server advisories`",
        is_met: |_| None,
    },
    Requirement {
        id: "restore_drill",
        text: "A restore is tested every quarter",
        advice: "run `tollbook archive drill` with the keys that you store away from the nodes",
        is_met: |_| None,
    },
    Requirement {
        id: "access_review",
        text: "Two reviewers review access every quarter",
        advice: "schedule `tollbook access review`",
        is_met: |_| None,
    },
    Requirement {
        id: "auditors",
        text: "Auditors have their own copy of the log's public keys",
        advice: "give them `trust.policy` from the data directory",
        is_met: |_| None,
    },
];

impl Deployment<'_> {
    fn has_https_url(&self) -> bool {
        self.config.http.public_url.as_deref().is_some_and(|url| url.starts_with("https://"))
    }

    /// Whether the role is assigned for the whole cluster, or an SSO rule gives it at sign-in.
    fn gives_role(&self, role: StaffRole) -> bool {
        let state = self.state;
        let mut assigned = state
            .staff()
            .filter(|staff| state.now() < staff.expires && !state.is_suspended(&staff.user));
        self.sso_roles.contains(&role)
            || assigned.any(|staff| state.roles_in(staff, None).any(|held| held == role))
    }

    fn has_destination(&self, is_of_kind: fn(DestinationKind) -> bool) -> bool {
        self.state.destinations().any(|destination| is_of_kind(destination.settings.kind))
    }

    fn is_within(&self, time: Option<Micros>, age_max: Duration) -> bool {
        let now = self.probe.identity.clock.wall();
        time.is_some_and(|time| Duration::from_micros(now.0.saturating_sub(time.0)) <= age_max)
    }

    /// A bucket gets records only if it has Object Lock. Nothing tells who can change a folder.
    fn has_write_once_archive(&self) -> Option<bool> {
        let mut uploads = self.reports.values().filter_map(|node| node.upload.as_ref());
        let is_uploaded = uploads.any(|upload| upload.has_completed && upload.error.is_none());
        let is_folder = self.config.archive.url.as_deref().and_then(ArchiveSettings::folder);
        (!is_uploaded || is_folder.is_none()).then_some(is_uploaded)
    }
}

/// Tests each item. `sso_roles` are the roles that the SSO rules give for the whole cluster.
pub async fn checklist(probe: &NodeStatusProbe, sso_roles: &[StaffRole]) -> Vec<ChecklistItem> {
    let reports = &probe.ask_all().await;
    let voters = probe.cluster.status().members.values().filter(|member| member.voter).count();
    let config = &probe.identity.config;
    probe.cluster.read(|state| {
        let deployment = Deployment { probe, reports, config, state, voters, sso_roles };
        let item = |requirement: &Requirement| ChecklistItem {
            id: requirement.id.to_owned(),
            status: match (requirement.is_met)(&deployment) {
                Some(true) => ChecklistStatus::Met,
                Some(false) => ChecklistStatus::Unmet,
                None => ChecklistStatus::Manual,
            },
            requirement: requirement.text.to_owned(),
            advice: requirement.advice.to_owned(),
        };
        REQUIREMENTS.iter().map(item).collect()
    })
}
