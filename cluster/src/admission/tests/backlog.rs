//! Which waiting writes are refused during an overload, and after it.

use super::*;

#[tokio::test(start_paused = true)]
async fn the_backlog_of_an_overload_delays_nothing_after_thirty_seconds() {
    for factor in [2, 5] {
        let mut model = Model::new(2, 5 * file_cost(SMALL), HEARTBEAT);
        model.offer(PATIENT, 5 * factor, 60).await;
        model.offer(PATIENT, 3, 30).await;

        let tally = model.offer(PATIENT, 3, 2).await;
        assert_eq!(tally.lock().stored, 6, "after {factor} times the disk's rate");
    }
}

#[tokio::test(start_paused = true)]
async fn the_backlog_of_a_flood_leaves_the_disk_to_new_writes_after_ten_seconds() {
    for failed_attempts in [0, 1] {
        let mut model = Model::new(2, 5 * file_cost(SMALL), HEARTBEAT);
        let flood = model.offer(Client { failed_attempts, ..PATIENT }, 25, 60).await;
        model.offer(PATIENT, 1, 10).await;
        let begun = flood.lock().begun;

        let tally = model.offer(PATIENT, 1, 8).await;
        assert_eq!((flood.lock().begun - begun, tally.lock().stored), (0, 8), "attempt {failed_attempts}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_backlog_of_few_large_uploads_leaves_the_disk_to_new_writes_too() {
    let large = Client { len: MIB, ..PATIENT };
    let mut model = Model::new(1, file_cost(MIB), HEARTBEAT);
    let overload = model.offer(large, 3, 40).await;
    model.offer(PATIENT, 1, 11).await;
    let begun = overload.lock().begun;

    let tally = model.offer(PATIENT, 1, 9).await;
    assert_eq!((overload.lock().begun - begun, tally.lock().stored), (0, 9));
}

#[tokio::test(start_paused = true)]
async fn a_backlog_that_delays_no_newer_write_is_served() {
    let mut model = Model::new(1, 5 * file_cost(SMALL), HEARTBEAT);
    let burst = model.offer(PATIENT, 80, 1).await;
    sleep(10 * SECOND).await;

    // A client of the same tenant gives up, so the newest writes are taken first.
    with_writer(Some(Arc::new(PATIENT)), async { drop(model.gates[0].permit()) }).await;
    sleep(10 * SECOND).await;
    assert_eq!(burst.lock().stored, 80);
}

#[tokio::test(start_paused = true)]
async fn the_retries_of_a_few_clients_wait_for_their_turn() {
    let mut model = Model::new(1, file_cost(MIB) * 4 / 45, HEARTBEAT);
    let tally = model.start(4, Client { len: MIB, ..PATIENT });
    sleep(600 * SECOND).await;

    let tally = tally.lock();
    assert!(tally.stored > 50 && (1..3).contains(&tally.most_failed_attempts), "{tally:?}");
}

#[tokio::test(start_paused = true)]
async fn refusals_end_once_the_queue_can_serve_all_clients_again() {
    let mut model = Model::new(1, 5 * file_cost(SMALL), HEARTBEAT);
    let tally = model.start(80, PATIENT);
    sleep(10 * SECOND).await;
    model.offer(PATIENT, 10, 10).await;
    sleep(120 * SECOND).await;
    assert!(std::mem::take(&mut tally.lock().most_failed_attempts) > 0);

    sleep(60 * SECOND).await;
    assert_eq!(tally.lock().most_failed_attempts, 0);
}
