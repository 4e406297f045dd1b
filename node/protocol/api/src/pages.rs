//! The pages of lists that grow with the number of users.

use std::cmp::Ordering;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AskedCall, Credential, Grant, LockInfo, RoleHolder, SignIn, UserSummary};

/// The highest `limit` of a page.
pub const PAGE_ITEMS_MAX: usize = 1000;

/// One page of a list.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}Page")]
pub struct ListPage<T> {
    /// The page's items.
    pub items: Vec<T>,
    /// The parameter `after` for the next page; null on the last page.
    pub after: Option<String>,
    /// The number of items on all pages. Only approval requests are counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<usize>,
}

/// The whole list, or one page if the request has `limit` or `after`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "{T}Listing")]
pub enum ListOrPage<T> {
    Whole(Vec<T>),
    Page(ListPage<T>),
}

/// An item of a list that has pages.
pub trait ListItem {
    /// The order of the whole list, where it differs from that of the pages, which follow an index.
    fn order(&self, _other: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl ListItem for AskedCall {
    /// Calls by age, and then changes.
    fn order(&self, other: &Self) -> Ordering {
        let by_age = match (&self.change, &other.change) {
            (None, None) => self.asked.cmp(&other.asked),
            (one, other) => one.is_some().cmp(&other.is_some()),
        };
        by_age.then_with(|| self.id.cmp(&other.id))
    }
}

impl ListItem for Credential {
    fn order(&self, other: &Self) -> Ordering {
        (&self.name, &self.owner).cmp(&(&other.name, &other.owner))
    }
}

impl ListItem for Grant {
    fn order(&self, other: &Self) -> Ordering {
        (&self.name, &self.created).cmp(&(&other.name, &other.created))
    }
}

impl ListItem for LockInfo {
    fn order(&self, other: &Self) -> Ordering {
        (&self.placed, &self.id).cmp(&(&other.placed, &other.id))
    }
}

impl ListItem for SignIn {
    fn order(&self, other: &Self) -> Ordering {
        (&self.owner, &self.created).cmp(&(&other.owner, &other.created))
    }
}

impl ListItem for RoleHolder {}

impl ListItem for UserSummary {}
