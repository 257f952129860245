//! Checks the `Host` and `Origin` headers. Unknown host names are rejected to prevent DNS rebinding, and foreign
//! origins to prevent cross-site requests.

use http::request::Parts;
use http::{HeaderMap, Method, StatusCode, header};

use super::reply::ConsoleError;
use crate::config::console::{WebAddress, is_local};

/// The host names and origins that the console accepts.
pub struct Site {
    url: Option<WebAddress>,
}

impl Site {
    /// `url` is the console's public URL. Loopback names are always accepted.
    pub fn new(url: Option<WebAddress>) -> Self {
        Self { url }
    }

    fn is_url(&self, host: &str) -> bool {
        self.url.as_ref().is_some_and(|url| url.host().eq_ignore_ascii_case(host))
    }

    /// Checks host and origin. Returns the host, and the path relative to the console's base path.
    pub fn admit<'a>(&self, parts: &'a Parts) -> Result<(&'a str, &'a str), ConsoleError> {
        let named = holdfast_gateway::guard::head::host(parts).unwrap_or_default();
        if !is_local(named) && !self.is_url(named) {
            let place = match &self.url {
                Some(url) => format!("The console is at {url}"),
                None => "The console accepts only localhost. Set HOLDFAST_CONSOLE_URL to its public URL".to_owned(),
            };
            return Err(ConsoleError(StatusCode::MISDIRECTED_REQUEST, place));
        }
        let safe = matches!(parts.method, Method::GET | Method::HEAD);
        match origin(&parts.headers) {
            Some(origin) if !self.is_own(origin, named) => {
                return Err(ConsoleError::forbidden("Cross-origin requests are not allowed"));
            }
            None if !safe => return Err(ConsoleError::forbidden("This request requires an Origin header")),
            _ => {}
        }
        let path = parts.uri.path();
        // A proxy may or may not strip the console's base path.
        let below = self.url.as_ref().and_then(|url| path.strip_prefix(&url.path));
        Ok((named, below.unwrap_or_else(|| path.strip_prefix('/').unwrap_or(path))))
    }

    fn is_own(&self, origin: &str, host: &str) -> bool {
        if self.url.as_ref().is_some_and(|url| url.origin.eq_ignore_ascii_case(origin)) {
            return true;
        }
        let named = origin.split_once("://").filter(|(scheme, _)| matches!(*scheme, "http" | "https"));
        is_local(host) && named.is_some_and(|(_, named)| named.eq_ignore_ascii_case(host))
    }

    /// Whether the cookie gets the `Secure` attribute: always, except for local access by a loopback name.
    pub fn is_secure(&self, headers: &HeaderMap, host: &str) -> bool {
        let url = self.url.as_ref().filter(|url| url.is_secure());
        let from_url =
            || origin(headers).is_some_and(|origin| url.is_some_and(|url| url.origin.eq_ignore_ascii_case(origin)));
        !is_local(host) || from_url()
    }

    /// The `Path` attribute of the cookie.
    pub fn path(&self, host: &str) -> &str {
        self.url.as_ref().filter(|_| self.is_url(host)).map_or("/", |url| &url.path)
    }
}

fn origin(headers: &HeaderMap) -> Option<&str> {
    // An unreadable origin matches nothing.
    headers.get(header::ORIGIN).map(|value| value.to_str().unwrap_or("null"))
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn admit(url: Option<&str>, method: &str, host: &str, origin: Option<&str>) -> Option<String> {
        let site = Site::new(url.and_then(WebAddress::parse));
        let mut request = Request::builder().method(method).uri("/holdfast/session").header("host", host);
        if let Some(origin) = origin {
            request = request.header("origin", origin);
        }
        let (parts, ()) = request.body(()).unwrap().into_parts();
        site.admit(&parts).ok().map(|(_, path)| path.to_owned())
    }

    #[test]
    fn only_our_names_and_our_pages_are_answered() {
        let url = Some("https://console.example/holdfast/");
        assert_eq!(admit(url, "GET", "console.example", None).as_deref(), Some("session"));
        assert_eq!(admit(None, "GET", "localhost:9004", None).as_deref(), Some("holdfast/session"));
        for (method, host, origin) in [
            ("POST", "console.example", "https://console.example"),
            ("POST", "localhost:9004", "http://localhost:9004"),
            ("POST", "[::1]:8080", "http://[::1]:8080"),
            // A local proxy that rewrites `Host` to the address it connects to.
            ("POST", "127.0.0.1:9004", "https://console.example"),
        ] {
            assert!(admit(url, method, host, Some(origin)).is_some(), "{origin} at {host}");
        }
        for (method, host, origin) in [
            ("GET", "evil.example", None),
            ("GET", "evil.example:9004", None),
            ("GET", "", None),
            ("POST", "console.example", None),
            ("POST", "console.example", Some("http://console.example")),
            ("POST", "console.example", Some("https://evil.example")),
            ("GET", "console.example", Some("https://evil.example")),
            ("POST", "localhost:9004", Some("http://localhost:8000")),
            ("POST", "localhost:9004", Some("null")),
            ("DELETE", "localhost:9004", None),
        ] {
            assert_eq!(admit(url, method, host, origin), None, "{method} {host} {origin:?}");
        }
    }
}
