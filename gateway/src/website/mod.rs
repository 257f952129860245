//! Static websites, served on a listener of their own ("Hosting a static website" in the S3 user guide).
//!
//! ```text
//!  host ─▶ bucket ─▶ routing ─▶ anonymous GetObject or HeadObject ─▶ the object, or its redirect
//!                       │                    │ failed
//!                       ▼                    ▼
//!                    redirect     folder redirect · routing rule · error document · built-in page
//! ```
//!
//! This module decides nothing about access. Every object is read by an anonymous request that takes the same path as
//! one on the S3 port, from the visitor's address.

mod host;
mod page;
mod request;
mod routing;
mod visit;

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_gateway_protocol::xml::stored::ParsedDocuments;
use holdfast_wire::configuration::Document;
use http::{Request, Response};
use http_body::Body as _;
use hyper::body::Incoming;
use s3s::dto::WebsiteConfiguration;

#[cfg(feature = "fuzzing")]
pub use self::routing::{RequestedUrl, Route, route};
use crate::auth::BucketSource;
use crate::guard::host::Domains;
use crate::http::{Frontend, FrontendBody, S3Channel};

/// Handles the requests of the website listener. Cheap to clone.
#[derive(Clone)]
pub struct Websites {
    domains: Arc<Domains>,
    buckets: Arc<dyn BucketSource>,
    configurations: Arc<ParsedDocuments<WebsiteConfiguration>>,
}

impl Websites {
    /// Serves `BUCKET.DOMAIN` for each of the `domains`, and every host that is the name of a bucket.
    pub fn new(domains: Domains, buckets: Arc<dyn BucketSource>) -> Self {
        Self { domains: Arc::new(domains), buckets, configurations: Arc::new(ParsedDocuments::new(Document::Website)) }
    }
}

impl Frontend for Websites {
    fn answer(&self, way: S3Channel, request: Request<Incoming>) -> BoxFuture<'static, Response<FrontendBody>> {
        let websites = self.clone();
        async move {
            let (parts, body) = request.into_parts();
            let mut response = visit::answer(&websites, &way, &parts).await;
            if !body.is_end_stream() {
                way.client().leave_unread(parts.version, &mut response);
            }
            response
        }
        .boxed()
    }
}
