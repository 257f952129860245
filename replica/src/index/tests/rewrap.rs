//! Listing, counting and replacing wrapped data keys, and the format version of keys in a KMS.

use holdfast_wire::configuration::{BucketChange, Document, Versioning};
use holdfast_wire::encryption::rewrap::{BATCH_MAX, HolderCounts, Rewrap, SealHolder, SealSwap, SealedRecord};
use holdfast_wire::encryption::{BucketKey, Encryption, KmsChoice, KmsMaster, KmsSeal, Salt, SealedBy};
use holdfast_wire::id::{Epoch, Seq};
use holdfast_wire::lock::{BucketLock, LockMode, Retention};
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::{Refusal, RenameObject, Write, WriteOutcome};

use super::support::*;
use super::*;
use crate::index::command::RootCommand;

const BUCKET: BucketId = BucketId(1);

fn ring(name: &str, nonce: u8) -> Encryption {
    Encryption { by: SealedBy::Ring(name.to_owned()), wrapped: vec![nonce], salt: Salt(9) }
}

fn sealed(name: &str, seal: Encryption) -> Command {
    let mut put = put_object(name, inline("a chunk and its tag of 16 bytes"));
    put.attributes.seal = Some(seal);
    Command::Write(Write::Put(put))
}

fn begun() -> (Index, Log) {
    let (index, mut log) = (shard(Arc::new(MemoryEngine::new())), Log::default());
    log.apply(&index, 1, Command::InstallBucket(with_feed(bucket(1), "reader")));
    (index, log)
}

fn listed(index: &Index) -> Vec<SealedRecord> {
    index.reader().seals(BUCKET, &[]).unwrap().records
}

fn rewrap(records: Vec<SealedRecord>, name: &str) -> Command {
    let swap = |from: SealedRecord| SealSwap { to: ring(name, from.seal.wrapped[0]), from };
    Command::Write(Write::Rewrap(Rewrap { bucket: BUCKET, swaps: records.into_iter().map(swap).collect() }))
}

fn refusals(outcome: CommandOutcome) -> Vec<Option<Refusal>> {
    let CommandOutcome::Written(WriteOutcome::Deleted { keys, .. }) = outcome else { panic!("{outcome}") };
    keys.into_iter().map(Result::err).collect()
}

fn counted(mut scan: CensusScan) -> Vec<(String, HolderCounts)> {
    while scan.step().unwrap() {}
    scan.census.remove(&BUCKET).unwrap().keys.into_iter().map(|(key, counts)| (key.name, counts)).collect()
}

#[test]
fn every_kind_of_record_is_rewrapped_and_nothing_else_changes() {
    let (index, mut log) = begun();
    log.apply(&index, 2, sealed("deleted", ring("old", 1)));
    log.apply(&index, 3, delete(&["deleted"]));
    let mut home = with_feed(bucket(1), "reader");
    (home.revision, home.configuration.versioning) = (2, Versioning::Enabled);
    home.configuration.lock = Some(BucketLock::default());
    log.apply(&index, 4, Command::InstallBucket(home));
    for nonce in [2, 3] {
        let Command::Write(Write::Put(mut put)) = sealed("locked", ring("old", nonce)) else { unreachable!() };
        put.attributes.lock.retention = Some(Retention { mode: LockMode::Compliance, until_ms: 1 << 50 });
        log.apply(&index, 5, Command::Write(Write::Put(put)));
    }
    let Command::Write(Write::CreateUpload { bucket, mut upload }) = create_upload("open", 7) else { unreachable!() };
    upload.attributes.seal = Some(ring("old", 4));
    log.apply(&index, 6, Command::Write(Write::CreateUpload { bucket, upload }));
    log.apply(&index, 7, put("plain", inline("x")));
    log.apply(&index, 7, sealed("customer", Encryption { by: SealedBy::Customer, ..ring("", 5) }));
    let page = index.reader().seals(BUCKET, &[]).unwrap();
    assert_eq!((page.plain, page.customer, &page.next), (1, 1, &None));

    let state = || rows(&index).into_iter().filter(|row| row.1[0] != Table::Applied as u8);
    let without_format = || state().filter(|row| row.1[0] != Table::Format as u8).collect::<Vec<_>>();
    let before = without_format();
    assert_eq!(refusals(log.apply(&index, 100, rewrap(page.records, "new"))), [None, None, None, None]);
    let all = HolderCounts { versions: 2, deleted: 1, uploads: 1 };
    assert_eq!(counted(CensusScan::new(index.reader(), None).unwrap()), [("new".to_owned(), all)]);
    log.apply(&index, 101, rewrap(listed(&index), "old"));
    assert_eq!(without_format(), before);
}

#[test]
fn a_record_that_has_changed_or_moved_is_left_alone() {
    let (index, mut log) = begun();
    log.apply(&index, 2, sealed("a", ring("old", 1)));
    log.apply(&index, 2, sealed("b", ring("old", 2)));
    let stale = listed(&index);
    log.apply(&index, 3, sealed("a", ring("old", 3)));
    log.apply(&index, 3, rewrap(stale[1..].to_vec(), "newer"));
    let (before, changed) = (listed(&index), Some(Refusal::SourceChanged));
    assert_eq!(refusals(log.apply(&index, 4, rewrap(stale, "new"))), [changed.clone(), changed.clone()]);

    let mut resalted = SealSwap { from: before[0].clone(), to: ring("new", 3) };
    resalted.to.salt = Salt(1);
    let write = Write::Rewrap(Rewrap { bucket: BUCKET, swaps: vec![resalted] });
    assert_eq!(refusals(log.apply(&index, 5, Command::Write(write))), [changed]);

    let range = HashRange { first: 0, last: 0 };
    log.apply(&index, 6, Command::SetRange { range, epoch: Epoch(1) });
    assert_eq!(refusals(log.apply(&index, 7, rewrap(before[..1].to_vec(), "new"))), [Some(Refusal::WrongShard)]);
    assert_eq!(listed(&index), before);
}

#[test]
fn a_rename_cannot_hide_a_record_from_a_census() {
    let (index, mut log) = begun();
    for number in 0..BATCH_MAX {
        log.apply(&index, 2, sealed(&format!("m{number}"), ring("new", 1)));
    }
    log.apply(&index, 2, sealed("z", ring("old", 2)));
    let mut scan = CensusScan::new(index.reader(), None).unwrap();
    assert!(scan.step().unwrap());
    let (condition, from_condition) = Default::default();
    let rename = RenameObject { bucket: BUCKET, key: key("a"), from_key: key("z"), condition, from_condition };
    log.apply(&index, 3, Command::Write(Write::Rename(rename)));
    let versions: Vec<_> = counted(scan).into_iter().map(|(name, counts)| (name, counts.versions)).collect();
    assert_eq!(versions, [("new".to_owned(), BATCH_MAX as u64), ("old".to_owned(), 1)]);
}

fn kms_seals() -> [Encryption; 3] {
    let key = BucketKey { master: "k".to_owned(), version: 2, ciphertext: "c".to_owned() };
    let context = [("a".to_owned(), "b".to_owned())].into();
    let named = KmsChoice { key_id: Some("i".to_owned()), context, bucket_key: true };
    let kms = |choice, master| SealedBy::Kms(Box::new(KmsSeal { choice, master }));
    let of_ring = kms(KmsChoice::default(), KmsMaster::Ring("r".to_owned()));
    [SealedBy::Transit(Box::new(key.clone())), kms(named, KmsMaster::Transit(key)), of_ring]
        .map(|by| Encryption { by, ..ring("", 7) })
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn seals_and_their_commands_keep_their_bytes() {
    let bytes = |seal: Encryption| hex(&postcard::to_vec(&seal).unwrap());
    assert_eq!(bytes(ring("r", 7)), "000172010709");
    let expected = ["02016b020163010709", "0301016901016101620101016b020163010709", "03000000000172010709"];
    assert_eq!(kms_seals().map(bytes), expected);

    let entry = |command| hex(&Envelope { request: None, now_ms: 5, command }.encode());
    let holder = SealHolder::Deleted(Seq { group: SHARD, index: 4 });
    let swap = rewrap(vec![SealedRecord { key: key("k"), holder, seal: ring("r", 7) }], "s");
    assert_eq!(entry(swap), ["030005000e0101016b010304", "000172010709", "000173010709"].concat());
    assert_eq!(entry(Command::Root(RootCommand::RaiseKmsFormat)), "0300050417");
}

#[test]
fn only_what_older_releases_would_misread_needs_format_3() {
    assert_eq!(sealed("k", ring("r", 1)).format(), 1);
    assert_eq!(kms_seals().map(|seal| sealed("k", seal).format()), [3; 3]);
    for (algorithm, format) in [("AES256", 1), ("aws:kms", 3)] {
        let (mut home, text) = (bucket(1), format!("<Rule><SSEAlgorithm>{algorithm}</SSEAlgorithm></Rule>"));
        home.configuration.documents.insert(Document::Encryption, text.clone());
        let (name, change) = (home.name.clone(), BucketChange::Document(Document::Encryption, Some(text)));
        let commands = [Command::InstallBucket(home), Command::Root(RootCommand::ChangeBucket { name, change })];
        assert_eq!(commands.map(|command| command.format()), [format; 2]);
    }
}
