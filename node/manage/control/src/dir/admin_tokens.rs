//! Replaces `admin.token` and `keys/admin.hashes`.

use zeroize::Zeroizing;

use tollbook_gate::token::{Token, TokenClass};

use super::{ADMIN_HASHES, ADMIN_TOKEN, ADMINS_MAX, AdminHashes, Dir, DirError};
use super::{read_token, write_atomically};

impl AdminHashes {
    /// The public IDs of the tokens.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|(id, _)| str::from_utf8(id).ok())
    }
}

impl Dir {
    /// Makes `token` the node's only admin token. `stored` is told each list of hashes that has
    /// been written. The token in the file works at every step. Blocks.
    pub(crate) fn replace_admin_token(
        &self,
        token: &Token,
        stored: impl Fn(AdminHashes),
    ) -> Result<(), DirError> {
        let store = |hashes: AdminHashes| {
            write_atomically(&self.path(ADMIN_HASHES), hashes.write().as_bytes(), 0o600)?;
            stored(hashes);
            Ok::<_, DirError>(())
        };
        let mut both = self.admin_hashes()?;
        let new = (token.id(), token.hash());
        if both.0.len() >= ADMINS_MAX {
            let in_file = read_token(&self.path(ADMIN_TOKEN), TokenClass::Admin).ok();
            let in_file = in_file.map(|token| token.id());
            let spare = both.0.iter().rposition(|(id, _)| Some(*id) != in_file);
            both.0.remove(spare.unwrap_or_default());
        }
        both.0.push(new);
        // A crash after this leaves the hash of a token that nobody has.
        store(both)?;
        let text = Zeroizing::new(format!("{}\n", token.expose()));
        // A crash after this leaves both tokens valid, until the command is repeated.
        write_atomically(&self.path(ADMIN_TOKEN), text.as_bytes(), 0o600)?;
        store(AdminHashes(vec![new]))
    }
}
