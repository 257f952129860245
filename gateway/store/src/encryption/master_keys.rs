//! The cluster's encryption keys.
//!
//! ```text
//! # newest first: the first line wraps the keys of new objects, all of them unwrap
//! 2026-11:q83vEjRWeJq83vASNFZ4mrze8BI0VniavN7wEjRWeJo=
//! 2026-05:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=
//! ```

use std::fmt;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_wire::encryption::{Encryption, KmsChoice, KmsMaster, KmsSeal, Salt, SealedBy};
use holdfast_wire::seam::Random;
use zeroize::Zeroizing;

use super::binding::Binding;
use super::key::{DataKey, DecryptError, KEY_LEN, WrappingKey};
use super::key_id::key_name;
use super::provider::{KeyProvider, KeyProviderError};

/// The maximum length of a key's name.
const NAME_MAX: usize = 32;

/// The reason why a key ring is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyRingError {
    /// A line is not `NAME:KEY`.
    #[error(
        "line {0} of the encryption keys is not NAME:KEY with a name of up to \
         {NAME_MAX} letters, digits, '.', '_' or '-'"
    )]
    Line(usize),
    /// A key is not 32 bytes.
    #[error("line {0} of the encryption keys does not contain a base64-encoded 32-byte key")]
    Key(usize),
    /// A name occurs twice.
    #[error("the encryption keys contain the name {0:?} twice")]
    Twice(String),
    /// There is no key.
    #[error("the encryption keys are empty")]
    Empty,
}

/// Keys by name, the newest first.
pub struct KeyRing(Vec<(String, WrappingKey)>);

impl fmt::Debug for KeyRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(name, _)| name)).finish()
    }
}

impl KeyRing {
    /// Parses `NAME:KEY` entries, newest first, separated by newlines, spaces or commas. `#` begins a comment.
    pub fn parse(text: &str) -> Result<Self, KeyRingError> {
        let mut keys: Vec<(String, WrappingKey)> = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.split('#').next().unwrap_or_default();
            for entry in line.split([' ', '\t', ',', '\r']).filter(|entry| !entry.is_empty()) {
                let (name, key) = entry.split_once(':').ok_or(KeyRingError::Line(number))?;
                let legal = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
                if !(1..=NAME_MAX).contains(&name.len()) || !name.bytes().all(legal) {
                    return Err(KeyRingError::Line(number));
                }
                let bytes = Zeroizing::new(STANDARD.decode(key).map_err(|_| KeyRingError::Key(number))?);
                let bytes = <[u8; KEY_LEN]>::try_from(&bytes[..]).map_err(|_| KeyRingError::Key(number))?;
                let bytes = Zeroizing::new(bytes);
                if keys.iter().any(|(known, _)| known == name) {
                    return Err(KeyRingError::Twice(name.to_owned()));
                }
                keys.push((name.to_owned(), WrappingKey::new(&bytes)));
            }
        }
        if keys.is_empty() { Err(KeyRingError::Empty) } else { Ok(Self(keys)) }
    }

    /// Generates a key in the format of a key ring.
    pub fn draw_key(random: &dyn Random) -> String {
        let mut bytes = Zeroizing::new([0; KEY_LEN]);
        random.fill(&mut bytes[..]);
        STANDARD.encode(&bytes[..])
    }

    /// The name of the key that new objects get.
    pub fn newest(&self) -> &str {
        &self.0[0].0
    }

    /// The names of all keys, the newest first.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    /// Wraps an object's data key with the newest key.
    pub fn seal(&self, key: &DataKey, salt: Salt, random: &dyn Random) -> Encryption {
        let (name, newest) = &self.0[0];
        Encryption { by: SealedBy::Ring(name.clone()), wrapped: key.wrap(newest, random), salt }
    }

    /// Unwraps an SSE-S3 object's data key; `None` if the ring does not contain the key `name`.
    pub fn open(&self, name: &str, seal: &Encryption) -> Option<Result<DataKey, DecryptError>> {
        Some(DataKey::unwrap(&seal.wrapped, self.key(name)?))
    }

    fn key(&self, name: &str) -> Option<&WrappingKey> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, key)| key)
    }

    fn chosen_name<'a>(&'a self, kms: Option<&'a KmsChoice>) -> Result<&'a str, KeyProviderError> {
        match kms.and_then(|choice| choice.key_id.as_deref()) {
            Some(id) => key_name(id),
            None => Ok(self.newest()),
        }
    }
}

/// The provider of a cluster without a KMS. The names of the keys serve as SSE-KMS key IDs.
#[async_trait]
impl KeyProvider for KeyRing {
    fn master_name(&self, kms: Option<&KmsChoice>) -> Result<String, KeyProviderError> {
        self.chosen_name(kms).map(str::to_owned)
    }

    async fn wrap(
        &self,
        kms: Option<&KmsChoice>,
        key: &DataKey,
        salt: Salt,
        random: &dyn Random,
    ) -> Result<Encryption, KeyProviderError> {
        let Some(choice) = kms else { return Ok(self.seal(key, salt, random)) };
        let name = self.chosen_name(kms)?;
        let master = self.key(name).ok_or_else(|| KeyProviderError::NotInRing(name.to_owned()))?;
        let wrapped = key.wrap_bound(master, Binding::new(name, kms).as_bytes(), random);
        let seal = KmsSeal { choice: choice.clone(), master: KmsMaster::Ring(name.to_owned()) };
        Ok(Encryption { by: SealedBy::Kms(Box::new(seal)), wrapped, salt })
    }

    async fn unwrap(&self, seal: &Encryption) -> Result<DataKey, KeyProviderError> {
        let missing = |name: &str| KeyProviderError::NotInRing(name.to_owned());
        let no_kms = || KeyProviderError::Unavailable("the kms-url setting is missing on this gateway".to_owned());
        match &seal.by {
            SealedBy::Ring(name) => Ok(self.open(name, seal).ok_or_else(|| missing(name))??),
            SealedBy::Customer => Err(DecryptError.into()),
            SealedBy::Transit(_) => Err(no_kms()),
            SealedBy::Kms(kms) => match &kms.master {
                KmsMaster::Ring(name) => {
                    let master = self.key(name).ok_or_else(|| missing(name))?;
                    Ok(DataKey::unwrap_bound(&seal.wrapped, master, Binding::new(name, Some(&kms.choice)).as_bytes())?)
                }
                KmsMaster::Transit(_) => Err(no_kms()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::seam::OsRandom;

    use super::*;

    const A: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    const B: &str = "AQECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

    #[test]
    fn after_rotation_old_keys_still_open_and_the_new_one_seals() {
        let random = OsRandom;
        let before = KeyRing::parse(&format!("old:{A}")).unwrap();
        let key = DataKey::draw(&random);
        let seal = before.seal(&key, Salt(1), &random);
        assert_eq!(seal.by, SealedBy::Ring("old".to_owned()));
        let after = KeyRing::parse(&format!("# keys\nnew:{B}  # since November\nold:{A}\n")).unwrap();
        assert_eq!(after.newest(), "new");
        let opened = after.open("old", &seal).unwrap().unwrap();
        assert_eq!(opened.etag("x"), key.etag("x"));
        assert_eq!(after.seal(&key, Salt(1), &random).by, SealedBy::Ring("new".to_owned()));
        assert!(before.open("new", &seal).is_none());
        assert_eq!(after.open("new", &seal).unwrap().unwrap_err(), DecryptError);
        assert!(!format!("{after:?}").contains("AAEC"));
    }

    #[tokio::test]
    async fn ring_names_are_key_ids_and_the_context_is_bound() {
        let ring = KeyRing::parse(&format!("new:{B},old:{A}")).unwrap();
        let key = DataKey::draw(&OsRandom);
        let choice = |id: &str| KmsChoice {
            key_id: Some(id.to_owned()),
            context: [("team".to_owned(), "a".to_owned())].into(),
            bucket_key: false,
        };
        assert_eq!(ring.master_name(Some(&KmsChoice::default())).unwrap(), "new");
        let unknown = ring.wrap(Some(&choice("other")), &key, Salt(1), &OsRandom).await;
        assert_eq!(unknown, Err(KeyProviderError::NotInRing("other".to_owned())));

        let mut seal = ring.wrap(Some(&choice("alias/old")), &key, Salt(1), &OsRandom).await.unwrap();
        assert_eq!(seal.by.master().unwrap().name, "old");
        assert_eq!(ring.unwrap(&seal).await.unwrap().expose(), key.expose());
        let as_sse_s3 = Encryption { by: SealedBy::Ring("old".to_owned()), ..seal.clone() };
        assert_eq!(ring.unwrap(&as_sse_s3).await.unwrap_err(), KeyProviderError::Decrypt(DecryptError));
        let SealedBy::Kms(kms) = &mut seal.by else { panic!("the method must be SSE-KMS") };
        kms.choice.context.clear();
        assert_eq!(ring.unwrap(&seal).await.unwrap_err(), KeyProviderError::Decrypt(DecryptError));
    }

    #[test]
    fn mistakes_are_named() {
        let bad = |text: &str| KeyRing::parse(text).unwrap_err();
        assert_eq!(bad(""), KeyRingError::Empty);
        assert_eq!(bad("# nothing"), KeyRingError::Empty);
        assert_eq!(bad("\nkey"), KeyRingError::Line(2));
        assert_eq!(bad(&format!("a/b:{A}")), KeyRingError::Line(1));
        assert_eq!(bad("a:AAEC"), KeyRingError::Key(1));
        assert_eq!(bad(&format!("a:{A},a:{B}")), KeyRingError::Twice("a".to_owned()));
    }
}
