//! Where another store is: `http://HOST[:PORT]` or `https://HOST[:PORT]`.

use std::str::FromStr;

use http::Uri;
use http::uri::{Authority, Scheme};

/// An endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Whether it speaks TLS.
    pub secure: bool,
    /// As the `Host` header has it: without the port that the scheme implies.
    pub host: Authority,
    /// `HOST:PORT`, to connect to.
    pub address: String,
}

/// Text that is no endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an endpoint is http://HOST:PORT or https://HOST:PORT, without a path")]
pub struct ParseEndpointError;

impl FromStr for Endpoint {
    type Err = ParseEndpointError;

    fn from_str(text: &str) -> Result<Self, ParseEndpointError> {
        let uri: Uri = text.parse().map_err(|_| ParseEndpointError)?;
        let (secure, implied) = match uri.scheme_str() {
            Some("http") => (false, 80),
            Some("https") => (true, 443),
            _ => return Err(ParseEndpointError),
        };
        let authority =
            uri.authority().filter(|authority| !authority.as_str().contains('@')).ok_or(ParseEndpointError)?;
        if !matches!(uri.path(), "" | "/") || uri.query().is_some() || authority.host().is_empty() {
            return Err(ParseEndpointError);
        }
        // A colon without a number behind it says nothing either.
        let port = authority.port_u16().unwrap_or(implied);
        let shown = if port == implied { authority.host().to_owned() } else { format!("{}:{port}", authority.host()) };
        let host = shown.parse().map_err(|_| ParseEndpointError)?;
        Ok(Self { secure, host, address: format!("{}:{port}", authority.host()) })
    }
}

impl Endpoint {
    /// The scheme of its URLs.
    pub fn scheme(&self) -> Scheme {
        if self.secure { Scheme::HTTPS } else { Scheme::HTTP }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_has_no_path_and_no_credentials() {
        for (text, secure, host, address) in [
            ("http://minio:9000", false, "minio:9000", "minio:9000"),
            ("http://minio:80/", false, "minio", "minio:80"),
            (
                "https://s3.eu-west-1.amazonaws.com",
                true,
                "s3.eu-west-1.amazonaws.com",
                "s3.eu-west-1.amazonaws.com:443",
            ),
            ("https://[::1]:8443", true, "[::1]:8443", "[::1]:8443"),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!((endpoint.secure, endpoint.host.as_str(), &*endpoint.address), (secure, host, address));
        }
        for bad in
            ["", "minio:9000", "ftp://minio", "http://minio/bucket", "http://u:p@minio", "http://minio?x", "http://"]
        {
            assert_eq!(bad.parse::<Endpoint>(), Err(ParseEndpointError), "{bad}");
        }
    }
}
