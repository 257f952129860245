//! What went wrong with a handshake, in words an operator can act on.

use std::io;

use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, Error};

use super::der::date;

/// Describes a failed handshake; `None` if the error is not from TLS, such as a connection reset.
pub fn explain(error: &io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<Error>()?;
    Some(match error {
        Error::InvalidCertificate(why) => certificate(why),
        Error::NoCertificatesPresented => "the peer presented no certificate".to_owned(),
        Error::InvalidMessage(_) => "the peer does not speak TLS".to_owned(),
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
