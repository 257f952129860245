use holdfast_wire::id::Seq;

use super::SimSide::{East, West};
use super::*;

/// A version's index is its size.
fn records(sizes: &[u64]) -> Vec<ListedRecord> {
    let record = |size: &u64| ListedRecord {
        key: key_name(0).try_into().unwrap(),
        summary: Summary {
            seq: Seq { index: *size, ..Seq::default() },
            versioned: true,
            size: *size,
            ..Summary::default()
        },
        lock: Default::default(),
        digest: 0,
    };
    sizes.iter().map(record).collect()
}

fn version(size: u64) -> ModelVersion {
    ModelVersion::from(&records(&[size])[0].summary)
}

/// One key with the versions 10 and 20, which east has acknowledged at those times.
fn two_versions() -> BucketModel {
    let mut model = BucketModel { versioning: Versioning::Enabled, ..BucketModel::default() };
    model.add_key();
    for size in [10, 20] {
        model.begin(0, ModelWrite::Put { size, tags: 0 });
        model.acknowledge(East, 0, version(size).id, size);
    }
    model
}

/// Lists a site now, and returns the invariant that this violates.
fn list(model: &mut BucketModel, side: SimSide, sizes: &[u64]) -> Option<String> {
    let began = model.now();
    let violation = model.check_listing(side, began, &records(sizes)).err()?;
    violation.split(':').next().map(str::to_owned)
}

#[test]
fn a_standby_may_lag_but_not_go_back() {
    let mut model = two_versions();
    assert_eq!(list(&mut model, West, &[]), None);
    assert_eq!(list(&mut model, West, &[30]).unwrap(), FOLLOWS);
    let overlapping = model.now();
    assert_eq!(list(&mut model, West, &[20]), None);
    assert_eq!(model.check_read(West, overlapping, 0, Some(&version(10))), Ok(()));
    assert_eq!(list(&mut model, West, &[10]).unwrap(), FOLLOWS);
    assert_eq!(list(&mut model, West, &[]).unwrap(), FOLLOWS);
    assert_eq!(list(&mut model, East, &[20]).unwrap(), DURABLE);
}

#[test]
fn a_removed_version_must_not_return() {
    let mut model = two_versions();
    model.begin(0, ModelWrite::DeleteVersion(version(10).id.unwrap()));
    for sizes in [&[20, 10][..], &[20]] {
        assert_eq!(list(&mut model, West, sizes), None);
    }
    assert_eq!(list(&mut model, West, &[20, 10]).unwrap(), FOLLOWS);
}

#[test]
fn the_lag_and_completed_bind_later_reads() {
    let mut model = two_versions();
    let began = model.now();
    model.arrived(West, began, 20, LAG_IS_TRUE);
    assert_eq!(list(&mut model, West, &[]).unwrap(), LAG_IS_TRUE);
    assert_eq!(list(&mut model, West, &[10]), None);
    model.completed(West, began, 0, &version(20));
    assert_eq!(list(&mut model, West, &[10]).unwrap(), LAG_IS_TRUE);
    assert_eq!(list(&mut model, West, &[20]).unwrap(), LAG_IS_TRUE);
    assert_eq!(list(&mut model, West, &[20, 10]), None);
}

#[test]
fn a_write_without_a_response_may_take_effect_or_not() {
    let mut model = two_versions();
    model.begin(0, ModelWrite::Put { size: 30, tags: 0 });
    let began = model.now();
    model.arrived(West, began, u64::MAX, LAG_IS_TRUE);
    assert_eq!(model.settled(0), None);
    assert_eq!(list(&mut model, East, &[30, 20, 10]), None);
    assert_eq!(list(&mut model, West, &[20, 10]), None);
    assert_eq!(model.start_over(West, &records(&[20, 10]), 40), []);
    assert_eq!(list(&mut model, West, &[30, 20, 10]), None);
}

#[test]
fn after_a_forced_promotion_the_old_primary_is_free_until_it_has_caught_up() {
    let mut model = two_versions();
    let earlier = model.now();
    let missing = model.start_over(West, &records(&[10]), 40);
    assert_eq!(missing, [(key_name(0), ModelVersion { tags: Some(0), ..version(20) })]);
    model.arrived(East, earlier, 50, LAG_IS_TRUE);
    assert_eq!(list(&mut model, East, &[20, 10]), None);
    let began = model.now();
    model.arrived(East, began, 50, LAG_IS_TRUE);
    assert!(list(&mut model, East, &[20, 10]).is_some());
    assert_eq!(list(&mut model, East, &[10]), None);
}

#[test]
fn an_era_has_one_site() {
    let mut model = BucketModel::default();
    assert_eq!([model.check_writer(East, Era(0)), model.check_writer(West, Era(1))], [Ok(()), Ok(())]);
    assert!(model.check_writer(East, Era(1)).is_err());
}
