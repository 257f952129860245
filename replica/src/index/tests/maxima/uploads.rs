//! Many open uploads, of one key or of one key each.

use holdfast_wire::bucket::BucketState;
use holdfast_wire::request::ListUploads;

use super::*;

/// Real IDs are random, and so take the most bytes. Uploads of the same millisecond are listed by ID.
fn id_of(number: u32) -> u128 {
    u128::MAX / 2 + 1 + u128::from(number)
}

fn measure_listing(shard: &mut Shard, step: &'static str, list: ListUploads) -> usize {
    let (uploads, prefixes) = shard.measure(step, Growth::Constant, |shard| {
        let page = shard.index.reader().list_uploads(&list).unwrap();
        (page.uploads, page.prefixes)
    });
    uploads.len() + prefixes.len()
}

fn scenario(Size { count, page }: Size, name_of: fn(u32) -> String) -> Shard {
    let mut shard = Shard::new(Versioning::Off);
    let create = |number| create_upload(&name_of(number), id_of(number));
    for number in 1..count {
        shard.write(create(number));
    }

    shard.measure_write("CreateMultipartUpload", Growth::Constant, create(count));
    let first_page = ListUploads { limit: page, ..list_uploads("") };
    let marker = (name_of(count - page), Some(UploadId(id_of(count - page))));
    let last_page = ListUploads { after: Some(marker), ..first_page.clone() };
    let folders = ListUploads { delimiter: Some("/".to_owned()), ..first_page.clone() };
    assert_eq!(measure_listing(&mut shard, "ListMultipartUploads, the first page", first_page), page as usize);
    assert_eq!(measure_listing(&mut shard, "ListMultipartUploads, the last page", last_page), page as usize);
    assert_eq!(measure_listing(&mut shard, "ListMultipartUploads with a delimiter", folders), 1);

    let (name, id) = (name_of(count), id_of(count));
    shard.measure_write("UploadPart", Growth::Constant, put_part(&name, id, 1, inline("body")));
    shard.measure_write("CompleteMultipartUpload", Growth::Constant, complete(&name, id, &[(1, 4)]));
    shard.measure_write("PutObject", Growth::Constant, put(&name, inline("body")));
    shard.measure_write("DeleteObject", Growth::Constant, delete(&[&name]));
    shard.measure_write("AbortMultipartUpload", Growth::Constant, abort(&name_of(1), id_of(1)));

    shard.set_rules(vec![Rule { enabled: true, abort_uploads: Some(1), ..Rule::default() }]);
    shard.measure("Lifecycle indexes all uploads", Growth::Linear, Shard::reindex);
    shard.measure("Workers find nothing due", Growth::Constant, |shard| shard.look_for_work());

    shard.install(|home| home.state = BucketState::Deleting);
    shard.measure("DeleteBucket aborts one batch", Growth::Constant, |shard| {
        shard.apply(Command::AbortUploads { bucket: BUCKET })
    });
    shard.install(|home| home.state = BucketState::Active);
    assert!(shard.measure("Lifecycle aborts the others", Growth::Linear, |shard| shard.expire() > 0));
    assert_eq!(shard.index.usage(BUCKET).uploads, 0);
    shard
}

fn of_one_key(size: Size) -> Shard {
    scenario(size, |_| "folder/key".to_owned())
}

fn of_many_keys(size: Size) -> Shard {
    scenario(size, |number| format!("folder/{number:06}"))
}

#[test]
fn costs_follow_the_request() {
    compare(of_one_key, [1500, 2500], 10);
    compare(of_many_keys, [1500, 2500], 10);
}

#[test]
#[ignore = "`make suite NAME=maxima-index` runs it"]
fn a_hundred_thousand_uploads() {
    compare(of_one_key, [10_000, 100_000], 1000);
    compare(of_many_keys, [10_000, 100_000], 1000);
}

#[test]
fn a_listing_leaves_out_the_metadata_and_tags() {
    let mut shard = Shard::new(Versioning::Off);
    let Command::Write(Write::CreateUpload { bucket, mut upload }) = create_upload("key", 1) else { unreachable!() };
    upload.attributes = Attributes { storage_class: Some("STANDARD_IA".to_owned()), ..longest_attributes() };
    shard.write(Command::Write(Write::CreateUpload { bucket, upload }));

    let uploads = shard.index.reader().list_uploads(&list_uploads("")).unwrap().uploads;

    assert_eq!(uploads[0].attributes.storage_class.as_deref(), Some("STANDARD_IA"));
    assert!(encode(&uploads).len() < 100, "{} bytes", encode(&uploads).len());
}

/// Outcomes are stored, so they must be those of release 0.3.0 while it may be a replica.
#[test]
fn the_outcome_names_the_upload_only_from_format_6_on() {
    let (index, mut log) = (shard(Arc::new(MemoryEngine::new())), Log::default());
    log.apply(&index, 1, Command::InstallBucket(bucket(1)));

    for (format, id, expected) in [(5, 1, String::new()), (6, 3, UploadId(3).to_string())] {
        log.apply(&index, 1, Command::raising_to(format));
        // The second attempt of a request proposes another ID.
        for proposed in [id, id + 1] {
            let outcome = log.request(&index, Some(id), 1, create_upload("key", proposed));
            let CommandOutcome::Written(WriteOutcome::Stored { etag, .. }) = outcome else { panic!("{outcome}") };
            assert_eq!(etag, expected);
        }
    }
}
