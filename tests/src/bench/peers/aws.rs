//! `aws s3 cp` of one large file, with the CLI's default part size and concurrency.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::process::Command;

use crate::bench::Measured;
use crate::bench::load::{Case, Kind, Target};
use crate::cluster::tool;
use crate::rng::Rng;

/// The CLI's defaults.
const PART_SIZE: u64 = 8 << 20;
const CONCURRENT_PARTS: u32 = 10;
const WITHIN: Duration = Duration::from_secs(300);

/// A copy of a file to or from a store.
#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    pub is_upload: bool,
    /// In bytes, and a multiple of 1 MiB.
    pub size: u64,
    /// Whether the object is encrypted with SSE-S3.
    pub has_sse: bool,
}

impl Transfer {
    /// The requests that the CLI sends for it.
    pub fn requests(self) -> Case {
        let kind = if self.is_upload { Kind::Parts } else { Kind::Get };
        let size = PART_SIZE.min(self.size);
        Case { kind, size, clients: CONCURRENT_PARTS, objects: 0, span: WITHIN, operations: None }
    }
}

/// The local side of the copies.
pub struct AwsCli {
    dir: PathBuf,
}

/// The store's side of a copy.
pub struct Remote<'a> {
    pub target: &'a Target,
    /// The CA bundle, if the store uses TLS.
    pub ca: Option<&'a str>,
    /// Each round uses the next gateway and a folder of its own, so that the gateway is not always the shard's leader.
    pub round: usize,
}

impl AwsCli {
    /// Keeps its files in `dir`. Prints a notice and returns `None` if `aws` is not installed.
    pub fn new(dir: &Path) -> io::Result<Option<Self>> {
        match tool::run("aws", &["--version"]) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                println!("`aws s3 cp` is left out: `aws` is not on the PATH");
                Ok(None)
            }
            version => version.map(|_| Some(Self { dir: dir.to_owned() })),
        }
    }

    fn original(&self, size: u64) -> PathBuf {
        self.dir.join(format!("original-{size}"))
    }

    /// Writes the file to upload, unless it exists.
    pub fn prepare(&self, size: u64) -> io::Result<()> {
        if self.original(size).exists() {
            return Ok(());
        }
        let mut file = File::create(self.original(size))?;
        let mut rng = Rng::new(7);
        (0..size >> 20).try_for_each(|_| file.write_all(&rng.bytes(1 << 20)))
    }

    /// Returns how long the CLI ran. A download is compared with the original afterwards.
    pub async fn copy(&self, transfer: Transfer, remote: &Remote<'_>) -> Measured<Duration> {
        let original = self.original(transfer.size).display().to_string();
        let object = format!("s3://{}/folder{}/file", remote.target.bucket, remote.round);
        if transfer.is_upload {
            let mut arguments = vec![original.as_str(), object.as_str()];
            if transfer.has_sse {
                arguments.extend(["--sse", "AES256"]);
            }
            return run(remote, &arguments).await;
        }

        let downloaded = self.dir.join("downloaded").display().to_string();
        let took = run(remote, &[&object, &downloaded]).await?;
        let compared = tool::run("cmp", &[&original, &downloaded]);
        std::fs::remove_file(&downloaded)?;
        compared.map_err(|error| format!("the download differs from the upload: {error}"))?;
        Ok(took)
    }
}

/// The CLI reads no settings of the user, looks up no instance metadata, and does not hide failures by retrying.
async fn run(remote: &Remote<'_>, arguments: &[&str]) -> Measured<Duration> {
    let Remote { target, ca, round } = remote;
    let scheme = if ca.is_some() { "https" } else { "http" };
    let endpoint = format!("{scheme}://{}", target.gateways[round % target.gateways.len()]);
    let mut command = Command::new("aws");
    command
        .args(["--endpoint-url", &endpoint, "s3", "cp", "--only-show-errors"])
        .args(arguments)
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "HOME"))
        .envs(ca.map(|ca| ("AWS_CA_BUNDLE", ca)))
        .env("AWS_ACCESS_KEY_ID", &target.keys.access)
        .env("AWS_SECRET_ACCESS_KEY", &target.keys.secret)
        .env("AWS_DEFAULT_REGION", "us-east-1")
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("AWS_CONFIG_FILE", "/dev/null")
        .env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
        .env("AWS_MAX_ATTEMPTS", "1")
        .kill_on_drop(true);

    let began = Instant::now();
    let output = tokio::time::timeout(WITHIN, command.output()).await??;
    if output.status.success() {
        return Ok(began.elapsed());
    }
    Err(format!("aws s3 cp {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim()).into())
}
