//! Operators choose a bucket's placement with the command and in a provision file.

use std::fs;

use holdfast_tests::failure::on_cluster;
use serde_json::Value;

use crate::remote::{Test, holdfast, must, one, works};

const FILE: &str = "[[buckets]]\nname = 'chunks'\nplacement = 'key'\n[[buckets]]\nname = 'plain'\nplacement = 'key'\n";

#[tokio::test]
async fn only_a_new_bucket_gets_the_chosen_placement() {
    on_cluster(one(), async |cluster| -> Test {
        works(cluster, &["bucket", "create", "plain"], "").await?;
        for _ in 0..2 {
            works(cluster, &["bucket", "create", "registry", "--placement", "key"], "").await?;
        }
        let refused = holdfast(cluster, &["bucket", "create", "plain", "--placement", "key"], "").await?;
        must(refused.as_ref().is_err_and(|message| message.contains("placement root")), format!("{refused:?}"))?;

        let file = cluster.dir().join("provision.toml");
        fs::write(&file, FILE)?;
        let result = works(cluster, &["provision", &file.display().to_string()], "").await?.to_string();
        must(result.contains("bucket plain already exists with the placement root"), result.clone())?;

        for (name, expected) in [("plain", Value::Null), ("registry", "key".into()), ("chunks", "key".into())] {
            assert_eq!(works(cluster, &["bucket", "show", name], "").await?["placement"], expected, "{name}");
        }
        Ok(())
    })
    .await;
}
