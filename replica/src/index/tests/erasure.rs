//! The switch of erasure coding and the replication factor in the root group.

use holdfast_wire::erasure::{ErasureRefusal, ErasureSetting};
use holdfast_wire::id::NodeId;
use holdfast_wire::request::RootRefusal;

use super::command::RootCommand;
use super::root::Cluster;
use super::*;

const ON: RootCommand = RootCommand::SetErasure { enabled: true };

fn refused(refusal: ErasureRefusal) -> CommandOutcome {
    CommandOutcome::RootRefused(RootRefusal::Erasure(refusal))
}

#[test]
fn erasure_coding_needs_three_to_seven_voters() {
    for voters in [2, 8] {
        let mut cluster = Cluster::new(voters, &Vec::from_iter(1..=voters));
        assert_eq!(cluster.apply(ON), refused(ErasureRefusal::VoterCount(voters as u8)));
        assert_eq!(cluster.index.erasure(), ErasureSetting::default());
    }
}

#[test]
fn no_shard_gets_fewer_voters_while_erasure_coding_is_on() {
    let mut cluster = Cluster::new(4, &[1, 2, 3]);
    assert_eq!(cluster.apply(ON), CommandOutcome::Done);
    let reopened = Index::open(cluster.index.0.engine.clone(), GroupId::ROOT).unwrap();
    assert_eq!(reopened.erasure(), ErasureSetting { enabled: true, since_ms: 10 });
    let remove = |node| RootCommand::RemoveNode { node: NodeId(node) };
    assert_eq!(cluster.apply(remove(1)), CommandOutcome::Done, "node 4 succeeds it");

    let before = cluster.index.layout();
    let fewer = |group| RootCommand::SetVoters { group, voters: vec![NodeId(2), NodeId(3)] };
    let both = |shard: &[u64]| RootCommand::SetVotersOfGroups {
        voters: vec![(GroupId::ROOT, vec![NodeId(2)]), (GroupId(1), shard.iter().copied().map(NodeId).collect())],
    };
    assert_eq!(cluster.apply(both(&[2, 3, 9])), CommandOutcome::RootRefused(RootRefusal::NoSuchNode));
    for command in [remove(2), fewer(GroupId(1)), both(&[2, 3])] {
        assert_eq!(cluster.apply(command), refused(ErasureRefusal::FewerVoters));
        assert_eq!(cluster.index.layout(), before);
    }
    assert_eq!(cluster.apply(fewer(GroupId::ROOT)), CommandOutcome::Done, "the root group has no fragments");
    cluster.apply(RootCommand::SetErasure { enabled: false });
    assert_eq!(cluster.apply(remove(2)), CommandOutcome::Done);
}

#[test]
fn one_entry_changes_the_voters_of_several_groups() {
    let mut cluster = Cluster::new(4, &[1, 2, 3]);
    let (before, wanted) = (cluster.index.layout().map, [2, 3, 4].map(NodeId).to_vec());
    let voters = before.groups.iter().map(|place| (place.group, wanted.clone())).collect();
    assert_eq!(cluster.apply(RootCommand::SetVotersOfGroups { voters }), CommandOutcome::Done);
    let after = cluster.index.layout().map;
    assert_eq!(after.epoch.0, before.epoch.0 + 1);
    for (old, new) in before.groups.iter().zip(&after.groups) {
        assert_eq!((&new.voters, new.epoch.0), (&wanted, old.epoch.0 + 1));
    }
}

#[test]
fn the_replication_factor_only_rises_and_needs_its_nodes() {
    let mut cluster = Cluster::new(6, &[1, 2, 3]);
    cluster.apply(RootCommand::DrainNode { node: NodeId(6), drain: true });
    let before = cluster.index.layout();
    let mut set = |replicas| cluster.apply(RootCommand::SetReplicas { replicas });
    assert_eq!(set(3), refused(ErasureRefusal::OnlyUpwards(3)));
    assert_eq!(set(8), refused(ErasureRefusal::TooManyReplicas));
    assert_eq!(set(6), refused(ErasureRefusal::TooFewNodes { wanted: 6, nodes: 5 }));
    assert_eq!(set(5), CommandOutcome::Done);
    assert_eq!(set(4), refused(ErasureRefusal::OnlyUpwards(5)));
    let root = cluster.index.root().unwrap();
    assert_eq!((root.replicas, root.layout.copies, &root.layout.map.groups), (5, 5, &before.map.groups));
    assert!(root.layout.version > before.version, "nodes adopt only a newer layout");
}
