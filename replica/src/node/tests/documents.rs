//! Documents of a bucket that several people change at once, and changes that are interrupted.

use futures::future::join_all;
use holdfast_wire::bucket::AckMode;
use holdfast_wire::configuration::{BucketChange, Document, Versioning};
use holdfast_wire::id::{BucketName, NodeId};
use holdfast_wire::request::RootRefusal;
use holdfast_wire::usage::Quota;

use super::*;
use crate::index::command::{Command, RootCommand};

async fn read(cluster: &Cluster, name: &BucketName) -> Option<String> {
    match cluster.ask(Request::Root(RootRequest::Bucket { name: name.clone() })).await {
        Response::Bucket(bucket) => bucket.document(Document::Policy).map(str::to_owned),
        other => panic!("{other:?}"),
    }
}

async fn replace(
    cluster: &Cluster,
    name: &BucketName,
    from: Option<&str>,
    to: Option<&str>,
) -> Result<(), RootRefusal> {
    let replace = RootRequest::ReplaceDocument {
        request: request_id(),
        name: name.clone(),
        kind: Document::Policy,
        from: from.map(str::to_owned),
        to: to.map(str::to_owned),
    };
    match cluster.ask(Request::Root(replace)).await {
        Response::Bucket(bucket) => {
            assert_eq!(bucket.document(Document::Policy), to);
            Ok(())
        }
        Response::RootRefused(refusal) => Err(refusal),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_document_is_replaced_only_as_it_was_read() {
    let cluster = Cluster::start(1, NodeConfig::default()).await;
    let name = cluster.create_bucket("photos").await.name;
    assert_eq!(replace(&cluster, &name, Some("a"), Some("b")).await, Err(RootRefusal::Changed));
    assert_eq!(replace(&cluster, &name, None, Some("a")).await, Ok(()));
    assert_eq!(replace(&cluster, &name, None, Some("a")).await, Ok(()), "repeated");
    assert_eq!(replace(&cluster, &name, None, Some("b")).await, Err(RootRefusal::Changed));
    assert_eq!(replace(&cluster, &name, Some("b"), None).await, Err(RootRefusal::Changed));
    assert_eq!(read(&cluster, &name).await.as_deref(), Some("a"));
    assert_eq!(replace(&cluster, &name, Some("a"), None).await, Ok(()));
    assert_eq!(read(&cluster, &name).await, None);
    let missing = replace(&cluster, &"another".parse().unwrap(), None, Some("a")).await;
    assert_eq!(missing, Err(RootRefusal::NoSuchBucket));
}

#[tokio::test(start_paused = true)]
async fn a_confirmation_completes_a_change_that_reached_only_the_root_group() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let Bucket { id, name, .. } = cluster.create_bucket("photos").await;
    // Lets the root leader finish its first round, which installs every bucket.
    sleep(Duration::from_secs(2)).await;
    let shard = cluster.host(cluster.leading(GroupId(1)).await).group(GroupId(1)).unwrap();
    let root = cluster.host(cluster.leading(GroupId::ROOT).await).group(GroupId::ROOT).unwrap();
    let change = BucketChange::Versioning(Versioning::Enabled);
    let change = Command::Root(RootCommand::ChangeBucket { name: name.clone(), change });
    root.propose(None, change, AckMode::Majority, Instant::now() + Duration::from_secs(1)).await.unwrap();
    assert_eq!(shard.index().bucket(id).unwrap().versioning(), Versioning::Off);

    let confirm = async |name| cluster.ask(Request::Root(RootRequest::ConfirmBucket { name })).await;
    assert!(matches!(confirm(name.clone()).await, Response::Bucket(_)));
    assert_eq!(shard.index().bucket(id).unwrap().versioning(), Versioning::Enabled);

    let applied = (root.applied(), shard.applied());
    assert!(matches!(confirm(name).await, Response::Bucket(_)));
    assert_eq!((root.applied(), shard.applied()), applied, "a repeat writes nothing");
    let missing = confirm("another".parse().unwrap()).await;
    assert!(matches!(missing, Response::RootRefused(RootRefusal::NoSuchBucket)), "{missing:?}");
}

#[tokio::test(start_paused = true)]
async fn a_lowered_quota_counts_as_installed_only_when_the_shares_have_shrunk() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let Bucket { id, name, .. } = cluster.create_bucket("photos").await;
    let quota = |objects| BucketChange::Quota(Some(Quota { bytes: None, objects: Some(objects) }));
    let change = async |change: BucketChange| {
        let request = RootRequest::ChangeBucket { request: request_id(), name: name.clone(), change };
        assert!(matches!(cluster.ask(Request::Root(request)).await, Response::Bucket(_)));
    };
    change(quota(1000)).await;
    // Lets the root leader finish its first round, which installs every bucket.
    sleep(Duration::from_secs(2)).await;
    let shard = cluster.host(cluster.leading(GroupId(1)).await).group(GroupId(1)).unwrap();
    let root = cluster.host(cluster.leading(GroupId::ROOT).await).group(GroupId::ROOT).unwrap();
    let lower = Command::Root(RootCommand::ChangeBucket { name: name.clone(), change: quota(10) });
    root.propose(None, lower, AckMode::Majority, Instant::now() + Duration::from_secs(1)).await.unwrap();
    assert!(shard.index().reader().share(id).unwrap().objects > 10);

    // Another change takes the new quota to the shards.
    change(BucketChange::Versioning(Versioning::Enabled)).await;
    assert!(shard.index().reader().share(id).unwrap().objects <= 10);
}

/// While tags are changed beside them, and root's leader changes.
#[tokio::test(start_paused = true)]
async fn nobody_loses_what_another_adds_to_a_document() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let name = cluster.create_bucket("photos").await.name;
    let add = async |writer: usize| {
        for step in 0..5 {
            let own = format!("{writer}.{step}");
            loop {
                let before = read(&cluster, &name).await;
                let words: Vec<&str> = before.iter().flat_map(|text| text.split(' ')).collect();
                // An answer that was lost on its way was a success all the same.
                if words.contains(&&*own) {
                    break;
                }
                let after = [words, vec![&own]].concat().join(" ");
                match replace(&cluster, &name, before.as_deref(), Some(&after)).await {
                    Ok(()) => break,
                    Err(refusal) => assert_eq!(refusal, RootRefusal::Changed),
                }
            }
            let tags = vec![("newest".to_owned(), own)];
            let request = request_id();
            let change = RootRequest::ChangeBucket { request, name: name.clone(), change: BucketChange::Tags(tags) };
            assert!(matches!(cluster.ask(Request::Root(change)).await, Response::Bucket(_)));
        }
    };
    let moving = async {
        for to in [1, 2, 3, 1] {
            sleep(Duration::from_millis(20)).await;
            for node in cluster.running() {
                let root = node.inner.host().unwrap().group(GroupId::ROOT).unwrap();
                if root.leads() {
                    let _ = root.transfer(NodeId(to), Instant::now() + Duration::from_secs(1)).await;
                    break;
                }
            }
        }
    };
    tokio::join!(join_all((0..6).map(add)), moving);
    let text = read(&cluster, &name).await.unwrap();
    let mut words: Vec<&str> = text.split(' ').collect();
    words.sort_unstable();
    let all: Vec<String> = (0..6).flat_map(|writer| (0..5).map(move |step| format!("{writer}.{step}"))).collect();
    assert_eq!(words, all);
}
