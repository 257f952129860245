//! The AWS SDK for Rust against three real nodes.

mod attempts;
mod listings;
mod multipart;
mod objects;
mod repeats;
mod requests;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use bytes::Bytes;
use holdfast_tests::client::sdk::{self, Options as Sdk};
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::Failure;

type Test = Result<(), Failure>;

const MIB: usize = 1 << 20;

fn client(cluster: &Cluster, at: usize) -> Client {
    sdk::client(&cluster.endpoint(at), cluster.keys(), &Sdk::default())
}

/// A client of the first gateway and a bucket.
async fn with_bucket(cluster: &Cluster, bucket: &str) -> Result<Client, Failure> {
    let s3 = client(cluster, 0);
    s3.create_bucket().bucket(bucket).send().await?;
    Ok(s3)
}

#[track_caller]
fn refused<T: std::fmt::Debug, E: ProvideErrorMetadata + std::fmt::Debug>(result: Result<T, E>, code: &str) {
    let error = result.expect_err(code);
    assert_eq!(error.code(), Some(code), "{error:?}");
}

async fn bytes_of(s3: &Client, bucket: &str, key: &str) -> Result<Bytes, Failure> {
    Ok(s3.get_object().bucket(bucket).key(key).send().await?.body.collect().await?.into_bytes())
}
