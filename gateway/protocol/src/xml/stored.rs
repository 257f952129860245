//! Writes and reads the XML of bucket configurations that are stored with a bucket.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketId;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use s3s::xml::{Deserialize, Deserializer, Serialize, Serializer};
use s3s::{S3Result, s3_error};

/// Serializes a configuration to the XML that is stored.
pub fn write(configuration: &impl Serialize) -> S3Result<String> {
    let mut xml = Vec::new();
    let written = configuration.serialize(&mut Serializer::new(&mut xml));
    let text = String::from_utf8(xml).ok().filter(|_| written.is_ok());
    text.ok_or_else(|| s3_error!(MalformedXML))
}

/// The inverse of [`write`].
pub fn read<T: for<'xml> Deserialize<'xml>>(text: &str) -> S3Result<T> {
    T::deserialize(&mut Deserializer::new(text.as_bytes())).map_err(|error| {
        tracing::error!(%error, "failed to parse a stored bucket configuration; the request fails");
        s3_error!(InternalError)
    })
}

/// The total size of the XML whose parsed form one [`ParsedDocuments`] keeps.
const CACHED_BYTES: u64 = 4 << 20;
/// The cache is divided into shards by this estimate, and keeps no document that is larger than a shard.
const CACHED_ESTIMATE: usize = 64;

/// The parsed configurations of one kind, by bucket and revision. Without it, a short anonymous request would cost the
/// parsing of a long document.
pub struct ParsedDocuments<T> {
    kind: Document,
    cache: Cache<(BucketId, u64), (Arc<T>, usize), XmlLength>,
}

#[derive(Clone)]
struct XmlLength;

impl<K, T> Weighter<K, (Arc<T>, usize)> for XmlLength {
    fn weight(&self, _: &K, (_, len): &(Arc<T>, usize)) -> u64 {
        *len as u64
    }
}

impl<T: for<'xml> Deserialize<'xml>> ParsedDocuments<T> {
    pub fn new(kind: Document) -> Self {
        Self { kind, cache: Cache::with_weighter(CACHED_ESTIMATE, CACHED_BYTES, XmlLength) }
    }

    /// The configuration of `bucket`; `None` if it has none.
    pub fn of(&self, bucket: &Bucket) -> S3Result<Option<Arc<T>>> {
        let Some(text) = bucket.document(self.kind) else { return Ok(None) };
        let key = (bucket.id, bucket.revision);
        if let Some((parsed, _)) = self.cache.get(&key) {
            return Ok(Some(parsed));
        }
        let parsed = Arc::new(read::<T>(text)?);
        self.cache.insert(key, (parsed.clone(), text.len()));
        Ok(Some(parsed))
    }
}

#[cfg(test)]
mod tests {
    use s3s::dto::WebsiteConfiguration;

    use super::*;
    use crate::document_limits::WEBSITE_BYTES;
    use crate::fixtures::bucket;

    #[test]
    fn a_stored_document_is_parsed_once_for_each_revision_even_above_the_limit() {
        let parsed = ParsedDocuments::<WebsiteConfiguration>::new(Document::Website);
        let mut bucket = bucket();
        assert!(parsed.of(&bucket).unwrap().is_none());
        for suffix in ["index.html".to_owned(), "a".repeat(10 * WEBSITE_BYTES)] {
            let index = format!("<IndexDocument><Suffix>{suffix}</Suffix></IndexDocument>");
            let text = format!("<WebsiteConfiguration>{index}</WebsiteConfiguration>");
            bucket.configuration.documents.insert(Document::Website, text);
            bucket.revision += 1;
            let [first, second] = [(); 2].map(|()| parsed.of(&bucket).unwrap().unwrap());
            assert!(Arc::ptr_eq(&first, &second));
            assert!(first.index_document.as_ref().unwrap().suffix == suffix);
        }
    }
}
