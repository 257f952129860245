//! All listening sockets are bound here before anything else starts. A port conflict is then reported immediately, and
//! the components know their ports in advance.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use holdfast_wire::seam::{Connection, Listener, Net};
use parking_lot::Mutex;

use crate::tls::{Acceptor, TlsListener};

/// A network that hands out listeners bound beforehand, and counts the connections that it opens to peers.
pub struct Sockets {
    net: Arc<dyn Net>,
    bound: Mutex<HashMap<String, Box<dyn Listener>>>,
    opened: AtomicU64,
}

/// An address that cannot be listened on.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address} for {purpose}: {}", reason(.error))]
pub struct BindError {
    pub address: String,
    /// The service that would use the address.
    pub purpose: &'static str,
    pub error: io::Error,
}

fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => "the port is in use".to_owned(),
        io::ErrorKind::AddrNotAvailable => "this machine does not have that address".to_owned(),
        io::ErrorKind::PermissionDenied => "binding this port requires privileges".to_owned(),
        _ => error.to_string(),
    }
}

impl Sockets {
    pub fn new(net: Arc<dyn Net>) -> Self {
        Self { net, bound: Mutex::default(), opened: AtomicU64::new(0) }
    }

    /// The number of outgoing connections so far.
    pub fn opened(&self) -> u64 {
        self.opened.load(Ordering::Relaxed)
    }

    fn count_opened(&self) {
        self.opened.fetch_add(1, Ordering::Relaxed);
    }

    /// Binds `address` and keeps the listener until it is requested by the returned address, in which port 0 is
    /// replaced by the actual port.
    pub async fn bind(&self, address: &str, purpose: &'static str) -> Result<String, BindError> {
        let failed = |error| BindError { address: address.to_owned(), purpose, error };
        let listener = self.net.listen(address).await.map_err(failed)?;
        let bound = match listener.local_addr().map_err(failed)? {
            bound if address.ends_with(":0") => bound.to_string(),
            _ => address.to_owned(),
        };
        self.bound.lock().insert(bound.clone(), listener);
        Ok(bound)
    }

    /// Keeps a listener that was made elsewhere, as if it had been bound for `address`.
    pub fn adopt(&self, address: &str, listener: Box<dyn Listener>) {
        self.bound.lock().insert(address.to_owned(), listener);
    }

    /// Enables TLS on the listener bound for `address`.
    pub fn protect(&self, address: &str, acceptor: Arc<Acceptor>) {
        let mut bound = self.bound.lock();
        if let Some(inner) = bound.remove(address) {
            bound.insert(address.to_owned(), Box::new(TlsListener { inner, acceptor }));
        }
    }

    /// The listener bound for `address`.
    pub fn take(&self, address: &str) -> Option<Box<dyn Listener>> {
        self.bound.lock().remove(address)
    }
}

impl Net for Sockets {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        self.net.connect(address).inspect_ok(|_| self.count_opened()).boxed()
    }

    fn connect_at<'a>(&'a self, address: &'a str, ip: IpAddr) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        self.net.connect_at(address, ip).inspect_ok(|_| self.count_opened()).boxed()
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        match self.take(address) {
            Some(listener) => async move { Ok(listener) }.boxed(),
            None => self.net.listen(address),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::seam::TcpNet;

    use super::*;

    #[tokio::test]
    async fn a_bound_listener_is_handed_out_once_and_a_taken_port_is_named() {
        let sockets = Sockets::new(Arc::new(TcpNet));
        let address = sockets.bind("127.0.0.1:0", "S3").await.unwrap();
        assert!(!address.ends_with(":0"));
        let error = sockets.bind(&address, "the admin API").await.unwrap_err().to_string();
        assert_eq!(error, format!("cannot listen on {address} for the admin API: the port is in use"));
        let listener = sockets.listen(&address).await.unwrap();
        assert_eq!(listener.local_addr().unwrap().to_string(), address);
        assert!(sockets.listen(&address).await.is_err(), "the port is still held by the first");
    }

    #[tokio::test]
    async fn connections_are_counted_once_they_are_open() {
        let sockets = Sockets::new(Arc::new(TcpNet));
        let address = sockets.bind("127.0.0.1:0", "peers").await.unwrap();

        sockets.connect(&address).await.unwrap();
        sockets.connect_at(&address, IpAddr::from([127, 0, 0, 1])).await.unwrap();
        assert!(sockets.connect("127.0.0.1").await.is_err(), "the address has no port");
        assert_eq!(sockets.opened(), 2);
    }
}
