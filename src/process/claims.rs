//! `holdfast claims`: a process without a node or a gateway, which runs the provisioner of `crate::claims`.

use std::path::PathBuf;

use clap::{Args, value_parser};

use super::run;
use crate::command::flags::Flags;
use crate::command::{CommandResult, Program, Run, examples, flags, usage_error};
use crate::config::key::CommandRole;
use crate::config::{ClaimsConfig, Config, LogConfig, peers};
use crate::host;

/// The settings of a gateway that also apply to this process.
const SETTINGS: [&str; 18] = [
    "config",
    "peers",
    "cluster-secret",
    "other-cluster-secret",
    "peer-tls",
    "peer-cert",
    "peer-key",
    "peer-ca",
    "region",
    "default-object-ownership",
    "admin-listen",
    "admin-token",
    "ops-listen",
    "tls-cert",
    "tls-key",
    "audit-log",
    "log",
    "log-format",
];

/// Provision buckets and keys for the ObjectBucketClaims of a Kubernetes cluster
#[derive(Debug, Args)]
#[command(args = flags::named(&SETTINGS), after_help = examples(&[
    "holdfast claims --provisioner objects.holdfast.io/holdfast --bucket-host holdfast.objects.svc --bucket-port 80",
]))]
pub struct ClaimsCommand {
    /// Serve the StorageClasses with this provisioner; run only one process for each name
    #[arg(long, value_name = "NAME", value_parser = provisioner)]
    provisioner: String,
    /// Host name of the S3 endpoint, which applications get as BUCKET_HOST
    #[arg(long, value_name = "HOST")]
    bucket_host: String,
    /// Port of the S3 endpoint, which applications get as BUCKET_PORT
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    bucket_port: u16,
    /// Accept claims only in these namespaces [default: all]
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    namespaces: Vec<String>,
    /// URL of the Kubernetes API [default: that of the pod's cluster]
    #[arg(long, value_name = "URL", value_parser = kubernetes_url)]
    kubernetes_url: Option<String>,
    /// Directory with the files token and ca.crt for the Kubernetes API
    #[arg(long, value_name = "DIR", default_value = "/var/run/secrets/kubernetes.io/serviceaccount")]
    service_account: PathBuf,
    #[command(flatten)]
    flags: Flags,
}

impl Run for ClaimsCommand {
    fn run(self, program: &Program) -> CommandResult {
        let Self { provisioner, bucket_host, bucket_port, namespaces, kubernetes_url, service_account, flags } = self;
        let kubernetes_url = kubernetes_url
            .or_else(url_in_pod)
            .ok_or_else(|| usage_error("--kubernetes-url is required outside of a Kubernetes pod"))?;
        let claims =
            ClaimsConfig { provisioner, bucket_host, bucket_port, namespaces, kubernetes_url, service_account };
        let settings = flags.load().map_err(usage_error)?;
        let log = LogConfig::new(&settings).map_err(usage_error)?;
        let config = Config::new(CommandRole::Claims, &settings, &host::read).map_err(usage_error)?;
        let config = Config { release: program.release, claims: Some(claims), provision: None, ..config };
        Ok(run::serve(config, &log, 0, None))
    }
}

fn provisioner(name: &str) -> Result<String, &'static str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    let is_valid = name.len() <= 253 && name.chars().all(|c| is_plain(c) || matches!(c, '-' | '_' | '.' | '/'));
    match is_valid && name.starts_with(is_plain) && name.ends_with(is_plain) {
        true => Ok(name.to_owned()),
        false => Err("expected a name such as objects.holdfast.io/holdfast"),
    }
}

/// Without TLS, the token and the keys of claims would cross the network in the clear.
fn kubernetes_url(url: &str) -> Result<String, &'static str> {
    let url = url.trim_end_matches('/');
    match url.split_once("://") {
        Some(("https", _)) => Ok(url.to_owned()),
        Some(("http", address)) if peers::is_loopback(address) => Ok(url.to_owned()),
        _ => Err("expected https://HOST:PORT, or http://HOST:PORT on loopback"),
    }
}

/// The URL of the Kubernetes API, as the kubelet passes it to every pod.
pub fn url_in_pod() -> Option<String> {
    let (address, port) = (host::variable("KUBERNETES_SERVICE_HOST")?, host::variable("KUBERNETES_SERVICE_PORT")?);
    Some(if address.contains(':') {
        format!("https://[{address}]:{port}")
    } else {
        format!("https://{address}:{port}")
    })
}
