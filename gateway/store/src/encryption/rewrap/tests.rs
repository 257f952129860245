//! The choice of the new key, and the proof that comes before a swap.

use async_trait::async_trait;
use holdfast_wire::encryption::rewrap::SealHolder;
use holdfast_wire::encryption::{BucketKey, SealedBy};
use holdfast_wire::id::UploadId;
use holdfast_wire::seam::OsRandom;

use super::*;
use crate::encryption::KeyRing;

const OLD: &str = "old:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
const NEW: &str = "new:AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";

fn ring(lines: &[&str]) -> KeyRing {
    KeyRing::parse(&lines.join("\n")).unwrap()
}

fn named(id: Option<&str>) -> KmsChoice {
    KmsChoice { key_id: id.map(str::to_owned), context: [("a".to_owned(), "b".to_owned())].into(), bucket_key: true }
}

async fn record(keys: &dyn KeyProvider, choice: Option<KmsChoice>) -> SealedRecord {
    let seal = keys.wrap(choice.as_ref(), &DataKey::draw(&OsRandom), Salt(7), &OsRandom).await.unwrap();
    SealedRecord { key: "k".parse().unwrap(), holder: SealHolder::Upload(UploadId(1)), seal }
}

async fn prepare(
    keys: &dyn KeyProvider,
    change: Option<&KeyChange>,
    records: &[SealedRecord],
) -> (Vec<SealSwap>, RewrapTally) {
    let (rewrapper, mut tally) = (Rewrapper { keys, random: &OsRandom, change, dry_run: true }, RewrapTally::default());
    (rewrapper.prepare(records.to_vec(), &mut tally).await.unwrap(), tally)
}

#[tokio::test]
async fn a_named_key_changes_only_on_request() {
    let (before, after) = (ring(&[OLD]), ring(&[NEW, OLD]));
    let records = [
        record(&before, None).await,
        record(&before, Some(named(None))).await,
        record(&before, Some(named(Some("alias/old")))).await,
    ];
    let (swaps, tally) = prepare(&after, None, &records).await;
    assert_eq!((swaps.len(), tally.current), (2, 1));
    for swap in &swaps {
        assert_eq!((swap.to.by.master().unwrap().name.as_str(), swap.to.salt), ("new", Salt(7)));
        assert!(!swap.changes_key_id());
    }
    let (swaps, _) = prepare(&after, Some(&KeyChange::new("old", "new").unwrap()), &records).await;
    assert_eq!(swaps[2].to.by.kms(), Some(&named(Some("new"))));

    let (swaps, tally) = prepare(&ring(&[NEW]), None, &records).await;
    assert_eq!((swaps.len(), tally.failed.len()), (0, 3));
}

/// Wraps another data key than the one that it is given.
#[derive(Debug)]
struct Faulty(KeyRing);

#[async_trait]
impl KeyProvider for Faulty {
    fn master_name(&self, kms: Option<&KmsChoice>) -> Result<String, KeyProviderError> {
        self.0.master_name(kms)
    }

    async fn wrap(
        &self,
        kms: Option<&KmsChoice>,
        _: &DataKey,
        salt: Salt,
        random: &dyn Random,
    ) -> Result<Encryption, KeyProviderError> {
        self.0.wrap(kms, &DataKey::draw(random), salt, random).await
    }

    async fn unwrap(&self, seal: &Encryption) -> Result<DataKey, KeyProviderError> {
        self.0.unwrap(seal).await
    }
}

#[tokio::test]
async fn a_seal_of_another_data_key_is_never_stored() {
    let (swaps, tally) = prepare(&Faulty(ring(&[NEW, OLD])), None, &[record(&ring(&[OLD]), None).await]).await;
    assert_eq!((swaps.len(), tally.failed.len()), (0, 1));
}

#[test]
fn a_record_never_goes_back_to_an_earlier_version() {
    let by = SealedBy::Transit(Box::new(BucketKey { master: "k".to_owned(), version: 2, ciphertext: String::new() }));
    let is_current = |version| plan::is_current(&by, None, &MasterKeyVersion { name: "k".to_owned(), version });
    assert_eq!([Some(1), Some(2), Some(3), None].map(is_current), [true, true, false, false]);
}
