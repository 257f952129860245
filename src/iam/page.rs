//! Pagination. A marker names the first item of the next page, so a change between two pages neither repeats nor skips
//! any other item.

use super::error::ActionError;
use super::request::Request;
use super::response::Xml;

const DEFAULT_ITEMS: usize = 100;
const MAX_ITEMS: usize = 1000;

/// The page that a request asks for.
pub struct Page {
    /// The lowest name that belongs on it.
    pub first: String,
    max_items: usize,
}

impl Page {
    pub fn of(request: &Request<'_>) -> Result<Self, ActionError> {
        let marker = hex::decode(request.optional("Marker").unwrap_or_default()).ok();
        let first = marker.and_then(|bytes| String::from_utf8(bytes).ok());
        let first = first.ok_or_else(|| ActionError::invalid("Marker", "the marker of the previous page"))?;
        let expected = format!("a number from 1 to {MAX_ITEMS}");
        match request.parsed("MaxItems", &expected)?.unwrap_or(DEFAULT_ITEMS) {
            max_items @ 1..=MAX_ITEMS => Ok(Self { first, max_items }),
            _ => Err(ActionError::invalid("MaxItems", expected)),
        }
    }

    /// The page's part of `items`, which are sorted by name, and the elements that say whether more follow.
    pub fn select<N: AsRef<str>, T>(&self, items: impl IntoIterator<Item = (N, T)>) -> (Vec<T>, Xml) {
        let mut items = items.into_iter().skip_while(|(name, _)| name.as_ref() < self.first.as_str());
        let page: Vec<T> = items.by_ref().take(self.max_items).map(|(_, item)| item).collect();
        let next = if page.len() == self.max_items { items.next() } else { None };
        let marker = next.map(|(name, _)| hex::encode(name.as_ref()));
        (page, Xml::default().text("IsTruncated", marker.is_some()).optional("Marker", marker))
    }

    /// A result that consists of the list `element`.
    pub fn list<N: AsRef<str>, T>(
        &self,
        element: &str,
        items: impl IntoIterator<Item = (N, T)>,
        describe: impl FnMut(T) -> Xml,
    ) -> Xml {
        let (page, rest) = self.select(items);
        Xml::default().list(element, page.into_iter().map(describe)).and(rest)
    }
}
