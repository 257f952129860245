//! A node that leaves a group, forgets its log, and comes back.

use holdfast_wire::id::NodeId;

use super::*;

const SHARD: GroupId = GroupId(1);

fn id(cluster: &Cluster, at: usize) -> NodeId {
    cluster.nodes[at].as_ref().expect("it runs").inner.host().expect("it knows who it is").id()
}

async fn drain(cluster: &Cluster, node: NodeId, drain: bool) {
    let request = RootRequest::DrainNode { request: request_id(), node, drain };
    assert!(matches!(cluster.ask(Request::Root(request)).await, Response::Done));
}

/// The nodes that have the shard, its leader first, and the one that has not.
fn places(cluster: &Cluster) -> ([usize; 3], usize) {
    let (mut members, others): (Vec<_>, Vec<_>) = (0..4).partition(|at| cluster.group(*at).is_some());
    members.sort_by_key(|at| !cluster.group(*at).expect("a member").leads());
    (members.try_into().expect("three members"), others[0])
}

/// The group has continued without the node that left. A voter that was down meanwhile still has the old membership,
/// and must not get the vote of an empty log.
#[tokio::test(start_paused = true)]
async fn who_comes_back_elects_nobody_who_has_slept_since() {
    let mut cluster = Cluster::start(4, NodeConfig::default()).await;
    let ([leader, sleeper, leaver], fourth) = places(&cluster);
    let members = [leader, sleeper, leaver].map(|at| id(&cluster, at)).to_vec();
    cluster.kill(sleeper);
    drain(&cluster, members[2], true).await;
    cluster.until("it has left", || cluster.group(leaver).is_none()).await;
    let term = cluster.group(leader).unwrap().status().term;

    for stays in [leader, fourth] {
        for back in [sleeper, leaver] {
            cluster.net.cut(&name(stays), &name(back));
        }
    }
    let host = cluster.nodes[leaver].as_ref().unwrap().inner.host().unwrap();
    let mut layout = (*host.member().layout()).clone();
    layout.version += 1000;
    layout.map.groups.iter_mut().find(|place| place.group == SHARD).unwrap().voters = members;
    host.member().adopt_layout(&layout);
    cluster.until("it has come back", || cluster.group(leaver).is_some()).await;
    let promised = cluster.group(leaver).unwrap().log().ballot().map(|ballot| ballot.term);
    assert!(promised >= Some(term), "it would follow an older leader: {promised:?} instead of {term}");

    cluster.start_node(sleeper).await;
    cluster.until("the other has woken up", || cluster.group(sleeper).is_some()).await;
    for _ in 0..100 {
        sleep(Duration::from_millis(100)).await;
        for at in [sleeper, leaver] {
            assert!(!cluster.group(at).unwrap().leads(), "node {at} leads without what was acknowledged since");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn who_has_caught_up_votes_and_leads_again() {
    let mut cluster = Cluster::start(4, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await;
    let ([leader, other, leaver], fourth) = places(&cluster);
    let back = id(&cluster, leaver);
    drain(&cluster, back, true).await;
    cluster.until("it has left", || cluster.group(leaver).is_none()).await;
    for i in 0..20 {
        cluster.put(bucket.id, &format!("d{i}/k"), b"one").await;
    }
    // It remembers that over a restart.
    cluster.stop_node(leaver).await;
    cluster.start_node(leaver).await;
    cluster.wait_ready().await;
    let left = |at: usize| cluster.nodes[at].as_ref().unwrap().inner.stamp.identity().unwrap().left;
    assert!(left(leaver).contains_key(&SHARD));

    drain(&cluster, back, false).await;
    drain(&cluster, id(&cluster, fourth), true).await;
    cluster.until("it has come back and caught up", || !left(leaver).contains_key(&SHARD)).await;
    let voters = || cluster.group(leaver).map(|group| group.status().voters);
    cluster.until("it votes", || voters().is_some_and(|voters| voters.contains(&back))).await;
    cluster.until("the fourth has left", || cluster.group(fourth).is_none()).await;
    cluster.kill(leader);
    let leads = |at: usize| cluster.group(at).is_some_and(|group| group.leads());
    cluster.until("one of the two that stay leads", || leads(other) || leads(leaver)).await;
    for i in 0..20 {
        cluster.put(bucket.id, &format!("d{i}/k"), b"two").await;
    }
}
