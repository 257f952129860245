//! One key with many versions, between two other keys.

use holdfast_wire::id::Seq;
use holdfast_wire::lifecycle::Noncurrent;
use holdfast_wire::replication::ListRecords;
use holdfast_wire::request::ListVersions;

use super::*;

const NAME: &str = "folder/key";

fn put_version(shard: &mut Shard) -> Seq {
    match shard.write(put(NAME, inline("body"))) {
        WriteOutcome::Stored { seq, .. } => seq,
        other => panic!("{other:?}"),
    }
}

/// `seqs` are the key's versions, oldest first.
fn measure_listings(shard: &mut Shard, seqs: &[Seq], page: u32) {
    let first_page = ListVersions { limit: page, ..list_versions() };
    let marker = seqs[page as usize];
    let after = ListFrom::After(NAME.to_owned());
    let last_page = ListVersions { after, after_version: Some(VersionId::Of(marker)), ..first_page.clone() };
    let folders = ListVersions { delimiter: Some("/".to_owned()), ..first_page.clone() };
    let records = ListRecords { bucket: BUCKET, round: 0, after: Some((NAME.to_owned(), marker)), limit: page };

    let objects =
        shard.measure("ListObjects", Growth::Constant, |it| it.index.reader().list(&list("", None, page)).unwrap());
    assert_eq!(objects.objects.len(), 3);

    let mut measure =
        |step, list| shard.measure(step, Growth::Constant, |it| it.index.reader().list_versions(&list).unwrap());
    assert!(measure("ListObjectVersions, the first page", first_page).more);
    let listed = measure("ListObjectVersions, the last page", last_page).versions;
    assert!(listed.iter().map(|version| &version.summary.seq).eq(seqs[..page as usize].iter().rev()));
    assert!(listed.iter().all(|version| !version.latest));
    assert_eq!(measure("ListObjectVersions with a delimiter", folders).prefixes, ["folder/"]);

    shard.measure("Replication compares the last page", Growth::Constant, |shard| {
        shard.index.reader().records(&records).unwrap().unwrap()
    });
}

fn scenario(Size { count, page }: Size) -> Shard {
    let mut shard = Shard::new(Versioning::Enabled);
    shard.write(put("a", inline("body")));
    shard.write(put("z", inline("body")));
    let mut seqs: Vec<Seq> = (1..count).map(|_| put_version(&mut shard)).collect();

    seqs.push(shard.measure("PutObject", Growth::Constant, put_version));
    let (oldest, newest) = (VersionId::Of(seqs[0]), VersionId::Of(seqs[seqs.len() - 1]));
    shard.measure("GetObject", Growth::Constant, |shard| shard.find(NAME, None).unwrap());
    shard.measure("GetObject of the oldest", Growth::Constant, |shard| shard.find(NAME, Some(oldest)).unwrap());
    measure_listings(&mut shard, &seqs, page);

    shard.measure_write("DeleteObject, which adds a marker", Growth::Constant, delete(&[NAME]));
    let marker = VersionId::Of(Seq { group: SHARD, index: shard.log.index });
    assert_eq!(shard.measure("GetObject behind the marker", Growth::Constant, |shard| shard.find(NAME, None)), None);
    shard.measure_write("DeleteObject of the marker", Growth::Constant, delete_versions(NAME, [marker]));
    shard.measure_write("DeleteObject of the newest", Growth::Constant, delete_versions(NAME, [newest]));
    shard.measure_write("DeleteObject of the oldest", Growth::Constant, delete_versions(NAME, [oldest]));
    let batch = page / 5;
    let next = seqs.iter().rev().skip(1).take(batch as usize).copied().map(VersionId::Of);
    shard.measure_write("DeleteObjects, one batch of the newest", Growth::Constant, delete_versions(NAME, next));

    let newer = page / 10;
    let noncurrent = Some(Noncurrent { days: 1, newer });
    shard.set_rules(vec![Rule { enabled: true, noncurrent, ..Rule::default() }]);
    shard.measure("Lifecycle indexes all versions", Growth::Linear, Shard::reindex);
    shard.measure("PutObject under that rule", Growth::Constant, put_version);
    shard.measure("Workers find nothing due", Growth::Constant, |shard| shard.look_for_work());
    let expired = shard.measure("Lifecycle expires all but the retained", Growth::Linear, Shard::expire);

    assert_eq!(expired, count - 2 - batch - newer);
    assert_eq!(shard.index.usage(BUCKET).versions, u64::from(newer));
    // Only the retained versions are each compared with those before them.
    let rows_read = shard.counts_of("Lifecycle expires all but the retained").rows_read;
    assert!(rows_read < (8 * count + newer * newer) as usize, "{rows_read} rows for {expired} versions");
    shard
}

#[test]
fn costs_follow_the_request() {
    compare(scenario, [300, 900], 100);
}

#[test]
#[ignore = "`make suite NAME=maxima-index` runs it"]
fn a_hundred_thousand_versions() {
    compare(scenario, [20_000, 100_000], 1000);
}
