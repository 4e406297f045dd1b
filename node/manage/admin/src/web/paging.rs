//! Pages for the lists that grow with the number of users.
//!
//! A page begins after the key of the previous page's last row. So the node stores nothing between
//! requests, any node can continue a list, and new or deleted rows do not shift the others.

use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use tollbook_api::{ListItem, ListOrPage, ListPage, PAGE_ITEMS_MAX};
use tollbook_state::State;

use super::problem::AdminApiError;
use super::respond;
use crate::AdminContext;

const PAGE_ITEMS_DEFAULT: usize = 100;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct PageParams {
    /// The size of the page, from 1 to 1,000. The default is 100.
    #[serde(deserialize_with = "limit")]
    limit: Option<usize>,
    /// The field `after` of the previous page.
    after: Option<String>,
    /// A part of one of an item's names, in any letter case.
    #[serde(deserialize_with = "lowercase")]
    find: String,
}

/// The fields of a flattened query arrive as text.
fn limit<'de, D: Deserializer<'de>>(from: D) -> Result<Option<usize>, D::Error> {
    match String::deserialize(from)?.parse() {
        Ok(limit @ 1..=PAGE_ITEMS_MAX) => Ok(Some(limit)),
        Ok(_) | Err(_) => {
            Err(D::Error::custom(format!("`limit` must be a number from 1 to {PAGE_ITEMS_MAX}")))
        }
    }
}

fn lowercase<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Ok(folded(&String::deserialize(from)?))
}

/// Letter by letter, because the lower case of a whole word depends on where it ends.
fn folded(text: &str) -> String {
    text.chars().flat_map(char::to_uppercase).flat_map(char::to_lowercase).collect()
}

impl PageParams {
    /// The key after which the page begins. It is empty for the first page.
    pub(crate) fn after(&self) -> &str {
        self.after.as_deref().unwrap_or_default()
    }

    /// Parses that key. The first page has the default, which must be below every row's key.
    pub(crate) fn parse_after<'a, K: Default>(
        &'a self,
        parse: impl FnOnce(&'a str) -> Option<K>,
    ) -> Result<K, AdminApiError> {
        if self.after().is_empty() {
            return Ok(K::default());
        }
        parse(self.after()).ok_or_else(|| AdminApiError::Query {
            reason: "`after` must be the field `after` of this list's previous page".to_owned(),
        })
    }

    pub(crate) const fn wants_all(&self) -> bool {
        self.limit.is_none() && self.after.is_none()
    }

    /// Whether an item with these names is wanted.
    pub(crate) fn finds(&self, names: impl IntoIterator<Item: AsRef<str>>) -> bool {
        self.find.is_empty()
            || names.into_iter().any(|name| folded(name.as_ref()).contains(&self.find))
    }

    /// Takes a page from `rows`, which are ordered by `key`, and begin after [`Self::after`].
    /// `show` returns a row's items, if any. They stay on one page.
    pub(crate) fn page<R, I: IntoIterator>(
        &self,
        rows: impl Iterator<Item = R>,
        key: impl Fn(&R) -> String,
        show: impl Fn(&R) -> I,
    ) -> ListPage<I::Item> {
        let mut items = Vec::new();
        let mut last = None;
        for row in rows {
            let mut shown = show(&row).into_iter().peekable();
            if shown.peek().is_none() {
                continue;
            }
            if items.len() >= self.limit.unwrap_or(PAGE_ITEMS_DEFAULT) {
                return ListPage { items, after: last.as_ref().map(key), total: None };
            }
            items.extend(shown);
            last = Some(row);
        }
        ListPage { items, after: None, total: None }
    }

    /// Like [`Self::page`], but takes all rows unless the request asks for a page.
    pub(crate) fn list<R, I: IntoIterator<Item: ListItem>>(
        &self,
        rows: impl Iterator<Item = R>,
        key: impl Fn(&R) -> String,
        show: impl Fn(&R) -> I,
    ) -> ListOrPage<I::Item> {
        if self.wants_all() {
            let mut all = Vec::from_iter(rows.flat_map(|row| show(&row)));
            all.sort_by(ListItem::order);
            return ListOrPage::Whole(all);
        }
        let mut page = self.page(rows, key, show);
        page.items.sort_by(ListItem::order);
        ListOrPage::Page(page)
    }
}

/// Responds with a list. It is made within the request's turn, which bounds the memory of lists.
pub(crate) fn respond<T: Serialize>(
    context: &AdminContext,
    list: impl FnOnce(&State) -> T,
) -> Result<Response, AdminApiError> {
    respond::object(StatusCode::OK, &context.replica.read(list), None)
}

/// A list whose items are made one at a time, while it is written.
pub(crate) struct LazyList<I>(pub(crate) I);

impl<I: Iterator<Item: Serialize> + Clone> Serialize for LazyList<I> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.0.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::{PageParams, folded};

    #[test]
    fn a_search_finds_a_part_of_a_name_in_any_letter_case() {
        for (part, name) in [("ΟΔΥΣ", "Οδυσσεας"), ("STRASSE", "Straße"), ("émi", "ÉMILE")]
        {
            let asked = PageParams { find: folded(part), ..PageParams::default() };
            assert!(asked.finds([name]) && !asked.finds(["other"]), "{part}");
        }
    }
}
