//! What two sites send each other in `POST /?site`.
//!
//! ```text
//! request, response   | "HFS" | version | message |
//! ```
//!
//! The message is postcard, and the signature covers the whole body. A caller without the site key gets an S3 error,
//! and so does a request that may succeed later. Everything else is a [`SiteResponse`] with status 200.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::id::{BucketId, BucketName, ClusterId};
use holdfast_wire::replication::{Era, SiteId, TimelinePosition, TimelineVerdict, WitnessedPositions};
use holdfast_wire::request::OmittedField;
use holdfast_wire::site::{
    BucketTransfer, ChangePage, MembersReport, PageCursor, PartnerState, SettingsVersion, SiteBucket, SitePeer,
    SiteSnapshot, StagedPage,
};
use http::HeaderName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::check::SiteSurvey;
use super::default_keys::{DefaultKey, KEYS_PER_CALL};
use super::gateways::SiteGateways;
use super::secrets::{PlainChanges, PlainSettings, PlainSnapshot};
use crate::replication::protocol::validate::TIME_MAX_MS;

const MAGIC: &[u8] = b"HFS";
const VERSION: u8 = 1;

/// The S3 error code for a body that is damaged, or of another version of the protocol.
pub const UNREADABLE: &str = "InvalidSiteRequest";

/// The header with which a caller says that it can read [`SiteResponse::state`]. Release 0.2.0 ignores it.
pub const READS_STATE: HeaderName = HeaderName::from_static("x-amz-meta-holdfast-state");

#[derive(Debug, Serialize, Deserialize)]
pub struct SiteRequest {
    pub from: ClusterId,
    /// The caller's root access key ID.
    pub root_key: String,
    pub call: SiteCall,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum SiteCall {
    /// Asks only for the report.
    Probe,
    /// A primary had this version at this time, in Unix milliseconds.
    Heartbeat {
        version: SettingsVersion,
        read_ms: u64,
    },
    /// Asks what keeps the standby from taking this snapshot.
    Preview(Box<PlainSnapshot>),
    Adopt(Box<PlainSnapshot>),
    /// Has the standby try what it needs as a primary, which includes a call of its own.
    Rehearse,
    /// Asks for this era.
    Grant(Era),
    /// A fenced site describes itself, and asks for the primary's snapshot.
    Pull(SitePeer),
    /// Asks about nodes, free space and default keys.
    Survey,
    /// These held buckets have every write before these times, in Unix milliseconds.
    Release(BTreeMap<BucketName, u64>),
    /// Like [`Adopt`](Self::Adopt), for a standby that has the snapshot on which the changes are based.
    AdoptChanges(Box<PlainChanges>),
    /// Asks for the settings of the site's gateways. Release 0.2.0 cannot read it.
    Describe,
    /// Has the site encrypt with each of these keys. Release 0.2.0 cannot read it.
    TryKeys(Vec<DefaultKey>),
    /// Has the site send [`TryKeys`](Self::TryKeys) back, and return the answer. Release 0.2.0 cannot read it.
    TryKeysAtCaller(Vec<DefaultKey>),
    /// This and the following calls pass only between two sites with format 5.
    Stage(Box<StagedPage>),
    /// Like [`Adopt`](Self::Adopt), with the last page of a transfer.
    AdoptPages(Box<PlainSettings>, BucketTransfer),
    /// Asks for the IDs of the copies of these names. The answer is [`SiteAnswer::Adopted`].
    Copies(BTreeSet<BucketName>),
    /// Asks for the names of the buckets that are not members. Only those can be conflicts.
    OwnBuckets,
    /// Like [`Pull`](Self::Pull), for the first page or the one at a cursor.
    PullPage(SitePeer, Option<PageCursor>),
    /// Like [`Heartbeat`](Self::Heartbeat), with a report for all members.
    Report(MembersReport),
    /// Asks for the caller's positions that the site has witnessed. Release 0.3.0 cannot read this or the next call.
    Witnessed,
    /// Asks whether the site still has these positions of its own. Its shards have the time `within`.
    FindLost {
        positions: Vec<TimelinePosition>,
        within: Duration,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub struct SiteResponse {
    /// The state of the called site after the call.
    pub report: SitePeer,
    /// A refusal is a text for the caller's operator.
    pub answer: Result<SiteAnswer, String>,
    /// Only in the response to a probe that has the header [`READS_STATE`].
    pub state: OmittedField<PartnerState>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum SiteAnswer {
    Done,
    Previewed {
        conflicts: Vec<String>,
        /// The standbys of existing pairs that would become members.
        pairs: Vec<BucketName>,
    },
    /// See [`SiteSettings::standbys`](holdfast_wire::site::SiteSettings::standbys).
    Adopted(Vec<(SiteId, BucketId)>),
    /// Another sender has delivered a later snapshot.
    Outdated,
    /// What the standby lacks in order to take over.
    Rehearsed(Vec<String>),
    Snapshot(Box<PlainSnapshot>),
    Surveyed(SiteSurvey),
    /// The standby has not taken the changes, and needs the whole snapshot.
    NeedsSnapshot,
    Described(SiteGateways),
    /// For each key, why it cannot be used.
    KeysTried(Vec<Option<String>>),
    PagesAdopted {
        /// Like [`Adopted`](Self::Adopted), for the last page.
        copies: Vec<(SiteId, BucketId)>,
        /// See [`SiteReading::digest`](holdfast_wire::site::SiteReading::digest).
        digest: u64,
    },
    /// The standby has not taken the transfer, and needs one of all buckets.
    NeedsAllBuckets,
    OwnBuckets(BTreeSet<BucketName>),
    /// Only the last page has identities.
    Page(Box<PlainSnapshot>, ChangePage),
    Witnessed(Option<WitnessedPositions>),
    Verdict(TimelineVerdict),
}

/// The reason why a message is not used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSiteMessage {
    #[error("the body is not a message of a Holdfast site")]
    Foreign,
    #[error("the message has version {0} of the site protocol, and this site supports version {VERSION}")]
    Version(u8),
    #[error("the message cannot be decoded")]
    Undecodable,
    #[error("the body was interrupted, does not match its signature, or is too large")]
    Body,
    #[error("an era or a time is out of range")]
    Range,
    #[error("the message describes another cluster than its sender")]
    Sender,
    #[error("the snapshot has two buckets of the same name")]
    Duplicate,
    #[error("the message names more than {KEYS_PER_CALL} keys")]
    TooManyKeys,
}

pub fn encode(message: &impl Serialize) -> Bytes {
    postcard::serialize_with_flavor(message, [MAGIC, &[VERSION][..]].concat())
        .expect("a message is always encodable")
        .into()
}

pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, InvalidSiteMessage> {
    match body.strip_prefix(MAGIC).and_then(<[u8]>::split_first) {
        Some((&VERSION, rest)) => match postcard::take_from_bytes(rest) {
            Ok((message, [])) => Ok(message),
            Ok(_) | Err(_) => Err(InvalidSiteMessage::Undecodable),
        },
        Some((&version, _)) => Err(InvalidSiteMessage::Version(version)),
        None => Err(InvalidSiteMessage::Foreign),
    }
}

impl SiteRequest {
    /// The root group trusts what a gateway proposes, so a faulty partner must be stopped here.
    pub fn validate(&self) -> Result<(), InvalidSiteMessage> {
        match &self.call {
            SiteCall::Probe | SiteCall::Rehearse | SiteCall::Survey | SiteCall::Release(_) => Ok(()),
            SiteCall::TryKeys(keys) | SiteCall::TryKeysAtCaller(keys) if keys.len() > KEYS_PER_CALL => {
                Err(InvalidSiteMessage::TooManyKeys)
            }
            SiteCall::Describe | SiteCall::TryKeys(_) | SiteCall::TryKeysAtCaller(_) => Ok(()),
            SiteCall::Heartbeat { version, read_ms } => in_range(version.era, *read_ms),
            SiteCall::Preview(snapshot) | SiteCall::Adopt(snapshot) => validate_snapshot(snapshot.view(), self.from),
            SiteCall::AdoptChanges(changes) => validate_snapshot(&changes.bare, self.from),
            SiteCall::Grant(era) => in_range(*era, 0),
            SiteCall::Pull(report) | SiteCall::PullPage(report, _) if report.cluster != self.from => {
                Err(InvalidSiteMessage::Sender)
            }
            SiteCall::Pull(report) | SiteCall::PullPage(report, _) => in_range(report.era, 0),
            SiteCall::Stage(page) if page.from != self.from => Err(InvalidSiteMessage::Sender),
            SiteCall::Stage(page) => validate_buckets(&page.buckets),
            SiteCall::AdoptPages(settings, _) => validate_snapshot(settings.view(), self.from),
            SiteCall::Copies(_) | SiteCall::OwnBuckets | SiteCall::Witnessed | SiteCall::FindLost { .. } => Ok(()),
            SiteCall::Report(report) => {
                let points = report.recovery.iter().flat_map(|it| it.behind.values().chain([&it.complete_ms]));
                let latest_ms = points.flatten().copied().fold(report.read_ms.max(report.time_ms), u64::max);
                in_range(report.version.era, latest_ms)
            }
        }
    }
}

pub fn validate_snapshot(snapshot: &SiteSnapshot, from: ClusterId) -> Result<(), InvalidSiteMessage> {
    if snapshot.from != from {
        return Err(InvalidSiteMessage::Sender);
    }
    in_range(snapshot.version.era, snapshot.read_ms)?;
    snapshot.behind.values().try_for_each(|time_ms| in_range(snapshot.version.era, *time_ms))?;
    validate_buckets(&snapshot.buckets)
}

fn validate_buckets(buckets: &[SiteBucket]) -> Result<(), InvalidSiteMessage> {
    let mut names = BTreeSet::new();
    for bucket in buckets {
        in_range(bucket.era, bucket.created_ms)?;
        if !names.insert(&bucket.name) {
            return Err(InvalidSiteMessage::Duplicate);
        }
    }
    Ok(())
}

fn in_range(era: Era, time_ms: u64) -> Result<(), InvalidSiteMessage> {
    if era <= Era::MAX && time_ms <= TIME_MAX_MS { Ok(()) } else { Err(InvalidSiteMessage::Range) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(call: SiteCall) -> SiteRequest {
        SiteRequest { from: ClusterId(1), root_key: "root".to_owned(), call }
    }

    #[test]
    fn only_a_whole_message_of_this_version_is_read() {
        let body = encode(&request(SiteCall::Grant(Era(3))));
        assert_eq!(&body[..], b"HFS\x01\x01\x04root\x05\x03", "released sites read these bytes");
        let read = |body: &[u8]| decode::<SiteRequest>(body).map(|request| format!("{:?}", request.call));
        assert_eq!(read(&body).as_deref(), Ok("Grant(Era(3))"));
        assert_eq!(read(&body[..body.len() - 1]), Err(InvalidSiteMessage::Undecodable));
        assert_eq!(read(&[&body[..], &[0][..]].concat()), Err(InvalidSiteMessage::Undecodable));
        assert_eq!(read(b"HFS\x02"), Err(InvalidSiteMessage::Version(2)));
        assert_eq!(read(b"<ok/>"), Err(InvalidSiteMessage::Foreign));
    }

    #[test]
    fn a_response_without_a_state_has_the_bytes_of_release_0_2_0() {
        let report = holdfast_wire::site::SiteLink::new(String::new(), String::new(), 0).report(ClusterId(2));
        let released = encode(&(&report, Ok::<_, String>(SiteAnswer::Done)));
        for state in [None, Some(PartnerState { format: 5, ..PartnerState::default() })] {
            let answer = Ok(SiteAnswer::Done);
            let body = encode(&SiteResponse { report: report.clone(), answer, state: OmittedField(state) });
            assert_eq!(body == released, state.is_none());
            assert_eq!(decode::<SiteResponse>(&body).unwrap().state.0, state);
        }
    }

    #[test]
    fn eras_and_times_must_be_in_range() {
        let heartbeat = |era, read_ms| SiteCall::Heartbeat { version: SettingsVersion { era, index: 1 }, read_ms };
        assert_eq!(request(heartbeat(Era::MAX, TIME_MAX_MS)).validate(), Ok(()));
        for call in [heartbeat(Era(u16::MAX), 0), heartbeat(Era(0), u64::MAX), SiteCall::Grant(Era(u16::MAX))] {
            assert_eq!(request(call).validate(), Err(InvalidSiteMessage::Range));
        }
    }
}
