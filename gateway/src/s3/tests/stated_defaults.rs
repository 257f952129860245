//! Defaults that a request spells out are returned, because Terraform compares what it reads with what it wrote.

use holdfast_wire::format::STATED_DEFAULTS_FORMAT;

use super::*;

/// Starts a gateway, and waits until a heartbeat has told it the cluster's format.
pub(super) async fn start() -> Gateway {
    let gateway = Gateway::start().await;
    let router = gateway.node.router();
    let format = || router.view()?.heartbeats.first()?.0.cluster_format;
    let known = async {
        while format() < Some(STATED_DEFAULTS_FORMAT) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), known).await.unwrap();
    gateway
}

async fn write_and_read(gateway: &Gateway, path: &str, document: String) -> String {
    let reply = gateway.send("PUT", path, &[], document).await;
    assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
    gateway.send("GET", path, &[], "").await.text()
}

#[tokio::test]
async fn disabled_mfa_delete_is_returned_once_it_was_stated() {
    const STATED: &str = "<MfaDelete>Disabled</MfaDelete>";
    let gateway = start().await;

    for (element, is_returned) in [("", false), (STATED, true), ("", true)] {
        let document = format!("<VersioningConfiguration>{element}<Status>Enabled</Status></VersioningConfiguration>");
        let stored = write_and_read(&gateway, "/bucket?versioning", document).await;
        assert_eq!(stored.contains(STATED), is_returned, "{stored}");
    }
}

#[tokio::test]
async fn only_the_rules_that_state_it_return_that_delete_markers_are_kept() {
    const STATED: &str = "<Expiration><ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker></Expiration>";
    let gateway = start().await;
    let rule = |element: &str| {
        format!(
            "<Rule><Status>Enabled</Status><Filter></Filter>{element}<NoncurrentVersionExpiration>\
             <NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration></Rule>"
        )
    };

    for (element, count) in [(STATED, 1), ("", 0)] {
        let document = format!("<LifecycleConfiguration>{}{}</LifecycleConfiguration>", rule(""), rule(element));
        let stored = write_and_read(&gateway, "/bucket?lifecycle", document).await;
        assert_eq!(stored.matches(STATED).count(), count, "{stored}");
    }
}
