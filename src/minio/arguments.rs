//! MinIO's command line. It follows Go's conventions, which clap does not: a long flag may have one dash, and a switch
//! may have a value (`--quiet=false`).

use std::ffi::OsString;

use super::error::MinioError;

pub const HELP: &str = "\
Run one Holdfast node as a drop-in replacement for MinIO

Usage: minio server [FLAGS] DIR

Flags:
      --address [HOST]:PORT          Address of the S3 API [default: :9000] [env: MINIO_ADDRESS]
      --console-address [HOST]:PORT  Address of the web console [env: MINIO_CONSOLE_ADDRESS]
  -S, --certs-dir DIR                Directory with public.crt and private.key for TLS [default: ~/.minio/certs]
      --quiet                        Log only warnings and errors
      --json                         Log in JSON
  -h, --help                         Print help
  -v, --version                      Print version

Environment:
  MINIO_ROOT_USER, MINIO_ROOT_PASSWORD  Root key, also with the suffix _FILE [default: minioadmin]
  MINIO_DEFAULT_BUCKETS                 Buckets to create: NAME[:download|upload|public],...
  MINIO_SITE_REGION                     The only region to accept [default: any]
  MINIO_API_CORS_ALLOW_ORIGIN           Origins that may use buckets without CORS rules [default: *]
  MINIO_DOMAIN                          Domains for virtual-hosted-style requests
  MINIO_BROWSER                         `off` disables the web console
  MINIO_BROWSER_REDIRECT_URL            Public URL of the web console
  MINIO_SERVER_URL                      Public URL of the S3 API, for share links
  MINIO_NOTIFY_WEBHOOK_ENABLE[_ID]      `on` adds the notification target arn:minio:sqs::ID:webhook [default ID: _]
  MINIO_NOTIFY_WEBHOOK_ENDPOINT[_ID]    URL of that webhook
  MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN[_ID]  Token for that webhook
  MINIO_IDENTITY_LDAP_*                 Sign-in with LDAP or Active Directory (docs/ldap.md)

Holdfast is not affiliated with MinIO.
";

/// Switches that change nothing in Holdfast.
const IGNORED_SWITCHES: [&str; 4] = ["anonymous", "compat", "no-compat", "log-compress"];
/// Flags with a value that only tune MinIO.
const IGNORED_OPTIONS: [&str; 14] = [
    "conn-client-read-deadline",
    "conn-client-write-deadline",
    "conn-user-timeout",
    "dns-cache-ttl",
    "idle-timeout",
    "log-dir",
    "log-prefix",
    "log-size",
    "max-idle-conns-per-host",
    "memlimit",
    "read-header-timeout",
    "recv-buf-size",
    "send-buf-size",
    "shutdown-timeout",
];

#[derive(Debug, PartialEq, Eq)]
pub enum Invocation {
    Help,
    Version,
    Serve(Arguments),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Arguments {
    /// Whether the command `server` was given. Bitnami's image needs none.
    pub has_command: bool,
    pub directories: Vec<String>,
    pub address: Option<String>,
    pub console_address: Option<String>,
    pub certs_dir: Option<String>,
    pub config_dir: Option<String>,
    pub quiet: bool,
    pub json: bool,
    /// Flags that were accepted and have no effect.
    pub ignored: Vec<String>,
}

pub fn as_text(words: &[OsString]) -> Result<Vec<&str>, MinioError> {
    words.iter().map(|word| word.to_str().ok_or_else(|| MinioError::NotText(word.display().to_string()))).collect()
}

/// Parses the words after the program's name. Flags may stand anywhere, and the last of a kind wins.
pub fn parse(words: &[&str]) -> Result<Invocation, MinioError> {
    let mut found = Arguments::default();
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        let Some(flag) = word.strip_prefix("--").or(word.strip_prefix('-')) else {
            match word {
                _ if found.has_command => found.directories.push(word.to_owned()),
                "server" => found.has_command = true,
                "help" => return Ok(Invocation::Help),
                "version" => return Ok(Invocation::Version),
                _ => return Err(MinioError::Unsupported(format!("the command `{word}`"))),
            }
            continue;
        };
        let (name, attached) = flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value)));
        // The value is left out of messages, because it may be a secret.
        let shown = word.split('=').next().unwrap_or(word).to_owned();
        let mut value =
            || attached.or_else(|| words.next()).map(str::to_owned).ok_or_else(|| MinioError::NoValue(shown.clone()));
        let switch = || !matches!(attached, Some("false" | "False" | "FALSE" | "f" | "F" | "0"));
        match name {
            "" => {}
            "h" | "help" => return Ok(Invocation::Help),
            "v" | "version" => return Ok(Invocation::Version),
            "address" => found.address = Some(value()?),
            "console-address" => found.console_address = Some(value()?),
            "S" | "certs-dir" => found.certs_dir = Some(value()?),
            "C" | "config-dir" => found.config_dir = Some(value()?),
            "quiet" => found.quiet = switch(),
            "json" => found.json = switch(),
            _ if IGNORED_SWITCHES.contains(&name) => found.ignored.push(shown),
            _ if IGNORED_OPTIONS.contains(&name) => {
                value()?;
                found.ignored.push(shown);
            }
            _ => return Err(MinioError::Unsupported(format!("the flag `{shown}`"))),
        }
    }
    Ok(Invocation::Serve(found))
}

impl Arguments {
    /// Takes from `other` what this command line does not specify.
    pub fn or(self, other: Self) -> Self {
        Self {
            has_command: self.has_command,
            directories: if self.directories.is_empty() { other.directories } else { self.directories },
            address: self.address.or(other.address),
            console_address: self.console_address.or(other.console_address),
            certs_dir: self.certs_dir.or(other.certs_dir),
            config_dir: self.config_dir.or(other.config_dir),
            quiet: self.quiet || other.quiet,
            json: self.json || other.json,
            ignored: [self.ignored, other.ignored].concat(),
        }
    }
}
