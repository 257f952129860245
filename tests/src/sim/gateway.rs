//! The process of a simulated gateway.

use std::sync::Arc;

use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_gateway::auth::{BucketSource, RootKey, SigningSecret};
use holdfast_gateway::http::{Gateway, GatewayConfig};
use holdfast_gateway::metrics::GatewayMetrics;
use holdfast_gateway::s3::{S3Config, S3Service};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seam::Seams;
use holdfast_wire::transport::Client;

use super::cluster::{SECRET, keys};

/// The product's own parts, put together as the product does.
pub async fn gateway(seams: Seams, seeds: Vec<String>, name: String) {
    let client = Client::new(seams.clone(), ClusterSecret::new(SECRET));
    let membership = Membership::start(client, None, seeds, seams.clone());
    let router = Router::new(membership.clone(), seams.clone(), RouterOptions::default());
    let keys = keys();
    let root = RootKey::new(keys.access.clone(), SigningSecret::new(keys.secret)).expect("a sound key");
    let service = S3Service::new(router.clone(), seams.random.clone(), S3Config::new(keys.access));
    let buckets: Arc<dyn BucketSource> = Arc::new(router);
    let config = GatewayConfig::new(format!("{name}:9000"), root);
    let metrics = Arc::new(GatewayMetrics::default());
    let _gateway = Gateway::start(config, seams, service, Some(buckets), Arc::new(|| Ok(())), metrics)
        .await
        .expect("the simulated port is free");
    let _heard = membership;
    std::future::pending().await
}
