//! Objects: their headers, conditions and checksums.

use std::time::Duration;

use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{ChecksumAlgorithm, ChecksumMode};
use bytes::Bytes;
use holdfast_tests::body;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::Options;
use holdfast_tests::failure::on_cluster;
use http::{Method, StatusCode};

use super::{MIB, Test, bytes_of, client, refused, with_bucket};

#[tokio::test]
async fn objects() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let s3 = with_bucket(cluster, "objects").await?;
        // Around the size up to which bodies travel inside the log entry, and above.
        for size in [0, 1, 4096, 65_535, 65_536, 65_537, MIB, 8 * MIB + 1] {
            let (key, body) = (format!("size/{size}"), body::make(size as u64, size));
            s3.put_object().bucket("objects").key(&key).body(body.clone().into()).send().await?;
            for through in 0..3 {
                let read = bytes_of(&client(cluster, through), "objects", &key).await?;
                assert!(read == body, "{size} bytes through gateway {through}");
            }
        }
        let object = || s3.put_object().bucket("objects").key("full");
        let put = object()
            .body(ByteStream::from_static(b"0123456789"))
            .content_type("text/x-test")
            .cache_control("no-cache")
            .content_disposition("attachment")
            .content_encoding("identity2")
            .content_language("de")
            .metadata("color", "blue")
            .metadata("empty", "")
            .send()
            .await?;
        assert_eq!(put.e_tag(), Some("\"781e5e245d69b566979b86e28d23f2c7\""));
        let head = client(cluster, 1).head_object().bucket("objects").key("full").send().await?;
        assert_eq!(head.content_length(), Some(10));
        assert_eq!(head.content_type(), Some("text/x-test"));
        assert_eq!(head.cache_control(), Some("no-cache"));
        assert_eq!(head.content_disposition(), Some("attachment"));
        assert_eq!(head.content_encoding(), Some("identity2"));
        assert_eq!(head.content_language(), Some("de"));
        assert_eq!(head.e_tag(), put.e_tag());
        assert!(head.last_modified().is_some());
        let metadata = head.metadata().expect("metadata");
        assert_eq!(metadata.get("color").map(String::as_str), Some("blue"));
        assert_eq!(metadata.get("empty").map(String::as_str), Some(""));

        let get = || s3.get_object().bucket("objects").key("full");
        for (range, part, stated) in [
            ("bytes=0-0", "0", "bytes 0-0/10"),
            ("bytes=3-5", "345", "bytes 3-5/10"),
            ("bytes=7-", "789", "bytes 7-9/10"),
            ("bytes=-2", "89", "bytes 8-9/10"),
            ("bytes=5-99", "56789", "bytes 5-9/10"),
        ] {
            let got = get().range(range).send().await?;
            assert_eq!(got.content_range(), Some(stated));
            assert_eq!(got.body.collect().await?.into_bytes(), part);
        }
        refused(get().range("bytes=10-").send().await, "InvalidRange");
        let etag = put.e_tag().unwrap_or_default();
        assert_eq!(get().if_match(etag).send().await?.content_length(), Some(10));
        refused(get().if_match("\"other\"").send().await, "PreconditionFailed");
        let unchanged = get().if_none_match(etag).send().await.expect_err("304");
        assert_eq!(unchanged.raw_response().map(|raw| raw.status().as_u16()), Some(304));
        let overridden = get().response_content_type("a/b").response_cache_control("c").send().await?;
        assert_eq!((overridden.content_type(), overridden.cache_control()), (Some("a/b"), Some("c")));

        refused(s3.get_object().bucket("objects").key("none").send().await, "NoSuchKey");
        s3.delete_object().bucket("objects").key("none").send().await?;
        s3.delete_object().bucket("objects").key("full").send().await?;
        for through in 0..3 {
            refused(client(cluster, through).get_object().bucket("objects").key("full").send().await, "NoSuchKey");
        }
        let odd = ["a b+c", "ü/ß/日本", "..", "a//b", "/lead", "%2e%2e%2f", "tail/", "q?x=1&y", "'\"<&>", "\u{1F600}"];
        for key in odd {
            let body = Bytes::from(key.as_bytes().to_vec());
            s3.put_object().bucket("objects").key(key).body(body.clone().into()).send().await?;
            assert_eq!(bytes_of(&s3, "objects", key).await?, body, "{key:?}");
        }
        let long = "k".repeat(1024);
        s3.put_object().bucket("objects").key(&long).body(ByteStream::from_static(b"l")).send().await?;
        refused(s3.put_object().bucket("objects").key(format!("{long}k")).send().await, "KeyTooLongError");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn conditions() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let s3 = with_bucket(cluster, "conditions").await?;
        let put = |key: &str, body: &'static str| {
            s3.put_object().bucket("conditions").key(key).body(ByteStream::from_static(body.as_bytes()))
        };
        // Of many that create one key through all gateways exactly one wins.
        for round in 0..3 {
            let mut racers = tokio::task::JoinSet::new();
            for racer in 0..24 {
                let s3 = client(cluster, racer % 3);
                racers.spawn(async move {
                    s3.put_object()
                        .bucket("conditions")
                        .key(format!("race{round}"))
                        .if_none_match("*")
                        .body(body::make(racer as u64, 100).into())
                        .send()
                        .await
                        .map(|_| racer as u64)
                });
            }
            let mut winners = Vec::new();
            while let Some(racer) = racers.join_next().await {
                match racer? {
                    Ok(winner) => winners.push(winner),
                    Err(error) => {
                        let code = error.code().unwrap_or_default().to_owned();
                        assert!(code == "PreconditionFailed" || code == "ConditionalRequestConflict", "{error:?}");
                    }
                }
            }
            assert_eq!(winners.len(), 1, "{winners:?}");
            let read = bytes_of(&s3, "conditions", &format!("race{round}")).await?;
            assert_eq!(body::verify(winners[0], &read), Ok(()));
        }
        let first = put("cas", "1").send().await?;
        let etag = first.e_tag().unwrap_or_default();
        let second = put("cas", "2").if_match(etag).send().await?;
        refused(put("cas", "3").if_match(etag).send().await, "PreconditionFailed");
        refused(put("absent", "3").if_match(etag).send().await, "NoSuchKey");
        refused(put("cas", "3").if_none_match("*").send().await, "PreconditionFailed");
        assert_eq!(bytes_of(&s3, "conditions", "cas").await?, "2");
        let delete = |etag: &str| s3.delete_object().bucket("conditions").key("cas").if_match(etag);
        refused(delete(etag).send().await, "PreconditionFailed");
        delete(second.e_tag().unwrap_or_default()).send().await?;
        refused(s3.get_object().bucket("conditions").key("cas").send().await, "NoSuchKey");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn checksums() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let s3 = with_bucket(cluster, "sums").await?;
        for size in [10, 200_000] {
            for algorithm in [
                ChecksumAlgorithm::Crc32,
                ChecksumAlgorithm::Crc32C,
                ChecksumAlgorithm::Crc64Nvme,
                ChecksumAlgorithm::Sha1,
                ChecksumAlgorithm::Sha256,
            ] {
                let (key, body) = (format!("{algorithm}/{size}"), body::make(size as u64, size));
                let put = s3.put_object().bucket("sums").key(&key).checksum_algorithm(algorithm.clone());
                put.body(body.clone().into()).send().await?;
                let got = client(cluster, 1).get_object().bucket("sums").key(&key);
                let got = got.checksum_mode(ChecksumMode::Enabled).send().await?;
                let stated = match algorithm {
                    ChecksumAlgorithm::Crc32 => got.checksum_crc32(),
                    ChecksumAlgorithm::Crc32C => got.checksum_crc32_c(),
                    ChecksumAlgorithm::Crc64Nvme => got.checksum_crc64_nvme(),
                    ChecksumAlgorithm::Sha1 => got.checksum_sha1(),
                    _ => got.checksum_sha256(),
                };
                assert!(stated.is_some(), "{key}");
                assert!(got.body.collect().await?.into_bytes() == body, "{key}");
            }
        }
        let put = || s3.put_object().bucket("sums").key("bad").body(ByteStream::from_static(b"body"));
        refused(put().checksum_crc32("AAAAAA==").send().await, "BadDigest");
        refused(put().content_md5("AAAAAAAAAAAAAAAAAAAAAA==").send().await, "BadDigest");
        refused(s3.get_object().bucket("sums").key("bad").send().await, "NoSuchKey");

        // Bodies that are signed, and signed wrongly.
        let gateway = &cluster.gateways()[0];
        let mut raw = Raw::new(gateway, cluster.keys().clone(), Duration::from_secs(15));
        let mut call = Call::object(Method::PUT, "sums", "signed").body("hello");
        call.sign_body = true;
        assert_eq!(raw.call(call).await?.status, StatusCode::OK);
        assert_eq!(bytes_of(&s3, "sums", "signed").await?, "hello");
        let mut forged = cluster.keys().clone();
        forged.secret.push('x');
        let mut forger = Raw::new(gateway, forged, Duration::from_secs(15));
        let reply = forger.call(Call::object(Method::PUT, "sums", "forged").body("hello")).await?;
        assert_eq!(reply.status, StatusCode::FORBIDDEN);
        assert!(reply.text().contains("SignatureDoesNotMatch"), "{}", reply.text());
        refused(s3.get_object().bucket("sums").key("forged").send().await, "NoSuchKey");
        Ok(())
    })
    .await;
}
