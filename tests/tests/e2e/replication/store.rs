//! `PutBucketReplication` to an ordinary bucket, which a second cluster provides.

use holdfast_tests::body;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::Sites;
use http::Method;

use super::{
    configuration, create_versioned, delete, get, on_sites, put, reads, replication_status, rule, small, tag, under,
    versions, with_customer_key, write,
};
use crate::events::single;
use crate::remote::{Test, done, must, refused};

const SOURCE: &str = "docs";
const COPY: &str = "docs-copy";
const NO_DELETES: &str = "<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_select_what_an_ordinary_bucket_gets() {
    on_sites(single(1, &[("HOLDFAST_CUSTOMER_KEYS_OVER", "any")]), small(), async |sites| -> Test {
        let mut east = sites.east.client();
        create_versioned(&mut east, SOURCE).await?;
        sites.connect("docs=docs-copy").await?;
        refused(&mut east, configuration(SOURCE, &rules()), 400, "InvalidRequest").await?;
        create_versioned(&mut sites.west.client(), COPY).await?;
        unsupported_features(&mut east).await?;
        existing_objects(sites).await?;
        later_changes(sites).await?;
        verification(sites).await?;
        customer_keys(sites).await?;
        removal(sites).await
    })
    .await;
}

/// Everything under `all/`; new objects under `new/`; and objects with a tag, without their deletes.
fn rules() -> String {
    let only_new = "<ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>";
    let tagged = format!("<Filter><Tag><Key>copy</Key><Value>yes</Value></Tag></Filter>{NO_DELETES}");
    [rule(3, COPY, &under("all/")), rule(2, COPY, &(under("new/") + only_new)), rule(1, COPY, &tagged)].concat()
}

fn read_rules() -> Call {
    Call::bucket(Method::GET, SOURCE).query("replication", "")
}

/// Waits until everything is sent, and returns the keys of the destination's versions, and then `-KEY` for each marker.
async fn copies(sites: &Sites) -> Result<Vec<String>, Failure> {
    sites.east.drained(SOURCE).await?;
    let listed = versions(&mut sites.west.client(), COPY).await?;
    Ok(listed
        .into_iter()
        .map(|entry| if entry.etag.is_some() { entry.key } else { format!("-{}", entry.key) })
        .collect())
}

async fn unsupported_features(east: &mut Raw) -> Test {
    let plain = rule(1, COPY, &under(""));
    let to = |element: &str| plain.replace("</Destination>", &format!("{element}</Destination>"));
    let criteria = |name: &str| {
        let element = format!("<SourceSelectionCriteria><{name}><Status>Enabled</Status></{name}>");
        rule(1, COPY, &format!("{}{element}</SourceSelectionCriteria>", under("")))
    };
    let time = "<ReplicationTime><Status>Enabled</Status><Time><Minutes>15</Minutes></Time></ReplicationTime>";
    let owner = "<AccessControlTranslation><Owner>Destination</Owner></AccessControlTranslation>";
    for (feature, rules) in [
        ("ReplicationTime", to(time)),
        ("Metrics", to("<Metrics><Status>Enabled</Status></Metrics>")),
        ("AccessControlTranslation", to(owner)),
        ("ReplicaModifications", criteria("ReplicaModifications")),
        ("destination", plain.clone() + &rule(2, "another", &under("a"))),
        ("Not", rule(1, COPY, &format!("<Filter><Not><Prefix>a</Prefix></Not></Filter>{NO_DELETES}"))),
    ] {
        let reply = east.call(configuration(SOURCE, &rules)).await?;
        let message = xml::text(&reply.text(), "Message").unwrap_or_default();
        must(reply.status == 501 && message.contains(feature), format!("{feature}: {} {message}", reply.status))?;
    }
    refused(east, read_rules(), 404, "ReplicationConfigurationNotFoundError").await
}

async fn existing_objects(sites: &Sites) -> Test {
    let mut east = sites.east.client();
    for key in ["all/existing", "all/existing", "new/existing", "other/existing"] {
        done(&mut east, put(SOURCE, key, "existing")).await?;
    }
    done(&mut east, put(SOURCE, "other/tagged", "existing").header("x-amz-tagging", "copy=yes")).await?;
    done(&mut east, configuration(SOURCE, &rules())).await?;
    let stored = done(&mut east, read_rules()).await?.text();
    assert_eq!(xml::texts(&stored, "Priority"), ["3", "2", "1"]);
    assert_eq!(xml::texts(&stored, "Bucket"), ["arn:aws:s3:::docs-copy"; 3]);
    assert_eq!(copies(sites).await?, ["all/existing", "other/tagged"]);
    for (key, status) in [("all/existing", "COMPLETED"), ("new/existing", ""), ("other/existing", "")] {
        assert_eq!(replication_status(&mut east, get(SOURCE, key)).await?, status, "{key}");
    }
    Ok(())
}

async fn later_changes(sites: &Sites) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    let described = put(SOURCE, "all/described", body::make(1, 300_000)).header("content-type", "text/x-log");
    let first = write(&mut east, put(SOURCE, "new/k", "first")).await?;
    for call in [
        put(SOURCE, "new/k", "second"),
        described.header("x-amz-meta-colour", "gold").header("x-amz-tagging", "a=b"),
        put(SOURCE, "other/untagged", "stays here"),
        tag(SOURCE, "other/existing", "copy", "yes"),
        delete(SOURCE, "all/existing"),
        delete(SOURCE, "other/tagged"),
    ] {
        done(&mut east, call).await?;
    }
    let expected =
        ["all/described", "all/existing", "new/k", "new/k", "other/existing", "other/tagged", "-all/existing"];
    assert_eq!(copies(sites).await?, expected);
    reads(&mut west, get(COPY, "new/k"), "second").await?;
    let copy = done(&mut west, get(COPY, "all/described")).await?;
    body::verify(1, &copy.body)?;
    let headers = ["content-type", "x-amz-meta-colour", "x-amz-tagging-count"].map(|name| copy.header(name));
    assert_eq!(headers, [Some("text/x-log"), Some("gold"), Some("1")]);

    // Neither new tags nor the removal of a version add or remove anything there.
    done(&mut east, tag(SOURCE, "all/described", "changed", "later")).await?;
    done(&mut east, delete(SOURCE, "new/k").query("versionId", first)).await?;
    assert_eq!(copies(sites).await?, expected);
    let tags = done(&mut west, get(COPY, "all/described").query("tagging", "")).await?.text();
    assert_eq!(xml::texts(&tags, "Key"), ["changed"]);
    Ok(())
}

async fn verification(sites: &Sites) -> Test {
    let mut west = sites.west.client();
    for call in [put(COPY, "new/k", "tampered"), delete(COPY, "all/described"), put(COPY, "all/foreign", "stays")] {
        done(&mut west, call).await?;
    }
    let (code, output) = sites.east.attempt("replicate verify docs").await?;
    must(code == Some(1) && output.contains("new/k") && output.contains("all/described"), output)?;
    // The tampered object is newer, so it stays until an operator has seen it named.
    sites.east.until(SOURCE, "a parked change", |status| status["parked"] == 1).await?;
    let (code, output) = sites.east.attempt("replicate start docs").await?;
    must(code == Some(1) && output.contains("new/k") && !output.contains("all/foreign"), output)?;
    reads(&mut west, get(COPY, "new/k"), "tampered").await?;
    sites.east.run("replicate start docs --yes").await?;
    let status = sites.east.drained(SOURCE).await?;
    must(status["last_pass"]["cause"] == "verify" && status["last_pass"]["differences"] == 2, status.to_string())?;
    reads(&mut west, get(COPY, "new/k"), "second").await?;
    reads(&mut west, get(COPY, "all/foreign"), "stays").await?;
    sites.east.run("replicate verify docs --bytes 100%").await?;
    let status = sites.east.json("replicate status docs").await?;
    must(status[0]["last_pass"]["bytes_read"].as_u64() >= Some(300_000), status.to_string())
}

async fn customer_keys(sites: &Sites) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    done(&mut east, with_customer_key(put(SOURCE, "all/sse-c", "secret"))).await?;
    done(&mut east, put(SOURCE, "all/next", "data")).await?;
    sites.east.until(SOURCE, "a parked key", |status| status["parked"] == 1 && status["backlog"] == 0).await?;
    assert_eq!(replication_status(&mut east, with_customer_key(get(SOURCE, "all/sse-c"))).await?, "FAILED");
    let parked = &sites.east.json("parked docs").await?["events"][0];
    must(parked["key"] == "all/sse-c" && parked["error"].is_string(), parked.to_string())?;
    refused(&mut west, get(COPY, "all/sse-c"), 404, "NoSuchKey").await?;
    reads(&mut west, get(COPY, "all/next"), "data").await?;
    let is_behind = |status: &serde_json::Value| status["lag_seconds"].as_f64() > Some(1.0);
    sites.east.until(SOURCE, "a lag that counts the parked key", is_behind).await.map(drop)
}

async fn removal(sites: &Sites) -> Test {
    let mut east = sites.east.client();
    done(&mut east, Call::bucket(Method::DELETE, SOURCE).query("replication", "")).await?;
    refused(&mut east, read_rules(), 404, "ReplicationConfigurationNotFoundError").await?;
    assert_eq!(replication_status(&mut east, get(SOURCE, "all/next")).await?, "");
    assert_eq!(sites.east.json("replicate status --all").await?, serde_json::json!([]));
    reads(&mut sites.west.client(), get(COPY, "all/next"), "data").await
}
