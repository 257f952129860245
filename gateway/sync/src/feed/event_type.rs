//! The types of events, with their names in AWS and in MinIO.

use holdfast_wire::feed::{Change, ChangeKind, ClientAction};

use super::event::EventFormat;

/// The families of AWS and MinIO of which Holdfast produces no event.
const NEVER_PRODUCED: [&str; 13] = [
    "BucketCreated",
    "BucketRemoved",
    "IntelligentTiering",
    "LifecycleDelMarkerExpiration",
    "LifecycleTransition",
    "ObjectAccessed",
    "ObjectAnnotation",
    "ObjectRemoved:NoOP",
    "ObjectRestore",
    "ObjectTransition",
    "ReducedRedundancyLostObject",
    "Replication",
    "Scanner",
];

/// The type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventType {
    Put,
    Post,
    Copy,
    Complete,
    Delete,
    DeleteMarker,
    Expire,
    ExpireWithMarker,
    PutTagging,
    DeleteTagging,
    PutAcl,
    PutRetention,
    PutLegalHold,
}

impl EventType {
    const ALL: [Self; 13] = [
        Self::Put,
        Self::Post,
        Self::Copy,
        Self::Complete,
        Self::Delete,
        Self::DeleteMarker,
        Self::Expire,
        Self::ExpireWithMarker,
        Self::PutTagging,
        Self::DeleteTagging,
        Self::PutAcl,
        Self::PutRetention,
        Self::PutLegalHold,
    ];

    /// Returns `None` for a finding of a replication pass, which is not an event.
    pub fn of(change: &Change) -> Option<Self> {
        let action = change.actor.as_ref().map_or(ClientAction::Other, |actor| actor.action);
        Some(match (change.kind, action) {
            (ChangeKind::Put | ChangeKind::Completed, ClientAction::Form) => Self::Post,
            (ChangeKind::Put | ChangeKind::Completed, ClientAction::Copy) | (ChangeKind::Copied, _) => Self::Copy,
            (ChangeKind::Put, ClientAction::Other) => Self::Put,
            (ChangeKind::Completed, ClientAction::Other) => Self::Complete,
            (ChangeKind::Removed, _) => Self::Delete,
            (ChangeKind::Covered, _) => Self::DeleteMarker,
            (ChangeKind::Expired, _) => Self::Expire,
            (ChangeKind::ExpiredCovered, _) => Self::ExpireWithMarker,
            (ChangeKind::Tagged, _) => Self::PutTagging,
            (ChangeKind::Untagged, _) => Self::DeleteTagging,
            (ChangeKind::AclChanged, _) => Self::PutAcl,
            (ChangeKind::RetentionChanged, _) => Self::PutRetention,
            (ChangeKind::LegalHoldChanged, _) => Self::PutLegalHold,
            (ChangeKind::Differs | ChangeKind::Damaged, _) => return None,
        })
    }

    /// The name without `s3:`. MinIO reports changed metadata as a creation and an expiration as a removal. AWS has no
    /// event for legal holds and MinIO none for ACLs, so those two names are extensions.
    pub fn name(self, format: EventFormat) -> &'static str {
        match (self, format) {
            (Self::Put, _) => "ObjectCreated:Put",
            (Self::Post, _) => "ObjectCreated:Post",
            (Self::Copy, _) => "ObjectCreated:Copy",
            (Self::Complete, _) => "ObjectCreated:CompleteMultipartUpload",
            (Self::Delete, _) | (Self::Expire, EventFormat::Minio) => "ObjectRemoved:Delete",
            (Self::DeleteMarker, _) | (Self::ExpireWithMarker, EventFormat::Minio) => {
                "ObjectRemoved:DeleteMarkerCreated"
            }
            (Self::Expire, EventFormat::Aws) => "LifecycleExpiration:Delete",
            (Self::ExpireWithMarker, EventFormat::Aws) => "LifecycleExpiration:DeleteMarkerCreated",
            (Self::PutTagging, EventFormat::Aws) => "ObjectTagging:Put",
            (Self::PutTagging, EventFormat::Minio) => "ObjectCreated:PutTagging",
            (Self::DeleteTagging, EventFormat::Aws) => "ObjectTagging:Delete",
            (Self::DeleteTagging, EventFormat::Minio) => "ObjectCreated:DeleteTagging",
            (Self::PutAcl, _) => "ObjectAcl:Put",
            (Self::PutRetention, EventFormat::Aws) => "ObjectRetention:Put",
            (Self::PutRetention, EventFormat::Minio) => "ObjectCreated:PutRetention",
            (Self::PutLegalHold, EventFormat::Aws) => "ObjectLegalHold:Put",
            (Self::PutLegalHold, EventFormat::Minio) => "ObjectCreated:PutLegalHold",
        }
    }

    /// Whether a lifecycle rule caused the event.
    pub fn is_expiration(self) -> bool {
        matches!(self, Self::Expire | Self::ExpireWithMarker)
    }

    /// Whether the event removes or hides an object.
    pub fn is_removal(self) -> bool {
        self.is_expiration() || matches!(self, Self::Delete | Self::DeleteMarker)
    }
}

/// A set of event types.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventTypes(u16);

/// The reason why a name selects no event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EventNameError {
    #[error("{0:?} is not an event type; an example is s3:ObjectCreated:*")]
    Unknown(String),
    #[error("events of type {0:?} are not implemented")]
    Unsupported(String),
}

impl EventTypes {
    /// Parses names such as `s3:ObjectCreated:*`. MinIO's dialect knows the names of both, and skips types that never
    /// occur, because `mc` asks for reads by default.
    pub fn parse(names: &[String], dialect: EventFormat) -> Result<Self, EventNameError> {
        let mut all = 0;
        for name in names {
            let unknown = || EventNameError::Unknown(name.clone());
            let pattern = name.strip_prefix("s3:").ok_or_else(unknown)?;
            let is_selected = |kind: &EventType| {
                [EventFormat::Aws, dialect].into_iter().any(|format| selects(pattern, kind.name(format)))
            };
            let selected = EventType::ALL.into_iter().filter(is_selected).fold(0, |set, kind| set | bit(kind));
            let is_known = || NEVER_PRODUCED.iter().any(|known| *known == pattern || *known == family(pattern));
            match (selected, dialect) {
                (0, _) if !is_known() => return Err(unknown()),
                (0, EventFormat::Aws) => return Err(EventNameError::Unsupported(name.clone())),
                _ => all |= selected,
            }
        }
        Ok(Self(all))
    }

    pub fn contains(self, kind: EventType) -> bool {
        self.0 & bit(kind) != 0
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

fn bit(kind: EventType) -> u16 {
    1 << kind as u16
}

fn family(name: &str) -> &str {
    name.split_once(':').map_or(name, |(family, _)| family)
}

fn selects(pattern: &str, name: &str) -> bool {
    pattern == name || pattern.strip_suffix(":*") == Some(family(name))
}

#[cfg(test)]
mod tests {
    use super::EventType as T;
    use super::*;

    fn selected(name: &str, dialect: EventFormat) -> Result<Vec<EventType>, EventNameError> {
        let set = EventTypes::parse(&[name.to_owned()], dialect)?;
        Ok(EventType::ALL.into_iter().filter(|kind| set.contains(*kind)).collect())
    }

    #[test]
    fn a_wildcard_selects_the_family_of_its_dialect() {
        let created = [T::Put, T::Post, T::Copy, T::Complete];
        assert_eq!(selected("s3:ObjectCreated:*", EventFormat::Aws).unwrap(), created);
        let amended = [T::PutTagging, T::DeleteTagging, T::PutRetention, T::PutLegalHold];
        assert_eq!(selected("s3:ObjectCreated:*", EventFormat::Minio).unwrap(), [created, amended].concat());
        assert_eq!(selected("s3:ObjectRemoved:Delete", EventFormat::Aws).unwrap(), [T::Delete]);
        assert_eq!(selected("s3:ObjectRemoved:Delete", EventFormat::Minio).unwrap(), [T::Delete, T::Expire]);
        assert_eq!(selected("s3:ObjectRetention:Put", EventFormat::Minio).unwrap(), [T::PutRetention]);
    }

    #[test]
    fn types_that_never_occur_differ_from_misspelled_ones() {
        assert_eq!(selected("s3:ObjectAccessed:*", EventFormat::Minio), Ok(Vec::new()));
        assert!(matches!(selected("s3:ObjectRestore:Post", EventFormat::Aws), Err(EventNameError::Unsupported(_))));
        for name in ["s3:ObjectCreated", "s3:ObjectCreated:P*", "ObjectCreated:*", "s3:*", ""] {
            assert_eq!(selected(name, EventFormat::Minio), Err(EventNameError::Unknown(name.to_owned())));
        }
    }
}
