//! The pause of expiry: what it keeps, and what its preview counts.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::expiry::{ExpiryPause, ExpirySwitch, Overdue, PauseCause};
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::lifecycle::{Expiration, Lifecycle, Noncurrent, Rule};

use super::command::ExpiryRun;
use super::*;

const BUCKET: BucketId = BucketId(1);
const DAY_MS: u64 = 1000;
const LATER_MS: u64 = 40 * DAY_MS;

fn switch(revision: u64, paused: bool) -> Command {
    let pause = paused.then_some(ExpiryPause { cause: PauseCause::Operator, since_ms: 0 });
    Command::InstallExpiry(ExpirySwitch { revision, pause, is_pending: false })
}

/// A paused shard with one of everything that time removes, and four changes in its history.
fn paused_shard() -> (Index, Log) {
    let rule = Rule {
        enabled: true,
        expiration: Some(Expiration::Days(1)),
        noncurrent: Some(Noncurrent { days: 1, newer: 0 }),
        abort_uploads: Some(1),
        ..Rule::default()
    };
    let mut plain = bucket(1);
    plain.configuration.lifecycle = Some(Lifecycle { rules: vec![rule], day_ms: DAY_MS, size_varies: false });
    let mut recording = Bucket { revision: plain.revision + 1, ..plain.clone() };
    recording.configuration.relations.history = Some(HistoryWindow { days: 7, day_ms: DAY_MS });
    let mut versioned = Bucket { revision: recording.revision + 1, ..recording.clone() };
    versioned.configuration.versioning = Versioning::Enabled;

    let commands = [
        Command::InstallBucket(plain),
        put("undelete", inline("a")),
        delete(&["undelete"]),
        Command::InstallBucket(recording),
        put("history", inline("b")),
        delete(&["history"]),
        Command::InstallBucket(versioned),
        put("versions", inline("c")),
        put("versions", inline("d")),
        delete(&["marker"]),
        create_upload("upload", 1),
        Command::ReindexSeveral { buckets: vec![BUCKET], limit: 100 },
        switch(5, true),
    ];
    let index = shard(Arc::new(MemoryEngine::new()));
    let mut log = Log::default();
    for (now_ms, command) in (1..).zip(commands) {
        log.apply(&index, now_ms, command);
    }
    (index, log)
}

#[test]
fn a_command_that_is_committed_behind_a_pause_removes_nothing() {
    let runs = Command::ExpireRuns(vec![ExpiryRun { due_ms: 2 * DAY_MS, bucket: BUCKET, limit: 10 }]);
    for removal in [Command::Expire { limit: 10 }, runs, forget(), Command::TrimHistory { bucket: BUCKET }] {
        let (index, mut log) = paused_shard();
        let data = || {
            let is_data = |table: u8| table != Table::Applied as u8 && table != Table::ExpirySwitch as u8;
            rows(&index).into_iter().filter(|(_, suffix, _)| is_data(suffix[0])).collect::<Vec<_>>()
        };
        let before = data();

        // This is the delayed end of an earlier pause.
        log.apply(&index, LATER_MS, switch(4, false));
        log.apply(&index, LATER_MS, removal.clone());
        assert!(data() == before, "{removal:?}");

        log.apply(&index, LATER_MS, switch(6, false));
        log.apply(&index, LATER_MS, removal.clone());
        assert!(data() != before, "{removal:?}");
    }
}

#[test]
fn the_preview_counts_what_is_overdue_and_names_a_bucket_that_it_has_not_reached() {
    let (index, _) = paused_shard();
    let overdue = |now_ms, limit| index.overdue(now_ms, limit).unwrap().buckets.remove(&BUCKET);
    let expirations = Overdue { objects: 1, versions: 1, markers: 1, uploads: 1, ..Overdue::default() };

    assert_eq!(overdue(DAY_MS, 100), None);
    assert_eq!(overdue(3 * DAY_MS, 100), Some(expirations));
    assert_eq!(overdue(LATER_MS, 100), Some(Overdue { history_objects: 1, history_changes: 4, ..expirations }));

    assert_eq!(overdue(3 * DAY_MS, 0), Some(Overdue { is_partial: true, ..Overdue::default() }));
    assert!(overdue(LATER_MS, 4).unwrap().is_partial, "the history has five rows");
}

#[test]
fn a_shorter_window_that_arrives_during_a_pause_leaves_the_history_in_reach() {
    let (index, mut log) = paused_shard();
    let mut shortened = (*index.bucket(BUCKET).unwrap()).clone();
    shortened.revision += 1;
    shortened.configuration.relations.history = Some(HistoryWindow { days: 1, day_ms: DAY_MS });

    log.apply(&index, LATER_MS, Command::InstallBucket(shortened));
    assert_eq!(history::plan(&index, history::to(5)).map(|steps| steps.len()), Ok(2));
}
