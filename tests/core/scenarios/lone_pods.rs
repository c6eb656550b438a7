//! When a pod without reachable peers purges its tombstones: only once it has long been alone,
//! and no sooner or later because of a guest.

use super::{HOUR_MS, SECOND_US};
use crate::simulator::addresses::{address_of, to_address};
use crate::simulator::{Role, Settings, Simulator};

const TOMBSTONE_TTL_US: u64 = 12 * SECOND_US;

/// Two pods, of which the first is cut off and holds the only tombstone beyond its time.
fn cut_off_with_a_deletion() -> Simulator {
    let tombstone_ttl_ms = TOMBSTONE_TTL_US / 1000;
    let mut group = Simulator::new(Settings { nodes: 2, tombstone_ttl_ms, ..Settings::default() });
    group.put(0, "key", b"value");
    group.run_for(5 * SECOND_US);

    group.partition(&[0]);
    group.delete(0, "key");
    group.run_for(2 * TOMBSTONE_TTL_US);
    assert_eq!(group.nodes[0].store.tombstones(), 1);
    group
}

#[test]
fn a_dns_answer_without_the_only_peer_loses_no_deletion() {
    for does_dns_fail_next in [false, true] {
        let mut group = cut_off_with_a_deletion();
        group.nodes[0].cached_answer = Some(vec![to_address(0)]);
        group.run_for(40 * SECOND_US);
        assert!(!group.nodes[0].has_member(to_address(1)), "the wrong answer has had no effect");

        if does_dns_fail_next {
            group.nodes[0].look_ups_fail = true;
            group.run_for(120 * SECOND_US);
        }
        assert_eq!(group.nodes[0].store.tombstones(), 1);

        group.nodes[0].look_ups_fail = false;
        group.nodes[0].cached_answer = None;
        group.heal();
        group.run_for(60 * SECOND_US);

        assert!(!group.nodes[0].has_value("key") && !group.nodes[1].has_value("key"));
    }
}

#[test]
fn a_pod_that_stays_alone_purges_at_the_same_time_with_and_without_guests() {
    let purged_after_s = [false, true].map(|has_guests| {
        let mut group = cut_off_with_a_deletion();
        group.remove(1);
        group.heal();

        let seconds = (0..120).find(|second| {
            if has_guests && second % 10 == 0 {
                group.visit(Role::Guest);
            }
            group.run_for(SECOND_US);
            group.nodes[0].store.tombstones() == 0
        });
        assert_eq!(group.counters.calls_to_guests > 0, has_guests);
        seconds.expect("the tombstone is never purged")
    });

    // A guest makes the pod look its name up sooner, and look-ups are otherwise 10 s apart.
    assert!(purged_after_s.iter().all(|seconds| (60..=80).contains(seconds)), "{purged_after_s:?}");
}

#[test]
fn a_guest_with_a_longer_tombstone_ttl_delays_no_purge() {
    let mut group = Simulator::new(Settings {
        nodes: 1,
        tombstone_ttl_ms: TOMBSTONE_TTL_US / 1000,
        odd_tombstone_ttl_ms: Some(HOUR_MS),
        ..Settings::default()
    });
    let guest = group.visit(Role::Guest);
    group.run_for(5 * SECOND_US);
    assert!(group.counters.calls_to_guests > 0);
    group.kill(guest);

    group.put(0, "key", b"value");
    group.delete(0, "key");
    group.run_for(TOMBSTONE_TTL_US + SECOND_US);
    assert_eq!(group.nodes[0].store.tombstones(), 0);
}

/// The settings of pods that have drained stand in for that of a pod which has never answered.
#[test]
fn nor_does_the_setting_of_a_guest_stand_in_for_a_silent_pod() {
    let mut group = Simulator::new(Settings {
        nodes: 1,
        tombstone_ttl_ms: TOMBSTONE_TTL_US / 1000,
        ..Settings::default()
    });
    let silent = group.join();
    group.kill(silent);
    group.run_for(40 * SECOND_US);
    assert!(group.nodes[0].has_member(address_of(silent)));

    group.settings.tombstone_ttl_ms = HOUR_MS;
    group.visit(Role::Guest);
    group.run_for(10 * SECOND_US);
    assert!(group.counters.calls_to_guests > 0);
    assert_eq!(group.nodes[0].store.expiry.ttl_ms(), TOMBSTONE_TTL_US / 1000);
}

#[test]
fn only_the_first_job_waits_for_a_single_replica_that_has_started_from_its_files() {
    let mut group =
        Simulator::new(Settings { nodes: 1, starts_ready: false, ..Settings::default() });
    let mut disks = group.attach_disks();
    group.put(0, "key", b"value");
    group.run_with_disks(&mut disks, 5 * SECOND_US, |_| {});
    group.power_off(0, &mut disks[0]);
    group.power_on(0, &mut disks[0]);
    group.run_for(120 * SECOND_US);

    for is_served_at_once in [false, true, true] {
        let guest = group.visit(Role::Guest);
        group.run_for(2 * SECOND_US);
        assert_eq!(group.nodes[guest].has_value("key"), is_served_at_once);

        group.run_for(10 * SECOND_US);
        assert!(group.nodes[guest].has_value("key"));
        group.kill(guest);
    }
}
