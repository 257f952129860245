//! Tunnels TLS connections through the HTTP proxy in `HTTPS_PROXY`, except for the hosts in `NO_PROXY`.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::seam::{Connection, Listener, Net, is_outside};
use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The maximum size of a proxy's response head in bytes.
const HEAD_MAX: usize = 16 << 10;

/// The proxy configuration of a process.
#[derive(Clone, Debug, Default)]
pub struct ProxySettings {
    /// `http://[USER:PASSWORD@]HOST[:PORT]`.
    pub url: Option<String>,
    /// Comma-separated hosts, domains and networks to connect to directly.
    pub bypass: String,
}

impl ProxySettings {
    /// Reads `HTTPS_PROXY` and `NO_PROXY`, in upper or lower case.
    pub fn of(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let read = |name: &str| {
            [name.to_owned(), name.to_lowercase()]
                .iter()
                .find_map(|name| variable(name).filter(|text| !text.is_empty()))
        };
        let with_scheme = |url: String| if url.contains("://") { url } else { format!("http://{url}") };
        Self { url: read("HTTPS_PROXY").map(with_scheme), bypass: read("NO_PROXY").unwrap_or_default() }
    }

    /// Returns the network on top of which TLS connections are made.
    pub fn tunnel(&self, net: Arc<dyn Net>) -> Arc<dyn Net> {
        let Some(url) = &self.url else { return net };
        Arc::new(ProxyNet { inner: net, matcher: Matcher::builder().https(url).no(&self.bypass).build_lossy() })
    }
}

struct ProxyNet {
    inner: Arc<dyn Net>,
    matcher: Matcher,
}

impl ProxyNet {
    async fn tunnel(&self, proxy: Intercept, target: &Uri, address: &str) -> io::Result<Box<dyn Connection>> {
        // The proxy resolves host names, so only literal addresses can be checked here.
        let literal = target.host().and_then(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().ok());
        if literal.is_some_and(|address| !is_outside(address)) {
            let message = "link-local and metadata addresses are not allowed";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, message));
        }
        let (Some("http"), Some(host)) = (proxy.uri().scheme_str(), proxy.uri().host()) else {
            return Err(io::Error::other("HTTPS_PROXY must be an http:// URL"));
        };
        let connected = self.inner.connect(&format!("{host}:{}", proxy.uri().port_u16().unwrap_or(80))).await;
        let mut stream =
            connected.map_err(|error| io::Error::other(format!("cannot connect to the proxy: {error}")))?;
        let credentials = proxy.basic_auth().and_then(|value| value.to_str().ok());
        let credentials = credentials.map(|value| format!("Proxy-Authorization: {value}\r\n")).unwrap_or_default();
        let request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n{credentials}\r\n");
        stream.write_all(request.as_bytes()).await?;
        // Read byte by byte, because everything after the head belongs to the tunnel.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            if head.len() == HEAD_MAX {
                return Err(io::Error::other("the proxy's response is too long"));
            }
            head.push(stream.read_u8().await?);
        }
        match String::from_utf8_lossy(&head).split_whitespace().nth(1).and_then(|status| status.parse().ok()) {
            Some(200..=299u16) => Ok(stream),
            Some(status) => Err(io::Error::other(format!("the proxy responded with status {status}"))),
            None => Err(io::Error::other("the proxy's response is not HTTP")),
        }
    }
}

impl Net for ProxyNet {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        async move {
            let target: Uri = format!("https://{address}").parse().map_err(io::Error::other)?;
            match self.matcher.intercept(&target) {
                Some(proxy) => self.tunnel(proxy, &target, address).await,
                None => self.inner.connect(address).await,
            }
        }
        .boxed()
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.inner.listen(address)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::seam::TcpNet;

    use super::*;

    /// Connects to a listener that is both proxy and target. Returns what it received, and the outcome.
    async fn connect(bypass: &str, response: &str) -> (String, Result<String, String>) {
        let listener = TcpNet.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let variable = |name: &str| match name {
            "https_proxy" => Some(format!("ann:secret@{address}")),
            "NO_PROXY" => Some(bypass.to_owned()),
            _ => None,
        };
        let net = ProxySettings::of(&variable).tunnel(Arc::new(TcpNet));
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
            let mut received = vec![0; 1024];
            let count = stream.read(&mut received).await.unwrap_or(0);
            (String::from_utf8_lossy(&received[..count]).replace(&address, "TARGET"), stream)
        };
        let client = async {
            let mut stream = net.connect(&address).await.map_err(|error| error.to_string())?;
            let mut greeting = [0; 5];
            stream.read_exact(&mut greeting).await.unwrap();
            Ok(String::from_utf8_lossy(&greeting).into_owned())
        };
        let ((received, _stream), outcome) = tokio::join!(server, client);
        (received, outcome)
    }

    #[tokio::test]
    async fn connections_are_tunneled_unless_the_host_is_exempt() {
        let (request, outcome) = connect("", "HTTP/1.1 200 OK\r\n\r\nhello").await;
        let expected = "CONNECT TARGET HTTP/1.1\r\nHost: TARGET\r\nProxy-Authorization: Basic YW5uOnNlY3JldA==\r\n\r\n";
        assert_eq!((request.as_str(), outcome.as_deref()), (expected, Ok("hello")));
        let refused = connect("", "HTTP/1.1 407 No\r\n\r\n").await.1;
        assert_eq!(refused.unwrap_err(), "the proxy responded with status 407");
        assert_eq!(connect("example.com,127.0.0.0/8", "hello").await, (String::new(), Ok("hello".to_owned())));
    }
}
