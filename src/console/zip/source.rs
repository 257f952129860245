//! Lists and reads a folder through S3, as the user who asked for it.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_gateway::http::{Answer, Way};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use percent_encoding::percent_decode_str;
use roxmltree::{Document, Node};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::console::object::{self, Named};
use crate::console::reply::Refused;
use crate::console::session::Session;
use crate::console::{Call, Inner};

/// Who asks from where. The browser's ranges and conditions are about the archive, not about what is in it.
const PASSED: [&str; 3] = ["user-agent", "x-forwarded-for", "x-forwarded-proto"];

/// Somebody's way to a bucket.
pub struct Source {
    console: Arc<Inner>,
    way: Way,
    session: Session,
    headers: HeaderMap,
    bucket: String,
}

/// A page of a listing.
pub struct Page {
    /// Keys, and when they were written.
    pub objects: VecDeque<(String, OffsetDateTime)>,
    /// The token of the next one.
    pub next: Option<String>,
}

impl Source {
    pub(in crate::console) fn new(console: Arc<Inner>, call: &Call<'_>, session: Session, bucket: String) -> Self {
        let passed = call.parts.headers.iter().filter(|(name, _)| PASSED.contains(&name.as_str()));
        let headers = passed.map(|(name, value)| (name.clone(), value.clone())).collect();
        Self { console, way: call.way.clone(), session, headers, bucket }
    }

    /// One page of all that is below `prefix`.
    pub async fn list(&self, prefix: &str, token: Option<&str>) -> Result<Page, Refused> {
        let response = self.get(Named::listing(&self.bucket, prefix, token)).await?;
        let status = response.status();
        if status != StatusCode::OK {
            return Err(Refused(status, format!("S3 did not list this folder: {status}")));
        }
        let body = response.into_body().collect().await.map_err(|_| Refused::busy())?.to_bytes();
        page(&body).ok_or_else(|| Refused(StatusCode::BAD_GATEWAY, "the listing cannot be read".to_owned()))
    }

    /// S3's answer to a GET of `key`.
    pub async fn read(&self, key: &str) -> Result<Response<Answer>, Refused> {
        self.get(Named::version(&self.bucket, key, None)).await
    }

    async fn get(&self, named: Named) -> Result<Response<Answer>, Refused> {
        let mut parts = object::request(Method::GET, &named, &self.headers)?;
        self.console.signer.sign(&mut parts, self.session.with()).await.map_err(|_| Refused::busy())?;
        Ok(self.way.s3(Request::from_parts(parts, None)).await)
    }
}

fn page(xml: &[u8]) -> Option<Page> {
    let document = Document::parse(str::from_utf8(xml).ok()?).ok()?;
    let root = document.root_element();
    let objects = root.children().filter(|node| node.has_tag_name("Contents")).map(|node| {
        let key = percent_decode_str(&child(node, "Key")?.replace('+', " ")).decode_utf8().ok()?.into_owned();
        Some((key, OffsetDateTime::parse(child(node, "LastModified")?, &Rfc3339).ok()?))
    });
    Some(Page {
        objects: objects.collect::<Option<_>>()?,
        next: child(root, "NextContinuationToken").map(str::to_owned),
    })
}

fn child<'a>(parent: Node<'a, '_>, name: &str) -> Option<&'a str> {
    parent.children().find(|node| node.has_tag_name(name))?.text()
}
