//! Encrypts the arguments of calls that are pending approval, in the same way as credentials.

use tollbook_gate::decide::approvals::Sealer;
use tollbook_state::command::{CallId, CredentialId, VaultId};
use tollbook_state::{ApprovalRequest, sealed_by};
use tollbook_upstream::vault::{SealContext, VaultError};

use super::Vault;

fn place(vault: VaultId, call: CallId, part: u64) -> SealContext {
    SealContext { vault, credential: CredentialId(call.0), version: part }
}

impl Sealer for Vault {
    fn seal_part(&self, call: CallId, part: u64, text: &str) -> Result<Vec<u8>, VaultError> {
        let (row, key) = self.sealing()?;
        key.seal_large(&place(row.id, call, part), text.as_bytes())
    }
}

impl Vault {
    pub fn open_parts(&self, request: &ApprovalRequest) -> Result<Vec<String>, VaultError> {
        let (row, _) = self.sealing()?;
        let parts = (0..).zip(&request.parts).map(|(part, sealed)| {
            let key = self.unwrapped(&row, sealed_by(sealed).unwrap_or_default())?;
            let text = key.open(&place(row.id, request.call, part), sealed)?;
            Ok(String::from_utf8_lossy(&text).into_owned())
        });
        parts.collect()
    }
}
