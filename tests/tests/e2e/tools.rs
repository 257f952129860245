//! Runs the S3 tools that install quickly against three real nodes with default settings. `make suite NAME=compat`
//! runs all of them (`tests/compat`).

use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_tests::cluster::{Cluster, Options, tool};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::skip::{Need, skip};
use tokio::process::Command;

/// What `.ci/tools` installs.
const REQUIRED: &str = "boto3,s3cmd";
/// What it installs where the distribution's packages can be reached.
const BESIDES: &str = "rclone,restic";
const LIMIT: Duration = Duration::from_secs(300);

/// The Python that has them.
pub fn python() -> PathBuf {
    tool::directory().join("clients/bin/python")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_tools_wrote_comes_back_byte_for_byte() {
    // One of the tools tests SSE-S3.
    let ring = ("HOLDFAST_ENCRYPTION_KEYS".to_owned(), format!("of-a-test:{}=", "A".repeat(43)));
    let options = Options { env: vec![ring], ..Options::default() };
    on_cluster(options, async |cluster: &mut Cluster| -> Result<(), Failure> {
        let python = python();
        let beside = python.parent().expect("it lies in a directory");
        let path = format!("{}:{}", beside.display(), tool::search_path());
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/matrix.py");
        let mut command = Command::new(&python);
        command.arg("-B").arg(script).args(["--endpoint", &format!("http://{}", cluster.gateways()[0])]);
        command.args(["--only", &format!("{REQUIRED},{BESIDES}"), "--require", REQUIRED]);
        command.env("PATH", path).kill_on_drop(true);
        command.env("COMPAT_ACCESS_KEY", &cluster.keys().access).env("COMPAT_SECRET_KEY", &cluster.keys().secret);
        let done = tokio::time::timeout(LIMIT, command.output()).await?;
        let done = done.map_err(|error| Failure::new(format!("{}: {error} (`make tools`)", python.display())))?;
        let said = String::from_utf8_lossy(&done.stdout);
        println!("{said}");
        for tool in BESIDES.split(',').filter(|tool| said.contains(&format!("{tool}: not installed"))) {
            skip(Need::Package(tool), &format!("the round trip of {tool}"), &"it is not installed");
        }
        match done.status.success() {
            true => Ok(()),
            false => Err(Failure::new(format!("{said}{}", String::from_utf8_lossy(&done.stderr)))),
        }
    })
    .await;
}
