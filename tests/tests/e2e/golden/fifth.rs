//! What a cluster holds from format 5 on: a tenant with limits, and a bucket with a history.

use std::time::{SystemTime, UNIX_EPOCH};

use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::READY_WITHIN;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::Site;
use holdfast_tests::wait;
use holdfast_text::timestamp;
use holdfast_wire::history::DAYS_MAX;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Test, body, done, holds};
use crate::remote::{must, refused};
use crate::replication::{delete, get, put};

const BUCKET: &str = "with-history";
/// The keys and lengths of the objects that only the history has. The second exceeds what the index holds inline.
const FORMER_OBJECTS: [(&str, usize); 2] = [("a/replaced", 100), ("b/deleted", 70_000)];
const ADDED: &str = "c/added";

pub async fn create_tenant(site: &Site) -> Test {
    site.run("user set clerk --tenant shop").await?;
    site.run("tenant limit shop --requests 500 --buckets 3 --bytes 1GiB").await.map(drop)
}

pub async fn has_tenant(site: &Site) -> Test {
    let expected = json!([{ "name": "shop", "members": ["clerk"], "requests": 500, "buckets": 3, "bytes": 1 << 30 }]);
    let tenants = site.json("tenant list").await?;
    must(holds(&expected, &tenants), format!("the tenants of {} are {tenants}", site.name))
}

/// A history with the longest window, so a stored one expires ten years after it was recorded.
#[derive(Serialize, Deserialize)]
pub struct BucketHistory {
    /// A time at which the bucket had only [`FORMER_OBJECTS`].
    before_changes: String,
}

impl BucketHistory {
    pub async fn create(site: &Site) -> Result<Self, Failure> {
        let mut s3 = site.client();
        done(&mut s3, Call::bucket(Method::PUT, BUCKET)).await?;
        site.run(&format!("bucket history {BUCKET} --days {DAYS_MAX}")).await?;
        for (key, len) in FORMER_OBJECTS {
            done(&mut s3, put(BUCKET, key, body(120, len))).await?;
        }

        let before_changes = timestamp::format_exact(quiet_moment().await?);

        let [(replaced, _), (deleted, _)] = FORMER_OBJECTS;
        done(&mut s3, put(BUCKET, replaced, "later")).await?;
        done(&mut s3, delete(BUCKET, deleted)).await?;
        done(&mut s3, put(BUCKET, ADDED, "later")).await?;
        Ok(Self { before_changes })
    }

    /// Checks the window and the preview of a rewind, and changes nothing.
    pub async fn check(&self, site: &Site) -> Test {
        let history = site.json(&format!("bucket history {BUCKET}")).await?;
        must(holds(&json!({ "days": DAYS_MAX, "objects": 2 }), &history), history.to_string())?;

        let preview = site.run(&format!("rewind {BUCKET} --to {}", self.before_changes)).await?;
        must(preview.contains("1 key restored, 1 replaced and 1 deleted"), preview)
    }

    /// Rewinds the bucket, and reads the former objects.
    pub async fn rewind(&self, site: &Site) -> Test {
        site.run(&format!("rewind {BUCKET} --to {} --apply", self.before_changes)).await?;

        let mut s3 = site.client();
        for (key, len) in FORMER_OBJECTS {
            must(done(&mut s3, get(BUCKET, key)).await?.body == body(120, len), format!("{key} has other data"))?;
        }
        refused(&mut s3, get(BUCKET, ADDED), 404, "NoSuchKey").await
    }
}

/// Returns a time in Unix milliseconds that is clearly after all earlier requests and before all later ones.
async fn quiet_moment() -> Result<u64, Failure> {
    const MARGIN_MS: u64 = 250;
    let now_ms = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;

    let moment = now_ms() + MARGIN_MS;
    let has_passed = async || (now_ms() > moment + MARGIN_MS).then_some(()).ok_or_else(String::new);
    wait::until("the clock to advance", READY_WITHIN, has_passed).await?;
    Ok(moment)
}
