//! Tests the ways of addressing, signing and answering a request.

use std::time::Duration;

use aws_sdk_s3::presigning::PresigningConfig;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{Tag, Tagging};
use holdfast_tests::client::plain;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::Options;
use holdfast_tests::failure::on_cluster;
use holdfast_wire::id::Seq;
use http::{Method, StatusCode};

use super::{Test, bytes_of, client, refused, with_bucket};

#[tokio::test]
async fn presigned_urls_and_virtual_hosts() {
    let domains = vec![("HOLDFAST_S3_DOMAINS".to_owned(), "s3.test".to_owned())];
    on_cluster(Options { env: domains, ..Options::default() }, async |cluster| -> Test {
        let s3 = with_bucket(cluster, "hosts").await?;
        s3.put_object().bucket("hosts").key("dir/k").body(ByteStream::from_static(b"here")).send().await?;
        let minute = || PresigningConfig::expires_in(Duration::from_secs(60));
        let url = s3.get_object().bucket("hosts").key("dir/k").presigned(minute()?).await?;
        let uri: http::Uri = url.uri().parse()?;
        let authority = uri.authority().map(|authority| authority.to_string()).unwrap_or_default();
        let path = uri.path_and_query().map(|path| path.to_string()).unwrap_or_default();
        let (status, body) = plain::get(&authority, &path, None).await?;
        assert_eq!((status, body.as_str()), (StatusCode::OK, "here"));
        let (status, body) = plain::get(&authority, &path.replace("dir/k", "dir/j"), None).await?;
        assert_eq!(status, StatusCode::FORBIDDEN, "{body}");
        let (status, body) = plain::get(&authority, "/hosts/dir/k", None).await?;
        assert_eq!(status, StatusCode::FORBIDDEN, "{body}");
        let put = s3.put_object().bucket("hosts").key("put/k").presigned(minute()?).await?;
        let uri: http::Uri = put.uri().parse()?;
        let path = uri.path_and_query().map(|path| path.to_string()).unwrap_or_default();
        let (status, body) = plain::request(Method::PUT, &authority, &path, None, "presigned").await?;
        assert_eq!(status, StatusCode::OK, "{body}");
        assert_eq!(bytes_of(&s3, "hosts", "put/k").await?, "presigned");

        let mut raw = Raw::new(&cluster.gateways()[1], cluster.keys().clone(), Duration::from_secs(15));
        let mut call = Call::bucket(Method::GET, "dir/k").header("host", "hosts.s3.test");
        let reply = raw.call(call.clone()).await?;
        assert_eq!((reply.status, reply.text().as_str()), (StatusCode::OK, "here"), "{}", reply.text());
        let account = call.clone().header("x-amz-expected-bucket-owner", "000000000000");
        assert_eq!(raw.call(account).await?.status, StatusCode::OK);
        call = call.header("x-amz-expected-bucket-owner", "somebody-else");
        assert_eq!(raw.call(call).await?.status, StatusCode::FORBIDDEN);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn modes_and_what_is_not_configured() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let s3 = with_bucket(cluster, "modes").await?;
        refused(s3.get_bucket_tagging().bucket("modes").send().await, "NoSuchTagSet");
        let tag = |name: &str, value: &str| Tag::builder().key(name).value(value).build();
        let tags = Tagging::builder().tag_set(tag("holdfast.ack", "all")?).tag_set(tag("team", "x")?).build()?;
        s3.put_bucket_tagging().bucket("modes").tagging(tags).send().await?;
        let read = client(cluster, 2).get_bucket_tagging().bucket("modes").send().await?;
        assert_eq!(read.tag_set().len(), 2);
        let wrong = Tagging::builder().tag_set(tag("holdfast.ack", "nobody")?).build()?;
        assert!(s3.put_bucket_tagging().bucket("modes").tagging(wrong).send().await.is_err());
        let mut raw = Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(15));
        for (name, value) in [("x-holdfast-ack", "leader"), ("x-holdfast-ack", "all"), ("x-holdfast-ack", "majority")] {
            let put = Call::object(Method::PUT, "modes", "k/x").body(value).header(name, value);
            let reply = raw.call(put).await?;
            assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
        }
        let put = raw.call(Call::object(Method::PUT, "modes", "k/x").body("newest")).await?;
        let seq = put.header("x-holdfast-seq").unwrap_or_default().to_owned();
        let written: Seq = seq.parse()?;
        for gateway in cluster.gateways() {
            raw.turn_to(gateway);
            let get = Call::object(Method::GET, "modes", "k/x").header("x-holdfast-read", "session");
            let reply = raw.call(get.header("x-holdfast-seq", &seq)).await?;
            assert_eq!((reply.status, reply.text().as_str()), (StatusCode::OK, "newest"));
            let read: Seq = reply.header("x-holdfast-seq").unwrap_or_default().parse()?;
            assert!(read.group == written.group && read.index >= written.index, "{read} after {written}");
            let get = Call::object(Method::GET, "modes", "k/x").header("x-holdfast-read", "eventual");
            assert!(matches!(raw.call(get).await?.status, StatusCode::OK | StatusCode::NOT_FOUND));
        }
        let bad = raw.call(Call::object(Method::GET, "modes", "k/x").header("x-holdfast-read", "sometimes")).await?;
        assert_eq!(bad.status, StatusCode::BAD_REQUEST);

        refused(s3.get_bucket_policy().bucket("modes").send().await, "NoSuchBucketPolicy");
        refused(s3.get_bucket_cors().bucket("modes").send().await, "NoSuchCORSConfiguration");
        refused(s3.get_bucket_lifecycle_configuration().bucket("modes").send().await, "NoSuchLifecycleConfiguration");
        assert!(s3.get_bucket_versioning().bucket("modes").send().await?.status().is_none());
        let payment = "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>";
        let faster = "<AccelerateConfiguration><Status>Enabled</Status></AccelerateConfiguration>";
        for (query, body) in [("accelerate", faster), ("requestPayment", payment)] {
            let reply = raw.call(Call::bucket(Method::PUT, "modes").query(query, "").body(body)).await?;
            assert_eq!(reply.status, StatusCode::NOT_IMPLEMENTED, "{query}: {}", reply.text());
        }
        // What is not understood must never fall through to the bucket or the object.
        for call in [
            Call::bucket(Method::DELETE, "modes").query("policies", ""),
            Call::object(Method::DELETE, "modes", "k/x").query("acl", ""),
        ] {
            let reply = raw.call(call).await?;
            assert!(!reply.status.is_success(), "{}", reply.status);
        }
        assert_eq!(bytes_of(&s3, "modes", "k/x").await?, "newest");
        Ok(())
    })
    .await;
}
