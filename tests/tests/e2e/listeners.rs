//! Every HTTP listener and route has the front's limits. `tests/front/listeners.py` enumerates and checks them.

use std::path::Path;
use std::time::Duration;

use holdfast_tests::cluster::binary;
use tokio::process::Command;

use crate::tools::python;

const LIMIT: Duration = Duration::from_secs(300);

#[tokio::test]
async fn every_listener_and_route_is_behind_the_front() {
    run("listeners.py").await;
}

#[tokio::test]
async fn the_limits_of_a_tenant_hold_and_its_usage_is_shown() {
    run("tenants.py").await;
}

/// Runs a script in `tests/front`, which starts its own server.
pub async fn run(script: &str) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("front").join(script);
    let mut command = Command::new(python());
    command.arg("-B").arg(script).arg(binary::find().unwrap()).kill_on_drop(true);
    let done = tokio::time::timeout(LIMIT, command.output()).await.unwrap().expect("Python runs (`make tools`)");
    assert!(
        done.status.success(),
        "{}{}",
        String::from_utf8_lossy(&done.stdout),
        String::from_utf8_lossy(&done.stderr)
    );
}
