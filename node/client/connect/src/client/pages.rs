//! Reads a list of the admin API page by page.

use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;

use tollbook_api::{ListItem, ListPage, PAGE_ITEMS_MAX};

use super::{AdminClient, ClientError};

impl AdminClient {
    /// Gets all items of a list that has pages. A node of an earlier release sends them at once.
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
            let body = match self.fetch(Method::GET, &url, None, Bytes::new()) {
                Err(error) if error.code() == "TB-ADMIN-QUERY" => {
                    return self.query(&[route], filter);
                }
                body => body?,
            };
            let unreadable = || ClientError::Answer { url: url.clone() };
            // Behind a load balancer, any request may reach a node that ignores the parameters.
            if body.starts_with(b"[") {
                return serde_json::from_slice(&body).map_err(|_| unreadable());
            }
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
