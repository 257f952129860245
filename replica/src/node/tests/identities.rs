//! Gateways that read and change the identities at the same time.

use std::cell::Cell;

use futures::future::join_all;
use holdfast_cluster::router::Router;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::identity::{Identities, IdentityChange};

use super::*;

/// Stores a policy of so many bytes, and returns how often the change was computed.
async fn set_policy(router: &Router, name: String, len: usize) -> u32 {
    let attempts = Cell::new(0);
    let decide = |_: &Identities| -> Result<Vec<IdentityChange>, String> {
        attempts.set(attempts.get() + 1);
        Ok(vec![IdentityChange::Policy(name.clone(), Some("x".repeat(len)))])
    };
    assert_eq!(router.change_identities(decide).await, Ok(true));
    attempts.get()
}

#[tokio::test(start_paused = true)]
async fn no_change_loses_twice_against_those_of_other_gateways() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let gateways = [(); 4].map(|()| cluster.router());
    let changes = (0..80).map(|number| set_policy(&gateways[number % 4], format!("p{number}"), 10));
    assert_eq!(join_all(changes).await.into_iter().max(), Some(2));
    for gateway in &gateways {
        assert_eq!(gateway.current_identities().await.unwrap().policies.len(), 80);
    }
}

#[tokio::test(start_paused = true)]
async fn the_format_rises_only_for_large_identities_and_when_no_older_gateway_listens() {
    let secret = ClusterSecret::new("secret").speaking(4);
    let cluster = Cluster::start(3, NodeConfig { secret: secret.clone(), ..NodeConfig::default() }).await;
    let (router, root) = (cluster.router(), cluster.host(0).group(GroupId::ROOT).unwrap());
    let format = async || {
        let read = RootRequest::Identities { known: 0, copy: TrailingField(None) };
        let Response::Identities(Some(whole), _) = cluster.ask(Request::Root(read)).await else { panic!("no record") };
        assert_eq!(*whole, router.current_identities().await.unwrap(), "an older gateway reads the same");
        cluster.until("the first node has the change", || root.index().identities().version == whole.version).await;
        root.index().reader().format().unwrap()
    };
    set_policy(&router, "small".to_owned(), 100_000).await;
    set_policy(&router, "second".to_owned(), 10).await;
    assert_eq!(format().await, 1);

    let older = cluster.gateway_speaking(3).await;
    set_policy(&router, "large".to_owned(), 100_000).await;
    set_policy(&router, "third".to_owned(), 10).await;
    assert_eq!(format().await, 1);

    drop(older);
    cluster.until("the gateway has left", || secret.versions().all_support(4)).await;
    set_policy(&router, "fourth".to_owned(), 10).await;
    assert_eq!(format().await, 4);
    cluster.until_all_have_format(4).await;
}
