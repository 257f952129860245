//! Another store's listings, read into entries. One that does not say whether it is whole is not believed. Pure.

use holdfast_wire::object::Summary;
use percent_encoding::percent_decode_str;
use roxmltree::{Document, Node};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::error::RemoteError;

/// The id of the version that was written without versioning.
pub const NULL: &str = "null";

/// Elements that say where a listing goes on, and the parameters that say it back.
const MARKERS: [(&str, &str); 3] = [
    ("NextContinuationToken", "continuation-token"),
    ("NextVersionIdMarker", "version-id-marker"),
    ("NextUploadIdMarker", "upload-id-marker"),
];

/// An object, a version or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteListEntry {
    /// Its key.
    pub key: String,
    /// Its version id there.
    pub id: String,
    /// Whether it is the newest of its key.
    pub latest: bool,
    /// What is said of it, without number and owner.
    pub summary: Summary,
}

/// One answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// In the document's order, which may have all versions before all delete markers.
    pub entries: Vec<RemoteListEntry>,
    /// Keys of open uploads.
    pub uploads: Vec<String>,
    /// Common prefixes.
    pub prefixes: Vec<String>,
    /// The parameters that ask for what follows; none at the end.
    pub next: Vec<(String, String)>,
}

impl Listing {
    /// Reads a document whose root must have this name.
    pub fn read(document: &str, root: &str) -> Result<Self, RemoteError> {
        let parsed = Document::parse(document).ok();
        let root = parsed.as_ref().map(Document::root_element).filter(|found| found.tag_name().name() == root);
        root.and_then(Self::of).ok_or(RemoteError::nonsense("a listing that cannot be read"))
    }

    fn of(root: Node<'_, '_>) -> Option<Self> {
        let encoded = child(root, "EncodingType") == Some("url");
        let name = |node, element| match child(node, element)? {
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
        if child(root, "IsTruncated")?.parse().ok()? {
            let marker =
                |(element, parameter): (&str, &str)| Some((parameter.to_owned(), child(root, element)?.to_owned()));
            listing.next.extend(name(root, "NextKeyMarker").map(|key| ("key-marker".to_owned(), key)));
            listing.next.extend(MARKERS.into_iter().filter_map(marker));
            if listing.next.is_empty() {
                return None;
            }
        }
        Some(listing)
    }
}

fn entry(node: Node<'_, '_>, key: String) -> Option<RemoteListEntry> {
    let id = child(node, "VersionId").unwrap_or(NULL).to_owned();
    let (marker, modified_ms) = (node.tag_name().name() == "DeleteMarker", unix_ms(child(node, "LastModified")?)?);
    let mut summary = Summary { versioned: id != NULL, marker, modified_ms, ..Summary::default() };
    if !marker {
        summary.size = child(node, "Size")?.parse().ok()?;
        summary.etag = child(node, "ETag")?.trim_matches('"').to_owned();
        summary.storage_class = child(node, "StorageClass").filter(|class| *class != "STANDARD").map(str::to_owned);
    }
    Some(RemoteListEntry { key, id, latest: child(node, "IsLatest") != Some("false"), summary })
}

fn child<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.children().find(|child| child.tag_name().name() == name)?.text()
}

/// A time as S3's documents write it.
pub fn unix_ms(text: &str) -> Option<u64> {
    u64::try_from(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos() / 1_000_000).ok()
}

/// The entries of one key, newest first; `None` if their times do not say how versions and delete markers alternate.
pub fn newest_first(entries: Vec<RemoteListEntry>) -> Option<Vec<RemoteListEntry>> {
    let (markers, versions): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| entry.summary.marker);
    let (mut markers, mut versions) = (markers.into_iter().peekable(), versions.into_iter().peekable());
    let age = |entry: &RemoteListEntry| (entry.latest, entry.summary.modified_ms);
    let mut all = Vec::new();
    loop {
        all.extend(match (markers.peek().map(age), versions.peek().map(age)) {
            (None, None) => return Some(all),
            (marker, version) if marker == version => return None,
            (marker, version) if marker > version => markers.next(),
            _ => versions.next(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(inside: &str) -> Result<Listing, RemoteError> {
        Listing::read(&format!("<L>{inside}</L>"), "L")
    }

    fn order(entries: &[(&str, u8, bool)]) -> Option<String> {
        let element = |(id, (kind, second, latest)): (usize, &(&str, u8, bool))| {
            format!(
                "<{kind}><Key>k</Key><VersionId>{id}</VersionId><IsLatest>{latest}</IsLatest><Size>1</Size><ETag>e</ETag>\
                 <LastModified>2020-01-01T00:00:0{second}.000Z</LastModified></{kind}>"
            )
        };
        let inside: String = entries.iter().enumerate().map(element).collect();
        let listing = read(&format!("{inside}<IsTruncated>false</IsTruncated>")).unwrap();
        Some(newest_first(listing.entries)?.into_iter().map(|entry| entry.id).collect())
    }

    #[test]
    fn markers_are_sorted_in_only_where_that_is_certain() {
        assert_eq!(order(&[("Version", 3, true), ("Version", 1, false), ("DeleteMarker", 2, false)]).unwrap(), "021");
        assert_eq!(order(&[("Version", 1, false), ("Version", 1, false), ("DeleteMarker", 1, true)]).unwrap(), "201");
        assert_eq!(order(&[("Version", 1, true), ("Version", 1, false), ("DeleteMarker", 1, false)]), None);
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
