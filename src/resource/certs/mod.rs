//! A minimal certificate authority (CA) for clusters that have none. All keys are ECDSA P-256.
//!
//! A certificate is valid for both server and client authentication. It names the hosts after the `=` of its subject,
//! or else the subject's name and loopback.

pub mod command;

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData, SanType,
};
use time::{Duration, OffsetDateTime};

use crate::host;
use crate::text::pem;
use crate::tls::{self, Sources, TlsError};

/// The validity period of the CA.
const CA_DAYS: i64 = 3650;
const CA_NAME: &str = "Holdfast cluster CA";

#[derive(Debug, thiserror::Error)]
pub enum CertsError {
    #[error("{} already exists: a CA is never overwritten (`holdfast certs issue` uses it)", .0.display())]
    Exists(PathBuf),
    #[error("{} already exists, and `holdfast certs` did not issue it: move it, or choose another name", .0.display())]
    Foreign(PathBuf),
    #[error(
        "{0:?} is not a valid subject: expected NAME or NAME=HOST,HOST with letters, digits, `.`, `-` and `_` \
     (a host may start with `*.`)"
    )]
    Subject(String),
    #[error("{}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error("{}: not the key of a CA that was created by `holdfast certs init`", .0.display())]
    NotOurCa(PathBuf),
    #[error("cannot create the certificate: {0}")]
    Make(#[from] rcgen::Error),
    #[error(transparent)]
    Read(#[from] TlsError),
}

fn now(sources: &Sources) -> OffsetDateTime {
    let seconds = (sources.clock.unix_millis() / 1000) as i64;
    OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn ca_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, CA_NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// Creates a CA and a certificate for each subject. Returns the lines to print.
pub fn init(sources: &Sources, dir: &Path, subjects: &[String], days: i64) -> Result<Vec<String>, CertsError> {
    for name in ["ca.crt", "ca.key"] {
        if dir.join(name).exists() {
            return Err(CertsError::Exists(dir.join(name)));
        }
    }
    subjects.iter().try_for_each(|subject| check_replaceable(sources, dir, parse(subject)?.0))?;
    let at = |error| CertsError::Io { path: dir.to_owned(), error };
    sources.files.create_dir_all(dir).map_err(at)?;
    let key = KeyPair::generate()?;
    let mut params = ca_params();
    params.not_before = now(sources) - Duration::hours(1);
    params.not_after = now(sources) + Duration::days(CA_DAYS);
    let certificate = params.self_signed(&key)?;
    write(sources, &dir.join("ca.key"), &key.serialize_pem(), 0o600)?;
    write(sources, &dir.join("ca.crt"), &certificate.pem(), 0o644)?;
    let mut said = vec![format!("{}: the cluster's CA certificate", dir.join("ca.crt").display())];
    let issuer = Issuer::new(params, key);
    for subject in subjects {
        said.extend(issue(sources, dir, &issuer, subject, days)?);
    }
    Ok(said)
}

/// Loads the CA in `dir`. The issuer is derived from the key alone.
fn authority(sources: &Sources, dir: &Path) -> Result<Issuer<'static, KeyPair>, CertsError> {
    let path = dir.join("ca.key");
    let text = pem::read(&path, &|path| holdfast_replica::file::read(&*sources.files, path)).map_err(TlsError::File)?;
    let key = KeyPair::from_pem(&text).map_err(|_| CertsError::NotOurCa(path.clone()))?;
    // Another CA has a different name, so certificates issued here with its key would not verify.
    let certificate = tls::certificates(sources, &dir.join("ca.crt"))?;
    let holds = |part: &[u8]| certificate[0].windows(part.len()).any(|window| window == part);
    if !holds(CA_NAME.as_bytes()) || !holds(key.der_bytes()) {
        return Err(CertsError::NotOurCa(path));
    }
    Ok(Issuer::new(ca_params(), key))
}

fn issue(
    sources: &Sources,
    dir: &Path,
    issuer: &Issuer<'static, KeyPair>,
    subject: &str,
    days: i64,
) -> Result<Vec<String>, CertsError> {
    let (name, hosts) = parse(subject)?;
    check_replaceable(sources, dir, name)?;
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    for host in &hosts {
        params.subject_alt_names.push(match host.parse::<IpAddr>() {
            Ok(ip) => SanType::IpAddress(ip),
            Err(_) => SanType::DnsName((*host).try_into()?),
        });
    }
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    params.not_before = now(sources) - Duration::hours(1);
    params.not_after = now(sources) + Duration::days(days);
    let key = KeyPair::generate()?;
    let certificate = params.signed_by(&key, issuer)?;
    let (cert, secret) = (dir.join(format!("{name}.crt")), dir.join(format!("{name}.key")));
    // The certificate comes first, because it lets a repeated command recognize the pair.
    write(sources, &cert, &certificate.pem(), 0o644)?;
    write(sources, &secret, &key.serialize_pem(), 0o600)?;
    let until = tls::date(params.not_after.unix_timestamp());
    Ok(vec![format!("{}: for {}, until {until}", cert.display(), hosts.join(", "))])
}

/// Parses `NAME` or `NAME=HOST,…` into the name and the hosts.
fn parse(subject: &str) -> Result<(&str, Vec<&str>), CertsError> {
    let bad = || CertsError::Subject(subject.to_owned());
    let (name, hosts) = subject.split_once('=').map_or((subject, None), |(name, hosts)| (name, Some(hosts)));
    let word = |text: &str| {
        !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'))
    };
    if !word(name) || name.starts_with('.') || name == "ca" {
        return Err(bad());
    }
    let hosts = match hosts {
        Some(hosts) => hosts.split(',').map(str::trim).collect(),
        None => vec![name, "localhost", "127.0.0.1", "::1"],
    };
    let host = |host: &&str| word(host.strip_prefix("*.").unwrap_or(host)) || host.parse::<IpAddr>().is_ok();
    if hosts.iter().all(host) { Ok((name, hosts)) } else { Err(bad()) }
}

fn show(sources: &Sources, path: &Path) -> Result<String, CertsError> {
    let facts = tls::facts(sources, path)?;
    let now = now(sources).unix_timestamp();
    let left = (facts.not_after - now) / 86_400;
    let until = tls::date(facts.not_after);
    let state = if now > facts.not_after {
        format!("EXPIRED on {until}")
    } else if now < facts.not_before {
        format!("not valid before {}", tls::date(facts.not_before))
    } else {
        format!("valid until {until} ({left} days)")
    };
    Ok(format!("{}: {state}", path.display()))
}

/// Fails if a subject's files exist, unless they are a pair that `holdfast certs` has issued.
fn check_replaceable(sources: &Sources, dir: &Path, name: &str) -> Result<(), CertsError> {
    let paths = ["crt", "key"].map(|extension| dir.join(format!("{name}.{extension}")));
    let is_ours = tls::certificates(sources, &paths[0])
        .is_ok_and(|chain| chain[0].windows(CA_NAME.len()).any(|window| window == CA_NAME.as_bytes()));
    match paths.into_iter().find(|path| path.symlink_metadata().is_ok()) {
        Some(path) if !is_ours => Err(CertsError::Foreign(path)),
        _ => Ok(()),
    }
}

fn write(sources: &Sources, path: &Path, text: &str, mode: u32) -> Result<(), CertsError> {
    host::write_with_mode(&*sources.files, path, text.as_bytes(), mode)
        .map_err(|error| CertsError::Io { path: path.to_owned(), error })
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "it makes real files")]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::sync::Arc;

    use holdfast_replica::file::RealFiles;
    use holdfast_wire::seam::Clock;

    use super::command::{CertsAction, ValidityArgs, run};
    use super::*;
    use crate::tls::{CertKeyPair, PeerCertificates, PeerFiles, PeerTls, Tls, TlsConfig};

    /// A fixed clock, so that the number of remaining days does not change during a test.
    struct Stopped;

    impl Clock for Stopped {
        fn unix_millis(&self) -> u64 {
            1_800_000_000_000
        }
    }

    fn sources() -> Sources {
        Sources { files: Arc::new(RealFiles), clock: Arc::new(Stopped) }
    }

    #[test]
    fn nodes_accept_the_ca_and_its_certificates() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let subjects = vec!["n1".to_owned(), "n2=n2.hf.svc,*.hf.svc,10.0.0.2,::1".to_owned()];
        let init = CertsAction::Init { dir: dir.path().to_owned(), subjects, validity: ValidityArgs { days: 30 } };
        assert_eq!(run(&init, &sources()).unwrap().len(), 3);
        assert!(run(&init, &sources()).unwrap_err().to_string().contains("never overwritten"));
        let issue = CertsAction::Issue {
            dir: dir.path().to_owned(),
            subject: "n3".to_owned(),
            validity: ValidityArgs { days: 30 },
        };
        assert!(run(&issue, &sources()).unwrap()[0].contains("for n3, localhost"));
        for name in ["n1", "n2", "n3"] {
            let pair = CertKeyPair { cert: at(&format!("{name}.crt")), key: at(&format!("{name}.key")) };
            let certificates = PeerCertificates::Files(PeerFiles { pair: pair.clone(), ca: at("ca.crt") });
            let peers = Some(PeerTls { certificates, allows_plaintext: false });
            Tls::load(&TlsConfig { server: Some(pair), peers, plain: Vec::new() }, sources()).unwrap();
        }
        for key in ["ca.key", "n1.key"] {
            assert_eq!(std::fs::metadata(at(key)).unwrap().permissions().mode() & 0o777, 0o600);
        }
        let shown = run(&CertsAction::Show { paths: vec![at("ca.crt"), at("n1.crt")] }, &sources()).unwrap();
        assert!(shown[0].contains("(3650 days)") && shown[1].contains("(30 days)"), "{shown:?}");
    }

    #[test]
    fn invalid_subjects_and_foreign_cas_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        for subject in ["", "ca", "a/b", "../x", "n1=", "n1=a b", "n1=*x"] {
            let init = CertsAction::Init {
                dir: dir.path().to_owned(),
                subjects: vec![subject.to_owned()],
                validity: ValidityArgs { days: 1 },
            };
            assert!(matches!(run(&init, &sources()), Err(CertsError::Subject(_))), "{subject}");
        }
        let issue = CertsAction::Issue {
            dir: dir.path().to_owned(),
            subject: "n1".to_owned(),
            validity: ValidityArgs { days: 1 },
        };
        assert!(run(&issue, &sources()).unwrap_err().to_string().contains("ca.key: no such file"));
        let other = KeyPair::generate().unwrap();
        let foreign = CertificateParams::new(vec!["x".to_owned()]).unwrap().self_signed(&other).unwrap();
        std::fs::write(dir.path().join("ca.key"), other.serialize_pem()).unwrap();
        std::fs::write(dir.path().join("ca.crt"), foreign.pem()).unwrap();
        assert!(matches!(run(&issue, &sources()), Err(CertsError::NotOurCa(_))));
    }

    #[test]
    fn certificates_are_renewed_but_foreign_files_are_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let foreign = ["web.key", "mail.crt", "ca.new", "n1.new"].map(|name| dir.path().join(name));
        foreign.iter().for_each(|path| std::fs::write(path, "foreign").unwrap());

        let init = |name: &str| init(&sources(), dir.path(), &[name.to_owned()], 1);
        assert!(matches!(init("web"), Err(CertsError::Foreign(_))));
        init("n1").unwrap();

        let issuer = authority(&sources(), dir.path()).unwrap();
        issue(&sources(), dir.path(), &issuer, "n1", 1).unwrap();
        assert!(matches!(issue(&sources(), dir.path(), &issuer, "mail", 1), Err(CertsError::Foreign(_))));
        assert!(foreign.iter().all(|path| std::fs::read(path).unwrap() == b"foreign"));
    }
}
