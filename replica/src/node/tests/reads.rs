//! Tests read indexes while links fail and recover. None may be lower than an index that a client has already observed.

use super::*;
use crate::group::RaftGroup;
use crate::index::command::Command;
use crate::position::{Ballot, Position};
use crate::protocol::{Append, RoundQuery, RoundResponse};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::id::NodeId;
use std::sync::atomic::AtomicU64;
use tokio::task::JoinSet;

const ROUNDS: usize = 15;

/// Writes and reads on every node while links are cut and healed; how many read indexes were given.
async fn storm(nodes: usize, seed: u64) -> u64 {
    let cluster = Cluster::start(nodes, NodeConfig::default()).await;
    let groups: Vec<Arc<RaftGroup>> = (0..nodes).map(|at| cluster.group(at).expect("it runs")).collect();
    let known = Arc::new(AtomicU64::new(0));
    let given = Arc::new(AtomicU64::new(0));
    let leaders = Arc::new(std::sync::Mutex::new(std::collections::BTreeSet::new()));
    let mut tasks = JoinSet::new();
    for group in &groups {
        let (writer, acknowledged, led) = (group.clone(), known.clone(), leaders.clone());
        tasks.spawn(async move {
            loop {
                let deadline = Instant::now() + Duration::from_millis(300);
                let command = Command::Collect { before_ms: 0 };
                if let Ok(proposed) = writer.propose(None, command, AckMode::Majority, deadline).await {
                    acknowledged.fetch_max(proposed.index, Ordering::SeqCst);
                    led.lock().expect("no test panics with it").insert(writer.status().term);
                }
                sleep(Duration::from_millis(12)).await;
            }
        });
        let (reader, everybody, acknowledged, given) = (group.clone(), groups.clone(), known.clone(), given.clone());
        tasks.spawn(async move {
            loop {
                let shown = everybody.iter().map(|group| group.applied()).max().expect("there are nodes");
                let newest = acknowledged.load(Ordering::SeqCst).max(shown);
                if let Ok(index) = reader.read_index(Instant::now() + Duration::from_millis(200)).await {
                    assert!(index >= newest, "a read index of {index} after {newest} was known");
                    given.fetch_add(1, Ordering::SeqCst);
                }
                sleep(Duration::from_millis(7)).await;
            }
        });
    }
    let mut state = seed;
    let mut below = |bound: u64| {
        state = state.wrapping_add(1);
        xxhash_rust::xxh3::xxh3_64(&state.to_le_bytes()) % bound
    };
    let nodes = nodes as u64;
    for _ in 0..ROUNDS {
        let (from, to) = (below(nodes), below(nodes));
        // The leader loses all its links, or one link breaks.
        let leader = groups.iter().position(|group| group.leads()).map_or(from, |leader| leader as u64);
        let cut: Vec<_> = match below(2) {
            0 => (0..nodes).filter(|other| *other != leader).map(|other| (leader, other)).collect(),
            _ => vec![(from, to)],
        };
        cut.iter().for_each(|(from, to)| cluster.net.cut(&name(*from as usize), &name(*to as usize)));
        sleep(Duration::from_millis(20 + below(880))).await;
        cut.iter().for_each(|(from, to)| cluster.net.heal(&name(*from as usize), &name(*to as usize)));
        sleep(Duration::from_millis(below(400))).await;
        if let Some(ended) = tasks.try_join_next() {
            ended.expect("no read index is behind what was known");
        }
    }
    tasks.shutdown().await;
    assert!(leaders.lock().expect("no test panics with it").len() > 1, "the leadership must have moved");
    given.load(Ordering::SeqCst)
}

#[tokio::test(start_paused = true)]
async fn no_read_index_is_behind_what_was_acknowledged_or_shown() {
    for seed in 0..2 {
        let given = storm(3, seed).await;
        assert!(given > 1000, "most reads are answered, not {given}");
    }
}

/// The leader of the first shard, the follower behind it in the ring, whose neighbour follows, too, and that one.
async fn ring(cluster: &Cluster) -> (usize, usize, usize) {
    let leader = |cluster: &Cluster| (0..3).find(|at| cluster.group(*at).is_some_and(|group| group.leads()));
    cluster.until("the shard has a leader", || leader(cluster).is_some()).await;
    let leader = leader(cluster).expect("just seen");
    (leader, (leader + 1) % 3, (leader + 2) % 3)
}

async fn commit(group: &RaftGroup) -> u64 {
    let deadline = Instant::now() + Duration::from_secs(1);
    let proposed = group.propose(None, Command::Collect { before_ms: 0 }, AckMode::Majority, deadline).await;
    proposed.expect("a majority is there").index
}

#[tokio::test(start_paused = true)]
async fn a_follower_needs_its_leader_only_for_what_it_has_not_applied() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let (leader, reader, _) = ring(&cluster).await;
    let (writing, reading) = (cluster.group(leader).expect("it runs"), cluster.group(reader).expect("it runs"));
    let first = commit(&writing).await;
    cluster.until("everybody has applied it", || (0..3).all(|at| cluster.group(at).unwrap().applied() >= first)).await;

    cluster.net.cut(&name(leader), &name(reader));
    let soon = || Instant::now() + Duration::from_millis(40);
    let index = reading.read_index(soon()).await.expect("its neighbour's word is enough");
    assert!(index >= first);

    let second = commit(&writing).await;
    let index = reading.read_index(soon()).await;
    assert!(index.as_ref().is_err(), "{index:?} without {second}, which only the leader and the neighbour have");
}

#[tokio::test(start_paused = true)]
async fn no_read_waits_for_a_commit_that_a_busy_leader_holds_back() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let (leader, reader, _) = ring(&cluster).await;
    let (writing, reading) = (cluster.group(leader).expect("it runs"), cluster.group(reader).expect("it runs"));
    let first = commit(&writing).await;
    let soon = || Instant::now() + Duration::from_millis(2);
    reading.wait_applied(first, soon() + Duration::from_secs(1)).await.expect("it keeps up");
    let mut held_back = [0, 0];
    for round in 0..10 {
        commit(&writing).await;
        let (index, strong) = (commit(&writing).await, round % 2);
        held_back[strong] += u32::from(reading.wait_applied(index, soon()).await.is_err());
        let read = match strong {
            0 => reading.catch_up(index, soon()).await,
            _ => reading.wait_applied(reading.read_index(soon()).await.expect("a read index"), soon()).await,
        };
        assert!(read.is_ok() && reading.applied() >= index, "round {round}: {read:?}");
    }
    // A heartbeat tells of commits, too.
    assert!(held_back.iter().all(|rounds| *rounds >= 4), "{held_back:?}");
}

/// Restarts the neighbour of [`ring`] where its leader cannot reach it.
async fn restart_apart(cluster: &mut Cluster, leader: usize, neighbour: usize) {
    cluster.cut_power(neighbour);
    cluster.net.cut(&name(leader), &name(neighbour));
    cluster.start_node(neighbour).await;
    cluster.until("the group runs", || cluster.group(neighbour).is_some()).await;
}

fn node(cluster: &Cluster, at: usize) -> NodeId {
    cluster.nodes[at].as_ref().expect("it runs").inner.host().expect("it has joined").id()
}

/// The membership that the member on node `at` confirms, as a follower of this leader.
async fn vouched(cluster: &Cluster, at: usize, term: u64, leader: NodeId) -> Option<Position> {
    let question = RoundQuery { group: GroupId(1), term, leader };
    match cluster.group(at).expect("it runs").answer(leader, &question).await {
        RoundResponse::Same(held) => held.members,
        other => panic!("{other:?} from a member that has voted for no other"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_member_vouches_for_nothing_until_a_leader_has_spoken() {
    let mut cluster = Cluster::start(3, NodeConfig::default()).await;
    let (leader, _, neighbour) = ring(&cluster).await;
    commit(&cluster.group(leader).expect("it runs")).await;
    let (term, leading) = (cluster.group(leader).expect("it runs").status().term, node(&cluster, leader));
    restart_apart(&mut cluster, leader, neighbour).await;
    assert_eq!(vouched(&cluster, neighbour, term, leading).await, None);
    cluster.net.heal(&name(leader), &name(neighbour));
    // A single sample could fall into a write that is committed but has not reached this member yet.
    let deadline = Instant::now() + Duration::from_secs(1);
    while vouched(&cluster, neighbour, term, leading).await.is_none() {
        assert!(Instant::now() < deadline, "the leader has been reachable for a second");
        sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_member_vouches_for_nothing_on_the_word_of_a_leader_that_has_committed_nothing() {
    let mut cluster = Cluster::start(3, NodeConfig::default()).await;
    let (leader, reader, neighbour) = ring(&cluster).await;
    commit(&cluster.group(leader).expect("it runs")).await;
    let (term, elected) = (cluster.group(leader).expect("it runs").status().term + 1, node(&cluster, reader));
    restart_apart(&mut cluster, leader, neighbour).await;
    // Its first heartbeat says neither what is committed nor whether this log has it.
    let ballot = Ballot { term, node: elected, committed: true };
    let heartbeat = Append { group: GroupId(1), ballot, previous: None, committed: None, entries: Vec::new() };
    let member = cluster.group(neighbour).expect("it runs");
    member.append(heartbeat.request(Bytes::new()).expect("it has no entries")).await.expect("the group runs");
    cluster.until("it follows that leader", || member.log().ballot().is_some_and(|own| own.term == term)).await;
    assert_eq!(vouched(&cluster, neighbour, term, elected).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_neighbour_that_says_nothing_holds_up_no_reads_and_is_asked_again_later() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let (leader, reader, neighbour) = ring(&cluster).await;
    let first = commit(&cluster.group(leader).expect("it runs")).await;
    cluster.until("everybody has applied it", || (0..3).all(|at| cluster.group(at).unwrap().applied() >= first)).await;
    let reading = cluster.group(reader).expect("it runs");
    let soon = || Instant::now() + Duration::from_millis(40);
    cluster.net.cut(&name(reader), &name(neighbour));
    assert!(reading.read_index(soon()).await.expect("the leader answers") >= first);
    cluster.net.heal(&name(reader), &name(neighbour));
    sleep(Duration::from_secs(3)).await;
    cluster.net.cut(&name(reader), &name(leader));
    assert!(reading.read_index(soon()).await.expect("the neighbour answers") >= first);
}

/// Each leader needs the third live node to answer a follower, and is querying that node about another group itself.
#[tokio::test(start_paused = true)]
async fn leaders_with_a_bare_majority_of_five_answer_each_other_at_once() {
    let mut cluster = Cluster::start(5, NodeConfig { replicas: 5, ..NodeConfig::default() }).await;
    cluster.host(cluster.leading(GroupId::ROOT).await).handler.balancing.handle(Some(true)).await.unwrap();
    for (at, group) in (0..3).map(GroupId).enumerate() {
        let leader = cluster.host(cluster.leading(group).await).group(group).unwrap();
        leader.transfer(cluster.host(at).id(), custody::soon()).await.unwrap();
    }
    (3..5).for_each(|at| cluster.kill(at));
    sleep(Duration::from_secs(1)).await;

    let members: Vec<Arc<RaftGroup>> = (0..3).flat_map(|at| cluster.host(at).groups()).collect();
    let leaders: Vec<GroupId> = members.iter().filter(|member| member.leads()).map(|member| member.id()).collect();
    assert_eq!((members.len(), leaders), (9, (0..3).map(GroupId).collect()));

    let deadline = Instant::now() + Duration::from_millis(100);
    let indexes = futures::future::join_all(members.iter().map(|member| member.read_index(deadline))).await;
    assert!(indexes.iter().all(Result::is_ok), "{indexes:?}");
}

/// Its response would otherwise delay those of all other groups in the same round.
#[tokio::test(start_paused = true)]
async fn a_leader_without_a_quorum_refuses_a_follower_at_once() {
    let cluster = Cluster::start(5, NodeConfig { replicas: 5, ..NodeConfig::default() }).await;
    let leader = cluster.leading(GroupId(1)).await;
    let group = cluster.group(leader).unwrap();
    let question = RoundQuery { group: GroupId(1), term: group.status().term, leader: node(&cluster, leader) };
    cluster.net.slow_down(&name(leader), &name((leader + 1) % 5), Duration::from_secs(60));
    (2..5).for_each(|step| cluster.net.cut(&name(leader), &name((leader + step) % 5)));
    sleep(Duration::from_secs(3)).await;

    let began = Instant::now();
    let response = group.answer(node(&cluster, (leader + 2) % 5), &question).await;
    assert!(matches!(response, RoundResponse::No), "{response:?}");
    assert_eq!(began.elapsed(), Duration::ZERO);
}
