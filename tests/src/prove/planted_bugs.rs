//! Planted bugs: each must be found, by seeds of the simulation or by a test that is named.

use std::path::Path;
use std::process::Command;

use holdfast_wire::planted::PlantedBug;

use super::ledger::Ledger;
use super::seeds::simulate;
use super::{HarnessError, cpu_seconds, output, text};

/// The test that must detect a bug.
#[derive(Clone, Copy, Debug)]
pub enum Finder {
    /// Seeds of this preset, from 1 on.
    Seeds(&'static str),
    /// The library test with this path.
    Test(&'static str),
}

/// The result of planting a bug.
#[derive(Clone, Debug)]
pub struct PlantedBugResult {
    pub fault: &'static str,
    pub finder: Finder,
    /// The seed that detected the bug and its message, or `None` if the bug was missed.
    pub found: Option<(u64, String)>,
    /// CPU seconds until then.
    pub cpu: f64,
}

/// Seeds to try before a bug counts as not found.
const SEEDS: u64 = 40;
/// Length of the safety phase.
const SAFETY: u64 = 8;
/// Bugs that break erasure coding in a way of their own, so that the preset `recode` has to find them too.
const ALSO_WHEN_CODED: [PlantedBug; 1] = [PlantedBug::VoteEarly];

pub fn finder(fault: PlantedBug) -> Finder {
    match fault {
        PlantedBug::VoteUnsynced => Finder::Seeds("election"),
        PlantedBug::EntriesUnsynced
        | PlantedBug::NameUnsynced
        | PlantedBug::BlobUnsynced
        | PlantedBug::AppliedApart => Finder::Seeds("power"),
        PlantedBug::RenamedUnsynced | PlantedBug::DirectorySkipped => {
            Finder::Test("blob::commit::tests::a_power_cut_leaves_a_groups_files_whole_or_unreported_and_absent")
        }
        PlantedBug::OneReplica | PlantedBug::PurgeUnmarked | PlantedBug::AppliedTwice => Finder::Seeds("kill"),
        PlantedBug::LeaseUnchecked | PlantedBug::StaleList => Finder::Seeds("partition"),
        PlantedBug::HeartbeatWaits => {
            Finder::Test("node::tests::slow_syncs::a_follower_answers_heartbeats_while_it_truncates_its_log")
        }
        PlantedBug::VoteTimesOut | PlantedBug::CampaignInterrupted => Finder::Seeds("slowvoter"),
        PlantedBug::StallCounted => Finder::Test("group::liveness::tests::a_stall_is_not_silence_but_ends_the_lease"),
        PlantedBug::EntriesAsHeartbeat
        | PlantedBug::HeartbeatUnsynced
        | PlantedBug::HeartbeatOtherLeader
        | PlantedBug::LeaderUnsynced
        | PlantedBug::HeartbeatDeposed => Finder::Seeds("stall"),
        PlantedBug::ProposesWithoutLease => {
            Finder::Test("node::tests::slow_syncs::a_leader_proposes_nothing_after_a_stall_until_a_quorum_answers")
        }
        PlantedBug::CorruptAsTorn => Finder::Seeds("logrot"),
        // The simulation misses this bug, because repair restores the removed data from a node that still has it.
        PlantedBug::CollectsUploads => {
            Finder::Test("node::tests::collecting::an_upload_is_nobodys_orphan_before_its_entry_comes")
        }
        PlantedBug::MovedRead | PlantedBug::GapListed => {
            Finder::Test("node::tests::splitting::refusals_name_the_new_shard_before_any_map_does")
        }
        PlantedBug::BornEmpty => {
            Finder::Test("node::tests::splitting::a_late_voter_does_not_begin_the_new_shard_empty")
        }
        PlantedBug::MirrorLags => Finder::Test("index::tests::split::halves_are_the_same_however_they_came_to_be"),
        PlantedBug::IdsForgotten => {
            Finder::Test("index::tests::split::each_half_takes_its_own_and_knows_what_was_asked_before")
        }
        PlantedBug::BornTwice => {
            Finder::Test("index::tests::split::a_late_split_leaves_a_new_shard_alone_that_is_here_already")
        }
        PlantedBug::RangeWidened => Finder::Test("index::tests::split::an_old_map_gives_no_range_back"),
        PlantedBug::ShareDoubled => Finder::Test("index::tests::split::halves_share_what_a_quota_left"),
        PlantedBug::VoteEarly | PlantedBug::OldHeartbeat => Finder::Seeds("turnover"),
        PlantedBug::HandoverUnread => Finder::Seeds("decay"),
        PlantedBug::HistoryEvicted
        | PlantedBug::RemovalUnkept
        | PlantedBug::HistoryLostInSplit
        | PlantedBug::LaterChangeRewound => Finder::Seeds("rewind"),
        PlantedBug::TermLostInSplit => {
            Finder::Test("index::tests::replication::term::both_halves_of_a_split_keep_the_role_of_the_site")
        }
        PlantedBug::ResendsUploads => {
            Finder::Test("node::tests::progress::uploads_to_busy_disks_are_stored_once_on_every_voter")
        }
        PlantedBug::ReducedUnchecked => {
            Finder::Test("node::tests::erasure::decay::a_late_voter_keeps_the_only_intact_copy")
        }
        PlantedBug::EncodedStale => {
            Finder::Test("node::tests::erasure::a_member_that_is_cut_off_does_not_decide_which_fragment_to_write")
        }
        PlantedBug::NewcomersOnly => {
            Finder::Test("node::tests::barrier::a_voter_stays_while_the_others_that_stay_lack_a_blob")
        }
        PlantedBug::BarrierStays => {
            Finder::Test("node::tests::barrier::a_blob_that_misses_a_newcomer_resets_the_barrier")
        }
        PlantedBug::HoldersStale => {
            Finder::Test("node::tests::barrier::holders_are_counted_again_after_a_voter_change")
        }
        PlantedBug::AllIsMajority => Finder::Seeds("absence"),
        PlantedBug::ParentOnly | PlantedBug::MapTrusted => {
            Finder::Test("node::tests::handover::a_leaving_node_keeps_its_files_for_a_shard_that_no_map_shows")
        }
        PlantedBug::RangeFirst => {
            Finder::Test("node::tests::handover::a_handover_covers_only_the_range_that_the_reports_cover")
        }
        PlantedBug::ReturnUnnoticed => {
            Finder::Test("node::tests::handover::a_node_that_votes_again_does_not_use_its_earlier_proof")
        }
        PlantedBug::OrphanEarly => {
            Finder::Test("node::tests::handover::a_parents_file_goes_only_when_the_child_has_its_link")
        }
        PlantedBug::VotesOnly => Finder::Test(
            "resource::node::tests::a_silent_node_without_votes_is_not_drained_until_the_leaders_confirm_it",
        ),
        PlantedBug::TrailerUnsigned => Finder::Seeds("calm"),
        PlantedBug::SyncRetried => Finder::Seeds("disk"),
        PlantedBug::AdmitsEverything => Finder::Seeds("overload"),
        PlantedBug::SlowNodeUnnoticed => Finder::Seeds("slownode"),
        PlantedBug::CacheUnchecked => {
            Finder::Test("router::tests::bucket::a_deleted_bucket_is_forgotten_even_by_an_answer_under_way")
        }
        PlantedBug::StaleBlock => Finder::Test("s3::tests::cached::a_replaced_object_is_never_served_old"),
        PlantedBug::DropForgotten | PlantedBug::BroughtNewest => {
            Finder::Test("index::tests::migration::clients_and_the_copy_meet_on_the_same_keys")
        }
        PlantedBug::ChangeApart
        | PlantedBug::AdvanceEarly
        | PlantedBug::ChildCursorAhead
        | PlantedBug::ParkedOvertaken
        | PlantedBug::StaleRules
        | PlantedBug::GapUntold
        | PlantedBug::TargetUnchecked => Finder::Seeds("feed"),
        PlantedBug::LateReplica
        | PlantedBug::RemovalFirst
        | PlantedBug::EraUnchecked
        | PlantedBug::CompletedEarly
        | PlantedBug::PartnerAheadIgnored
        | PlantedBug::ExpiresUnsent
        | PlantedBug::NoncurrentTimeDerived
        | PlantedBug::OlderSnapshot
        | PlantedBug::RecreationMissed
        | PlantedBug::RejoinKeepsKeys
        | PlantedBug::StandbyChanges
        | PlantedBug::ObjectOvertakes
        | PlantedBug::StandbyCached
        | PlantedBug::RemovalLost
        | PlantedBug::BacklogOmitted
        | PlantedBug::SalvageReplicated => Finder::Seeds("sites"),
        PlantedBug::CodedOnMajority
        | PlantedBug::FragmentCounts
        | PlantedBug::OldWord
        | PlantedBug::ClaimIgnored
        | PlantedBug::SeatDoubled
        | PlantedBug::FewerVoters
        | PlantedBug::FragmentUnsynced
        | PlantedBug::PaddingDirty
        | PlantedBug::ParityZero
        | PlantedBug::KLostInSplit
        | PlantedBug::PutOnMajority
        | PlantedBug::FallbackSkipped => Finder::Seeds("recode"),
        // Too few seeds of `recode` change the seats between a count and its write.
        PlantedBug::SeatsUnchecked => {
            Finder::Test("index::tests::coding::a_refused_coded_write_changes_nothing_and_is_not_remembered")
        }
        PlantedBug::ZonesIgnored | PlantedBug::MachinesIgnored | PlantedBug::SpaceIgnored => Finder::Seeds("zones"),
        PlantedBug::LostAsFetching => Finder::Seeds("recode"),
        PlantedBug::MarkerIgnored => Finder::Seeds("disks"),
        PlantedBug::PendingDropped => Finder::Seeds("kill"),
        PlantedBug::ParkedUnreported => {
            Finder::Test("custody::wanted::tests::parked_blobs_are_reported_with_their_verdicts_and_all_get_their_turn")
        }
        PlantedBug::CursorSkips => Finder::Seeds("wipe"),
        PlantedBug::Deaf => Finder::Seeds("volumes"),
        PlantedBug::HoldUnreleased => Finder::Test("node::tests::restore::a_backup_releases_its_own_hold_and_no_other"),
        PlantedBug::JoinUnchecked => {
            Finder::Test("node::tests::replacing::with_one_or_two_replicas_an_empty_node_waits_for_its_old_volume")
        }
        PlantedBug::RollbackUnnoticed => {
            Finder::Test("node::tests::rollback::a_restored_volume_is_refused_before_it_votes_and_stays_refused")
        }
        PlantedBug::DeletedBucketKept => {
            Finder::Test("node::tests::restore::a_bucket_that_was_deleted_between_the_cuts_leaves_nothing_behind")
        }
        PlantedBug::VersionIdsRepeated => {
            Finder::Test("node::tests::restore::no_version_id_repeats_however_often_a_backup_is_restored")
        }
        PlantedBug::UnknownParentIgnored => {
            Finder::Test("node::tests::salvaged_entries::the_blobs_of_a_shard_are_found_under_any_older_one")
        }
        PlantedBug::DeletedWithoutBytes => {
            Finder::Test("node::tests::salvaged_entries::no_entry_of_any_kind_stays_without_its_bytes")
        }
        PlantedBug::SplitLinksKept => Finder::Test("node::tests::handover::the_parents_names_go_soon_after_a_split"),
        PlantedBug::HungDiskUnnoticed => {
            Finder::Test("node::tests::disk_faults::an_idle_leader_with_a_hung_disk_counts_as_down_until_it_thaws")
        }
        PlantedBug::FormerDiskRefused => Finder::Test(
            "node::tests::blob_disk::the_former_blob_disk_saves_an_object_even_after_the_other_nodes_have_restarted",
        ),
        PlantedBug::VanishedUnnoticed => {
            Finder::Test("node::tests::scale::one_miss_in_a_read_of_a_client_or_a_peer_has_all_files_compared")
        }
        PlantedBug::LogLossUnnoticed => {
            Finder::Test("log::tests::vanished::nothing_is_acknowledged_into_a_file_that_has_lost_its_name")
        }
        PlantedBug::DeletesUnlimited => Finder::Test("index::tests::history::quota::no_request_adds_rows_forever"),
        PlantedBug::ClocksByDisk => Finder::Test("node::tests::clocks::a_machine_with_most_disks_has_one_vote"),
        PlantedBug::RestoreExpires => Finder::Test(
            "node::tests::restore::paused::an_old_backup_of_an_older_format_keeps_everything_across_a_split_and_a_power_cut",
        ),
        PlantedBug::SetbackUnnoticed => Finder::Test(
            "index::tests::history::clock::only_the_keys_that_were_dated_ahead_fail_and_they_stay_as_they_are",
        ),
        PlantedBug::DoubtfulTimeUsed => {
            Finder::Test("node::tests::clocks::two_clocks_that_disagree_date_no_write_until_a_third_decides")
        }
        PlantedBug::CacheVerified => {
            Finder::Test("blob::device_tests::verification_finds_damage_below_the_cache_in_footers_and_last_blocks")
        }
        PlantedBug::BadBlockFinal => {
            Finder::Test("node::tests::restore::a_backup_reads_past_a_bad_block_from_the_other_copies")
        }
        PlantedBug::RewindUnchecked => {
            Finder::Test("resource::history::check::tests::an_object_that_would_expire_at_once_is_not_restored")
        }
        PlantedBug::DepartureUnawaited => Finder::Test(
            "resource::node::tests::a_node_whose_data_is_given_up_is_not_removed_until_its_groups_confirm_it",
        ),
        PlantedBug::WayBackUntried => {
            Finder::Test("replication::control::repeat_tests::no_write_is_paused_if_the_standby_fails_its_rehearsal")
        }
        PlantedBug::BacklogUnpreviewed => Finder::Test(
            "replication::control::repeat_tests::the_preview_of_a_resumption_goes_on_to_the_backlog_after_the_last_key",
        ),
        PlantedBug::RangeUnchecked => Finder::Test("index::tests::writes::every_write_asks_whether_its_key_lives_here"),
    }
}

/// Plants each bug in `wanted`, or all if it is empty, and checks that it is detected.
pub fn bite(
    sim: &Path,
    wanted: &[String],
    ledger: &mut Ledger,
    mut shown: impl FnMut(&[PlantedBugResult]) -> Result<(), HarnessError>,
) -> Result<Vec<PlantedBugResult>, HarnessError> {
    let mut bites = Vec::new();
    let first = PlantedBug::ALL.into_iter().map(|(name, fault)| (name, finder(fault), format!("teeth/{name}")));
    let coded = PlantedBug::ALL.into_iter().filter(|(_, fault)| ALSO_WHEN_CODED.contains(fault));
    let again = coded.map(|(name, _)| (name, Finder::Seeds("recode"), format!("teeth/{name}/coded")));
    for (name, finder, what) in first.chain(again) {
        if !wanted.is_empty() && !wanted.iter().any(|wanted| wanted == name) {
            continue;
        }
        let began = cpu_seconds();
        let (found, cpu) = match ledger.result(&what) {
            Some(known) => known,
            None => {
                let found = match finder {
                    Finder::Seeds(preset) => by_seeds(sim, preset, name)?,
                    Finder::Test(test) => by_test(test, name)?,
                };
                let result = (found, cpu_seconds() - began);
                ledger.keep(what, &result)?;
                result
            }
        };
        let bite = PlantedBugResult { fault: name, finder, found, cpu };
        println!("{name}: {:?} in {:.1} s of CPU", bite.found, bite.cpu);
        bites.push(bite);
        shown(&bites)?;
    }
    Ok(bites)
}

/// The seed must pass without the bug and fail with it.
fn by_seeds(sim: &Path, preset: &str, name: &str) -> Result<Option<(u64, String)>, HarnessError> {
    for seed in 1..=SEEDS {
        let (sound, said) = simulate(sim, preset, seed, SAFETY, &["--planted", name])?;
        if sound || !simulate(sim, preset, seed, SAFETY, &[])?.0 {
            continue;
        }
        let why = said.lines().find(|line| line.starts_with("VIOLATED") || line.contains("panicked at"));
        // A simulator that fails without a verdict has found nothing.
        let why = why.ok_or_else(|| HarnessError::NoFigures(said.clone()))?;
        return Ok(Some((seed, why.to_owned())));
    }
    Ok(None)
}

/// The test must pass without the bug and fail with it.
fn by_test(test: &str, name: &str) -> Result<Option<(u64, String)>, HarnessError> {
    let run = |planted: &str| {
        let mut command = Command::new("cargo");
        command.args(["test", "--workspace", "--features", "holdfast-tests/planted-faults", "--lib", "--locked"]);
        command.args(["--", "--exact", test]).env("HOLDFAST_PLANTED", planted);
        output(&mut command)
    };
    let without = run("")?;
    if !without.status.success() || !text(&without).contains("1 passed") {
        return Err(HarnessError::NoFigures(text(&without)));
    }
    let with = run(name)?;
    let failed = text(&with).contains(&format!("test {test} ... FAILED"));
    Ok(failed.then(|| (0, "it fails".to_owned())))
}
