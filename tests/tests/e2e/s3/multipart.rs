//! Uploads in parts, copies and bulk deletes.

use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{
    CompletedMultipartUpload, CompletedPart, Delete, MetadataDirective, ObjectAttributes, ObjectIdentifier,
};
use holdfast_tests::body;
use holdfast_tests::cluster::Options;
use holdfast_tests::failure::on_cluster;

use super::{MIB, Test, bytes_of, client, refused, with_bucket};

#[tokio::test]
async fn multipart() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let s3 = with_bucket(cluster, "parts").await?;
        let whole = body::make(5, 11 * MIB);
        let (key, slices) =
            ("dir/big", [whole.slice(..5 * MIB), whole.slice(5 * MIB..10 * MIB), whole.slice(10 * MIB..)]);
        let created = s3.create_multipart_upload().bucket("parts").key(key).metadata("m", "v").send().await?;
        let upload = created.upload_id().unwrap_or_default().to_owned();
        let mut parts = Vec::new();
        // Out of order, each through another gateway; the second one twice.
        for number in [2, 1, 3, 2] {
            let body = slices[number - 1].clone();
            let sent = client(cluster, number % 3)
                .upload_part()
                .bucket("parts")
                .key(key)
                .upload_id(&upload)
                .part_number(number as i32)
                .body(body.into())
                .send()
                .await?;
            parts.retain(|part: &CompletedPart| part.part_number() != Some(number as i32));
            parts.push(
                CompletedPart::builder()
                    .part_number(number as i32)
                    .set_e_tag(sent.e_tag().map(str::to_owned))
                    .set_checksum_crc32(sent.checksum_crc32().map(str::to_owned))
                    .build(),
            );
        }
        parts.sort_by_key(CompletedPart::part_number);
        let listed = s3.list_parts().bucket("parts").key(key).upload_id(&upload).send().await?;
        let sizes: Vec<_> = listed.parts().iter().filter_map(|part| part.size()).collect();
        assert_eq!(sizes, [5 * MIB as i64, 5 * MIB as i64, MIB as i64]);
        let uploads = client(cluster, 1).list_multipart_uploads().bucket("parts").send().await?;
        assert_eq!(uploads.uploads().iter().filter_map(|upload| upload.key()).collect::<Vec<_>>(), [key]);
        refused(s3.get_object().bucket("parts").key(key).send().await, "NoSuchKey");

        let complete = |parts: Vec<CompletedPart>| {
            s3.complete_multipart_upload()
                .bucket("parts")
                .key(key)
                .upload_id(&upload)
                .multipart_upload(CompletedMultipartUpload::builder().set_parts(Some(parts)).build())
                .send()
        };
        let wrong = vec![CompletedPart::builder().part_number(1).e_tag("\"00000000000000000000000000000000\"").build()];
        refused(complete(wrong).await, "InvalidPart");
        let mut disordered = parts.clone();
        disordered.swap(0, 1);
        refused(complete(disordered).await, "InvalidPartOrder");
        let done = complete(parts.clone()).await?;
        let etag = done.e_tag().unwrap_or_default().to_owned();
        assert!(etag.ends_with("-3\""), "{etag}");
        let again = complete(parts).await?;
        assert_eq!(again.e_tag(), Some(etag.as_str()), "repeated");
        let got = client(cluster, 2).get_object().bucket("parts").key(key).send().await?;
        assert_eq!(got.metadata().and_then(|m| m.get("m")).map(String::as_str), Some("v"));
        assert_eq!(got.e_tag(), Some(etag.as_str()));
        assert!(got.body.collect().await?.into_bytes() == whole);
        let second = s3.get_object().bucket("parts").key(key).part_number(2).send().await?;
        assert_eq!(second.parts_count(), Some(3));
        assert!(second.body.collect().await?.into_bytes() == slices[1]);
        let across = s3.get_object().bucket("parts").key(key).range("bytes=5242870-5242890").send().await?;
        assert!(across.body.collect().await?.into_bytes() == whole.slice(5_242_870..5_242_891));
        let attributes = s3
            .get_object_attributes()
            .bucket("parts")
            .key(key)
            .object_attributes(ObjectAttributes::ObjectSize)
            .object_attributes(ObjectAttributes::ObjectParts)
            .send()
            .await?;
        assert_eq!(attributes.object_size(), Some(11 * MIB as i64));

        let small = s3.create_multipart_upload().bucket("parts").key("small").send().await?;
        let small = small.upload_id().unwrap_or_default();
        let mut tiny = Vec::new();
        for number in 1..=2 {
            let part = s3.upload_part().bucket("parts").key("small").upload_id(small).part_number(number);
            let sent = part.body(ByteStream::from_static(b"tiny")).send().await?;
            tiny.push(CompletedPart::builder().part_number(number).set_e_tag(sent.e_tag().map(str::to_owned)).build());
        }
        let tiny = CompletedMultipartUpload::builder().set_parts(Some(tiny)).build();
        let complete = s3.complete_multipart_upload().bucket("parts").key("small").upload_id(small);
        refused(complete.multipart_upload(tiny).send().await, "EntityTooSmall");
        s3.abort_multipart_upload().bucket("parts").key("small").upload_id(small).send().await?;
        refused(s3.list_parts().bucket("parts").key("small").upload_id(small).send().await, "NoSuchUpload");

        let copied = s3.create_multipart_upload().bucket("parts").key("other/copied").send().await?;
        let copied = copied.upload_id().unwrap_or_default();
        let part = s3
            .upload_part_copy()
            .bucket("parts")
            .key("other/copied")
            .upload_id(copied)
            .part_number(1)
            .copy_source(format!("parts/{key}"))
            .copy_source_range("bytes=1048576-7340031")
            .send()
            .await?;
        let etag = part.copy_part_result().and_then(|result| result.e_tag()).map(str::to_owned);
        let one = CompletedPart::builder().part_number(1).set_e_tag(etag).build();
        let one = CompletedMultipartUpload::builder().parts(one).build();
        let complete = s3.complete_multipart_upload().bucket("parts").key("other/copied").upload_id(copied);
        complete.multipart_upload(one).send().await?;
        assert!(bytes_of(&s3, "parts", "other/copied").await? == whole.slice(MIB..7 * MIB));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn copies_and_bulk_deletes() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let s3 = with_bucket(cluster, "copies").await?;
        for (at, size) in [100, 70_000, 3 * MIB].into_iter().enumerate() {
            let body = body::make(at as u64, size);
            let (from, to) = (format!("from{at}/a b"), format!("to{at}/c"));
            let put = s3.put_object().bucket("copies").key(&from).metadata("m", "old").body(body.clone().into());
            let put = put.send().await?;
            let source = format!("copies/from{at}/a%20b");
            let copy = || s3.copy_object().bucket("copies").key(&to).copy_source(&source);
            copy().send().await?;
            let got = client(cluster, 1).get_object().bucket("copies").key(&to).send().await?;
            assert_eq!(got.metadata().and_then(|m| m.get("m")).map(String::as_str), Some("old"));
            assert_eq!(got.e_tag(), put.e_tag());
            assert!(got.body.collect().await?.into_bytes() == body);
            copy().metadata_directive(MetadataDirective::Replace).metadata("m", "new").send().await?;
            let head = s3.head_object().bucket("copies").key(&to).send().await?;
            assert_eq!(head.metadata().and_then(|m| m.get("m")).map(String::as_str), Some("new"));
            refused(copy().copy_source_if_match("\"no\"").send().await, "PreconditionFailed");
            // The copy outlives its source.
            s3.delete_object().bucket("copies").key(&from).send().await?;
            assert!(bytes_of(&s3, "copies", &to).await? == body);
        }
        let itself = s3.copy_object().bucket("copies").key("to0/c").copy_source("copies/to0/c");
        refused(itself.send().await, "InvalidRequest");
        refused(s3.copy_object().bucket("copies").key("x").copy_source("copies/none").send().await, "NoSuchKey");

        let mut doomed = Delete::builder();
        for key in 0..40 {
            s3.put_object().bucket("copies").key(format!("bulk{key}/x")).send().await?;
            doomed = doomed.objects(ObjectIdentifier::builder().key(format!("bulk{key}/x")).build()?);
        }
        let doomed = doomed.objects(ObjectIdentifier::builder().key("never/was").build()?).build()?;
        let deleted = s3.delete_objects().bucket("copies").delete(doomed).send().await?;
        assert_eq!((deleted.deleted().len(), deleted.errors().len()), (41, 0), "{deleted:?}");
        let left = s3.list_objects_v2().bucket("copies").prefix("bulk").send().await?;
        assert_eq!(left.key_count(), Some(0));
        Ok(())
    })
    .await;
}
