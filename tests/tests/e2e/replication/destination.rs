//! What somebody else has put on an ordinary destination stays: a newer object, and a legal hold.

use std::time::Duration;

use holdfast_tests::client::checked;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::Sites;
use http::Method;
use tokio::time::sleep;

use super::{delete, get, on_sites, put, reads, small, tag, write};
use crate::remote::{Test, done, must};

/// The source at east and its destination at west.
const BUCKET: &str = "docs";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destination_keeps_a_newer_object_and_its_own_legal_hold() {
    on_sites(small(), small(), async |sites| -> Test {
        let (mut east, mut west) = (sites.east.client(), sites.west.client());
        for s3 in [&mut east, &mut west] {
            done(s3, Call::bucket(Method::PUT, BUCKET).header("x-amz-bucket-object-lock-enabled", "true")).await?;
        }
        for key in ["held", "tagged"] {
            done(&mut east, put(BUCKET, key, "east")).await?;
        }
        done(&mut east, set_hold("OFF")).await?;
        let noncurrent = write(&mut east, put(BUCKET, "contested", "first")).await?;
        sites.connect(BUCKET).await?;
        sites.east.run("replicate start docs --to west").await?;
        sites.east.drained(BUCKET).await?;

        done(&mut west, set_hold("ON")).await?;
        let (code, output) = sites.east.attempt("replicate verify docs").await?;
        must(code == Some(1) && output.contains("held: the legal hold differs"), output)?;
        sites.east.drained(BUCKET).await?;
        assert_eq!(hold(&mut west).await?, "ON");

        removal_of_a_noncurrent_version(sites, &noncurrent).await?;
        done(&mut west, tag(BUCKET, "tagged", "by", "west")).await?;
        let (code, output) = sites.east.attempt("replicate start docs").await?;
        let named = ["contested: is overwritten", "tagged: keeps its data, but its tags are replaced"];
        must(code == Some(1) && named.iter().all(|it| output.contains(it)) && !output.contains("held:"), output)?;
        sites.east.run("replicate start docs --yes").await?;
        sites.east.drained(BUCKET).await?;
        reads(&mut west, get(BUCKET, "contested"), "second").await?;
        assert_eq!(hold(&mut west).await?, "ON");

        for status in ["ON", "OFF"] {
            done(&mut east, set_hold(status)).await?;
        }
        sites.east.drained(BUCKET).await?;
        assert_eq!(hold(&mut west).await?, "OFF");
        Ok(())
    })
    .await;
}

/// The removal comes after the destination's object, but says nothing about the key's current version.
async fn removal_of_a_noncurrent_version(sites: &Sites, noncurrent: &str) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    sites.cut();
    done(&mut east, put(BUCKET, "contested", "second")).await?;
    // A store reports times in whole seconds.
    sleep(Duration::from_secs(1)).await;
    done(&mut west, put(BUCKET, "contested", "west")).await?;
    done(&mut east, delete(BUCKET, "contested").query("versionId", noncurrent)).await?;
    sites.heal();
    let status = sites.east.until(BUCKET, "the sender", |status| status["backlog"] == 0).await?;
    must(status["parked"].as_u64() > Some(0), status.to_string())?;
    reads(&mut west, get(BUCKET, "contested"), "west").await
}

fn set_hold(status: &str) -> Call {
    let document = format!("<LegalHold><Status>{status}</Status></LegalHold>");
    Call { path: get(BUCKET, "held").path, ..checked::document(Method::PUT, BUCKET, "legal-hold", document) }
}

async fn hold(s3: &mut Raw) -> Result<String, Failure> {
    let document = done(s3, get(BUCKET, "held").query("legal-hold", "")).await?.text();
    Ok(xml::text(&document, "Status").unwrap_or(document))
}
