//! The metadata `x-amz-meta-holdfast-source`, by which a copy in an ordinary S3 bucket is recognized. Pure.
//!
//! ```text
//! CLUSTER/BUCKET-ID/VERSION/ETAG
//! ```

use std::fmt;

use holdfast_gateway_store::remote::metadata_value;
use holdfast_gateway_store::verify::EtagKind;
use holdfast_gateway_store::{ObjectHead, SOURCE_MARK, ServerEncryption, request_headers};
use holdfast_wire::id::{Seq, VersionId};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::object::{Attributes, Summary};
use holdfast_wire::replication::SiteId;

use crate::replication::gate::proof::Loss;
use crate::replication::rules::SelectionRule;

/// The version that a copy was made from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SourceMark<'a> {
    site: SiteId,
    /// It also tells `null` versions apart.
    seq: Seq,
    etag: &'a str,
}

impl<'a> SourceMark<'a> {
    /// The mark that an object carries.
    fn on(head: &'a ObjectHead) -> Option<Self> {
        let (_, text) = head.object.detail.metadata.iter().find(|(name, _)| name == SOURCE_MARK)?;
        let mut fields = text.splitn(4, '/');
        let site = SiteId { cluster: fields.next()?.parse().ok()?, bucket: fields.next()?.parse().ok()? };
        let VersionId::Of(seq) = fields.next()?.parse::<VersionId>().ok()? else { return None };
        Some(Self { site, seq, etag: fields.next()? })
    }

    /// The mark of a local object, unless a client has kept it on other data.
    fn valid_on(head: &'a ObjectHead) -> Option<Self> {
        Self::on(head).filter(|mark| mark.etag == head.object.summary.etag)
    }
}

impl fmt::Display for SourceMark<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}/{}", self.site.cluster, self.site.bucket, VersionId::Of(self.seq), self.etag)
    }
}

/// What the destination's current object is to a local version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyRelation {
    /// It is a copy of the version, or the version is a copy of it.
    Same,
    /// It is a copy of a later version.
    Later,
    Other,
}

/// Describes the copy of a version: it has the mark, the rule's storage class and key, and the locks that still hold.
pub fn copy_of(site: SiteId, here: &ObjectHead, rule: &SelectionRule, now_ms: u64) -> ObjectHead {
    let (Summary { seq, etag, .. }, mut copy) = (&here.object.summary, here.clone());
    let (summary, detail) = (&mut copy.object.summary, &mut copy.object.detail);
    detail.metadata.retain(|(name, _)| name != SOURCE_MARK);
    detail.metadata.push((SOURCE_MARK.to_owned(), SourceMark { site, seq: *seq, etag }.to_string()));
    detail.lock = ObjectLock {
        retention: detail.lock.retention.filter(|retention| retention.until_ms > now_ms),
        legal_hold: detail.lock.legal_hold.filter(|on| *on),
    };
    if let Some(class) = &rule.storage_class {
        summary.storage_class = Some(class.clone()).filter(|class| class != "STANDARD");
    }
    if let Some(key) = &rule.replica_key {
        copy.kms.key_id = Some(key.clone());
    }
    copy
}

pub fn relation(site: SiteId, here: &ObjectHead, there: &ObjectHead) -> CopyRelation {
    let (ours, mark) = (&here.object.summary, SourceMark::on(there));
    // A restored cluster has another ID and the same versions, so the site is not compared.
    let is_copy = mark.is_some_and(|mark| mark.seq == ours.seq && mark.etag == ours.etag);
    if (is_copy || came_from(here, there)) && may_have_same_data(here, there) {
        CopyRelation::Same
    } else if mark.is_some_and(|mark| mark.site == site && mark.seq > ours.seq) {
        CopyRelation::Later
    } else {
        CopyRelation::Other
    }
}

/// What is lost if the destination's current object is overwritten or deleted.
pub fn loss_of(site: SiteId, there: &ObjectHead) -> Loss {
    let source = SourceMark::on(there).filter(|mark| mark.site == site).map(|mark| mark.seq);
    Loss::Object { source, modified_ms: there.object.summary.modified_ms }
}

/// What is lost if a version of the destination is removed; `None` unless it is an unmodified copy that `site` has made.
pub fn loss_of_version(site: SiteId, there: &ObjectHead) -> Option<Loss> {
    let mark = SourceMark::on(there).filter(|mark| mark.site == site)?;
    let mut source = there.clone();
    mark.etag.clone_into(&mut source.object.summary.etag);
    may_have_same_data(&source, there).then(|| Loss::Copy { source: mark.seq, etag: mark.etag.to_owned() })
}

/// Whether a local object is one of this bucket's own copies that has been written back to it.
pub fn has_returned(site: SiteId, here: &ObjectHead) -> bool {
    SourceMark::valid_on(here).is_some_and(|mark| mark.site == site)
}

/// Whether a local object is an unmodified copy of the destination's, which either has the same mark or is the object
/// that the mark names.
fn came_from(here: &ObjectHead, there: &ObjectHead) -> bool {
    let Some(mark) = SourceMark::valid_on(here) else { return false };
    SourceMark::on(there).map_or(there.object.summary.etag == mark.etag, |theirs| theirs == mark)
        && fixed_headers(here) == fixed_headers(there)
}

/// Names a header or an item of metadata that the destination has not kept on a copy. Values are not compared, because
/// stores normalize them.
pub fn dropped_header(here: &ObjectHead, there: &ObjectHead) -> Option<String> {
    let kept = fixed_headers(there);
    let is_dropped = |(name, value): &(String, String)| !value.is_empty() && kept.iter().all(|(it, _)| it != name);
    fixed_headers(here).into_iter().find(is_dropped).map(|(name, _)| name)
}

/// The headers and metadata that only a new version can change, without the mark.
fn fixed_headers(head: &ObjectHead) -> Vec<(String, String)> {
    let detail = &head.object.detail;
    let metadata = detail.metadata.iter().filter(|(name, _)| name != SOURCE_MARK);
    let metadata = metadata.map(|(name, value)| (name.clone(), metadata_value(value))).collect();
    let mut headers = detail.headers.clone();
    // Stores report one of these for an object that has no content type.
    headers.content_type.take_if(|kind| matches!(kind.as_str(), "binary/octet-stream" | "application/octet-stream"));
    request_headers(&Attributes { headers, metadata, ..Attributes::default() })
}

/// Whether sizes and ETags allow the data to be equal. A client can keep the mark on other data.
fn may_have_same_data(here: &ObjectHead, there: &ObjectHead) -> bool {
    let kind = |head: &ObjectHead| EtagKind::of(&head.object.summary.etag, head.encryption);
    // An encrypted object may have been migrated from SSE-KMS, with an ETag that only looks like an MD5.
    let etags_agree = match (kind(here), kind(there)) {
        (EtagKind::Md5(ours), EtagKind::Md5(theirs)) if here.encryption == ServerEncryption::None => ours == theirs,
        _ => true,
    };
    etags_agree && here.object.summary.size == there.object.summary.size
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::fixtures::replication::rule;
    use holdfast_wire::id::{BucketId, ClusterId, GroupId};
    use holdfast_wire::lock::{LockMode, Retention};

    use super::*;
    use crate::replication::rules::tests::parsed;

    const SITE: SiteId = SiteId { cluster: ClusterId(1), bucket: BucketId(7) };
    const OTHER: SiteId = SiteId { cluster: ClusterId(2), bucket: BucketId(7) };

    fn version(index: u64, digit: &str) -> ObjectHead {
        let mut head = ObjectHead::default();
        (head.object.summary.seq, head.object.summary.etag) = (Seq { group: GroupId(1), index }, digit.repeat(32));
        head
    }

    /// The copy that `site` makes at 100 ms.
    fn copy(site: SiteId, head: &ObjectHead) -> ObjectHead {
        let rules = parsed(&rule(1, "", "Enabled", ""));
        copy_of(site, head, rules.rule_for("", &[]).unwrap(), 100)
    }

    fn rewritten(head: &ObjectHead, index: u64) -> ObjectHead {
        let mut head = head.clone();
        head.object.summary.seq.index = index;
        head
    }

    #[test]
    fn a_copy_is_recognized_by_its_version_and_data() {
        let (old, new) = (version(1, "a"), version(2, "a"));
        assert_eq!(relation(SITE, &old, &copy(SITE, &old)), CopyRelation::Same);
        assert_eq!(relation(OTHER, &old, &copy(SITE, &old)), CopyRelation::Same, "after a restore");
        assert_eq!(relation(SITE, &old, &copy(SITE, &new)), CopyRelation::Later);
        assert_eq!(relation(SITE, &old, &copy(OTHER, &new)), CopyRelation::Other);
        assert_eq!(relation(SITE, &new, &copy(SITE, &old)), CopyRelation::Other);
        assert_eq!(relation(SITE, &old, &old), CopyRelation::Other, "an equal object without a mark");
        let mut edited = copy(SITE, &old);
        edited.object.summary.etag = "b".repeat(32);
        assert_eq!(relation(SITE, &old, &edited), CopyRelation::Other);
    }

    #[test]
    fn only_an_unmodified_copy_of_this_site_can_be_removed() {
        let here = version(1, "a");
        let loss = Loss::Copy { source: here.object.summary.seq, etag: "a".repeat(32) };
        assert_eq!(loss_of_version(SITE, &copy(SITE, &here)), Some(loss.clone()));
        assert_eq!(loss_of_version(OTHER, &copy(SITE, &here)), None, "after a restore");
        assert_eq!(loss_of_version(SITE, &here), None, "an equal object without a mark");
        let mut there = copy(SITE, &here);
        there.object.summary.etag = "b".repeat(32);
        assert_eq!(loss_of_version(SITE, &there), None, "the mark was kept on other data");
        there.encryption = ServerEncryption::Kms;
        assert_eq!(loss_of_version(SITE, &there), Some(loss));
    }

    #[test]
    fn what_came_from_the_destination_is_there_unless_a_client_has_changed_it() {
        let (original, there) = (version(1, "a"), copy(SITE, &version(1, "a")));
        let mut returned = rewritten(&there, 5);
        assert!(has_returned(SITE, &returned) && !has_returned(OTHER, &returned));
        assert_eq!(relation(SITE, &returned, &there), CopyRelation::Same);
        assert_eq!(relation(SITE, &rewritten(&copy(OTHER, &original), 5), &original), CopyRelation::Same);
        returned.object.detail.headers.cache_control = Some("no-store".to_owned());
        assert_eq!(relation(SITE, &returned, &there), CopyRelation::Other);
        returned.object.summary.etag = "b".repeat(32);
        assert!(!has_returned(SITE, &returned));
    }

    #[test]
    fn a_header_that_the_destination_has_dropped_is_named() {
        let mut here = version(1, "a");
        here.object.detail.headers.website_redirect_location = Some("/new".to_owned());
        let mut there = copy(SITE, &here);
        assert_eq!(dropped_header(&here, &there), None);
        there.object.detail.headers.website_redirect_location = None;
        assert_eq!(dropped_header(&here, &there).as_deref(), Some("x-amz-website-redirect-location"));
    }

    #[test]
    fn a_copy_has_one_mark_and_only_the_locks_that_still_hold() {
        let locked = |until_ms, legal_hold| {
            let mut head = copy(OTHER, &version(1, "a"));
            head.object.detail.lock =
                ObjectLock { retention: Some(Retention { mode: LockMode::Governance, until_ms }), legal_hold };
            head
        };
        let (held, expired) = (locked(101, Some(true)), copy(SITE, &locked(100, Some(false))));
        assert_eq!(copy(SITE, &held).object.detail.lock, held.object.detail.lock);
        assert_eq!(expired.object.detail.lock, ObjectLock::default());
        assert_eq!((expired.object.detail.metadata.len(), SourceMark::on(&expired).unwrap().site), (1, SITE));
    }
}
