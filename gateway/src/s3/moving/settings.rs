//! How the bucket is set up in the other store: what is taken over, what is not, and what stands in the way of a move.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::moving::{KeySelection, SourceSettings};
use http::{Method, StatusCode};
use roxmltree::Document;
use s3s::S3ErrorCode;

use super::{MigratingBucket, MigrationError};
use crate::remote::RemoteError;
use crate::remote::request::OutgoingRequest;
use crate::remote::store::RemoteRequestError;
use crate::s3::{document, lock};

/// Whatever key the other store encrypts with by default, here it is one of the key ring.
const ENCRYPTED: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256\
    </SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

/// Why a move does not begin.
#[derive(Debug, thiserror::Error)]
pub enum MigrationStartError {
    #[error(
        "lifecycle rules are on in the other store, where nothing may change during the move: turn them off, and set them here afterwards"
    )]
    Lifecycle,
    #[error("the bucket is encrypted in the other store, and this cluster has no encryption-keys")]
    NoKeys,
    #[error("the copies of an aborted move are still being removed: try again shortly")]
    Leftovers,
    #[error("{0} writes to the other store did not end in time: try again")]
    Writes(usize),
    #[error("the bucket's {0} cannot be read: {1}")]
    Unreadable(&'static str, MigrationError),
    #[error(transparent)]
    Setback(#[from] MigrationError),
}

impl MigratingBucket {
    /// What the bucket takes over.
    pub(super) async fn settings(&self) -> Result<SourceSettings, MigrationStartError> {
        if self.said("lifecycle", "Status").await?.iter().any(|status| status == "Enabled") {
            return Err(MigrationStartError::Lifecycle);
        }
        let versioning = match self.said("versioning", "Status").await?.first().map(String::as_str) {
            Some("Enabled") => Versioning::Enabled,
            Some("Suspended") => Versioning::Suspended,
            Some(_) | None => Versioning::Off,
        };
        let encrypted = !self.said("encryption", "SSEAlgorithm").await?.is_empty();
        if encrypted && self.s3.config.keys.is_none() {
            return Err(MigrationStartError::NoKeys);
        }
        let lock = self.configuration("object-lock").await?.filter(|text| text.contains(">Enabled<"));
        let lock = lock.map(|text| lock::bucket_lock(Some(document::read(&text)?))).transpose();
        let lock = lock.map_err(|_| unreadable("object-lock"))?;
        Ok(SourceSettings { versioning, lock, encryption: encrypted.then(|| ENCRYPTED.to_owned()) })
    }

    /// Whether the move can begin, and what the operator has to see to.
    pub(super) async fn examine(&self) -> Result<Vec<String>, MigrationStartError> {
        let any = KeySelection::Page { prefix: String::new(), after: String::new(), limit: 1 };
        if !self.s3.router.key_states(&self.bucket, any).await.map_err(MigrationError::from)?.states.is_empty() {
            return Err(MigrationStartError::Leftovers);
        }
        let mut lister = self.lister(true).await.map_err(MigrationError::from)?;
        lister.versions = self.settings().await?.versioning != Versioning::Off;
        lister
            .page("", None, "", 1)
            .await
            .map_err(|refused| MigrationStartError::Unreadable("listing", refused.into()))?;
        let uploads =
            lister.uploads().await.map_err(|refused| MigrationStartError::Unreadable("uploads", refused.into()))?;
        let mut notes = Vec::new();
        if let Some(first) = uploads.first() {
            notes.push(format!(
                "{} keys had open uploads in the other store when the move began, such as {first:?}",
                uploads.len()
            ));
        }
        for (what, name) in [("policy", "policy"), ("cors", "CORS rules"), ("tagging", "bucket tags")] {
            // A key that may not read them can still move the objects.
            if let Ok(Some(_)) = self.configuration(what).await {
                notes.push(format!("not taken over from the other store: {name}"));
            }
        }
        Ok(notes)
    }

    /// The texts of all elements of one name in a configuration.
    async fn said(&self, what: &'static str, element: &str) -> Result<Vec<String>, MigrationStartError> {
        let Some(text) = self.configuration(what).await? else { return Ok(Vec::new()) };
        let parsed = Document::parse(&text).ok();
        let parsed =
            parsed.filter(|parsed| !matches!(parsed.root_element().tag_name().name(), "html" | "HTML" | "Error"));
        let parsed = parsed.ok_or_else(|| unreadable(what))?;
        let found = parsed.descendants().filter(|node| node.tag_name().name() == element);
        Ok(found.filter_map(|node| node.text()).map(str::to_owned).collect())
    }

    async fn configuration(&self, what: &'static str) -> Result<Option<String>, MigrationStartError> {
        let outgoing = OutgoingRequest::new(Method::GET, &self.origin.at.bucket, "").with(what, "");
        match self.store().await.map_err(MigrationError::from)?.text(&outgoing).await {
            Ok(text) => Ok(Some(text)),
            Err(RemoteRequestError::Said(error))
                if *error.code() != S3ErrorCode::NoSuchBucket
                    && matches!(error.status_code(), Some(StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED)) =>
            {
                Ok(None)
            }
            Err(refused) => Err(MigrationStartError::Unreadable(what, refused.into())),
        }
    }
}

fn unreadable(what: &'static str) -> MigrationStartError {
    MigrationStartError::Unreadable(what, RemoteError::nonsense("another document than was asked for").into())
}
