//! The metadata and tagging directives of a copy. Pure.

use holdfast_wire::object::{Attributes, Object, SystemHeaders};
use s3s::dto::{MetadataDirective, TaggingDirective};
use s3s::{S3Result, s3_error};

use crate::s3::request::RawAttributes;

/// The attributes of the target that the request replaces.
pub struct Directives {
    pub(super) replace_metadata: bool,
    pub(super) replace_tags: bool,
    pub(super) raw: Attributes,
}

impl Directives {
    pub fn new(
        metadata: Option<&MetadataDirective>,
        tagging: Option<&TaggingDirective>,
        raw: RawAttributes,
    ) -> S3Result<Self> {
        let replace = |directive: Option<&str>, name: &str| match directive {
            None | Some("COPY") => Ok(false),
            Some("REPLACE") => Ok(true),
            Some(_) => Err(s3_error!(InvalidArgument, "Unknown {name} directive.")),
        };
        let replace_metadata = replace(metadata.map(MetadataDirective::as_str), "metadata")?;
        let replace_tags = replace(tagging.map(TaggingDirective::as_str), "tagging")?;
        Ok(Self { replace_metadata, replace_tags, raw: raw.check()? })
    }

    /// Whether a copy of an object to itself would change anything.
    pub fn changes(&self, source: &Object) -> bool {
        self.replace_metadata
            || self.replace_tags
            || self.raw.storage_class != source.summary.storage_class
            || self.raw.headers.website_redirect_location.is_some()
    }

    /// Returns the target's attributes. The storage class and the redirect location are never copied.
    pub fn resolve(&self, source: &Object) -> Attributes {
        let redirect = self.raw.headers.website_redirect_location.clone();
        let (headers, metadata) = match self.replace_metadata {
            true => (self.raw.headers.clone(), self.raw.metadata.clone()),
            false => (source.detail.headers.clone(), source.detail.metadata.clone()),
        };
        Attributes {
            headers: SystemHeaders { website_redirect_location: redirect, ..headers },
            metadata,
            tags: if self.replace_tags { self.raw.tags.clone() } else { source.detail.tags.clone() },
            storage_class: self.raw.storage_class.clone(),
            lock: self.raw.lock,
            seal: None,
            acl: None,
        }
    }
}
