//! The arguments that say whose signatures count.

use std::path::PathBuf;

use clap::Args;

use tollbook_audit::dir::{CheckedBytes, VerifyOptions};
use tollbook_audit::report::Report;

use crate::progress;

#[derive(Args, Clone, Debug, Default)]
pub struct TrustArgs {
    /// Your own copy of the trust file, which lists the accepted signing keys. Only a node's data
    /// directory verifies without it
    #[arg(long, value_name = "FILE")]
    pub trust: Option<PathBuf>,
    /// Accept the trust file that came with the records, although it does not prove who signed them
    #[arg(long, conflicts_with = "trust")]
    pub trust_included: bool,
}

impl TrustArgs {
    /// Notes in the report of a backup or an archive that only its own keys vouch for it.
    pub fn qualify(&self, report: &mut Report) {
        if self.trust.is_none() && !self.trust_included {
            report.doubt_keys();
        }
    }

    /// Options for a verification that shows its progress.
    pub fn options(&self) -> VerifyOptions {
        let show: fn(CheckedBytes) = |bytes| progress::part("verifying", bytes.now, bytes.total);
        VerifyOptions {
            trust: self.trust.clone(),
            needs_own_trust: !self.trust_included,
            progress: progress::is_visible().then_some(show),
            ..VerifyOptions::default()
        }
    }
}
