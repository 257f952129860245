//! Multipart uploads, which fail with any of their parts.

use futures::stream;

use super::*;

const ATTEMPTS: u32 = 3;

#[derive(Clone, Copy)]
struct File {
    parts: u32,
    part_len: u64,
    parts_at_once: usize,
}

impl File {
    /// Returns whether all parts were stored. Like an SDK, it begins no more once one has failed.
    async fn upload(self, gate: &DiskGate, disk: &ModelDisk, tally: &Mutex<Tally>) -> bool {
        let upload = disk.random();
        let part = |number: u32| async move {
            for failed_attempts in 0..ATTEMPTS {
                let client = Client { len: self.part_len, failed_attempts, part: Some((upload, number)), ..PATIENT };
                if with_writer(Some(Arc::new(client)), client.upload(gate, disk, tally)).await {
                    return true;
                }
                sleep(Duration::from_millis(disk.random() % 2000)).await;
            }
            false
        };

        let mut results = stream::iter(1..=self.parts).map(part).buffer_unordered(self.parts_at_once);
        while let Some(is_stored) = results.next().await {
            if !is_stored {
                return false;
            }
        }
        true
    }
}

#[tokio::test(start_paused = true)]
async fn ten_parts_at_once_succeed_on_a_disk_that_needs_two_minutes_for_them() {
    let model = Model::new(1, 3 * MIB / 4, HEARTBEAT);
    let file = File { parts: 30, part_len: 8 * MIB, parts_at_once: 10 };
    assert!(file.upload(&model.gates[0], &model.disk, &Mutex::default()).await);
}

#[tokio::test(start_paused = true)]
async fn under_overload_the_stored_parts_belong_to_uploads_that_succeed() {
    for (clients, parts, parts_at_once) in [(96, 4, 1), (30, 4, 4), (6, 20, 10)] {
        let mut model = Model::new(3, 2 * MIB, HEARTBEAT);
        let file = File { parts, part_len: 5 * MIB, parts_at_once };
        let (all, files) = (Arc::<Mutex<Tally>>::default(), Arc::<Mutex<u64>>::default());
        for gate in model.gates.iter().cycle().take(clients) {
            let (gate, disk, all, files) = (gate.clone(), model.disk.clone(), all.clone(), files.clone());
            model.tasks.spawn(async move {
                loop {
                    let is_stored = file.upload(&gate, &disk, &all).await;
                    *files.lock() += u64::from(is_stored);
                }
            });
        }

        sleep(1800 * SECOND).await;
        let (stored, useful) = (all.lock().stored, *files.lock() * u64::from(parts));
        assert!(stored > 600 && useful > stored * 8 / 10, "{clients} clients: {useful} of {stored} parts");
    }
}
