//! `aws s3 cp` of one large file, with the CLI's default part size and concurrency.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use tokio::process::Command;

use crate::bench::Measured;
use crate::bench::load::Target;
use crate::cluster::tool;
use crate::rng::Rng;

pub const FILE_SIZE: u64 = 1 << 30;
const WITHIN: Duration = Duration::from_secs(300);

/// The local side of the copies.
pub struct AwsCli {
    original: String,
    downloaded: String,
}

impl AwsCli {
    /// Writes the file to upload into `dir`. Prints a notice and returns `None` if `aws` is not installed.
    pub fn new(dir: &Path) -> io::Result<Option<Self>> {
        match tool::run("aws", &["--version"]) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                println!("`aws s3 cp` is left out: `aws` is not on the PATH");
                return Ok(None);
            }
            said => said?,
        };
        let [original, downloaded] = ["original", "downloaded"].map(|name| dir.join(name).display().to_string());
        let (mut file, mut rng) = (File::create(&original)?, Rng::new(7));
        (0..FILE_SIZE >> 20).try_for_each(|_| file.write_all(&rng.bytes(1 << 20)))?;
        Ok(Some(Self { original, downloaded }))
    }

    pub async fn upload(&self, target: &Target) -> Measured<Duration> {
        copy(target, &self.original, &object(target)).await
    }

    /// Downloads what was uploaded, and compares it with the original.
    pub async fn download(&self, target: &Target) -> Measured<Duration> {
        let took = copy(target, &object(target), &self.downloaded).await?;
        let compared = tool::run("cmp", &[&self.original, &self.downloaded]);
        std::fs::remove_file(&self.downloaded)?;
        compared.map_err(|error| format!("the download differs from the upload: {error}"))?;
        Ok(took)
    }
}

fn object(target: &Target) -> String {
    format!("s3://{}/cli/file", target.bucket)
}

/// The CLI reads no settings of the user, looks up no instance metadata, and does not hide failures by retrying.
async fn copy(target: &Target, from: &str, to: &str) -> Measured<Duration> {
    let mut command = Command::new("aws");
    command
        .args(["--endpoint-url", &format!("http://{}", target.gateways[0]), "s3", "cp", "--only-show-errors", from, to])
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "HOME"))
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
    match output.status.success() {
        true => Ok(began.elapsed()),
        false => Err(format!("aws s3 cp {from} {to}: {}", String::from_utf8_lossy(&output.stderr).trim()).into()),
    }
}
