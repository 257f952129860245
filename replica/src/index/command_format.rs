//! The table of the oldest [format version](crate::format) that has each command. It has no wildcard, so a new command
//! does not compile until it has a row.
//!
//! `apply` stores this version, so a released row must never change: replicas of two releases would diverge.
#![deny(clippy::wildcard_enum_match_arm)]

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::encryption::format::is_kms_default;
use holdfast_wire::feed::{FeedChange, FeedSettings};
use holdfast_wire::format::{
    EARLY_SPLIT_FORMAT, EXPIRY_PAUSE_FORMAT, EXTENDED_FEED_FORMAT, HISTORY_DETAIL_FORMAT, HISTORY_FORMAT,
    IDENTITY_ROWS_FORMAT, KMS_FORMAT, LASTING_HOLDS_FORMAT, LIFECYCLE_TURNS_FORMAT, LOCKED_MOVE_FORMAT, OWNER_FORMAT,
    PIN_FORMAT, REWIND_FORMAT, SITE_CHANGES_FORMAT, SITE_FORMAT, STATED_DEFAULTS_FORMAT, TIMELINE_FORMAT,
    VOTER_BATCH_FORMAT,
};
use holdfast_wire::identity::{IdentityChange, IdentityEdit};
use holdfast_wire::placement::Placement;
use holdfast_wire::remote::Remote;
use holdfast_wire::replication::ReplicationChange;
use holdfast_wire::request::Write;
use holdfast_wire::site::SiteChange;

use super::command::{Command, FeedCommand, RootCommand};

impl Command {
    /// The command that raises a group to `format`, which is at least 4.
    pub fn raising_to(format: u8) -> Self {
        if format > 4 { Self::Finalize { format } } else { Self::RaiseFormat { format } }
    }

    /// The oldest format version that has this command.
    pub fn format(&self) -> u8 {
        match self {
            Self::Write(write) => of_write(write),
            Self::AttributedWrite(write, _) => of_write(write).max(3),
            Self::CodedWrite(coded) => of_write(&coded.write).max(3),
            Self::PinnedWrite(pinned) => of_write(&pinned.write).max(PIN_FORMAT),
            Self::InstallBucket(bucket) => of_bucket(bucket),
            Self::InstallBuckets(buckets) => buckets.iter().map(of_bucket).fold(SITE_FORMAT, u8::max),
            Self::Root(command) => of_root(command),
            Self::RemoveBucket { .. }
            | Self::SetRange { .. }
            | Self::Expire { .. }
            | Self::Reindex { .. }
            | Self::Collect { .. }
            | Self::Quota { .. }
            | Self::Forget { .. } => 1,
            Self::PlanSplit(_) | Self::DropSplit { .. } | Self::Split { .. } | Self::ClearMigration { .. } => 2,
            Self::Feed(
                _,
                FeedCommand::Advance { .. }
                | FeedCommand::Retry { .. }
                | FeedCommand::Trim { .. }
                | FeedCommand::DropParked { .. }
                | FeedCommand::Pause(_),
            )
            | Self::AbortUploads { .. }
            | Self::ClearMarks
            | Self::Seat(_)
            | Self::Code { .. } => 3,
            Self::ReindexSeveral { .. } | Self::ExpireRuns(_) => LIFECYCLE_TURNS_FORMAT,
            Self::InstallTerm(_) => SITE_CHANGES_FORMAT,
            Self::InstallExpiry(_) => EXPIRY_PAUSE_FORMAT,
            Self::Resume => HISTORY_FORMAT,
            Self::RaiseFormat { .. } => 4,
            Self::Finalize { format } => (*format).max(5),
            Self::NoteTime { .. } => HISTORY_DETAIL_FORMAT,
            Self::TrimHistory { .. } => REWIND_FORMAT,
        }
    }
}

fn of_write(write: &Write) -> u8 {
    let kind = match write {
        Write::Put(_)
        | Write::Delete { .. }
        | Write::Copy(_)
        | Write::CopyPart(_)
        | Write::Rename(_)
        | Write::Amend(_)
        | Write::CreateUpload { .. }
        | Write::PutPart(_)
        | Write::CompleteUpload(_)
        | Write::AbortUpload { .. }
        | Write::Undelete(_) => 1,
        Write::Ingest(_) => 2,
        Write::Replicate(step) if step.is_move() => 4,
        Write::Replicate(_) | Write::Differs(_) | Write::Rewrap(_) => 3,
        Write::Rewind(_) => REWIND_FORMAT,
        Write::RestrictedRewind(..) => HISTORY_DETAIL_FORMAT,
    };
    kind.max(of_kms(write.needs_kms_format()))
}

fn of_root(command: &RootCommand) -> u8 {
    match command {
        RootCommand::CreateBucket { placement, documents, .. } => {
            let documents = documents.iter().map(|(kind, text)| of_document(*kind, Some(text)).created);
            documents.fold(of_placement(placement), u8::max)
        }
        RootCommand::ChangeBucket { change, .. } => of_bucket_change(change),
        RootCommand::ChangeRemote { remote, .. } => remote.as_ref().map_or(2, Remote::format),
        RootCommand::ChangeMigration(change) => of_kms(change.needs_kms_format()).max(2),
        RootCommand::ChangeReplication { change, .. } => of_replication_change(change),
        RootCommand::Genesis { .. }
        | RootCommand::ActivateBucket { .. }
        | RootCommand::BeginDeleteBucket { .. }
        | RootCommand::AbandonDeleteBucket { .. }
        | RootCommand::RemoveBucket { .. }
        | RootCommand::Join { .. }
        | RootCommand::RemoveNode { .. }
        | RootCommand::SetVoters { .. }
        | RootCommand::UpdateNode { .. }
        | RootCommand::DrainNode { .. }
        | RootCommand::BeginRound => 1,
        RootCommand::PlanSplit { .. }
        | RootCommand::CutSplit { .. }
        | RootCommand::DropSplit { .. }
        | RootCommand::EndSplit { .. } => 2,
        RootCommand::SetErasure { .. } | RootCommand::SetReplicas { .. } | RootCommand::RaiseKmsFormat => 3,
        RootCommand::SetVotersOfGroups { .. } => VOTER_BATCH_FORMAT,
        RootCommand::SwitchExpiry { .. } => EXPIRY_PAUSE_FORMAT,
        RootCommand::ChangeSite(change) => of_site_change(change),
        RootCommand::Witness(_) => TIMELINE_FORMAT,
        RootCommand::ChangeIdentities { changes, .. } => of_identities(changes),
        RootCommand::EditIdentities { edits, .. } => {
            edits.iter().map(IdentityEdit::format).fold(IDENTITY_ROWS_FORMAT, u8::max)
        }
    }
}

fn of_identities(changes: &[IdentityChange]) -> u8 {
    changes.iter().map(IdentityChange::format).fold(1, u8::max)
}

fn of_site_change(change: &SiteChange) -> u8 {
    match change {
        SiteChange::Adopt(adoption) => {
            let buckets = adoption.buckets.iter().map(|bucket| bucket.access.format());
            buckets.fold(SITE_FORMAT, u8::max).max(of_identities(&adoption.identities))
        }
        SiteChange::Accept { .. }
        | SiteChange::Start { .. }
        | SiteChange::SetScope(_)
        | SiteChange::ExcludeHere(_)
        | SiteChange::Stop { .. }
        | SiteChange::Save(_)
        | SiteChange::SaveCheck(_)
        | SiteChange::Meet { .. }
        | SiteChange::Confirm(_)
        | SiteChange::Hear { .. }
        | SiteChange::BeginDemote
        | SiteChange::CancelDemote { .. }
        | SiteChange::EndDemote { .. }
        | SiteChange::Grant { .. }
        | SiteChange::Promote { .. }
        | SiteChange::Fence
        | SiteChange::Reseal { .. }
        | SiteChange::Sync
        | SiteChange::Release { .. } => SITE_FORMAT,
        SiteChange::Stage(_)
        | SiteChange::AdoptPages(_)
        | SiteChange::AwaitCopies
        | SiteChange::SetCopies { .. }
        | SiteChange::ConfirmPages { .. }
        | SiteChange::Recall { .. }
        | SiteChange::Vouch { .. }
        | SiteChange::HearReport { .. }
        | SiteChange::ConfirmReport { .. } => SITE_CHANGES_FORMAT,
        SiteChange::EndHolds(_) => LASTING_HOLDS_FORMAT,
    }
}

fn of_bucket_change(change: &BucketChange) -> u8 {
    match change {
        BucketChange::Document(kind, text) => of_document(*kind, text.as_deref()).changed,
        BucketChange::Tags(_)
        | BucketChange::Versioning(_)
        | BucketChange::Lock(_)
        | BucketChange::Lifecycle(_)
        | BucketChange::Quota(_) => 1,
        BucketChange::Feed(
            FeedChange::Keep(_) | FeedChange::Listen | FeedChange::EndListening | FeedChange::Notify { .. },
        ) => 3,
        BucketChange::Feed(FeedChange::Extend) => EXTENDED_FEED_FORMAT,
        BucketChange::Owner { .. } | BucketChange::LifecycleOfOwner { .. } => OWNER_FORMAT,
        BucketChange::History(_) => REWIND_FORMAT,
    }
}

fn of_replication_change(change: &ReplicationChange) -> u8 {
    match change {
        ReplicationChange::Start { .. }
        | ReplicationChange::Stop { .. }
        | ReplicationChange::Allow { .. }
        | ReplicationChange::RequestPass { .. }
        | ReplicationChange::Save(_)
        | ReplicationChange::Hear(_)
        | ReplicationChange::Meet(_)
        | ReplicationChange::BeginDemote
        | ReplicationChange::CancelDemote { .. }
        | ReplicationChange::EndDemote { .. }
        | ReplicationChange::Grant { .. }
        | ReplicationChange::Promote { .. }
        | ReplicationChange::Fence
        | ReplicationChange::Rejoin(_) => 3,
        ReplicationChange::PrepareMoves => LOCKED_MOVE_FORMAT,
    }
}

fn of_bucket(bucket: &Bucket) -> u8 {
    let documents = bucket.configuration.documents.iter().map(|(kind, text)| of_document(*kind, Some(text)).installed);
    let relations =
        bucket.configuration.relations.documents().map(|(kind, text)| of_document(kind, Some(&text)).installed);
    let is_extended = bucket.configuration.relations.feed.as_ref().is_some_and(FeedSettings::is_extended);
    documents
        .chain(relations)
        .chain(is_extended.then_some(EXTENDED_FEED_FORMAT))
        .fold(of_placement(&bucket.placement), u8::max)
}

/// The format versions of the commands that can carry a document.
struct DocumentFormats {
    created: u8,
    changed: u8,
    installed: u8,
}

/// `text` is `None` if the document is removed. A row's 1 may mean that such a command never stores the document, or
/// only together with one of a later format.
fn of_document(kind: Document, text: Option<&str>) -> DocumentFormats {
    let [created, changed, installed] = match kind {
        Document::Encryption => [of_kms(is_kms_default(kind, text)); 3],
        Document::Policy
        | Document::Cors
        | Document::Website
        | Document::PublicAccessBlock
        | Document::OwnershipControls
        | Document::Notification
        | Document::Logging
        | Document::Acl
        | Document::Replication => [1, 1, 1],
        Document::Remote => [2, 1, 2],
        Document::Origin => [1, 1, 2],
        Document::Feed | Document::Era => [1, 1, 3],
        Document::Link => [3, 1, 1],
        Document::KeyMap => [1, 3, 3],
        Document::Site => [SITE_FORMAT; 3],
        Document::MfaDelete | Document::KeptMarkers => [STATED_DEFAULTS_FORMAT; 3],
        Document::Term => [SITE_CHANGES_FORMAT; 3],
        Document::History => [REWIND_FORMAT; 3],
        Document::Renames => [EARLY_SPLIT_FORMAT; 3],
    };
    DocumentFormats { created, changed, installed }
}

fn of_placement(placement: &Placement) -> u8 {
    match placement {
        Placement::RootDirectory | Placement::WholeKey => 1,
        Placement::Nested { .. } => 2,
    }
}

fn of_kms(is_needed: bool) -> u8 {
    if is_needed { KMS_FORMAT } else { 1 }
}
