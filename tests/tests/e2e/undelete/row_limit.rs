//! DeleteObjects in a bucket that has as many delete markers as its quota allows.

use holdfast_tests::client::checked::document;
use holdfast_tests::sites::Site;
use http::Method;

use super::Test;
use crate::events::single;
use crate::remote::{done, must, refused};
use crate::replication::{create_versioned, get, put};

const BUCKET: &str = "bkt";

#[tokio::test]
async fn a_key_beyond_the_limit_of_rows_fails_alone() -> Test {
    let site = Site::start("site", single(1, &[])).await?;
    let mut s3 = site.client();
    let delete_all = |keys: Vec<String>| {
        let objects: Vec<_> = keys.iter().map(|key| format!("<Object><Key>{key}</Key></Object>")).collect();
        document(Method::POST, BUCKET, "delete", format!("<Delete>{}</Delete>", objects.concat()))
    };
    create_versioned(&mut s3, BUCKET).await?;
    for key in ["plain", "retried"] {
        done(&mut s3, put(BUCKET, key, "data")).await?;
    }
    done(&mut s3, delete_all((0..1000).map(|number| format!("marker{number}")).collect())).await?;
    site.run("bucket quota bkt --objects 10").await?;

    let beside_absent = |key: &str| delete_all(vec!["absent".to_owned(), key.to_owned()]);
    let attempt = || beside_absent("retried").header("amz-sdk-invocation-id", "3f2b8c1e-7a4d-4e6f-9b0a-5c1d2e3f4a5b");
    let mut responses = Vec::new();
    for (key, call) in [("plain", beside_absent("plain")), ("retried", attempt()), ("retried", attempt())] {
        let text = done(&mut s3, call).await?.text();
        must(text.matches("<Error>").count() == 1 && text.contains("Quota"), text.clone())?;
        refused(&mut s3, get(BUCKET, key), 404, "NoSuchKey").await?;
        responses.push(text);
    }
    must(responses[1] == responses[2], "the retry has added another marker")
}
