//! What `remote add --for` gives to a name does not pass to whoever creates a bucket of that name.

use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::on_cluster;
use holdfast_tests::webhook::{self, Webhook};
use http::Method;

use super::{run, single, user};
use crate::identities::allow;
use crate::remote::{Test, client, done, refused, works};

fn create(bucket: &str) -> Call {
    Call::bucket(Method::PUT, bucket)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_cannot_create_a_name_that_a_remote_is_open_to() {
    on_cluster(single(1, &[]), async |cluster: &mut Cluster| -> Test {
        let (mut root, webhook) = (client(cluster), Webhook::start().await?);
        let mut stranger = user(cluster, "stranger", &[allow("s3:CreateBucket", "*")]).await?;
        let mut team = user(cluster, "team", &[allow("s3:CreateBucket", "arn:aws:s3:::team-*")]).await?;
        done(&mut stranger, create("earlier")).await?;
        webhook.add_to(cluster, "hook", "photos,team-*,earlier", &[]).await?;
        webhook.add_to(cluster, "everybody", "*", &[]).await?;
        let (endpoint, keys) = (format!("http://{}", cluster.gateways()[0]), cluster.keys().clone());
        let add = format!("remote add store --endpoint {endpoint} --access-key {} --secret-key-file -", keys.access);
        works(cluster, &add.split(' ').chain(["--for", "docs=docs-copy"]).collect::<Vec<_>>(), &keys.secret).await?;

        for name in ["photos", "docs", "team-a"] {
            refused(&mut stranger, create(name), 403, "AccessDenied").await?;
            done(&mut root, create(name)).await?;
            refused(&mut stranger, create(name), 409, "BucketAlreadyExists").await?;
            done(&mut root, Call::bucket(Method::DELETE, name)).await?;
            refused(&mut stranger, create(name), 403, "AccessDenied").await?;
        }
        done(&mut stranger, create("earlier")).await?;
        done(&mut stranger, create("unmentioned")).await?;
        done(&mut team, create("team-a")).await?;
        done(&mut team, webhook::all_writes("team-a", "hook")).await?;
        run(cluster, "bucket create photos --owner stranger").await?;
        done(&mut stranger, webhook::all_writes("photos", "hook")).await.map(drop)
    })
    .await;
}
