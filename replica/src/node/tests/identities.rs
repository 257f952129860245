//! Gateways that read and change the identities at the same time.

use std::cell::Cell;

use futures::future::join_all;
use holdfast_cluster::router::Router;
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
async fn identities_that_have_moved_to_rows_are_still_served_as_one_record() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let router = cluster.router();

    for (name, bytes) in [("small", 100_000), ("large", 100_000), ("third", 10)] {
        set_policy(&router, name.to_owned(), bytes).await;

        let read = RootRequest::Identities { known: 0, copy: TrailingField(None) };
        let Response::Identities(Some(whole), _) = cluster.ask(Request::Root(read)).await else { panic!("no record") };
        assert_eq!(*whole, router.current_identities().await.unwrap());
    }
}
