use holdfast_wire::encryption::{Encryption, Salt, TAG};
use holdfast_wire::id::{BucketId, ClusterId, GroupId, Seq};
use holdfast_wire::object::{Detail, ObjectPart, Summary};
use holdfast_wire::replication::{ReadPoint, SharedSettings, SiteId};

use super::*;
use crate::replication::protocol::{PlainDataKey, SentStep, StagedVersion};

const ERA: Era = Era(2);
const FROM: SiteId = SiteId { cluster: ClusterId(1), bucket: BucketId(1) };

fn check(call: PartnerCall, data_len: u64) -> Result<(), Invalid> {
    request(&PartnerRequest { from: FROM, to: None, era: ERA, call }, data_len)
}

/// Checks a version with two parts and 10 attached bytes after `change` has been applied to it.
fn check_version(data_len: u64, change: impl FnOnce(&mut SentVersion)) -> Result<(), Invalid> {
    let part = |number, size| ObjectPart { number, size, checksum: None, salt: None };
    let seq = Seq { group: GroupId(1), index: 5 }.in_era(ERA);
    let object = Object {
        summary: Summary { seq, size: 10, ..Summary::default() },
        detail: Detail { parts: vec![part(1, 6), part(3, 4)], ..Detail::default() },
    };
    let mut version = SentVersion { object, content: SentContent::Attached, damaged: false, data_key: None };
    change(&mut version);
    let (key, as_of) = ("k".parse().unwrap(), ReadPoint { era: ERA, index: 9 });
    check(
        PartnerCall::Apply(Box::new(StepRequest { key, as_of, read_ms: 1, step: SentStep::Older(version) })),
        data_len,
    )
}

fn seal(version: &mut SentVersion, by: SealedBy, with_key: bool) {
    version.object.detail.seal = Some(Encryption { by, wrapped: Vec::new(), salt: Salt(1) });
    version.data_key = with_key.then(|| PlainDataKey([1; 32]));
}

#[test]
fn a_record_that_contradicts_itself_or_its_data_is_refused() {
    assert_eq!(check_version(10, |_| {}), Ok(()));
    assert_eq!(check_version(10, |it| it.object.detail.headers.content_disposition = Some("ü".into())), Ok(()));
    assert_eq!(check_version(9, |_| {}), Err(Invalid::DataLength));
    let refused = |change: fn(&mut SentVersion)| check_version(10, change).unwrap_err();
    assert_eq!(refused(|it| it.content = SentContent::Known), Invalid::DataLength);
    assert_eq!(refused(|it| it.object.summary.seq = it.object.summary.seq.in_era(Era(3))), Invalid::Era);
    assert_eq!(refused(|it| it.object.summary.modified_ms = u64::MAX), Invalid::Time);
    assert_eq!(refused(|it| it.object.detail.noncurrent_ms = Some(u64::MAX)), Invalid::Time);
    assert_eq!(refused(|it| it.object.summary.size = u64::MAX), Invalid::Size);
    assert_eq!(refused(|it| it.object.summary.marker = true), Invalid::Marker);
    assert_eq!(refused(|it| it.object.detail.parts.reverse()), Invalid::Parts);
    assert_eq!(refused(|it| it.object.detail.parts[0].number = 0), Invalid::Parts);
    assert_eq!(refused(|it| it.object.detail.parts[1].number = 10_001), Invalid::Parts);
    assert_eq!(refused(|it| it.object.detail.parts[0].size = 7), Invalid::Parts);
    assert_eq!(refused(|it| it.object.detail.parts[0].size = u64::MAX), Invalid::Parts);
    assert_eq!(refused(|it| it.object.summary.etag = "a\r\nb".into()), Invalid::Header);
    assert_eq!(refused(|it| it.object.detail.headers.content_type = Some("a\nb".into())), Invalid::Header);
}

#[test]
fn a_data_key_comes_exactly_with_the_data_of_an_sse_s3_object() {
    let (ring, sealed) = (|| SealedBy::Ring(String::new()), 10 + 2 * TAG);
    assert_eq!(check_version(sealed, |it| seal(it, ring(), true)), Ok(()));
    assert_eq!(check_version(10, |it| seal(it, ring(), true)), Err(Invalid::DataLength));
    assert_eq!(check_version(sealed, |it| seal(it, ring(), false)), Err(Invalid::DataKey));
    assert_eq!(check_version(sealed, |it| seal(it, SealedBy::Customer, false)), Ok(()));
    assert_eq!(check_version(sealed, |it| seal(it, SealedBy::Customer, true)), Err(Invalid::DataKey));
    for (size, expected) in [(10, Ok(())), (0, Err(Invalid::DataKey))] {
        let known = |it: &mut SentVersion| {
            (it.content, it.object.summary.size, it.object.detail.parts) = (SentContent::Known, size, Vec::new());
            seal(it, ring(), false);
        };
        assert_eq!(check_version(0, known), expected);
    }
}

#[test]
fn a_staged_part_has_the_length_that_its_number_implies() {
    let staged = |len| StagedVersion { key: "k".parse().unwrap(), seq: Seq::default(), etag: String::new(), len };
    let (large, last) = (ATTACHED_MAX + 1, staged(ATTACHED_MAX + 1).part_count());
    assert_eq!(check(PartnerCall::StagePart(staged(large), last), 1), Ok(()));
    assert_eq!(check(PartnerCall::StagePart(staged(large), 1), 1), Err(Invalid::DataLength));
    assert_eq!(check(PartnerCall::StagePart(staged(large), last + 1), 1), Err(Invalid::Parts));
    assert_eq!(check(PartnerCall::BeginStaging(staged(u64::MAX)), 0), Err(Invalid::Size));
}

#[test]
fn an_announcement_is_about_the_caller_and_has_readable_settings() {
    let announce = |change: fn(&mut SiteAnnouncement)| {
        let (name, settings) = ("photos".to_owned(), SharedSettings::default());
        let mut it =
            SiteAnnouncement { from: FROM, name, to: FROM, era: ERA, revision: 1, settings, complete_ms: None };
        change(&mut it);
        check(PartnerCall::Announce(Box::new(it)), 0)
    };
    assert_eq!(announce(|_| {}), Ok(()));
    assert_eq!(announce(|it| it.era = Era(4)), Err(Invalid::Era));
    assert_eq!(announce(|it| it.from.bucket = BucketId(2)), Err(Invalid::Announcement));
    assert_eq!(announce(|it| it.name = "a key=b".into()), Err(Invalid::Announcement));
    assert_eq!(announce(|it| it.settings.encryption = Some("<Other/>".into())), Err(Invalid::Announcement));
    assert_eq!(check(PartnerCall::Grant(Era(u16::MAX)), 0), Err(Invalid::Era));
}
