//! Decides which object or redirect answers a request ("Configuring a webpage redirect" in the S3 user guide). Pure.
//!
//! A stored configuration may be invalid. A bad redirect code or protocol counts as absent, and a rule with a bad error
//! code never matches.

use holdfast_gateway_protocol::document::website::location;
use holdfast_gateway_protocol::document::website::validate::{error_status, redirect_status};
use http::StatusCode;
use s3s::dto::{Protocol, RoutingRule, WebsiteConfiguration};

/// The URL that a visitor requested.
#[derive(Clone, Copy, Debug)]
pub struct RequestedUrl<'a> {
    pub secure: bool,
    /// The host, with its port if it has one.
    pub host: &'a str,
    /// The decoded path without its first slash.
    pub key: &'a str,
    /// The query as it was sent. Only redirects use it.
    pub query: Option<&'a str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirection {
    pub status: StatusCode,
    /// Escaped.
    pub location: String,
}

/// The first step for a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    Redirect(Redirection),
    /// Serve the object with this key.
    Object(String),
}

/// Applies everything that does not depend on the objects in the bucket.
pub fn route(website: &WebsiteConfiguration, url: RequestedUrl<'_>) -> Route {
    if let Some(all) = &website.redirect_all_requests_to {
        let location = absolute(url, all.protocol.as_ref(), Some(&all.host_name), &location::key(url.key));
        return Route::Redirect(Redirection { status: StatusCode::MOVED_PERMANENTLY, location });
    }
    match rule(website, url, None) {
        Some(redirection) => Route::Redirect(redirection),
        None if is_folder(url.key) => Route::Object(format!("{}{}", url.key, suffix(website))),
        None => Route::Object(url.key.to_owned()),
    }
}

/// For a request that failed with `status` and may name a folder without its slash: the key of that folder's index
/// document, and the redirect to send if that is readable.
pub fn folder(
    website: &WebsiteConfiguration,
    url: RequestedUrl<'_>,
    status: StatusCode,
) -> Option<(String, Redirection)> {
    // A missing key is 403 if only ACLs, or a policy for the keys below it, make the folder public.
    if is_folder(url.key) || !matches!(status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) {
        return None;
    }
    let location = with_query(location::path(&location::key(url.key)) + "/", url);
    Some((format!("{}/{}", url.key, suffix(website)), Redirection { status: StatusCode::FOUND, location }))
}

/// The redirect of the first matching rule: among those for this `error`, or with `None` among those for no error.
pub fn rule(website: &WebsiteConfiguration, url: RequestedUrl<'_>, error: Option<StatusCode>) -> Option<Redirection> {
    website.routing_rules.iter().flatten().find_map(|rule| apply(rule, url, error))
}

/// The key of the error document for a request that failed with `status`.
pub fn error_document(website: &WebsiteConfiguration, status: StatusCode) -> Option<&str> {
    // These two describe an existing object to a program, which needs their headers.
    let is_conditional = matches!(status, StatusCode::PRECONDITION_FAILED | StatusCode::RANGE_NOT_SATISFIABLE);
    let key = website.error_document.as_ref()?.key.as_str();
    (status.is_client_error() && !is_conditional && !key.is_empty()).then_some(key)
}

fn apply(rule: &RoutingRule, url: RequestedUrl<'_>, error: Option<StatusCode>) -> Option<Redirection> {
    let RoutingRule { condition, redirect } = rule;
    let wanted = match condition.as_ref().and_then(|condition| condition.http_error_code_returned_equals.as_deref()) {
        Some(code) => Some(error_status(code)?),
        None => None,
    };
    let prefix = condition.as_ref().and_then(|condition| condition.key_prefix_equals.as_deref()).unwrap_or_default();
    let rest = url.key.strip_prefix(prefix).filter(|_| wanted == error)?;
    // A replacement may have a query or a fragment: single-page applications use the prefix `#!/`.
    let path = match (&redirect.replace_key_with, &redirect.replace_key_prefix_with) {
        (Some(key), _) => location::url(key),
        (None, Some(prefix)) => location::url(prefix) + location::key(rest).as_str(),
        (None, None) => location::key(url.key),
    };
    let status = redirect.http_redirect_code.as_deref().and_then(redirect_status);
    Some(Redirection {
        status: status.unwrap_or(StatusCode::MOVED_PERMANENTLY),
        location: absolute(url, redirect.protocol.as_ref(), redirect.host_name.as_deref(), &path),
    })
}

/// A slash always separates the host from `path`, so a visitor's key cannot extend the host.
fn absolute(url: RequestedUrl<'_>, protocol: Option<&Protocol>, host: Option<&str>, path: &str) -> String {
    let scheme = match protocol.map(Protocol::as_str) {
        Some(scheme @ ("http" | "https")) => scheme,
        _ if url.secure => "https",
        _ => "http",
    };
    let host = host.map(|host| host.trim_matches('/')).filter(|host| !host.is_empty()).unwrap_or(url.host);
    with_query(format!("{scheme}://{}/{path}", location::url(host)), url)
}

fn with_query(target: String, url: RequestedUrl<'_>) -> String {
    match url.query.filter(|_| !target.contains(['?', '#'])) {
        Some(query) => format!("{target}?{}", location::url(query)),
        None => target,
    }
}

fn is_folder(key: &str) -> bool {
    key.is_empty() || key.ends_with('/')
}

fn suffix(website: &WebsiteConfiguration) -> &str {
    website.index_document.as_ref().map_or("", |index| &index.suffix)
}

#[cfg(test)]
mod tests;
