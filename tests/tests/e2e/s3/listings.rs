//! Tests buckets and listings.

use aws_sdk_s3::primitives::ByteStream;
use holdfast_tests::cluster::Options;
use holdfast_tests::failure::on_cluster;

use super::{Test, client, refused, with_bucket};

#[tokio::test]
async fn buckets() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let (s3, other) = (client(cluster, 0), client(cluster, 1));
        assert_eq!(s3.list_buckets().send().await?.buckets().len(), 0);
        s3.create_bucket().bucket("one").send().await?;
        other.create_bucket().bucket("two").send().await?;
        // The owner's second creation in us-east-1 succeeds.
        other.create_bucket().bucket("one").send().await?;
        for through in 0..3 {
            let list = client(cluster, through).list_buckets().send().await?;
            let names: Vec<_> = list.buckets().iter().filter_map(|bucket| bucket.name()).collect();
            assert_eq!(names, ["one", "two"]);
        }
        s3.head_bucket().bucket("two").send().await?;
        let location = s3.get_bucket_location().bucket("two").send().await?;
        assert!(location.location_constraint().is_none_or(|place| place.as_str().is_empty()), "{location:?}");
        refused(s3.create_bucket().bucket("Not_A_Name").send().await, "InvalidBucketName");
        refused(s3.get_object().bucket("three").key("k").send().await, "NoSuchBucket");
        refused(s3.delete_bucket().bucket("three").send().await, "NoSuchBucket");

        s3.put_object().bucket("two").key("k").body(ByteStream::from_static(b"x")).send().await?;
        refused(other.delete_bucket().bucket("two").send().await, "BucketNotEmpty");
        other.delete_object().bucket("two").key("k").send().await?;
        other.delete_bucket().bucket("two").send().await?;
        assert!(s3.head_bucket().bucket("two").send().await.is_err());
        refused(s3.put_object().bucket("two").key("k").send().await, "NoSuchBucket");
        // A recreated bucket has none of the old one's contents.
        s3.create_bucket().bucket("two").send().await?;
        assert_eq!(s3.list_objects_v2().bucket("two").send().await?.key_count(), Some(0));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn listings() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let s3 = with_bucket(cluster, "lists").await?;
        // Many directories, so that every shard holds some of the keys.
        let mut keys: Vec<String> = (0..30).flat_map(|d| (0..3).map(move |k| format!("d{d:02}/k{k}"))).collect();
        keys.extend(["a b+c", "top", "z/ü"].map(str::to_owned));
        keys.sort();
        for key in &keys {
            s3.put_object().bucket("lists").key(key).body(ByteStream::from_static(b"x")).send().await?;
        }
        for page in [1, 7, 1000] {
            let (mut found, mut token) = (Vec::new(), None);
            loop {
                let list = client(cluster, found.len() % 3)
                    .list_objects_v2()
                    .bucket("lists")
                    .max_keys(page)
                    .set_continuation_token(token)
                    .send()
                    .await?;
                found.extend(list.contents().iter().filter_map(|object| object.key()).map(str::to_owned));
                token = list.next_continuation_token().map(str::to_owned);
                if token.is_none() {
                    break;
                }
            }
            assert_eq!(found, keys, "v2 in pages of {page}");
        }
        let (mut found, mut marker) = (Vec::new(), None);
        loop {
            let list = s3.list_objects().bucket("lists").max_keys(10).set_marker(marker).send().await?;
            found.extend(list.contents().iter().filter_map(|object| object.key()).map(str::to_owned));
            if list.is_truncated() != Some(true) {
                break;
            }
            marker = found.last().cloned();
        }
        assert_eq!(found, keys, "v1");
        let rolled = s3.list_objects_v2().bucket("lists").delimiter("/").send().await?;
        let prefixes: Vec<_> = rolled.common_prefixes().iter().filter_map(|common| common.prefix()).collect();
        assert_eq!((prefixes.len(), rolled.contents().len()), (31, 2), "{prefixes:?}");
        let (mut prefixes, mut marker) = (Vec::new(), None);
        loop {
            let list = s3.list_objects().bucket("lists").delimiter("/").max_keys(7).set_marker(marker).send().await?;
            prefixes.extend(list.common_prefixes().iter().filter_map(|common| common.prefix()).map(str::to_owned));
            marker = list.next_marker().map(str::to_owned);
            if list.is_truncated() != Some(true) {
                break;
            }
        }
        assert_eq!(prefixes.len(), 31, "{prefixes:?}");
        let under = s3.list_objects_v2().bucket("lists").prefix("d07/").start_after("d07/k0").send().await?;
        let under: Vec<_> = under.contents().iter().filter_map(|object| object.key()).collect();
        assert_eq!(under, ["d07/k1", "d07/k2"]);
        let none = s3.list_objects_v2().bucket("lists").max_keys(0).send().await?;
        assert_eq!((none.key_count(), none.is_truncated()), (Some(0), Some(false)));
        let encoded = s3
            .list_objects_v2()
            .bucket("lists")
            .prefix("a")
            .encoding_type(aws_sdk_s3::types::EncodingType::Url)
            .send()
            .await?;
        let key = encoded.contents().first().and_then(|object| object.key());
        assert!(matches!(key, Some("a%20b%2Bc" | "a+b%2Bc")), "{key:?}");
        // What was just deleted or made is never in, or missing from, the next listing.
        for round in 0..20 {
            let key = format!("fresh{round}/x");
            client(cluster, round % 3).put_object().bucket("lists").key(&key).send().await?;
            let list =
                client(cluster, (round + 1) % 3).list_objects_v2().bucket("lists").prefix("fresh").send().await?;
            assert!(list.contents().iter().any(|object| object.key() == Some(&key)), "{key}");
            client(cluster, (round + 2) % 3).delete_object().bucket("lists").key(&key).send().await?;
            let list = client(cluster, round % 3).list_objects_v2().bucket("lists").prefix("fresh").send().await?;
            assert_eq!(list.key_count(), Some(0), "{key}");
        }
        Ok(())
    })
    .await;
}
