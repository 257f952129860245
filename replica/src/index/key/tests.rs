//! The bytes of keys, and their order.

use proptest::prelude::*;

use super::*;
use crate::index::engine::behind;

fn text() -> impl Strategy<Value = String> {
    proptest::collection::vec(
        prop_oneof![Just('\0'), Just('\u{1}'), Just('a'), Just('/'), Just('ÿ'), any::<char>()],
        1..6,
    )
    .prop_map(|chars| chars.into_iter().collect())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn upload_keys_are_ordered_by_key_then_time_then_id(
        a in (text(), 0..3u64, 0..3u128), b in (text(), 0..3u64, 0..3u128)
    ) {
        let key = |(key, time, id): &(String, u64, u128)| upload(BucketId(1), key, *time, UploadId(*id));
        prop_assert_eq!(key(&a).cmp(&key(&b)), a.cmp(&b));
        prop_assert_eq!(read_upload_key(&key(&a)).unwrap(), a.0.as_bytes());
    }

    #[test]
    fn a_prefix_of_keys_is_a_range_of_uploads(key in text(), prefix in text()) {
        let row = upload(BucketId(1), &key, 7, UploadId(9));
        let from = uploads(BucketId(1), prefix.as_bytes());
        let inside = from <= row && row < behind(&from);
        prop_assert_eq!(inside, key.starts_with(&prefix));
        let from = uploads_of(BucketId(1), prefix.as_bytes());
        let inside = from <= row && row < behind(&from);
        prop_assert_eq!(inside, key == prefix);
    }

    #[test]
    fn versions_are_ordered_by_key_then_newest_first(
        a in (text(), 0..3u32, 0..3u64), b in (text(), 0..3u32, 0..3u64)
    ) {
        let seq = |group, index| Seq { group: GroupId(group), index };
        let key = |(key, group, index): &(String, u32, u64)| {
            version(BucketId(1), key.as_bytes(), seq(*group, *index))
        };
        let order = a.0.cmp(&b.0).then(b.1.cmp(&a.1)).then(b.2.cmp(&a.2));
        prop_assert_eq!(key(&a).cmp(&key(&b)), order);
        prop_assert_eq!(read_version_key(&key(&a)).unwrap(), a.0.as_bytes());
        let from = versions_of(BucketId(1), b.0.as_bytes());
        prop_assert_eq!(from <= key(&a) && key(&a) < behind(&from), a.0 == b.0);
        let from = versions(BucketId(1), b.0.as_bytes());
        prop_assert_eq!(from <= key(&a) && key(&a) < behind(&from), a.0.starts_with(&b.0));
    }

    #[test]
    fn expiry_rows_come_back(time_ms: u64, bucket: u64, key in text(), group: u32, index: u64, upload: u128) {
        let version = ExpiryKind::Version(key.into_bytes(), Seq { group: GroupId(group), index });
        for what in [version, ExpiryKind::Upload(UploadId(upload))] {
            let row = ExpiryKey { time_ms, bucket: BucketId(bucket), what };
            prop_assert_eq!(read_expiry(&expiry(time_ms, row.bucket, &row.what)), Some(row));
        }
    }

    #[test]
    fn object_keys_are_ordered_by_bucket_then_key(a in (0..3u64, text()), b in (0..3u64, text())) {
        let key = |(bucket, key): &(u64, String)| object(BucketId(*bucket), key.as_bytes());
        prop_assert_eq!(key(&a).cmp(&key(&b)), a.cmp(&b));
    }
}

#[test]
fn keys_are_these_bytes() {
    assert_eq!(pointer(GroupId(3)), [0, 0, 0, 3, 0, 0, 0, 0, 0]);
    assert_eq!(generation(GroupId(3), 5), [0, 0, 0, 3, 0, 0, 0, 5]);
    assert_eq!(object(BucketId(2), b"a\0b"), [0x10, 0, 0, 0, 0, 0, 0, 0, 2, b'a', 0, b'b']);
    assert_eq!(
        upload(BucketId(2), "a\0", 0x0102, UploadId(9)),
        [
            0x12, 0, 0, 0, 0, 0, 0, 0, 2, b'a', 0, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
            0, 0, 0, 0, 9
        ]
    );
    assert_eq!(part(UploadId(1), 258)[15..], [0, 1, 1, 2]);
    assert_eq!(body(1), [0x40, 0, 0, 0, 0, 0, 0, 0, 1]);
    assert_eq!(read_timed(&timed(Table::Trash, 5, 6)), Some((5, 6)));
    assert_eq!(read_id(&blob(BlobId(7))), Some(7));
    assert_eq!(read_number(&request(8)), Some(8));
    assert_eq!(generation_of(&generation(GroupId(1), 4)), Some(4));
}
