//! MinIO's extensions of S3 do what they do in MinIO, or are refused. They never succeed with another meaning.

use async_compression::tokio::bufread::GzipEncoder;
use holdfast_tests::client::raw::{Call, Reply, Signing};
use holdfast_tests::failure::{Failure, on_cluster};
use http::Method;
use tokio::io::AsyncReadExt;

use crate::minio_mode::{Site, stop};
use crate::remote::{Test, client, must, one};

const ROOT: (&str, &str) = ("minioadmin", "minioadmin");
const FORCE: &str = "x-minio-force-delete";
const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

fn put(bucket: &str, key: &str) -> Call {
    Call::object(Method::PUT, bucket, key).body("x")
}

fn configure(bucket: &str, name: &str, document: &str) -> Call {
    Call::bucket(Method::PUT, bucket).query(name, "").body(document.to_owned())
}

fn purge(bucket: &str, key: &str) -> Call {
    Call::object(Method::DELETE, bucket, key).header(FORCE, true)
}

fn upload(bucket: &str, archive: Vec<u8>) -> Call {
    put(bucket, "batch.tar").body(archive).header("x-amz-meta-snowball-auto-extract", true)
}

fn anonymous(call: Call) -> Call {
    Call { signing: Signing::Anonymous, ..call }
}

/// A policy that lets everybody write and delete, except under `dir/kept/`.
fn open_policy(bucket: &str) -> Call {
    let statement = |effect: &str, keys: &str| {
        format!(
            r#"{{"Effect": "{effect}", "Principal": "*", "Action": ["s3:PutObject", "s3:DeleteObject"],
                "Resource": "arn:aws:s3:::{bucket}/{keys}"}}"#
        )
    };
    let statements = [statement("Allow", "*"), statement("Deny", "dir/kept/*")].join(",");
    configure(bucket, "policy", &format!(r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#))
}

fn archive(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, name, *content).unwrap();
    }
    builder.into_inner().unwrap()
}

fn is(reply: &Reply, status: u16, text: &str) -> Test {
    let shown = format!("not {status} {text}: {} {}", reply.status, reply.text());
    must(reply.status == status && reply.text().contains(text), shown)
}

fn versions(bucket: &str) -> Call {
    Call::bucket(Method::GET, bucket).query("versions", "").query("encoding-type", "url")
}

fn keys_of(listing: &Reply) -> Vec<String> {
    listing.text().split("<Key>").skip(1).filter_map(|rest| Some(rest.split_once('<')?.0.to_owned())).collect()
}

async fn keys(site: &Site, bucket: &str) -> Result<Vec<String>, Failure> {
    Ok(keys_of(&site.call(ROOT, versions(bucket)).await?))
}

async fn prepare(site: &Site, calls: impl IntoIterator<Item = Call>) -> Test {
    for call in calls {
        let reply = site.call(ROOT, call).await?;
        must(reply.status.is_success(), reply.text())?;
    }
    Ok(())
}

#[tokio::test]
async fn a_forced_delete_removes_all_that_it_covers_or_nothing() -> Test {
    let site = Site::new()?;
    let server = site.start(&mut site.minio(&[])).await?;
    let create = |name| Call::bucket(Method::PUT, name);
    let locked = create("locked").header("x-amz-bucket-object-lock-enabled", true);
    prepare(&site, [create("plain"), create("old"), locked, configure("old", "versioning", VERSIONING)]).await?;
    prepare(&site, ["dir/a", "dir/kept/b", "dir2/a", "dir/<&\u{1}", "dir/+ \r"].map(|key| put("plain", key))).await?;
    prepare(&site, [open_policy("plain"), put("locked", "a/b"), put("old", "k"), put("old", "k"), put("old", "k2")])
        .await?;

    let denied = site.call(ROOT, anonymous(purge("plain", "dir/"))).await?;
    is(&denied, 403, "every object")?;
    assert!(!denied.text().contains("kept"));
    is(&site.call(ROOT, purge("plain", "dir/").query("versionId", "null")).await?, 501, "version ID")?;
    is(&site.call(ROOT, purge("plain", "di")).await?, 204, "")?;
    assert_eq!(keys(&site, "plain").await?.len(), 5);
    is(&site.call(ROOT, anonymous(purge("plain", "dir2/"))).await?, 204, "")?;
    is(&site.call(ROOT, purge("plain", "dir")).await?, 204, "")?;
    assert_eq!(keys(&site, "plain").await?, [""; 0]);

    is(&site.call(ROOT, purge("locked", "a/")).await?, 400, "Object Lock")?;
    is(&site.call(ROOT, Call::bucket(Method::DELETE, "locked").header(FORCE, true)).await?, 405, "Object Lock")?;
    assert_eq!(keys(&site, "locked").await?, ["a/b"]);

    // The versions of one key span two pages.
    let names: Vec<_> = (0..995).map(|number| format!("many/{number}")).chain(vec!["many/z".to_owned(); 10]).collect();
    let files: Vec<_> = names.iter().map(|name| (name.as_str(), &b""[..])).collect();
    prepare(&site, [upload("old", archive(&files)), Call::object(Method::DELETE, "old", "k")]).await?;
    prepare(&site, [purge("old", "many/"), purge("old", "k")]).await?;
    assert_eq!(keys(&site, "old").await?, ["k2"]);
    is(&site.call(ROOT, Call::bucket(Method::DELETE, "old").header(FORCE, true)).await?, 204, "")?;
    is(&site.call(ROOT, versions("old")).await?, 404, "The specified bucket does not exist")?;
    is(&site.call(ROOT, create("plain")).await?, 409, "you already own it")?;
    stop(server).await
}

#[tokio::test]
async fn an_archive_is_extracted_with_the_rights_of_its_sender() -> Test {
    let site = Site::new()?;
    let server = site.start(&mut site.minio(&[])).await?;
    prepare(&site, [Call::bucket(Method::PUT, "tiles"), open_policy("tiles")]).await?;
    let (large, long) = ((0..300_001).map(|at| (at % 251) as u8).collect::<Vec<_>>(), "n".repeat(200));
    let plain = archive(&[("./a.png", b"first"), ("large", &large), (&long, b""), ("a.png", b"second")]);
    let mut gzip = Vec::new();
    GzipEncoder::new(&plain[..]).read_to_end(&mut gzip).await?;
    let get = |key: &str| Call::object(Method::GET, "tiles", key);

    let damaged = upload("tiles", plain.clone()).header("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==");
    is(&site.call(ROOT, damaged).await?, 400, "BadDigest")?;
    is(&site.call(ROOT, upload("tiles", vec![7; 2000])).await?, 400, "not a valid tar archive")?;
    is(&site.call(ROOT, upload("tiles", b"\xff\x06\0\0S2sTwO".to_vec())).await?, 501, "use gzip")?;
    is(
        &site.call(ROOT, upload("tiles", archive(&[("large", &large)])[..200_000].to_vec())).await?,
        400,
        "ends within",
    )?;
    is(&site.call(ROOT, anonymous(upload("tiles", archive(&[("dir/kept/a", b"x")])))).await?, 403, "Access Denied")?;
    assert_eq!(keys(&site, "tiles").await?, [""; 0]);

    let prefixed = upload("tiles", gzip).header("x-amz-meta-minio-snowball-prefix", "/z/");
    prepare(&site, [upload("tiles", plain), Call { sign_body: true, ..prefixed }]).await?;
    let expected: Vec<_> =
        ["", "z/"].iter().flat_map(|at| ["a.png", "large", &long].map(|name| format!("{at}{name}"))).collect();
    assert_eq!(keys(&site, "tiles").await?, expected);
    for at in ["", "z/"] {
        let picture = site.call(ROOT, get(&format!("{at}a.png"))).await?;
        assert_eq!((picture.text().as_str(), picture.header("content-type")), ("second", Some("image/png")));
        assert!(site.call(ROOT, get(&format!("{at}large"))).await?.body == large);
    }

    let mixed = upload("tiles", archive(&[("dir/kept/a", &large), ("dir/b", b"x")]));
    prepare(&site, [anonymous(mixed.header("x-amz-meta-minio-snowball-ignore-errors", true))]).await?;
    is(&site.call(ROOT, get("dir/b")).await?, 200, "x")?;
    is(&site.call(ROOT, get("dir/kept/a")).await?, 404, "")?;

    prepare(&site, [configure("tiles", "policy", r#"{"Version": "2012-10-17", "Statement": []}"#)]).await?;
    is(&site.call(ROOT, anonymous(put("tiles", "k"))).await?, 403, "")?;
    stop(server).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_its_own_name_holdfast_serves_only_what_an_ordinary_request_would_do() {
    on_cluster(one(), async |cluster| -> Test {
        let mut s3 = client(cluster);
        let versioning =
            |inner: &str| configure("data", "versioning", &VERSIONING.replace("<Status>", &format!("{inner}<Status>")));
        let delete_bucket = || Call::bucket(Method::DELETE, "data").header(FORCE, true);
        for (call, status, text) in [
            (Call::bucket(Method::PUT, "data"), 200, ""),
            (put("data", "dir/a"), 200, ""),
            (put("data", "k"), 200, ""),
            (purge("data", "k"), 204, ""),
            (purge("data", "dir/"), 501, "mc rm --recursive"),
            (purge("data", "dir"), 501, "mc rm --recursive"),
            (delete_bucket(), 409, "mc rm --recursive"),
            (upload("data", archive(&[("a", b"x")])), 501, "under the name minio"),
            (put("data", "k").header("x-minio-source-mtime", "2020-01-01T00:00:00Z"), 501, "holdfast migrate"),
            (Call::object(Method::GET, "data", "dir/a").query("lambdaArn", "a"), 501, "Object Lambda"),
            (versioning("<ExcludeFolders>true</ExcludeFolders>"), 501, "whole bucket"),
            (versioning("<ExcludeFolders>false</ExcludeFolders>"), 200, ""),
            (purge("data", "dir/a"), 501, "mc rm --recursive"),
        ] {
            is(&s3.call(call).await?, status, text)?;
        }
        let left = keys_of(&s3.call(versions("data")).await?);
        must(left == ["dir/a"], format!("{left:?}"))
    })
    .await;
}
