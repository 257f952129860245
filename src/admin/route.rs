//! A route of the admin API. Dispatch, authorization in the console and the OpenAPI document all derive from it.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_gateway_protocol::document_limits::json_too_deep;
use http::{Method, Response, StatusCode};
use percent_encoding::percent_decode_str;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::context::Admin;
use super::error::{AdminError, InvalidInput};
use crate::http::{HttpBody, error, json};

type SchemaOf = fn(&mut SchemaGenerator) -> Schema;
type RouteHandler = Box<dyn Fn(Arc<Admin>, RouteRequest) -> BoxFuture<'static, Response<HttpBody>> + Send + Sync>;

/// A method and a path with their documentation. One of `json`, `empty` and `stream` turns it into a [`Route`].
pub struct RouteSpec {
    pub method: Method,
    /// A segment in braces is a parameter, as in OpenAPI.
    pub path: &'static str,
    /// The command that uses the route, without `holdfast`. The audit log records it as the action.
    pub command: &'static str,
    /// One line for the OpenAPI document.
    pub about: &'static str,
    /// The permission that a console user needs. The admin token allows everything.
    pub right: Right,
    /// The name and description of each query parameter. All are optional.
    pub query: &'static [(&'static str, &'static str)],
    /// The schema of the request body.
    pub body: Option<SchemaOf>,
}

/// A specification with its handler.
pub struct Route {
    pub spec: RouteSpec,
    pub returns: Returns,
    pub handler: RouteHandler,
}

/// The body of a successful response.
pub enum Returns {
    Json(SchemaOf),
    /// The empty JSON object.
    Nothing,
    /// A stream with this content type.
    Stream(&'static str),
}

/// The permission that a caller without the admin token needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// `admin:Read`.
    Read,
    /// `admin:Write`.
    Write,
    /// All these actions on the bucket that the path names.
    Bucket(&'static [&'static str]),
    /// Like `Bucket`, with the query's `prefix` as `s3:prefix`. Only for routes that return no key outside that prefix.
    Prefix(&'static [&'static str]),
    /// All these actions on every key that the body names, in the bucket that the path names.
    Keys(&'static [&'static str]),
    /// `admin:Write`, and the permissions to list, write and delete throughout the bucket that the path names.
    Rewrite,
    /// Only the admin token gives access.
    Nobody,
}

impl RouteSpec {
    /// By default, GET requires `admin:Read` and all other methods require `admin:Write`.
    pub fn new(method: Method, path: &'static str, command: &'static str, about: &'static str) -> Self {
        let right = if method == Method::GET { Right::Read } else { Right::Write };
        Self { method, path, command, about, right, query: &[], body: None }
    }

    pub fn right(self, right: Right) -> Self {
        Self { right, ..self }
    }

    pub fn query(self, query: &'static [(&'static str, &'static str)]) -> Self {
        Self { query, ..self }
    }

    pub fn body<T: JsonSchema>(self) -> Self {
        Self { body: Some(SchemaGenerator::subschema_for::<T>), ..self }
    }

    /// Responds with the handler's result as JSON.
    pub fn json<T: Serialize + JsonSchema + 'static, F>(self, handler: fn(Arc<Admin>, RouteRequest) -> F) -> Route
    where
        F: Future<Output = Result<T, AdminError>> + Send + 'static,
    {
        self.route(Returns::Json(SchemaGenerator::subschema_for::<T>), handler, |body| json(StatusCode::OK, &body))
    }

    /// Responds with `{}`, and discards the handler's result.
    pub fn empty<T: 'static, F>(self, handler: fn(Arc<Admin>, RouteRequest) -> F) -> Route
    where
        F: Future<Output = Result<T, AdminError>> + Send + 'static,
    {
        self.route(Returns::Nothing, handler, |_| json(StatusCode::OK, &serde_json::json!({})))
    }

    /// Responds with the stream that the handler has opened.
    pub fn stream<F>(self, content_type: &'static str, handler: fn(Arc<Admin>, RouteRequest) -> F) -> Route
    where
        F: Future<Output = Result<Response<HttpBody>, AdminError>> + Send + 'static,
    {
        self.route(Returns::Stream(content_type), handler, |response| response)
    }

    fn route<T: 'static, F>(
        self,
        returns: Returns,
        handler: fn(Arc<Admin>, RouteRequest) -> F,
        respond: fn(T) -> Response<HttpBody>,
    ) -> Route
    where
        F: Future<Output = Result<T, AdminError>> + Send + 'static,
    {
        let reject = |problem: AdminError| error(problem.status(), &problem.to_string());
        let handler = move |admin, request| {
            handler(admin, request).map(move |result| result.map_or_else(reject, respond)).boxed()
        };
        Route { spec: self, returns, handler: Box::new(handler) }
    }

    /// The values of the path's parameters, in order, if `path` is this route's.
    pub fn matches(&self, path: &str) -> Option<Vec<String>> {
        let mut found = Vec::new();
        let (mut wanted, mut given) = (self.path.split('/'), path.split('/'));
        loop {
            match (wanted.next(), given.next()) {
                (None, None) => return Some(found),
                (Some(wanted), Some(given)) if wanted.starts_with('{') && !given.is_empty() => {
                    found.push(percent_decode_str(given).decode_utf8().ok()?.into_owned());
                }
                (Some(wanted), Some(given)) if wanted == given => {}
                _ => return None,
            }
        }
    }

    /// The first parameter that `path` leaves empty, if the path is otherwise this route's.
    pub fn empty_parameter(&self, path: &str) -> Option<&'static str> {
        let segments = || self.path.split('/').zip(path.split('/'));
        let has_same_length = self.path.split('/').count() == path.split('/').count();
        let has_same_literals = segments().all(|(wanted, given)| wanted.starts_with('{') || wanted == given);
        if !has_same_length || !has_same_literals {
            return None;
        }

        let mut empty = segments().filter(|(_, given)| given.is_empty());
        empty.find_map(|(wanted, _)| wanted.strip_prefix('{')?.strip_suffix('}'))
    }
}

pub struct RouteRequest {
    parameters: Vec<String>,
    query: String,
    body: Bytes,
}

impl RouteRequest {
    /// `query` is still percent-encoded.
    pub fn new(parameters: Vec<String>, query: String, body: Bytes) -> Self {
        Self { parameters, query, body }
    }

    /// The path parameter with the zero-based index `at`.
    pub fn parameter(&self, at: usize) -> &str {
        self.parameters.get(at).map_or("", String::as_str)
    }

    /// The decoded value of a query parameter.
    pub fn query(&self, name: &str) -> Option<String> {
        self.query.split('&').find_map(|pair| {
            let (found, value) = pair.split_once('=').unwrap_or((pair, ""));
            (found == name).then(|| percent_decode_str(value).decode_utf8_lossy().into_owned())
        })
    }

    /// Parses the body as JSON.
    pub fn body<T: DeserializeOwned>(&self) -> Result<T, InvalidInput> {
        serde_json::from_slice(&self.body)
            .map_err(|problem| InvalidInput::Body(json_too_deep(&problem).unwrap_or_else(|| problem.to_string())))
    }

    /// The `limit` parameter of the query.
    pub fn limit(&self, default: u32) -> Result<u32, InvalidInput> {
        let Some(value) = self.query("limit") else { return Ok(default) };
        value.parse().map_err(|_| InvalidInput::Value { what: "limit".to_owned(), value, expected: "a whole number" })
    }
}
