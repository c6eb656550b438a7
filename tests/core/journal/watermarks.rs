//! Files prove the deletion of a value with a TTL, unless a clock may have removed the value.

use super::pod::{JOURNAL, Pod, Start, USUAL};
use super::sharing::FORGETFUL;
use super::volume_sharers::{Health, Locks, Sharers};
use crate::support::seen;
use gossip_sidecar::internals::core::disk::SaveReason;
use gossip_sidecar::internals::core::store::{Store, Timestamp};
use siphasher::sip::SipHasher13;

const DAY_MS: u64 = 86_400_000;
const LOGIN_TTL_MS: u64 = 30 * DAY_MS;

/// How every release since 0.6.0 stores a watermark of 7 ms.
const WATERMARK_LINE: &str = "\nrevision 4611686018427387904 000000000007\n";

/// A pod with a watermark, and with a receipt and a version vector item of this peer.
fn add_evidence(pod: &mut Pod, peer: u32) {
    pod.put("key", "value", None);
    let store = pod.store();
    let revision = store.set_checkpoint();
    store.proof.record_receipt(peer, 70, revision);
    store.proof.version_vector.record(seen(peer, 70));
    store.proof.watermarks.raise(Timestamp::from_unix_ms(peer.into()));
}

/// Whether this peer's item in the version vector has watermarks, and whether its receipt has.
fn has_watermarks(store: &Store, peer: u32) -> [bool; 2] {
    let seen = store.proof.version_vector.all().find(|item| item.node == peer);
    let receipt = store.proof.receipts.all().iter().find(|receipt| receipt.node == peer);
    [seen.unwrap().has_watermarks, receipt.unwrap().has_watermarks]
}

/// Appends a save as release 0.5.0 writes it.
fn append_save_without_watermarks(pod: &mut Pod) {
    let journal = pod.disk.read(JOURNAL);
    let text = String::from_utf8(journal).unwrap();
    assert!(text.contains(WATERMARK_LINE), "{text}");

    let last_batch = text.lines().rfind(|line| line.starts_with("batch ")).unwrap();
    let previous = u64::from_str_radix(last_batch.rsplit(' ').next().unwrap(), 16).unwrap();
    let batch = "\nnode 00000009 000000000000\nrevision 1 000000000000\n";
    let checksum = SipHasher13::new_with_keys(previous, 0).hash(batch.as_bytes());

    let text = format!("{text}batch {} {checksum:016x}\n{batch}", batch.len());
    pod.disk.replace(JOURNAL, text.as_bytes());
}

#[test]
fn watermarked_evidence_and_its_watermarks_outlast_a_new_snapshot() {
    for reason in [SaveReason::Running, SaveReason::Exit] {
        let mut pod = Pod::new();
        pod.save();
        add_evidence(&mut pod, 7);
        assert!(pod.try_save(reason));

        let mut next = Pod::start(&pod.disk, 2);
        assert_eq!(has_watermarks(next.store(), 7), [true, true]);
        assert_eq!(next.store().proof.watermarks.all(), [Timestamp::from_unix_ms(7)]);
    }
}

#[test]
fn a_roll_back_leaves_only_the_earlier_evidence_without_watermarks_for_good() {
    for reason in [SaveReason::Running, SaveReason::Exit] {
        let mut pod = Pod::new();
        add_evidence(&mut pod, 7);
        pod.save();
        append_save_without_watermarks(&mut pod);

        let mut upgraded = Pod::start(&pod.disk, 2);
        add_evidence(&mut upgraded, 8);
        assert!(upgraded.try_save(reason));

        let mut next = Pod::start(&pod.disk, 3);
        assert_eq!(next.rejected, [""; 0]);
        assert_eq!(has_watermarks(next.store(), 7), [false, false]);
        assert_eq!(has_watermarks(next.store(), 8), [true, true]);
    }
}

#[test]
fn a_receipt_is_saved_soon_only_for_a_value_that_can_outlast_its_tombstone() {
    let tombstone_ttl_ms = USUAL.limits.tombstone_ttl_ms;
    for (ttl_ms, is_soon) in [(tombstone_ttl_ms, false), (tombstone_ttl_ms + 1, true)] {
        let mut pod = Pod::new();
        pod.put("login", "value", Some(ttl_ms));
        pod.save();

        let revision = pod.store().set_checkpoint();
        pod.store().proof.record_receipt(7, 70, revision);
        assert_eq!(pod.due_in_ms().unwrap() <= 2_000, is_soon, "{ttl_ms}");
    }
}

/// Two pods on one volume. The first has saved a login and hangs. The second has lost the login: to
/// a logout, or to a clock that was fast for a moment.
fn stale_files_with_a_login(start: Start, is_logged_out: bool) -> Sharers {
    let mut group = Sharers::started_as(2, Locks::Work, start);
    group.pod(1).put("login", "value", Some(LOGIN_TTL_MS));
    group.run_for(2_000);

    // After a new snapshot, the second pod reads the files from their start, with their evidence.
    assert!(group.pod(1).try_save(SaveReason::Exit));
    group.sharer(1).health = Health::Frozen;

    let fast_clock = group.wall() + LOGIN_TTL_MS + DAY_MS;
    group.pod(2).store().expiry.note_alone();
    if is_logged_out {
        group.pod(2).delete("login");
        group.run_for(45_000);
    } else {
        while group.pod(2).store().purge_expired(fast_clock) > 0 {}
    }

    assert_eq!(group.pod(2).store().root().count, 0);
    group
}

#[test]
fn a_restore_drops_the_login_in_stale_files_only_after_a_logout() {
    for is_logged_out in [true, false] {
        // The login is too old by now for the running pod to merge it.
        let mut group = stale_files_with_a_login(FORGETFUL, is_logged_out);
        group.run_for(45_000);
        group.pod(2).put("later", "value", None);
        group.run_for(10_000);

        assert_eq!(group.snapshots().len(), 2);
        assert_eq!(group.after_power_cut().contains_key("login"), !is_logged_out);
    }
}

#[test]
fn a_pod_that_takes_over_stale_files_leaves_their_login_out_only_after_a_logout() {
    for (start, is_logged_out) in [(FORGETFUL, true), (USUAL, false)] {
        let mut group = stale_files_with_a_login(start, is_logged_out);
        group.kill(1);
        group.assert_heals("");

        assert_eq!(group.pod(2).values().contains_key("login"), !is_logged_out);
    }
}
