//! PUTs at a fixed rate, and the time from their responses until something else has them.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::try_join_all;
use hdrhistogram::Histogram;
use http::Method;

use super::Measured;
use crate::client::checked;
use crate::client::raw::{Call, Raw};
use crate::cluster::Cluster;

/// PUTs per second.
pub const RATE: u32 = 500;
/// The number of PUTs, which take 20 seconds.
pub const TOTAL: u32 = RATE * 20;
/// The object size in bytes.
const SIZE: usize = 4096;
const CLIENTS: u32 = 32;
const TIMEOUT: Duration = Duration::from_secs(60);

/// A client of one of the cluster's gateways. Successive numbers take them in turn.
pub fn client(cluster: &Cluster, number: usize) -> Raw {
    let gateways = cluster.gateways();
    Raw::new(&gateways[number % gateways.len()], cluster.keys().clone(), TIMEOUT)
}

pub struct PacedPuts {
    /// Each key, with the time of its response.
    acknowledged: Vec<(String, Instant)>,
    /// The PUTs per second that were reached.
    pub rate: f64,
}

impl PacedPuts {
    /// Writes [`TOTAL`] different keys.
    pub async fn run(cluster: &Cluster, bucket: &str) -> Measured<Self> {
        let (body, began) = (Bytes::from(vec![7; SIZE]), Instant::now());
        let put = async |first: u32| -> Measured<Vec<(String, Instant)>> {
            let (mut raw, mut acknowledged) = (client(cluster, first as usize), Vec::new());
            for number in (first..TOTAL).step_by(CLIENTS as usize) {
                tokio::time::sleep_until((began + Duration::from_secs(number.into()) / RATE).into()).await;
                let key = format!("d{}/{number}", number % 97);
                checked::send(&mut raw, Call::object(Method::PUT, bucket, &key).body(body.clone())).await?;
                acknowledged.push((key, Instant::now()));
            }
            Ok(acknowledged)
        };
        let acknowledged = try_join_all((0..CLIENTS).map(put)).await?.concat();
        Ok(Self { acknowledged, rate: f64::from(TOTAL) / began.elapsed().as_secs_f64() })
    }

    /// The p50, p99 and maximum of the delays in milliseconds. An arrival that overtakes the response counts as zero.
    pub fn delays(&self, arrivals: &HashMap<String, Instant>) -> Measured<[f64; 3]> {
        let mut delays = Histogram::<u64>::new(3)?;
        for (key, time) in &self.acknowledged {
            let arrival = arrivals.get(key).ok_or_else(|| format!("{key} did not arrive"))?;
            delays.record(arrival.saturating_duration_since(*time).as_micros() as u64)?;
        }
        Ok([0.5, 0.99, 1.0].map(|quantile| delays.value_at_quantile(quantile) as f64 / 1e3))
    }
}
