//! An authenticated request, and the forms of its response.

use bytes::Bytes;
use holdfast_gateway_protocol::query;
use holdfast_wire::identity::{Identities, IdentityChange};
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode, header};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::McAdmin;
use super::error::McError;
use crate::admin::{Admin, AdminError};

pub type Reply = Result<Response<Bytes>, McError>;

/// A request of the root key.
pub struct Call<'a> {
    pub server: &'a McAdmin,
    pub parts: &'a Parts,
    pub request_id: &'a str,
    pub body: Bytes,
    /// The user, policy or key that the audit record names.
    pub subject: String,
}

impl<'a> Call<'a> {
    pub fn new(server: &'a McAdmin, parts: &'a Parts, request_id: &'a str) -> Self {
        let mut call = Self { server, parts, request_id, body: Bytes::new(), subject: String::new() };
        call.subject = call.query("accessKey") + &call.query("name");
        call
    }

    pub fn admin(&self) -> &'a Admin {
        &self.server.admin
    }

    /// A query parameter; empty if it is missing.
    pub fn query(&self, name: &str) -> String {
        self.queries(name).into_iter().next().unwrap_or_default()
    }

    /// All values of a query parameter.
    pub fn queries(&self, name: &str) -> Vec<String> {
        let pairs = query::pairs(self.parts.uri.query().unwrap_or_default()).filter(|pair| pair.name == name);
        pairs.map(|pair| pair.value.into_owned()).collect()
    }

    /// Decrypts and parses the body.
    pub async fn decrypted<T: DeserializeOwned>(&self) -> Result<T, McError> {
        let plain = self.server.cipher.decrypt(self.body.clone()).await?;
        // The parser's message could quote a secret.
        serde_json::from_slice(&plain).map_err(|_| McError::Document)
    }

    /// A response with an encrypted body.
    pub async fn encrypted(&self, value: Value) -> Reply {
        let body = self.server.cipher.encrypt(value.to_string().into_bytes()).await?;
        Ok(response(StatusCode::OK, "application/octet-stream", body.into()))
    }

    /// Like [`Admin::change_identities`].
    pub async fn change(
        &self,
        decide: impl Fn(&Identities) -> Result<Vec<IdentityChange>, AdminError>,
    ) -> Result<(), McError> {
        self.admin().change_identities(decide).await?;
        Ok(())
    }
}

/// A response without a body.
pub fn empty(status: StatusCode) -> Response<Bytes> {
    response(status, "application/json", Bytes::new())
}

pub fn json(status: StatusCode, value: &Value) -> Response<Bytes> {
    response(status, "application/json", value.to_string().into())
}

fn response(status: StatusCode, content_type: &'static str, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
