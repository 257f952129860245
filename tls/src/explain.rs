//! What went wrong with a handshake, in words an operator can act on.

use std::io;

use holdfast_wire::handshake::HandshakeError;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, Error};

use super::der::date;

pub const NO_TLS: &str = "the peer does not speak TLS";

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Whether a handshake failed as it does with a plaintext peer port, which closes the connection without a response.
pub fn lacks_tls(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

/// Like [`explain`], for a process whose certificate is derived from the cluster secret.
pub fn explain_derived(error: &io::Error) -> Option<String> {
    match tls_error(error)? {
        // All derived CAs have the same name, so another secret shows as a bad signature.
        Error::InvalidCertificate(CertificateError::BadSignature)
        | Error::AlertReceived(AlertDescription::DecryptError) => Some(HandshakeError::WrongSecret.to_string()),
        Error::InvalidCertificate(CertificateError::UnknownIssuer)
        | Error::AlertReceived(AlertDescription::UnknownCA) => {
            Some("the peer does not derive its certificate; set peer-cert on every process or on none".to_owned())
        }
        _ => explain(error),
    }
}

/// Describes a failed handshake; `None` if the error is not from TLS, such as a connection reset.
pub fn explain(error: &io::Error) -> Option<String> {
    Some(match tls_error(error)? {
        Error::InvalidCertificate(why) => certificate(why),
        Error::NoCertificatesPresented => "the peer presented no certificate".to_owned(),
        Error::InvalidMessage(_) => NO_TLS.to_owned(),
        Error::PeerIncompatible(why) => {
            format!("no common TLS version or cipher suite (TLS 1.2 or later is required): {why:?}")
        }
        Error::AlertReceived(alert) => match alert {
            AlertDescription::CertificateExpired => "the peer reports that our certificate has expired".to_owned(),
            AlertDescription::UnknownCA => "the peer does not trust the CA of our certificate".to_owned(),
            AlertDescription::CertificateRequired => "the peer requires a client certificate".to_owned(),
            alert => format!("the peer rejected the handshake: {alert:?}"),
        },
        other => other.to_string(),
    })
}

/// Describes why the peer's certificate was rejected.
pub fn certificate(why: &CertificateError) -> String {
    match why {
        CertificateError::Expired => "its certificate has expired; renew it".to_owned(),
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("its certificate expired on {}; renew it", date(not_after.as_secs() as i64))
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid yet; check the clocks".to_owned()
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "its certificate was issued by a CA that is not trusted".to_owned()
        }
        CertificateError::NotValidForName => "its certificate is for a different host name".to_owned(),
        CertificateError::NotValidForNameContext { expected, presented } => {
            let wanted = match expected {
                ServerName::DnsName(name) => name.as_ref().to_owned(),
                ServerName::IpAddress(ip) => std::net::IpAddr::from(*ip).to_string(),
                _ => "the address".to_owned(),
            };
            // Each entry has the form `Kind("name")`.
            let names: Vec<_> = presented.iter().map(|name| name.split('"').nth(1).unwrap_or(name)).collect();
            let names = if names.is_empty() { "no name".to_owned() } else { names.join(", ") };
            format!("its certificate is not for {wanted} but for {names}")
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its certificate does not allow this usage (extended key usage)".to_owned()
        }
        other => format!("its certificate was rejected: {other}"),
    }
}
