use holdfast_gateway_protocol::fixtures::replication::{configuration, link, rule};
use holdfast_wire::replication::{ReplicationLink, SiteRole};

use super::*;

const PATH: &str = "/bucket?replication";

fn set_role(gateway: &Gateway, role: SiteRole) {
    let mut tables = gateway.replica.0.lock();
    tables.configuration.relations.link = Some(ReplicationLink { role, ..link() });
    tables.changes += 1;
}

#[tokio::test]
async fn a_promoted_bucket_reports_that_it_replicates_everything() {
    let gateway = Gateway::start().await;
    assert_eq!(gateway.send("DELETE", PATH, &[], "").await.status, 204);
    set_role(&gateway, SiteRole::Standby);
    assert_eq!(gateway.send("GET", PATH, &[], "").await.element("Code"), "ReplicationConfigurationNotFoundError");
    set_role(&gateway, SiteRole::Primary);
    assert_eq!(gateway.send("GET", PATH, &[], "").await.element("Bucket"), "arn:aws:s3:::copy");
}

#[tokio::test]
async fn only_an_operator_ends_a_pairing_or_a_suspension() {
    let gateway = Gateway::start().await;
    for role in [SiteRole::Suspended, SiteRole::Primary, SiteRole::Demoting, SiteRole::Standby, SiteRole::Fenced] {
        set_role(&gateway, role);
        let reply = gateway.send("DELETE", PATH, &[], "").await;
        assert!(reply.status == 409 && reply.text().contains("holdfast replicate stop"), "{role}: {}", reply.text());
    }
}

#[tokio::test]
async fn invalid_rules_and_remote_buckets_are_rejected() {
    let gateway = Gateway::start().await;
    let put = async |priority| gateway.send("PUT", PATH, &[], configuration(&rule(priority, "", "Enabled", ""))).await;
    assert_eq!(put(-1).await.element("Code"), "InvalidRequest");
    gateway.replica.away("old/bucket");
    let reply = put(1).await;
    assert!(reply.status == 501 && reply.text().contains("remote bucket"), "{}", reply.text());
}

/// The fake replica accepts every write, so only the gateway can refuse one. The clock is paused, so that the cached
/// record stays fresh and the lookup cannot time out.
#[tokio::test(start_paused = true)]
async fn a_standby_refuses_an_upload_but_a_cached_role_does_not() {
    let gateway = Gateway::start().await;
    set_role(&gateway, SiteRole::Standby);
    let reply = gateway.send("PUT", "/bucket/key", &[], "data").await;
    assert!(reply.status == 403 && reply.text().contains("standby"), "{}", reply.text());
    set_role(&gateway, SiteRole::Primary);
    assert_eq!(gateway.send("PUT", "/bucket/key", &[], "data").await.status, 200);
}
