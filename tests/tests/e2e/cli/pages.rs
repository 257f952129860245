//! Lists of buckets come in pages, and a caller that asks for none still gets the whole list.

use holdfast_tests::bench::Measured;
use holdfast_tests::client::checked;
use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::Options;
use holdfast_tests::sites::Site;
use http::Method;
use serde_json::{Value, json};

/// With a policy of 18 KB each, they fill more than one page.
const BUCKETS: usize = 70;

fn large_policy(bucket: &str) -> String {
    let resources = Vec::from_iter((0..20).map(|number| format!("arn:aws:s3:::{bucket}/{number:0900}")));
    let statement = json!({ "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": resources });
    json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string()
}

fn length(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pages_of_a_list_add_up_to_the_whole() -> Measured<()> {
    let site = Site::start("east", Options { nodes: 1, ..Options::default() }).await?;
    let mut s3 = site.client();
    for number in 0..BUCKETS {
        let name = format!("bucket-{number:02}");
        checked::send(&mut s3, Call::bucket(Method::PUT, &name)).await?;
        checked::send(&mut s3, checked::document(Method::PUT, &name, "policy", large_policy(&name))).await?;
    }
    checked::send(&mut s3, Call::object(Method::PUT, "bucket-69", "key").body(b"five!".to_vec())).await?;

    let first = site.admin("/v1/buckets?after=").await?;
    assert!(first["next"].is_string() && (1..BUCKETS).contains(&length(&first["buckets"])), "{}", first["next"]);
    let whole = site.admin("/v1/buckets").await?;
    assert_eq!(length(&whole), BUCKETS);
    assert!(site.json("bucket list").await? == whole, "the command lists other buckets");

    let last = site.admin("/v1/usage?after=bucket-68").await?;
    assert_eq!((length(&last["buckets"]), &last["buckets"][0]["bytes"], &last["next"]), (1, &json!(5), &Value::Null));
    let usage = site.json("bucket usage").await?;
    assert_eq!(usage[BUCKETS - 1], last["buckets"][0]);
    assert_eq!(usage, site.admin("/v1/usage").await?);

    assert!(site.admin("/v1/policy-check?after=").await?["next"].is_string());
    assert_eq!(site.admin("/v1/policy-check").await?, json!([]));
    assert_eq!(site.json("policy check").await?, json!([]));

    assert_eq!(site.admin("/v1/remotes?after=").await?, json!({ "buckets": [], "next": null }));
    assert_eq!(site.admin("/v1/remotes").await?, json!([]));
    Ok(())
}
