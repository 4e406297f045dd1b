//! Lists the files with secrets that the sandbox hides from stdio servers.

use std::path::{self, PathBuf};
use std::sync::Arc;

use tollbook_export::bucket::AwsRole;
use tollbook_raft::Replica;
use tollbook_upstream::routes::Route;
use tollbook_upstream::secret::{FixedHeader, Reference, credentials_directory};
use tollbook_upstream::stdio::SecretFiles;

use crate::identity::Identity;

/// The secret files of a running node. A reload or a new server changes them.
#[derive(Debug)]
pub struct NamedSecretFiles {
    pub identity: Arc<Identity>,
    pub replica: Replica,
}

impl SecretFiles for NamedSecretFiles {
    fn of_node(&self) -> Vec<PathBuf> {
        let config = self.identity.active.lock().config.clone();
        let bootstrap = config.bootstrap;
        let headers = config.monitoring.traces_headers;
        let files = [config.tls.key, bootstrap.secret_file, bootstrap.join_token_file];
        let mut paths = Vec::from_iter(files.into_iter().flatten().map(PathBuf::from));
        let rules = self.replica.read(|state| state.sso_rules.get().map(|it| it.text.clone()));
        let client_secret = rules.as_deref().and_then(sso_client_secret);
        let references = [
            config.archive.credentials,
            config.archive.proxy_credentials,
            config.seal.key,
            config.upstream.proxy_credentials,
            client_secret,
        ];
        let references = references.iter().flatten();
        paths.extend(references.filter_map(|text| Reference::parse(text).ok()?.path()));
        for header in headers.iter().filter_map(|it| FixedHeader::parse(it).ok()) {
            paths.extend(header.value().references().filter_map(Reference::path));
        }
        paths.extend(credentials_directory());
        if config.archive.role.is_some() {
            paths.extend(AwsRole::token_files());
        }
        // The supervisor has another working directory.
        paths.iter().flat_map(path::absolute).collect()
    }

    fn of_servers(&self) -> Vec<PathBuf> {
        let upstreams = self.replica.read(|state| {
            let all = state.servers.iter().map(|server| &server.upstream);
            let has_file =
                |pairs: &[(String, String)]| pairs.iter().any(|it| it.1.contains("file:"));
            let all = all.filter(|it| {
                has_file(it.stdio().map_or_else(|| it.headers(), |it| it.environment))
            });
            Vec::from_iter(all.cloned())
        });
        let mut paths = Vec::new();
        for route in upstreams.iter().flat_map(Route::new) {
            paths.extend(route.references().filter_map(Reference::path));
        }
        paths.sort();
        paths.dedup();
        paths
    }
}

/// The reference to the client secret in the SSO rules.
fn sso_client_secret(rules: &str) -> Option<String> {
    let rules: serde_json::Value = serde_json::from_str(rules).ok()?;
    Some(rules.pointer("/provider/client_secret")?.as_str()?.to_owned())
}
