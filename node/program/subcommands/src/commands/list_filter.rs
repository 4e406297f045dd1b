//! `--server` and `--user`, which mean the same for every list.

use clap::Args;

use tollbook_api::Server;

use super::{Failure, note};
use crate::client::AdminClient;

#[derive(Args, Debug)]
pub(super) struct ServerFilter {
    /// List only those that apply to this server
    #[arg(long, value_name = "SERVER")]
    server: Option<String>,
}

#[derive(Args, Debug)]
pub(super) struct UserFilter {
    /// List only this user's
    #[arg(long, value_name = "USER")]
    user: Option<String>,
}

impl ServerFilter {
    /// Keeps the items that apply to the server. An unknown server is an error, and no empty list.
    pub(super) fn retain<T>(
        &self,
        client: &AdminClient,
        items: &mut Vec<T>,
        applies: impl Fn(&T, &Server) -> bool,
    ) -> Result<(), Failure> {
        if let Some(name) = &self.server {
            let server: Server = client.get(&["servers", name])?;
            items.retain(|item| applies(item, &server));
        }
        Ok(())
    }
}

impl UserFilter {
    /// As everywhere, the letter case of a user's name does not count.
    pub(super) fn admits(&self, name: &str) -> bool {
        self.user.as_ref().is_none_or(|user| user.to_lowercase() == name.to_lowercase())
    }

    pub(super) fn retain<T>(&self, items: &mut Vec<T>, user_of: impl Fn(&T) -> Option<&str>) {
        if self.user.is_some() {
            items.retain(|item| user_of(item).is_some_and(|name| self.admits(name)));
        }
    }

    /// A misspelt name must not look like a user who has nothing.
    pub(super) fn note_if_empty<T>(&self, items: &[T]) {
        if let Some(user) = self.user.as_ref()
            && items.is_empty()
        {
            note(&format!("nothing matches the user `{user}`; `tollbook user list` has all names"));
        }
    }
}
