//! SSE-KMS objects keep their keys in a migration and in an import. Names in the key rings serve as key IDs.

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::on_cluster;
use http::Method;

use super::front::Front;
use super::{B, WITHIN, begin, finish, get, is_refused, migrate, reads};
use crate::import::import;
use crate::remote::{Test, add, client, done, must, put_in_parts, refused, works};
use crate::replication::kms::{is_encrypted, under_key, with_keys};

const IMPORTED: &str = "imported";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sse_kms_objects_keep_their_keys_unless_those_are_mapped() {
    on_cluster(with_keys('H', &["here", "hr"]), async |here: &mut Cluster| -> Test {
        let there = Cluster::start_with(with_keys('T', &["there", "hr", "absent"])).await?;
        let default = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>\
            aws:kms</SSEAlgorithm><KMSMasterKeyID>hr</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule>\
            </ServerSideEncryptionConfiguration>";
        let mut theirs = client(&there);
        for bucket in [B, IMPORTED] {
            let write = |key| Call::object(Method::PUT, bucket, key).body("secret");
            done(&mut theirs, Call::bucket(Method::PUT, bucket)).await?;
            done(&mut theirs, Call::bucket(Method::PUT, bucket).query("encryption", "").body(default)).await?;
            done(&mut theirs, under_key(write("kept"), "arn:aws:kms:hr")).await?;
            done(&mut theirs, under_key(write("stranded"), "absent")).await?;
        }
        imported(here, &there).await?;
        migrated(here, &there).await?;

        let mut ours = client(here);
        for bucket in [B, IMPORTED] {
            let read = |key| Call::object(Method::GET, bucket, key);
            done(&mut ours, Call::object(Method::PUT, bucket, "new").body("secret")).await?;
            is_encrypted(&mut ours, read("new"), "secret", "aws:kms hr").await?;
            is_encrypted(&mut ours, read("kept"), "secret", "aws:kms arn:aws:kms:hr").await?;
            is_encrypted(&mut ours, read("stranded"), "secret", "AES256").await?;
        }
        Ok(())
    })
    .await;
}

async fn imported(here: &Cluster, there: &Cluster) -> Test {
    let (code, report, said) = import(there, here, &[IMPORTED]).await?;
    must(code == Some(1) && report.to_string().contains("absent"), format!("{code:?}: {report}; {said}"))?;
    let (code, report, said) = import(there, here, &[IMPORTED, "--kms-key", "absent=AES256"]).await?;
    must(code == Some(0), format!("{code:?}: {report}; {said}"))
}

async fn migrated(here: &mut Cluster, there: &Cluster) -> Test {
    let (front, mut ours) = (Front::before(&there.endpoint(0)).await?, client(here));
    let whole = put_in_parts(&mut client(there), B, "parts", &[200_000]).await?;
    add(here, &front.endpoint, there.keys()).await?;
    works(here, &["user", "set", "ann"], "").await?;
    let key = works(here, &["key", "create", "ann"], "").await?;
    let [access, secret] = ["access_key", "secret_key"].map(|half| key[half].as_str().unwrap_or_default().to_owned());
    let mut ann = Raw::new(&here.gateways()[0], Keys { access, secret }, WITHIN);
    begin(here).await?;
    let policy = serde_json::json!({"Version": "2012-10-17", "Statement": {
        "Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::user/ann"},
        "Action": "s3:GetObject", "Resource": "arn:aws:s3:::moved/*",
    }});
    done(&mut ours, Call::bucket(Method::PUT, B).query("policy", "").body(policy.to_string())).await?;
    // This object cannot be stored here, so the source serves it.
    done(&mut ann, Call::object(Method::HEAD, B, "stranded")).await?;
    refused(&mut ann, get("stranded"), 403, "AccessDenied").await?;
    is_encrypted(&mut ours, get("stranded"), "secret", "aws:kms absent").await?;

    front.play(&[]);
    is_refused(here, &["migrate", B], "1 keys are missing").await?;
    is_refused(here, &["migrate", "finish", B], "1 keys are missing").await?;
    let report = migrate(here, &["status", B]).await?;
    let finding = report["differences"]["named"]["stranded"].as_str().unwrap_or_default();
    must(finding.contains("absent") && report["notes"].to_string().contains("kms:Decrypt"), report.to_string())?;
    migrate(here, &[B, "--kms-key", "absent=AES256"]).await?;
    finish(here, B).await?;
    reads(&mut ours, get("parts"), &whole).await
}
