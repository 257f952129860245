//! Lists and reads a folder through S3, as the signed-in user.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_gateway::http::{FrontendBody, S3Channel};
use http::{HeaderMap, Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use percent_encoding::percent_decode_str;
use roxmltree::{Document, Node};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::console::object::{self, ObjectQuery};
use crate::console::reply::ConsoleError;
use crate::console::session::Session;
use crate::console::{ConsoleCall, ConsoleInner};

/// A user's access to one bucket.
pub struct ZipSource {
    console: Arc<ConsoleInner>,
    way: S3Channel,
    session: Session,
    headers: HeaderMap,
    bucket: String,
}

/// A page of a listing.
pub struct FolderPage {
    /// Keys and their modification times.
    pub objects: VecDeque<(String, OffsetDateTime)>,
    /// Continuation token for the next page.
    pub next: Option<String>,
}

impl ZipSource {
    pub(in crate::console) fn new(
        console: Arc<ConsoleInner>,
        call: &ConsoleCall<'_>,
        session: Session,
        bucket: String,
    ) -> Self {
        // Range and conditional headers apply to the archive, so they are not forwarded.
        let passed = call.parts.headers.iter().filter(|(name, _)| *name == header::USER_AGENT);
        let headers = passed.map(|(name, value)| (name.clone(), value.clone())).collect();
        Self { console, way: call.way.clone(), session, headers, bucket }
    }

    /// One page of the recursive listing of `prefix`.
    pub async fn list(&self, prefix: &str, token: Option<&str>) -> Result<FolderPage, ConsoleError> {
        let response = self.get(ObjectQuery::listing(&self.bucket, prefix, token)).await?;
        let status = response.status();
        if status != StatusCode::OK {
            return Err(ConsoleError(status, format!("Failed to list the folder: {status}")));
        }
        let body = response.into_body().collect().await.map_err(|_| ConsoleError::busy())?.to_bytes();
        page(&body).ok_or_else(|| ConsoleError(StatusCode::BAD_GATEWAY, "failed to parse the listing".to_owned()))
    }

    /// Sends a `GetObject` request for `key`.
    pub async fn read(&self, key: &str) -> Result<Response<FrontendBody>, ConsoleError> {
        self.get(ObjectQuery::version(&self.bucket, key, None)).await
    }

    async fn get(&self, named: ObjectQuery) -> Result<Response<FrontendBody>, ConsoleError> {
        let mut parts = object::request(Method::GET, &named, &self.headers)?;
        self.console.signer.sign(&mut parts, self.session.with()).await.map_err(|_| ConsoleError::busy())?;
        Ok(self.way.s3(Request::from_parts(parts, None)).await)
    }
}

fn page(xml: &[u8]) -> Option<FolderPage> {
    let document = Document::parse(str::from_utf8(xml).ok()?).ok()?;
    let root = document.root_element();
    let objects = root.children().filter(|node| node.has_tag_name("Contents")).map(|node| {
        let key = percent_decode_str(&child(node, "Key")?.replace('+', " ")).decode_utf8().ok()?.into_owned();
        Some((key, OffsetDateTime::parse(child(node, "LastModified")?, &Rfc3339).ok()?))
    });
    Some(FolderPage {
        objects: objects.collect::<Option<_>>()?,
        next: child(root, "NextContinuationToken").map(str::to_owned),
    })
}

fn child<'a>(parent: Node<'a, '_>, name: &str) -> Option<&'a str> {
    parent.children().find(|node| node.has_tag_name(name))?.text()
}
