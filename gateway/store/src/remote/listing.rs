//! Parses a remote's listings. One that does not say whether it is complete is rejected. Pure.

use std::collections::BTreeSet;

use holdfast_gateway_protocol::xml::{child_text, shape};
use holdfast_wire::object::Summary;
use percent_encoding::percent_decode_str;
use roxmltree::{Document, Node};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::RemoteError;

/// The ID of a version that was written without versioning.
pub const NULL: &str = "null";

/// The elements that say where a listing continues, and the parameters that pass them back.
const MARKERS: [(&str, &str); 3] = [
    ("NextContinuationToken", "continuation-token"),
    ("NextVersionIdMarker", "version-id-marker"),
    ("NextUploadIdMarker", "upload-id-marker"),
];

/// An object, a version or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteListEntry {
    pub key: String,
    /// The version ID on the remote.
    pub id: String,
    /// Whether it is the newest version of its key.
    pub latest: bool,
    /// Whether the key's entries on this page are known to be in order, once the newest is put first. Some stores list
    /// versions and delete markers separately.
    pub in_order: bool,
    /// Has no sequence number or owner.
    pub summary: Summary,
}

/// One page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// In the order of the document.
    pub entries: Vec<RemoteListEntry>,
    /// The keys of open uploads.
    pub uploads: Vec<String>,
    pub prefixes: Vec<String>,
    /// The parameters for the next page; empty at the end.
    pub next: Vec<(String, String)>,
}

impl Listing {
    /// Parses a document whose root element must have this name.
    pub fn read(document: &str, root: &str) -> Result<Self, RemoteError> {
        let parsed = shape::response(document);
        let root = parsed.as_ref().map(Document::root_element).filter(|found| found.tag_name().name() == root);
        root.and_then(Self::of).ok_or(RemoteError::invalid_response("the listing cannot be parsed"))
    }

    fn of(root: Node<'_, '_>) -> Option<Self> {
        let encoded = child_text(root, "EncodingType") == Some("url");
        let name = |node, element| match child_text(node, element)? {
            text if encoded => Some(percent_decode_str(&text.replace('+', " ")).decode_utf8().ok()?.into_owned()),
            text => Some(text.to_owned()),
        };
        let mut listing = Self::default();
        for node in root.children() {
            match node.tag_name().name() {
                "Contents" | "Version" | "DeleteMarker" => listing.entries.push(entry(node, name(node, "Key")?)?),
                "Upload" => listing.uploads.push(name(node, "Key")?),
                "CommonPrefixes" => listing.prefixes.push(name(node, "Prefix")?),
                _ => {}
            }
        }
        listing.flag_ambiguous_order();
        if child_text(root, "IsTruncated")?.parse().ok()? {
            let marker = |(element, parameter): (&str, &str)| {
                Some((parameter.to_owned(), child_text(root, element)?.to_owned()))
            };
            // Some releases of Ceph encode the keys, but not this marker.
            let last =
                listing.entries.iter().map(|entry| &entry.key).chain(&listing.uploads).chain(&listing.prefixes).max();
            let raw = child_text(root, "NextKeyMarker").map(str::to_owned);
            let key = raw.clone().filter(|raw| Some(raw) == last).or_else(|| name(root, "NextKeyMarker")).or(raw);
            listing.next.extend(key.map(|key| ("key-marker".to_owned(), key)));
            listing.next.extend(MARKERS.into_iter().filter_map(marker));
            if listing.next.is_empty() {
                return None;
            }
        }
        Some(listing)
    }

    fn flag_ambiguous_order(&mut self) {
        // With more than two runs, the store evidently interleaves versions and delete markers.
        if self.entries.chunk_by(|one, next| one.summary.marker == next.summary.marker).count() > 2 {
            return;
        }
        let keys = |marker: bool| -> BTreeSet<String> {
            let older = self.entries.iter().filter(|entry| !entry.latest && entry.summary.marker == marker);
            older.map(|entry| entry.key.clone()).collect()
        };
        let mixed = &keys(true) & &keys(false);
        self.entries.iter_mut().for_each(|entry| entry.in_order = !mixed.contains(&entry.key));
    }
}

fn entry(node: Node<'_, '_>, key: String) -> Option<RemoteListEntry> {
    let id = child_text(node, "VersionId").unwrap_or(NULL).to_owned();
    let marker = node.tag_name().name() == "DeleteMarker";
    let modified_ms = unix_ms(child_text(node, "LastModified")?)?;
    let mut summary = Summary { versioned: id != NULL, marker, modified_ms, ..Summary::default() };
    if !marker {
        summary.size = child_text(node, "Size")?.parse().ok()?;
        summary.etag = child_text(node, "ETag")?.trim_matches('"').to_owned();
        summary.storage_class =
            child_text(node, "StorageClass").filter(|class| *class != "STANDARD").map(str::to_owned);
    }
    Some(RemoteListEntry { key, id, latest: child_text(node, "IsLatest") != Some("false"), in_order: true, summary })
}

/// Parses a timestamp of an S3 document.
pub fn unix_ms(text: &str) -> Option<u64> {
    u64::try_from(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos() / 1_000_000).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(inside: &str) -> Result<Listing, RemoteError> {
        Listing::read(&format!("<L>{inside}</L>"), "L")
    }

    #[test]
    fn the_order_of_versions_and_markers_is_trusted_only_if_it_is_evident() {
        for (kinds, in_order) in [("VMV", true), ("MVV", true), ("VMM", true), ("MMV", false), ("VVM", false)] {
            let element = |(id, kind)| {
                let (kind, latest) = (if kind == 'V' { "Version" } else { "DeleteMarker" }, id == 0);
                format!(
                    "<{kind}><Key>k</Key><VersionId>{id}</VersionId><IsLatest>{latest}</IsLatest><Size>1</Size>\
                     <ETag>e</ETag><LastModified>2020-01-01T00:00:00.000Z</LastModified></{kind}>"
                )
            };
            let entries: String = kinds.chars().enumerate().map(element).collect();
            let listing = read(&format!("{entries}<IsTruncated>false</IsTruncated>")).unwrap();
            assert!(listing.entries.iter().all(|entry| entry.in_order == in_order), "{kinds}");
        }
    }

    #[test]
    fn a_marker_that_was_not_encoded_is_not_decoded() {
        for marker in ["c++ 100%", "c%2B%2B+100%25"] {
            let page = format!(
                "<EncodingType>url</EncodingType><IsTruncated>true</IsTruncated><NextKeyMarker>{marker}</NextKeyMarker>\
                 <Upload><Key>c%2B%2B+100%25</Key></Upload>"
            );
            assert_eq!(read(&page).unwrap().next[0].1, "c++ 100%");
        }
    }

    #[test]
    fn what_may_be_short_is_no_listing() {
        for inside in ["", "<IsTruncated>true</IsTruncated>", "<IsTruncated>false</IsTruncated><Contents/>", "<Is"] {
            assert!(read(inside).is_err(), "{inside}");
        }
    }

    #[test]
    fn names_are_decoded_only_if_they_were_encoded() {
        let more = "<IsTruncated>true</IsTruncated><NextKeyMarker>a+b%2B</NextKeyMarker>";
        assert_eq!(read(more).unwrap().next[0].1, "a+b%2B");
        assert_eq!(read(&format!("{more}<EncodingType>url</EncodingType>")).unwrap().next[0].1, "a b+");
    }
}
