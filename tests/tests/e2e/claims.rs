//! `holdfast claims` against a Kubernetes API in memory. The cases are in `tests/claims/test.py`.

use std::path::Path;
use std::time::Duration;

use holdfast_tests::cluster::binary;
use tokio::process::Command;

use crate::tools::python;

const LIMIT: Duration = Duration::from_secs(600);

#[tokio::test]
async fn claims_converge_after_kills_and_keep_tenants_apart() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("claims/test.py");
    let mut command = Command::new(python());
    command.arg("-B").arg(script).arg(binary::find().unwrap()).kill_on_drop(true);
    let done = tokio::time::timeout(LIMIT, command.output()).await.unwrap().expect("Python runs (`make tools`)");
    let (log, failures) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    assert!(done.status.success(), "{log}{failures}");
}
