//! The root groups of a pair of sites: what a standby [adopts](adoption), how the [roles] change, and both with
//! format 5 ([pages]).

mod adoption;
mod pages;
mod roles;
mod witness;

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{ClusterId, GroupId};
use holdfast_wire::identity::{IdentityChange, User};
use holdfast_wire::placement::Placement;
use holdfast_wire::remote::{Remote, RemoteSetting};
use holdfast_wire::replication::{ProgressSelection, ReplicationChange, ReplicationLink, SiteRole};
use holdfast_wire::request::RootRefusal;
use holdfast_wire::site::{
    SiteAdoption, SiteChange, SiteLink, SitePeer, SiteRefusal, SiteScope, SiteSettings, SiteSnapshot,
};

use crate::index::Index;
use crate::index::command::{Command, CommandOutcome, RootCommand};
use crate::index::engine::MemoryEngine;
use crate::index::tests::support::Log;

type Applied = Result<(), RootRefusal>;

/// A root group with the remote `other`.
struct Site {
    index: Index,
    log: Log,
}

fn refused(refusal: SiteRefusal) -> Applied {
    Err(RootRefusal::Site(refusal))
}

fn user(name: &str) -> IdentityChange {
    IdentityChange::User(name.to_owned(), Some(User { enabled: true, policies: BTreeSet::new() }))
}

fn policy(text: &str) -> BucketChange {
    BucketChange::Document(Document::Policy, Some(text.to_owned()))
}

fn scope() -> SiteScope {
    SiteScope { excluded: ["own-*".to_owned()].into(), local: ["rescue*".to_owned()].into() }
}

impl Site {
    fn new(cluster: u128) -> Self {
        let index = Index::open(Arc::new(MemoryEngine::new()), GroupId::ROOT).unwrap();
        let mut site = Self { index, log: Log::default() };
        site.apply(RootCommand::Genesis { cluster: ClusterId(cluster), layout: Layout::default(), replicas: 1 })
            .unwrap();
        let remote = Some(Remote {
            endpoint: "https://other.example".to_owned(),
            region: "us-east-1".to_owned(),
            access_key: "key".to_owned(),
            sealed: vec![1],
            settings: [(RemoteSetting::Buckets, "*".to_owned())].into(),
        });
        site.apply(RootCommand::ChangeRemote { expect: 0, name: "other".to_owned(), remote }).unwrap();
        site
    }

    /// A primary with the bucket `photos` and the user `ann`, and its complete standby.
    fn pair() -> (Self, Self) {
        let (mut east, mut west) = (Self::new(1), Self::new(2));
        east.start(&mut west);
        east.create("photos").unwrap();
        east.identities(vec![user("ann")]).unwrap();
        east.send(&mut west).unwrap();
        (east, west)
    }

    fn accept(&mut self) {
        self.change(SiteChange::Accept { remote: "other".to_owned(), key: "SITE".to_owned() }).unwrap();
    }

    fn start(&mut self, standby: &mut Self) {
        standby.accept();
        let (remote, key) = ("other".to_owned(), "SITE".to_owned());
        self.change(SiteChange::Start { remote, key, scope: scope(), standby: standby.report() }).unwrap();
    }

    fn apply(&mut self, command: RootCommand) -> Applied {
        match self.log.apply(&self.index, 10, Command::Root(command)) {
            CommandOutcome::RootRefused(refusal) => Err(refusal),
            // The coordinator installs this record in the shards.
            CommandOutcome::Bucket(bucket) => {
                assert_eq!(self.index.bucket(bucket.id).as_deref(), Some(&bucket));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn change(&mut self, change: SiteChange) -> Applied {
        self.apply(RootCommand::ChangeSite(change))
    }

    fn identities(&mut self, changes: Vec<IdentityChange>) -> Applied {
        self.apply(RootCommand::ChangeIdentities { expect: self.index.identities().version, changes })
    }

    fn create(&mut self, name: &str) -> Applied {
        self.create_with(name, Vec::new())
    }

    fn create_with(&mut self, name: &str, documents: Vec<(Document, String)>) -> Applied {
        let (parsed, owner, placement) = (name.parse().unwrap(), "ann".to_owned(), Placement::WholeKey);
        self.apply(RootCommand::CreateBucket { name: parsed, owner, placement, tags: vec![], lock: false, documents })?;
        self.apply(RootCommand::ActivateBucket { bucket: self.bucket(name).id })
    }

    fn delete(&mut self, name: &str) -> Applied {
        self.apply(RootCommand::BeginDeleteBucket { name: name.parse().unwrap() })?;
        self.apply(RootCommand::RemoveBucket { bucket: self.bucket(name).id })
    }

    /// Ends a deletion as the coordinator does.
    fn end_deletion(&mut self, name: &str, is_empty: bool) {
        let bucket = self.bucket(name);
        assert_eq!(bucket.state, BucketState::Deleting);
        let end = match is_empty {
            true => RootCommand::RemoveBucket { bucket: bucket.id },
            false => RootCommand::AbandonDeleteBucket { bucket: bucket.id },
        };
        self.apply(end).unwrap();
    }

    fn configure(&mut self, name: &str, change: BucketChange) -> Applied {
        self.apply(RootCommand::ChangeBucket { name: name.parse().unwrap(), change })
    }

    fn replicate(&mut self, name: &str, change: ReplicationChange) -> Applied {
        self.apply(RootCommand::ChangeReplication { bucket: self.bucket(name).id, change })
    }

    fn end_pass(&mut self, name: &str) {
        let selection = ProgressSelection::Of(self.bucket(name).id);
        let mut next = self.index.replications(selection).unwrap().remove(0);
        (next.revision, next.last_pass) = (next.revision + 1, next.pass.take());
        next.last_pass.as_mut().unwrap().ended_ms = Some(10);
        self.replicate(name, ReplicationChange::Save(Box::new(next))).unwrap();
    }

    /// One round of the job.
    fn send(&mut self, to: &mut Self) -> Applied {
        let (settings, snapshot) = (self.settings(), self.snapshot());
        self.change(SiteChange::Meet { report: to.report(), offer: Some(snapshot.version) })?;
        to.adopt(&snapshot, false)?;
        let copy = to.settings();
        self.change(SiteChange::Confirm(settings.confirmation(&snapshot, copy.cluster, copy.standbys())))
    }

    fn adopt(&mut self, snapshot: &SiteSnapshot, rejoin: bool) -> Applied {
        let adoption = SiteAdoption { rejoin, ..self.settings().plan(snapshot).adoption };
        self.change(SiteChange::Adopt(Box::new(adoption)))
    }

    fn settings(&self) -> SiteSettings {
        self.index.site_settings().unwrap()
    }

    fn snapshot(&self) -> SiteSnapshot {
        self.settings().snapshot(10).unwrap()
    }

    fn link(&self) -> Arc<SiteLink> {
        self.index.site().unwrap()
    }

    fn report(&self) -> SitePeer {
        self.link().report(self.settings().cluster)
    }

    fn bucket(&self, name: &str) -> Arc<Bucket> {
        self.index.bucket_named(&name.parse().unwrap()).unwrap()
    }

    fn bucket_link(&self, name: &str) -> ReplicationLink {
        ReplicationLink::of(&self.bucket(name)).unwrap()
    }

    /// The role of the site, which `photos` must share.
    fn role(&self) -> SiteRole {
        assert_eq!(self.bucket_link("photos").role, self.link().role);
        self.link().role
    }
}
