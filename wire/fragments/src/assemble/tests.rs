//! Reads in simulated time, from files that answer late.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::*;
use crate::HeldBlob;
use crate::fixtures::bytes;

const ID: BlobId = BlobId(7);

/// A copy that takes `delay` for each read.
struct SlowCopy {
    data: Bytes,
    table: Vec<u8>,
    delay: Duration,
}

impl SlowCopy {
    fn new(data: &Bytes, delay: Duration) -> Self {
        let sums = (0..).zip(data.chunks(format::BLOCK)).map(|(number, block)| format::block_sum(ID, number, block));
        Self { data: data.clone(), table: sums.flat_map(u32::to_le_bytes).collect(), delay }
    }
}

impl LocalFile for SlowCopy {
    fn held(&self) -> HeldBlob {
        HeldBlob { len: self.data.len() as u64, form: BlobForm::Copy }
    }

    fn created_ms(&self) -> u64 {
        0
    }

    fn original(&self) -> &[u8] {
        &self.table
    }

    fn checks_original(&self, _: u64) -> bool {
        true
    }

    fn copy_bytes(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, CallError>> {
        let chunk = self.data.slice(range.start as usize..self.data.len().min(range.end as usize));
        let delay = self.delay;
        let read = async move {
            sleep(delay).await;
            Ok(chunk)
        };
        stream::once(read).boxed()
    }

    fn fragment_blocks(&self, _: Range<u64>) -> BoxStream<'static, Result<Bytes, CallError>> {
        stream::empty().boxed()
    }

    fn report_bad_block(&self, _: u64) {}
}

#[tokio::test(start_paused = true)]
async fn silence_is_100_ms_of_waiting_and_a_paused_client_does_not_add_to_it() {
    let block = bytes(100, 1);
    for (pause, waited_ms) in [(0, 100), (60, 75)] {
        let holders =
            [Duration::from_secs(3600), Duration::ZERO].map(|delay| BlobHolder::file(SlowCopy::new(&block, delay)));
        let mut chunks = read(holders.into(), ID, 0..100);
        assert!(futures::poll!(chunks.next()).is_pending());
        tokio::time::advance(Duration::from_secs(pause)).await;
        let resumed = Instant::now();
        assert_eq!(chunks.try_next().await.unwrap(), Some(block.clone()));
        assert!((waited_ms..waited_ms + 10).contains(&resumed.elapsed().as_millis()), "{:?}", resumed.elapsed());
    }
}
