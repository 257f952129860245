//! Responses that have an entry for each bucket. A caller gets a page if it passes `after`, and otherwise the whole list.

use holdfast_wire::bucket_query::BucketPage;
use holdfast_wire::id::BucketName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::AdminError;
use super::route::RouteRequest;

/// The query parameter that selects a page, with its description.
pub const AFTER: (&str, &str) =
    ("after", "Return one page: the first if empty, and otherwise the one that the previous page's `next` names");

/// The whole list, or one page if the request has `after`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "ListingOf{T}")]
pub enum BucketListing<T> {
    Whole(Vec<T>),
    Page {
        /// The entries for the buckets of this page. It may be empty although more follow.
        buckets: Vec<T>,
        /// The `after` of the next page; null at the end.
        next: Option<String>,
    },
}

/// Responds to `request` with the pages that `read_page` returns for the name that they follow.
pub async fn bucket_listing<T, E, F>(
    request: &RouteRequest,
    read_page: impl Fn(Option<BucketName>) -> F,
) -> Result<BucketListing<T>, E>
where
    E: From<AdminError>,
    F: Future<Output = Result<BucketPage<T>, E>>,
{
    if let Some(after) = request.query("after") {
        let after = position(after)?;
        let BucketPage { buckets, next } = read_page(after).await?;
        return Ok(BucketListing::Page { buckets, next: next.map(String::from) });
    }

    Ok(BucketListing::Whole(all_pages(read_page).await?))
}

/// Concatenates the pages that `read_page` returns for the name that they follow.
pub async fn all_pages<T, E, F>(read_page: impl Fn(Option<BucketName>) -> F) -> Result<Vec<T>, E>
where
    F: Future<Output = Result<BucketPage<T>, E>>,
{
    let mut all = Vec::new();
    let mut after = None;
    loop {
        let page = read_page(after).await?;
        all.extend(page.buckets);
        after = page.next;
        if after.is_none() {
            return Ok(all);
        }
    }
}

fn position(after: String) -> Result<Option<BucketName>, AdminError> {
    if after.is_empty() {
        return Ok(None);
    }
    after.parse().map(Some).map_err(|_| AdminError::BucketName(after))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::future::ready;
    use serde_json::{Value, json};

    use super::*;

    /// Lists three pages, of which the second is empty.
    async fn respond(query: &str) -> Result<Value, AdminError> {
        let read_page = |after: Option<BucketName>| {
            let (buckets, next) = match after.as_ref().map(BucketName::as_str) {
                None => (vec![1, 2], Some("second")),
                Some("second") => (vec![], Some("third")),
                Some(_) => (vec![3], None),
            };
            ready(Ok::<_, AdminError>(BucketPage { buckets, next: next.map(|name| name.parse().unwrap()) }))
        };
        let request = RouteRequest::new(Vec::new(), query.to_owned(), Bytes::new());
        Ok(json!(bucket_listing(&request, read_page).await?))
    }

    #[tokio::test]
    async fn only_a_caller_that_asks_for_a_page_gets_one() {
        assert_eq!(respond("").await.unwrap(), json!([1, 2, 3]));
        assert_eq!(respond("after=").await.unwrap(), json!({ "buckets": [1, 2], "next": "second" }));
        assert_eq!(respond("after=third").await.unwrap(), json!({ "buckets": [3], "next": null }));
        assert!(matches!(respond("after=No_Name").await, Err(AdminError::BucketName(_))));
    }
}
