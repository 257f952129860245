//! The planner replaces nodes that stay down, and grows groups to the replication factor.

use holdfast_wire::balance::{Balance, PlacementObstacle, Replacement};
use holdfast_wire::id::NodeId;

use super::custody::{SHARD, Stand, body};
use super::*;

const AFTER: Duration = Duration::from_secs(10);
/// This node begins as a voter of every group.
const DEAD: usize = 2;
const DEAD_ID: NodeId = NodeId(3);

impl Cluster {
    /// The root leader's last plan, after pausing or resuming rebalancing if `paused` is set.
    async fn balance(&self, paused: Option<bool>) -> Balance {
        self.host(self.leading(GroupId::ROOT).await).handler.balancing.handle(paused).await.unwrap()
    }

    /// Waits for a condition that takes several rounds of the planner.
    async fn until_planned(&self, what: &str, condition: impl Fn(&Balance) -> bool) {
        let deadline = Instant::now() + Duration::from_secs(90);
        loop {
            let balance = self.balance(None).await;
            if condition(&balance) {
                return;
            }
            assert!(Instant::now() < deadline, "waited in vain until {what}: {balance:?}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn until_replacement(&self, what: &str, condition: impl Fn(&Replacement) -> bool) {
        self.until_planned(what, |balance| balance.replacements.0.iter().flatten().any(&condition)).await;
    }

    /// The number of groups in which the map of the first node lists `node`.
    fn assigned_to(&self, node: NodeId) -> usize {
        self.host(0).member().layout().map.groups.iter().filter(|place| place.voters.contains(&node)).count()
    }
}

async fn start() -> Stand {
    let stand = Stand::start(4, NodeConfig { replace_after: AFTER, ..NodeConfig::default() }).await;
    assert_eq!(stand.cluster.assigned_to(DEAD_ID), 3);
    stand
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_is_replaced_unless_rebalancing_is_paused_and_can_then_be_removed() {
    let mut stand = start().await;
    stand.cluster.kill(DEAD);
    let cluster = &stand.cluster;
    cluster.until_replacement("the time is up", |state| state.due_in_ms == 0).await;
    let blocked = Some((3, PlacementObstacle::Paused));
    let expected = Replacement { node: DEAD_ID, copies: 3, moving: 0, blocked, due_in_ms: 0 };
    assert_eq!(cluster.balance(None).await.replacements.0, Some(vec![expected]));
    assert_eq!(cluster.assigned_to(DEAD_ID), 3);

    cluster.balance(Some(false)).await;
    cluster.until_replacement("it has no copies", |state| state.copies == 0).await;
    stand.until_voters(&[0, 1, 3]).await;
    assert!(stand.has(0, SHARD));
    assert_eq!(cluster.host(0).member().layout().nodes.len(), 4, "it stays in the layout");

    // These are the steps of `cluster remove`.
    let drain = RootRequest::DrainNode { request: RequestId(1), node: DEAD_ID, drain: true };
    assert_eq!(cluster.ask(Request::Root(drain)).await, Response::Done);
    let pending = cluster.host(0).member().router().pending_handovers(DEAD_ID, false, &|_| true).await;
    assert!(pending.is_empty(), "{pending:?}");
    let remove = RootRequest::RemoveNode { request: RequestId(2), node: DEAD_ID };
    assert_eq!(cluster.ask(Request::Root(remove)).await, Response::Done);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_during_its_replacement_hands_over_and_is_used_again() {
    let mut stand = start().await;
    let blocked = stand.deprive(&[0], &[SHARD]).await;
    stand.cluster.balance(Some(false)).await;
    stand.cluster.kill(DEAD);
    let died = Instant::now();
    stand.cluster.until_planned("it is being replaced", |_| stand.cluster.assigned_to(DEAD_ID) == 0).await;
    assert!(died.elapsed() >= AFTER);
    stand.cluster.balance(Some(true)).await;

    stand.cluster.start_node(DEAD).await;
    stand.cluster.until("it runs the shard", || stand.cluster.group(DEAD).is_some()).await;
    stand.cluster.until("it has left the root group", || stand.cluster.host(DEAD).group(GroupId::ROOT).is_err()).await;
    assert!(stand.has(DEAD, SHARD), "its successor lacks the blob");
    drop(blocked);
    stand.until_voters(&[0, 1, 3]).await;
    stand.cluster.until("it has dropped its copy", || !stand.has(DEAD, SHARD)).await;
    assert_eq!(stand.cluster.read(0, stand.bucket.id, &stand.key).await, Some(body()));

    stand.cluster.balance(Some(false)).await;
    let votes = || stand.cluster.host(DEAD).groups().iter().any(|group| group.status().voters.contains(&DEAD_ID));
    stand.cluster.until_planned("it votes again", |_| stand.cluster.assigned_to(DEAD_ID) > 0 && votes()).await;
}

#[tokio::test(start_paused = true)]
async fn groups_grow_one_by_one_to_a_raised_replication_factor() {
    let stand = start().await;
    let cluster = &stand.cluster;
    let raise = RootRequest::SetReplicas { request: RequestId(1), replicas: 4 };
    assert_eq!(cluster.ask(Request::Root(raise)).await, Response::Done);
    cluster.balance(Some(false)).await;
    let sizes = || Vec::from_iter(cluster.host(0).member().layout().map.groups.iter().map(|place| place.voters.len()));
    for expected in [[4, 3, 3], [4, 4, 3], [4, 4, 4]] {
        cluster.until_planned("the next group grows", |_| sizes() == expected).await;
    }
    cluster.whole_again(4).await;
    assert!(stand.has(0, SHARD));
}

#[tokio::test(start_paused = true)]
async fn a_new_root_leader_knows_the_machine_that_is_down_after_a_restart_of_all() {
    // Four machines with two disks each.
    let mut cluster = Cluster::prepare(8, NodeConfig { replace_after: AFTER, ..NodeConfig::default() });
    let start = async |cluster: &mut Cluster, nodes: std::ops::Range<usize>| {
        for at in nodes {
            cluster.config.machine = format!("m{}", at / 2);
            cluster.start_node(at).await;
        }
    };
    start(&mut cluster, 0..8).await;
    cluster.wait_ready().await;
    let all_know = |cluster: &Cluster| (0..8).all(|at| cluster.host(at).handler.balancing.domains.all().len() == 8);
    cluster.until_planned("every node knows the machines", |_| all_know(&cluster)).await;
    (0..8).for_each(|at| cluster.cut_power(at));
    start(&mut cluster, 2..8).await;
    let domains = cluster.balance(None).await.known_domains();
    assert_eq!([1, 2].map(|node| &domains[&NodeId(node)].machine[..]), ["m0", "m0"]);

    let is_lost = |balance: &Balance| balance.rebuilds.0.iter().flatten().any(|it| it.name.as_deref() == Some("n1"));
    cluster.until_planned("its copies are missed", is_lost).await;
    cluster.until_planned("they are rebuilt", |balance| balance.rebuilds.0 == Some(Vec::new())).await;
    for place in &cluster.host(2).member().layout().map.groups {
        assert_eq!(Vec::from_iter(place.voters.iter().map(|voter| (voter.0 - 1) / 2)), [1, 2, 3]);
    }
}
