//! Clients that write and read through a load balancer during each step of an upgrade.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use bytes::Bytes;
use holdfast_tests::client::retries::RetryCounter;
use holdfast_tests::client::sdk;
use holdfast_tests::cluster::balancer::Balancer;
use holdfast_tests::cluster::node::Node;
use holdfast_tests::cluster::{Cluster, READY_WITHIN};
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::Site;
use holdfast_tests::{body, wait};

use crate::remote::{Test, done, must};
use crate::replication::get;

const BUCKET: &str = "load";
/// The SDK's default. A stopping gateway closes its connections, so a client needs retries.
const ATTEMPTS: u32 = 3;
/// Each of the two clients pauses for this long between objects, which limits the number of objects to verify.
const PAUSE: Duration = Duration::from_millis(300);
/// The last size exceeds what the index holds inline.
const SIZES: [usize; 3] = [100, 20_000, 100_000];

/// The requests of one step.
#[derive(Default)]
struct Tally {
    requests: Cell<u64>,
    /// The errors of requests that failed after all their attempts.
    failures: RefCell<Vec<String>>,
    is_over: Cell<bool>,
}

pub struct Load {
    s3: Client,
    retries: RetryCounter,
    next_object: Cell<u64>,
    acknowledged: RefCell<Vec<u64>>,
    _balancer: Balancer,
}

impl Load {
    /// Puts a load balancer in front of the cluster's nodes and `gateway`, and creates the clients' bucket.
    pub async fn prepare(cluster: &Cluster, gateway: Option<&Node>) -> Result<Self, Failure> {
        let balancer = Balancer::start(cluster.nodes().chain(gateway).map(|node| node.ports).collect()).await?;
        let options = sdk::Options { attempts: ATTEMPTS, ..sdk::Options::default() };
        let s3 = sdk::client(&balancer.endpoint(), cluster.keys(), &options);

        let is_reachable = async || s3.list_buckets().send().await.map_err(|error| error.to_string());
        wait::until("the load balancer to find a gateway", READY_WITHIN, is_reachable).await?;
        s3.create_bucket().bucket(BUCKET).send().await?;

        let retries = RetryCounter::default();
        let s3 = retries.attach(&s3);
        Ok(Self { s3, retries, next_object: Cell::new(0), acknowledged: RefCell::default(), _balancer: balancer })
    }

    /// Runs `action` while the clients work, prints the step's counts, and fails if a request has failed.
    pub async fn during<T>(
        &mut self,
        step: &str,
        action: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let tally = Tally::default();
        let start = Instant::now();
        let retried_before = self.retries.retried_calls();
        let operator = async {
            let outcome = Box::pin(action).await;
            tally.is_over.set(true);
            outcome
        };
        let (outcome, (), ()) = tokio::join!(operator, self.work(&tally), self.work(&tally));

        let retried = self.retries.retried_calls() - retried_before;
        let failures = tally.failures.into_inner();
        println!(
            "FIGURE {step}: {} s, {} requests, {retried} retried, {} failures",
            start.elapsed().as_secs(),
            tally.requests.get(),
            failures.len()
        );

        let value = outcome.map_err(|failure| Failure::new(format!("{step}: {failure}")))?;
        must(failures.is_empty(), format!("{step}: {}", failures.join("\n")))?;
        Ok(value)
    }

    /// One client. It begins its last object after the step has ended.
    async fn work(&self, tally: &Tally) {
        loop {
            let is_last = tally.is_over.get();
            let object = self.next_object.replace(self.next_object.get() + 1);
            if let Err(failure) = Box::pin(self.write_and_read(object, tally)).await {
                tally.failures.borrow_mut().push(format!("{}: {failure}", key(object)));
            }
            if is_last {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn write_and_read(&self, object: u64, tally: &Tally) -> Test {
        tally.requests.set(tally.requests.get() + 1);
        self.s3.put_object().bucket(BUCKET).key(key(object)).body(content(object).into()).send().await?;
        self.acknowledged.borrow_mut().push(object);

        tally.requests.set(tally.requests.get() + 1);
        let response = self.s3.get_object().bucket(BUCKET).key(key(object)).send().await?;
        must(response.body.collect().await?.into_bytes() == content(object), "the object has other data")
    }

    /// Reads every object that was ever acknowledged from `site`, without retries.
    pub async fn verify(&self, site: &Site) -> Test {
        let objects = self.acknowledged.borrow().clone();
        let mut s3 = site.client();
        for &object in &objects {
            let reply = done(&mut s3, get(BUCKET, &key(object))).await?;
            must(reply.body == content(object), format!("{} has other data at {}", key(object), site.name))?;
        }

        println!("all {} acknowledged objects are intact at {}", objects.len(), site.name);
        Ok(())
    }
}

/// Keys are placed by their directory, so these spread over all shards.
fn key(object: u64) -> String {
    format!("d{}/{object}", object % 16)
}

fn content(object: u64) -> Bytes {
    body::make(object, SIZES[object as usize % SIZES.len()])
}
