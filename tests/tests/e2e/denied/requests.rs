//! A bucket with something to protect, and one valid request for each operation against it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::failure::Failure;
use http::Method;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::remote::done;

/// Appears in all protected data, and in no request.
pub const MARKER: &str = "classified";
/// The protected object. A multipart upload of the same key is open.
pub const SECRET: &str = "secret/doc";

#[derive(Default)]
pub struct Fixture {
    pub bucket: &'static str,
    pub version: String,
    pub upload: String,
    etag: String,
    part_etag: String,
}

/// `call` with a document and its checksum.
pub fn with_document(mut call: Call, document: String) -> Call {
    call.headers.retain(|(name, _)| name != "x-amz-checksum-sha256");
    call.header("x-amz-checksum-sha256", STANDARD.encode(Sha256::digest(&document))).body(document)
}

fn tagging(word: &str) -> String {
    format!("<Tagging><TagSet><Tag><Key>k</Key><Value>{word}</Value></Tag></TagSet></Tagging>")
}

/// The subresource of a bucket, the operations that get, put and delete it, and a document that contains `word` if it
/// can.
fn configurations(bucket: &str, word: &str) -> Vec<(&'static str, [&'static str; 3], String)> {
    let element = |path: &str, text: &str| {
        path.rsplit('/').fold(text.to_owned(), |inner, name| format!("<{name}>{inner}</{name}>"))
    };
    // The account as a principal grants nothing by itself.
    let resources = [format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")];
    let principal = json!({ "AWS": "arn:aws:iam::000000000000:root" });
    let statement =
        json!({ "Sid": word, "Effect": "Allow", "Principal": principal, "Action": "s3:*", "Resource": resources });
    let cors = format!("<AllowedMethod>GET</AllowedMethod><AllowedOrigin>https://{word}.example</AllowedOrigin>");
    let rule = format!(
        "<ID>{word}</ID><Filter><Prefix>x</Prefix></Filter><Status>Enabled</Status><Expiration><Days>9</Days></Expiration>"
    );
    let encryption = "ServerSideEncryptionConfiguration/Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm";
    let retention = element("Rule/DefaultRetention", "<Mode>GOVERNANCE</Mode><Days>1</Days>");
    vec![
        (
            "policy",
            ["GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy"],
            json!({ "Version": "2012-10-17", "Statement": statement }).to_string(),
        ),
        ("tagging", ["GetBucketTagging", "PutBucketTagging", "DeleteBucketTagging"], tagging(word)),
        ("cors", ["GetBucketCors", "PutBucketCors", "DeleteBucketCors"], element("CORSConfiguration/CORSRule", &cors)),
        (
            "lifecycle",
            ["GetBucketLifecycleConfiguration", "PutBucketLifecycleConfiguration", "DeleteBucketLifecycle"],
            element("LifecycleConfiguration/Rule", &rule),
        ),
        (
            "website",
            ["GetBucketWebsite", "PutBucketWebsite", "DeleteBucketWebsite"],
            element("WebsiteConfiguration/IndexDocument/Suffix", word),
        ),
        (
            "encryption",
            ["GetBucketEncryption", "PutBucketEncryption", "DeleteBucketEncryption"],
            element(encryption, "AES256"),
        ),
        (
            "ownershipControls",
            ["GetBucketOwnershipControls", "PutBucketOwnershipControls", "DeleteBucketOwnershipControls"],
            element("OwnershipControls/Rule/ObjectOwnership", "BucketOwnerPreferred"),
        ),
        (
            "publicAccessBlock",
            ["GetPublicAccessBlock", "PutPublicAccessBlock", "DeletePublicAccessBlock"],
            element("PublicAccessBlockConfiguration/BlockPublicAcls", "true"),
        ),
        (
            "notification",
            ["GetBucketNotificationConfiguration", "PutBucketNotificationConfiguration", ""],
            element("NotificationConfiguration", ""),
        ),
        (
            "replication",
            ["GetBucketReplication", "PutBucketReplication", "DeleteBucketReplication"],
            element(
                "ReplicationConfiguration",
                "<Role></Role><Rule><Status>Enabled</Status><Prefix></Prefix>\
                 <Destination><Bucket>arn:aws:s3:::copy</Bucket></Destination></Rule>",
            ),
        ),
        (
            "versioning",
            ["GetBucketVersioning", "PutBucketVersioning", ""],
            element("VersioningConfiguration/Status", "Enabled"),
        ),
        (
            "object-lock",
            ["GetObjectLockConfiguration", "PutObjectLockConfiguration", ""],
            element("ObjectLockConfiguration", &format!("<ObjectLockEnabled>Enabled</ObjectLockEnabled>{retention}")),
        ),
    ]
}

impl Fixture {
    pub async fn create(root: &mut Raw, bucket: &'static str) -> Result<Self, Failure> {
        let object = |method| Call::object(method, bucket, SECRET);
        let put = object(Method::PUT).header("x-amz-meta-level", MARKER).header("x-amz-tagging", format!("k={MARKER}"));
        let stored = done(root, put.body(MARKER)).await?;
        done(root, Call::object(Method::PUT, bucket, &format!("secret/{MARKER}"))).await?;
        done(root, Call::object(Method::PUT, bucket, "public/doc")).await?;
        let begun = done(root, object(Method::POST).query("uploads", "")).await?.text();
        let upload = xml::text(&begun, "UploadId").unwrap_or_default();
        let part = object(Method::PUT).query("partNumber", 1).query("uploadId", &upload).body(format!("{MARKER} part"));
        let part = done(root, part).await?;
        for (name, _, document) in configurations(bucket, MARKER).into_iter().take(3) {
            done(root, with_document(Call::bucket(Method::PUT, bucket).query(name, ""), document)).await?;
        }
        let [etag, part_etag] = [&stored, &part].map(|it| it.header("etag").unwrap_or_default().replace('"', ""));
        let version = stored.header("x-amz-version-id").unwrap_or("null").to_owned();
        Ok(Self { bucket, version, upload, etag, part_etag })
    }

    /// Whether a response contains something that only an authorized caller may know.
    pub fn is_revealed_by(&self, response: &str) -> bool {
        [MARKER, &self.etag, &self.part_etag].iter().any(|secret| response.contains(secret))
    }

    /// The requests by the names of their operations; those that only read come first.
    pub fn requests(&self) -> Vec<(&'static str, Call)> {
        let [get, head, put, post, delete] = [Method::GET, Method::HEAD, Method::PUT, Method::POST, Method::DELETE];
        let bucket = |method: &Method| Call::bucket(method.clone(), self.bucket);
        let object = |method: &Method| Call::object(method.clone(), self.bucket, SECRET);
        let public = |method: &Method| Call::object(method.clone(), self.bucket, "public/doc");
        let document = |call: Call, name: &str, text: &str| with_document(call.query(name, ""), text.to_owned());
        let part = || object(&put).query("partNumber", 1).query("uploadId", &self.upload);
        let (source, other) = (format!("/{}/{SECRET}", self.bucket), format!("/{}/public/doc", self.bucket));
        let parts = format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
            self.part_etag
        );
        let retention =
            "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2999-01-01T00:00:00Z</RetainUntilDate></Retention>";
        let mut all = vec![
            ("ListBuckets", Call::bucket(get.clone(), "")),
            ("HeadBucket", bucket(&head)),
            ("ListObjects", bucket(&get)),
            ("ListObjectsV2", bucket(&get).query("list-type", 2)),
            ("ListObjectVersions", bucket(&get).query("versions", "")),
            ("ListMultipartUploads", bucket(&get).query("uploads", "")),
            // The type is invalid, so that an authorized caller gets a 400 instead of an endless stream.
            ("ListenBucketNotification", bucket(&get).query("events", "s3:Nothing")),
            ("GetBucketReplicationMetrics", bucket(&get).query("replication-metrics", 2)),
            ("PullChanges", bucket(&post).query("changes", "")),
            ("Replicate", bucket(&post).query("replica", "").body("head")),
            ("GetBucketLocation", bucket(&get).query("location", "")),
            ("GetBucketAcl", bucket(&get).query("acl", "")),
            ("GetBucketPolicyStatus", bucket(&get).query("policyStatus", "")),
            ("HeadObject", object(&head)),
            ("GetObject", object(&get)),
            ("GetObject", object(&get).query("versionId", &self.version)),
            ("GetObjectAttributes", object(&get).query("attributes", "").header("x-amz-object-attributes", "ETag")),
            ("GetObjectTagging", object(&get).query("tagging", "")),
            ("GetObjectAcl", object(&get).query("acl", "")),
            ("GetObjectLegalHold", object(&get).query("legal-hold", "")),
            ("GetObjectRetention", object(&get).query("retention", "")),
            ("ListParts", object(&get).query("uploadId", &self.upload)),
            ("CopyObject", public(&put).header("x-amz-copy-source", &source)),
            ("CopyObject", object(&put).header("x-amz-copy-source", &other)),
            ("CompleteMultipartUpload", object(&post).query("uploadId", &self.upload).body(parts)),
            ("UploadPart", part().body("changed")),
            ("UploadPartCopy", part().header("x-amz-copy-source", &other)),
            ("AbortMultipartUpload", object(&delete).query("uploadId", &self.upload)),
            ("CreateMultipartUpload", object(&post).query("uploads", "")),
            ("PutObject", object(&put).body("changed")),
            ("PutObjectTagging", document(object(&put), "tagging", &tagging("changed"))),
            ("DeleteObjectTagging", object(&delete).query("tagging", "")),
            ("PutObjectAcl", object(&put).query("acl", "").header("x-amz-acl", "public-read")),
            ("PutObjectLegalHold", document(object(&put), "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")),
            ("PutObjectRetention", document(object(&put), "retention", retention)),
            ("RenameObject", public(&put).query("renameObject", "").header("x-amz-rename-source", &source)),
            ("DeleteObject", object(&delete)),
            ("DeleteObject", object(&delete).query("versionId", &self.version)),
            ("PutBucketAcl", bucket(&put).query("acl", "").header("x-amz-acl", "public-read")),
            ("CreateBucket", Call::bucket(put.clone(), "another")),
            ("DeleteBucket", bucket(&delete)),
        ];
        let versions =
            ["<VersionId></VersionId>", "<VersionId/>", "", &format!("<VersionId>{}</VersionId>", self.version)];
        for version in versions {
            let objects = format!("<Delete><Object><Key>{SECRET}</Key>{version}</Object></Delete>");
            all.push(("DeleteObjects", document(bucket(&post), "delete", &objects)));
        }
        for (name, [getter, putter, deleter], text) in configurations(self.bucket, "changed") {
            all.insert(0, (getter, bucket(&get).query(name, "")));
            all.push((putter, document(bucket(&put), name, &text)));
            all.extend((!deleter.is_empty()).then(|| (deleter, bucket(&delete).query(name, ""))));
        }
        all
    }
}
