//! What the window does differently for replication.

use holdfast_wire::replication::IN_PROGRESS;

use super::{Sender, World, attempts, outages};

fn errors(world: &World) -> Vec<&str> {
    world.shard.parked.values().map(|parked| parked.error.as_str()).collect()
}

#[test]
fn a_key_that_is_overwritten_constantly_builds_no_backlog() {
    let mut world = World::replicating(1);
    for _ in 0..300 {
        (0..5).for_each(|_| world.write(&["good"]));
        world.run_ms(10);
        assert!(world.receiver.owed("") < 100);
    }
    world.run_ms(1000);
    assert_eq!((world.receiver.owed(""), world.shard.cursor), (0, world.shard.last()));
    assert!(world.receiver.calls.len() < 70, "{}", world.receiver.calls.len());
}

#[test]
fn a_lone_unsendable_key_is_parked_at_once_and_is_no_outage() {
    let mut world = World::replicating(1);
    world.write(&["sealed"]);
    world.run_ms(1000);
    assert_eq!((errors(&world), world.shard.cursor), (vec!["unsendable"], world.shard.last()));
    world.run_ms(20_000);
    assert_eq!((world.senders[0].window.is_down(), world.shard.error.clone()), (false, None));
}

#[test]
fn an_outage_parks_nothing_although_some_changes_need_no_call_and_ends_quickly() {
    for outage in outages() {
        let mut world = World::replicating(1);
        world.receiver.outage = Some(outage.clone());
        for number in 0..40 {
            world.write(&[&format!("good-{number}"), &format!("gone-{number}"), &format!("huge-{}", number % 2)]);
            world.run_ms(1000);
        }
        assert_eq!((errors(&world), world.shard.error.clone()), (Vec::new(), Some(outage.to_string())));
        world.receiver.outage = None;
        let owed = world.receiver.owed("good");
        // Two of the probes may be long transfers.
        world.run_ms(6500);
        assert!(world.receiver.owed("good") < owed / 2, "{outage}");
    }
}

#[test]
fn overload_parks_a_key_only_after_others_have_passed_it_for_five_minutes() {
    let mut world = World::replicating(1);
    world.write(&["busy"]);
    for second in 0..310 {
        assert!(second > 300 || world.shard.parked.is_empty(), "parked after {second} s");
        world.write(&["good"]);
        world.run_ms(1000);
    }
    assert_eq!((errors(&world), world.receiver.owed("good")), (vec!["slow down"], 0));
    assert!(attempts(&world, "busy").len() < 320);
}

#[test]
fn a_long_transfer_is_parked_while_it_runs_once_and_is_unparked_when_it_ends() {
    let mut world = World::replicating(1);
    world.write(&["huge"]);
    world.run_ms(29_000);
    world.write(&["huge", "good"]);
    assert!(world.shard.parked.is_empty());
    world.run_ms(4000);
    assert_eq!((errors(&world), world.shard.cursor), (vec![IN_PROGRESS, ""], world.shard.last()));
    world.shard.retries += 1;
    world.run_ms(11_000);
    assert_eq!(attempts(&world, "huge").len(), 1);

    // The second change starts as soon as the first has ended.
    world.run_ms(4000);
    assert_eq!((attempts(&world, "huge").len(), world.shard.parked.len()), (2, 1));
    world.run_ms(33_000);
    assert_eq!(errors(&world), [IN_PROGRESS]);
    world.run_ms(14_000);
    assert_eq!((attempts(&world, "huge").len(), errors(&world), world.receiver.owed("")), (2, Vec::new(), 0));
}

#[test]
fn a_long_transfer_that_fails_stays_parked_with_its_error() {
    let mut world = World::replicating(1);
    world.write(&["bad-huge"]);
    world.run_ms(47_000);
    assert_eq!(errors(&world), ["the target rejected the event: status 400"]);
}

#[test]
fn the_next_sender_repeats_a_transfer_that_was_in_progress() {
    let mut world = World::replicating(1);
    world.write(&["huge"]);
    world.run_ms(35_000);
    assert_eq!(errors(&world), [IN_PROGRESS]);
    world.senders[0] = Sender::new(world.policy);
    world.run_ms(48_000);
    assert_eq!((attempts(&world, "huge").len(), errors(&world), world.receiver.owed("")), (2, Vec::new(), 0));
}

#[test]
fn a_halted_sender_touches_nothing_and_says_why() {
    let mut world = World::replicating(1);
    world.write(&["sealed"]);
    world.run_ms(900);
    world.senders[0].change_rules(Some("suspended"));
    let before = (world.shard.cursor, world.shard.entries, world.receiver.calls.len());
    world.write(&["skip", "good", "sealed"]);
    world.run_ms(70_000);
    assert_eq!((world.shard.cursor, world.shard.entries, world.receiver.calls.len()), before);
    assert_eq!((world.shard.error.as_deref(), world.senders[0].released), (Some("suspended"), None));

    world.receiver.mended = true;
    world.senders[0].change_rules(None);
    world.run_ms(3000);
    assert_eq!((world.receiver.owed(""), errors(&world), world.shard.error.clone()), (0, Vec::new(), None));
}
