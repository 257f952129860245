//! Failback after the old site was left with compliance retentions that the new primary does not have.

use holdfast_tests::body;
use holdfast_tests::client::checked;
use holdfast_tests::client::raw::Call;
use http::Method;

use super::page::{SECOND_SITE, follow};
use super::{PRIMARY, delete, equal_versions, get, on_sites, put, reads, versions, with_customer_key, write};
use crate::events::single;
use crate::remote::{Test, done, must, refused};

const KEPT: &str = "photos-kept";
const UNTIL: &str = "2090-01-01T00:00:00Z";
const LARGE_BYTES: usize = 150_000;

fn compliant(call: Call) -> Call {
    call.header("x-amz-object-lock-mode", "COMPLIANCE").header("x-amz-object-lock-retain-until-date", UNTIL)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsent_compliance_versions_are_moved_with_their_locks_and_do_not_block_failback() {
    let ring = ("HOLDFAST_ENCRYPTION_KEYS", "one:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=");
    let options = || single(2, &[ring, ("HOLDFAST_CUSTOMER_KEYS_OVER", "any")]);
    on_sites(options(), options(), async |sites| -> Test {
        let (mut east, mut west) = (sites.east.client(), sites.west.client());
        done(&mut east, Call::bucket(Method::PUT, PRIMARY).header("x-amz-bucket-object-lock-enabled", "true")).await?;
        done(&mut east, put(PRIMARY, "locked-later", "east")).await?;
        let shared = write(&mut east, compliant(put(PRIMARY, "contested", "shared"))).await?;
        sites.connect(PRIMARY).await?;
        sites.pair(PRIMARY, PRIMARY).await?;
        sites.east.drained(PRIMARY).await?;

        sites.cut();
        let retention =
            format!("<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>{UNTIL}</RetainUntilDate></Retention>");
        let retain = checked::document(Method::PUT, PRIMARY, "retention", retention);
        for call in [
            Call { path: get(PRIMARY, "locked-later").path, ..retain },
            compliant(put(PRIMARY, "contested", "east")).header("x-amz-object-lock-legal-hold", "ON"),
            compliant(put(PRIMARY, "empty", "")),
            compliant(put(PRIMARY, "sse-s3", "east")).header("x-amz-server-side-encryption", "AES256"),
            with_customer_key(compliant(put(PRIMARY, "sse-c", body::make(1, LARGE_BYTES)))),
        ] {
            done(&mut east, call).await?;
        }
        follow(sites, SECOND_SITE, "Forced failover").await?;
        done(&mut west, put(PRIMARY, "contested", "west")).await?;
        let at_west = versions(&mut west, PRIMARY).await?;
        sites.heal();
        sites.east.until(PRIMARY, "the fence", |status| status["role"] == "fenced").await?;

        let reports = follow(sites, SECOND_SITE, "Return of the old site").await?;
        must(reports[1].contains("moved there with their compliance retention: 5"), reports[1].clone())?;
        let copies = versions(&mut east, KEPT).await?;
        assert_eq!(copies.len(), 5);
        for copy in &copies {
            let retention = done(&mut east, get(KEPT, &copy.key).query("retention", "")).await?.text();
            must(retention.contains("COMPLIANCE") && retention.contains("2090-01-01"), retention)?;
            refused(&mut east, delete(KEPT, &copy.key).query("versionId", &copy.id), 403, "AccessDenied").await?;
        }
        for key in ["contested", "locked-later", "sse-s3"] {
            reads(&mut east, get(KEPT, key), "east").await?;
        }
        body::verify(1, &done(&mut east, with_customer_key(get(KEPT, "sse-c"))).await?.body)?;
        let hold = done(&mut east, get(KEPT, "contested").query("legal-hold", "")).await?.text();
        must(hold.contains("ON"), hold)?;
        reads(&mut east, get(PRIMARY, "contested").query("versionId", &shared), "shared").await?;

        sites.west.drained(PRIMARY).await?;
        assert_eq!(equal_versions(sites, PRIMARY, PRIMARY).await?, at_west);
        let output = sites.east.run("replicate demote photos --keep-in unused").await?;
        must(output.contains("already a standby"), output)?;
        follow(sites, SECOND_SITE, "Failback").await?;
        done(&mut east, put(PRIMARY, "contested", "back")).await.map(drop)
    })
    .await;
}
