//! A quota bounds the requests that add rows without adding data.

use holdfast_wire::acl::{Acl, Grantee, Permission};
use holdfast_wire::configuration::Versioning;
use holdfast_wire::id::{UploadId, VersionId};
use holdfast_wire::request::{Amend, Amendment, CopyPart, DeleteKey, Write, WriteOutcome};
use holdfast_wire::usage::Quota;

use super::{BUCKET, Shard, WINDOW};
use crate::index::command::{Command, CommandOutcome, QuotaStep};
use crate::index::tests::support::{copy, create_upload, delete, inline, key, list_versions, put, put_part};

const QUOTA: Quota = Quota { bytes: Some(4096), objects: None };
/// The quota allows fewer rows than this.
const ROUNDS: u16 = 20;

fn shard(is_finalized: bool) -> Shard {
    let mut shard = Shard::new(Versioning::Enabled);
    if is_finalized {
        shard.finalize();
    }
    shard.install(|home| home.configuration.quota = Some(QUOTA));
    for step in [QuotaStep::Return { spare: QUOTA.whole() }, QuotaStep::Take { share: QUOTA.whole() }] {
        shard.apply(Command::Quota { bucket: BUCKET, round: 1, step });
    }
    shard.apply(put("a", inline("")));
    shard.apply(create_upload("a", 1000));
    shard
}

/// Checks and applies a write as a leader does.
fn is_accepted(shard: &mut Shard, command: Command) -> bool {
    let mut limited = command.write().unwrap().clone();
    !shard.index.enforce_row_limit(&shard.home, &mut limited).unwrap()
        && command.write() == Some(&limited)
        && !matches!(shard.apply(command), CommandOutcome::Written(WriteOutcome::Refused(_)))
}

fn versions(shard: &Shard) -> Vec<Option<VersionId>> {
    let page = shard.index.reader().list_versions(&list_versions()).unwrap();
    page.versions.iter().map(|version| Some(version.summary.version())).collect()
}

fn delete_versions(versions: &[Option<VersionId>]) -> Command {
    let keys = versions.iter().map(|&version| DeleteKey { key: key("a"), version, condition: Default::default() });
    Command::Write(Write::Delete { bucket: BUCKET, keys: keys.collect(), bypass_governance: false })
}

fn copy_part(shard: &Shard, number: u16) -> Command {
    let from_seq = shard.index.object(BUCKET, &key("a")).unwrap().unwrap().summary.seq;
    Command::Write(Write::CopyPart(CopyPart {
        bucket: BUCKET,
        key: key("a"),
        upload: UploadId(1000),
        number,
        from_bucket: BUCKET,
        from_key: key("a"),
        from_seq,
    }))
}

fn amend(change: Amendment) -> Command {
    Command::Write(Write::Amend(Amend { bucket: BUCKET, key: key("a"), version: None, change }))
}

#[test]
fn no_request_adds_rows_forever() {
    type Request = fn(&Shard, u16) -> Command;
    let requests: [(&str, Request); 8] = [
        ("markers in turns", |shard, round| delete_versions(&[versions(shard)[0].filter(|_| round % 2 == 1)])),
        ("markers in one batch", |shard, round| delete_versions(&[versions(shard)[0].filter(|_| round > 0), None])),
        ("markers of absent keys", |_, round| delete(&[&round.to_string()])),
        ("empty objects", |_, round| put(&round.to_string(), inline(""))),
        ("empty copies", |shard, round| copy(&shard.index, "a", &round.to_string())),
        ("empty copied parts", |shard, round| copy_part(shard, round + 1)),
        ("uploads", |_, round| create_upload("a", round.into())),
        ("empty parts", |_, round| put_part("a", 1000, round + 1, inline(""))),
    ];
    for is_finalized in [false, true] {
        for (name, request) in requests {
            let mut shard = shard(is_finalized);
            let refused = (0..ROUNDS).find(|round| {
                let command = request(&shard, *round);
                !is_accepted(&mut shard, command)
            });
            assert!(refused > Some(10), "{name}, finalized {is_finalized}: refused in round {refused:?}");
        }
    }
}

#[test]
fn a_bucket_that_changes_have_filled_can_be_made_private_and_emptied() {
    let mut shard = shard(true);
    shard.apply(amend(Amendment::Acl(Some(Acl::default().and(Grantee::Everybody, Permission::Read)))));
    let tag = |round: u16| amend(Amendment::Tags(vec![("round".to_owned(), round.to_string())]));
    assert!(!(0..ROUNDS).all(|round| is_accepted(&mut shard, tag(round))));

    for command in [amend(Amendment::Acl(Some(Acl::private("me")))), amend(Amendment::Tags(Vec::new())), delete(&["a"])]
    {
        assert!(is_accepted(&mut shard, command));
    }
    let everything = delete_versions(&versions(&shard));
    assert!(is_accepted(&mut shard, everything));

    shard.now_ms += WINDOW.ms();
    shard.trim();
    assert_eq!(shard.index.usage(BUCKET).weight(), Default::default());
}

#[test]
fn a_batch_cannot_add_and_remove_the_null_marker_forever() {
    for is_finalized in [false, true] {
        let mut shard = shard(is_finalized);
        shard.install(|home| home.configuration.versioning = Versioning::Suspended);
        assert!(!(0..ROUNDS).all(|_| is_accepted(&mut shard, delete_versions(&[None, Some(VersionId::Null)]))));
    }
}
