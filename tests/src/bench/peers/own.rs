//! A build of Holdfast. It gets only settings that the previous release knows too.

use std::path::PathBuf;

use http::Method;
use serde_json::json;

use super::setup::{Layout, MASTER_KEY, Security};
use crate::bench::Measured;
use crate::bench::subject::Subject;
use crate::cluster::node::Node;
use crate::cluster::{CHANGE_WITHIN, Cluster, Options};

pub struct OwnStore {
    /// The separate gateway, if the layout has one.
    gateway: Option<Node>,
    cluster: Cluster,
}

impl OwnStore {
    pub async fn start(
        program: PathBuf,
        mut options: Options,
        layout: Layout,
        is_coded: bool,
        security: Security<'_>,
    ) -> Measured<Self> {
        options.nodes = layout.nodes;
        let mut set = |name: &str, value: &str| options.env.push((format!("HOLDFAST_{name}"), value.to_owned()));
        set("REPLICAS", &layout.replicas.to_string());
        if is_coded {
            set("ERASURE_DELAY", "0");
        }
        if let Some(certificate) = security.certificate {
            set("TLS_CERT", &certificate.cert);
            set("TLS_KEY", &certificate.key);
            set("TLS_PLAIN", "admin,ops");
            set("PEER_TLS", "require");
            set("ENCRYPTION_KEYS", MASTER_KEY);
        }

        let cluster = Cluster::start_of(program, options).await?;
        if is_coded {
            cluster.turn_erasure_on(layout.code, CHANGE_WITHIN).await?;
        }
        if let Some(user) = security.user {
            let identities = json!({
                "policies": [{ "name": "bench", "document": user.policy }],
                "users": [{ "name": "bench", "policies": ["bench"] }],
                "keys": [{ "user": "bench", "access_key": user.keys.access, "secret_key": user.keys.secret }],
            });
            cluster.request(0, Method::POST, "/v1/provision", identities.to_string()).await?;
        }

        let mut gateway = layout.is_apart.then(|| cluster.gateway(layout.nodes));
        gateway.iter_mut().try_for_each(Node::start)?;
        Ok(Self { gateway, cluster })
    }

    pub fn subject(&self, largest: u64) -> Subject {
        let mut subject = Subject::of(&self.cluster, largest);
        if let Some(gateway) = &self.gateway {
            subject.target.gateways = vec![gateway.at(gateway.ports.s3)];
            subject.pids.extend(gateway.pid());
        }
        subject
    }

    pub fn into_cluster(self) -> Cluster {
        self.cluster
    }

    pub fn data_directories(&self) -> Vec<PathBuf> {
        self.cluster.nodes().map(|node| node.data.clone()).collect()
    }
}
