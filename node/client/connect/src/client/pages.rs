//! Reads a list of the admin API page by page.

use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;

use tollbook_api::{ListItem, ListPage, PAGE_ITEMS_MAX};

use super::{AdminClient, ClientError};

impl AdminClient {
    /// Gets all items of a list that has pages.
    pub fn list<T: DeserializeOwned + ListItem>(
        &self,
        route: &str,
        filter: &[(&str, &str)],
    ) -> Result<Vec<T>, ClientError> {
        let mut all = Vec::new();
        let mut after = String::new();
        loop {
            let mut url = self.url(&[route]);
            url.query_pairs_mut()
                .extend_pairs(filter)
                .append_pair("limit", &PAGE_ITEMS_MAX.to_string())
                .append_pair("after", &after);
            let (body, _) = self.fetch(Method::GET, &url, None, Bytes::new())?;
            let unreadable = || ClientError::Answer { url: url.clone() };

            let page: ListPage<T> = serde_json::from_slice(&body).map_err(|_| unreadable())?;
            all.extend(page.items);
            match page.after {
                Some(next) if next == after => return Err(unreadable()),
                Some(next) => after = next,
                None => break,
            }
        }
        all.sort_by(T::order);
        Ok(all)
    }
}
