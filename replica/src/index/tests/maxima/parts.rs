//! An upload, and then an object, with many parts.

use super::*;
use crate::index::apply::PART_MIN;

const NAME: &str = "object";

/// Uploads the parts with these numbers, each as a blob of its own.
fn upload_parts(shard: &mut Shard, upload: u128, numbers: impl Iterator<Item = u16>) {
    for number in numbers {
        // Real IDs are random, and so take the most bytes.
        let id = u128::MAX - (upload << 16) - u128::from(number);
        shard.write(put_part(NAME, upload, number, blob(id, PART_MIN)));
    }
}

fn scenario(Size { count, page }: Size) -> Shard {
    let mut shard = Shard::new(Versioning::Enabled);
    let last = count as u16;
    for upload in 1..=3 {
        shard.write(create_upload(NAME, upload));
        upload_parts(&mut shard, upload, 1..last);
    }

    shard.measure("UploadPart, the last", Growth::Constant, |shard| upload_parts(shard, 1, last..=last));
    shard.measure("ListParts, the last page", Growth::Constant, |shard| {
        let listed =
            shard.index.reader().list_parts(BUCKET, &key(NAME), UploadId(1), last - page as u16, page).unwrap();
        assert_eq!(listed.as_ref().unwrap().1.len(), page as usize);
        listed
    });
    shard.measure_write("AbortMultipartUpload", Growth::Linear, abort(NAME, 2));
    let parts: Vec<_> = (1..=last).map(|number| (number, PART_MIN)).collect();
    shard.measure_write("CompleteMultipartUpload", Growth::Linear, complete(NAME, 1, &parts));

    let summary = shard.measure("HeadObject", Growth::OneRecord, |shard| shard.find(NAME, None).unwrap().summary);
    assert_eq!(summary.size, u64::from(count) * PART_MIN);
    shard.measure_write("PutObjectTagging", Growth::OneRecord, set_tags(NAME, vec![("a".into(), "b".into())]));
    shard.measure("ListObjects", Growth::OneRecord, |shard| shard.index.reader().list(&list("", None, page)).unwrap());
    shard.measure_write("DeleteObject, which adds a marker", Growth::OneRecord, delete(&[NAME]));
    shard.measure_write("DeleteObject of the version", Growth::Linear, delete_versions(NAME, [summary.version()]));

    shard.set_rules(vec![Rule { enabled: true, abort_uploads: Some(1), ..Rule::default() }]);
    shard.reindex();
    assert_eq!(shard.measure("Lifecycle aborts the upload", Growth::Linear, Shard::expire), 1);
    assert!(shard.index.blobs(None, 1).unwrap().is_empty());
    shard
}

#[test]
fn costs_follow_the_request() {
    compare(scenario, [30, 120], 10);
}

#[test]
#[ignore = "`make suite NAME=maxima-index` runs it"]
fn ten_thousand_parts() {
    compare(scenario, [2_000, 10_000], 1000);
}
