//! Extends a message without breaking older releases.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An optional field that was appended to a message. Older releases ignore it, and it is `None` in their messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrailingField<T>(pub Option<T>);

impl<T> Default for TrailingField<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Serialize> Serialize for TrailingField<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for TrailingField<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(Option::deserialize(deserializer).unwrap_or(None)))
    }
}

/// An optional field at the end of a stored record. `None` takes no bytes, so the record stays that of older releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OmittedField<T>(pub Option<T>);

impl<T> Default for OmittedField<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Serialize> Serialize for OmittedField<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Some(value) => serializer.serialize_some(value),
            None => serializer.serialize_unit(),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for OmittedField<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        TrailingField::deserialize(deserializer).map(|field| Self(field.0))
    }
}
