use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use proptest::prelude::*;

use super::{Difference, LEFT, Link, NameMap, RIGHT};

/// The height of a tree, whose balance and stored heights it checks.
fn checked_height<V>(link: &Link<V>) -> u8 {
    let Some(node) = link else { return 0 };
    let (left, right) = (checked_height(&node.children[LEFT]), checked_height(&node.children[RIGHT]));
    assert!(left.abs_diff(right) <= 1 && node.height == 1 + left.max(right));
    node.height
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_version_behaves_like_a_btree_map(
        steps in prop::collection::vec((0..60u8, prop::option::weighted(0.6, 0..3u8)), 0..200),
    ) {
        let (mut map, mut model, mut versions) = (NameMap::default(), BTreeMap::new(), Vec::new());
        for (number, (name, value)) in steps.into_iter().enumerate() {
            let name = name.to_string();
            match value {
                Some(value) => assert_eq!(map.insert(name.clone(), value), model.insert(name.clone(), value).is_none()),
                None => assert_eq!(map.remove(&name), model.remove(&name).is_some()),
            }
            checked_height(&map.root);
            assert_eq!((map.len(), map.get(&name)), (model.len(), model.get(&name)));
            assert!(map.iter_from(&name).eq(model.range(name.clone()..)));
            assert!(map.with_prefix(&name).eq(model.iter().filter(|(other, _)| other.starts_with(&name))));
            // The nodes of the other versions are not shared, and so are changed in place.
            if number % 5 == 0 {
                versions.push((map.clone(), model.clone()));
            }
        }
        for (old, old_model) in &versions {
            assert!(old.iter().eq(old_model));
            let names: BTreeSet<&String> = model.keys().chain(old_model.keys()).collect();
            let all = names.into_iter().map(|name| Difference { name, before: old_model.get(name), after: model.get(name) });
            assert!(map.differences(old).eq(all.filter(|it| it.before != it.after)));
            assert_eq!(map == *old, model == *old_model);
        }
    }
}

#[test]
fn a_comparison_skips_what_two_versions_share() {
    let mut map = NameMap::default();
    for number in 0..10_000 {
        map.insert(format!("{number:05}"), 0);
    }
    for number in (0..10_000).step_by(37) {
        let (name, before) = (format!("{number:05}"), map.clone());
        match number % 3 {
            0 => assert!(map.remove(&name)),
            1 => assert!(!map.insert(name, 1)),
            _ => assert!(map.insert(name + "+", 1)),
        }
        let (mut differences, mut steps) = (map.differences(&before), 0);
        while differences.step() != ControlFlow::Break(None) {
            steps += 1;
        }
        assert!(steps < 200, "{steps} steps for one change among 10,000 entries");
    }
}

#[test]
fn an_update_of_all_values_leaves_clones_alone() {
    let mut map = NameMap::default();
    for name in ["a", "b", "c", "d"] {
        map.insert(name.to_owned(), 1);
    }
    let before = map.clone();
    map.update_all(|_, value| *value += 1);
    assert_eq!((before.values().sum::<i32>(), map.values().sum::<i32>()), (4, 8));
}
