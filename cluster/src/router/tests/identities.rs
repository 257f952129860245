use std::convert::Infallible;

use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::identity::{IdentityChange, IdentityUpdate, RecordName};
use holdfast_wire::request::RootRequest;

use super::*;

/// Sends a change to a root group that accepts every change, as release 0.2.0 does. The nodes report `format`.
async fn submit(format: Option<u8>, change: IdentityChange) -> Result<bool, String> {
    let fleet = FakeCluster::new(3, 1);
    for node in &fleet.nodes {
        node.say(Heartbeat { cluster_format: format, ..node.heartbeat() });
    }
    fleet.script(|_, request| match request {
        Request::Root(RootRequest::Identities { .. }) => {
            ok(Response::IdentityUpdate(Box::new(IdentityUpdate::Whole(Box::default())), None))
        }
        Request::Root(RootRequest::EditIdentities { .. }) => ok(Response::Done),
        _ => ScriptedReply::Soundly,
    });

    let bench = bench_of(fleet, None).await;
    let changed = bench.router.change_identities(|_| Ok::<_, Infallible>(vec![change.clone()])).await;
    changed.map_err(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn a_record_is_sent_only_to_a_cluster_that_has_its_format() {
    let limits = || RecordName::TenantLimits("shop").set(Some("requests=5".to_owned()));

    for format in [None, Some(4)] {
        let refusal = submit(format, limits()).await.unwrap_err();
        assert!(refusal.contains("holdfast cluster finalize"), "{refusal}");
        assert_eq!(submit(format, RecordName::Accepted.set(Some(String::new()))).await, Ok(true));
    }
    assert_eq!(submit(Some(5), limits()).await, Ok(true));
}
