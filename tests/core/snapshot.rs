//! The snapshot format, and what a restored store keeps, drops and sends.
//!
//! A snapshot may hold keys that the cluster has deleted since. A restored node therefore
//! *withholds* the file's entries until its peers have told it which of them to drop. A *witness*
//! is a peer that had seen the entries before the restart: a key that it lacks was deleted.

use crate::simulator::addresses::to_address;
use crate::simulator::forgetful::ForgetfulDisk;
use crate::support::{
    NOW, WALL, assert_consistent, contents, exchange, exchange_as, has_all, isolated_member,
    keys_in, member, new_rejoin, params_at, store, store_with, tombstone, value, values,
};
use gossip_sidecar::internals::core::disk::{self, CURRENT, SNAPSHOT_STEP_BYTES, SnapshotWriter};
use gossip_sidecar::internals::core::exchange::{
    Completeness, ExchangeParams, MAX_PENDING, Summary,
};
use gossip_sidecar::internals::core::gossip::{Members, Rejoin, group::SoleMemberWindow};
use gossip_sidecar::internals::core::store::{
    Bucket, Limits, MAX_CLOCK_LEAD_MS, NodeRevision, SHARDS, SaveInterval, Store, Version, WallTime,
};
use gossip_sidecar::internals::core::wire::{MapStatus, USUAL_TOMBSTONE_TTL_MS};

/// A node that has started from a snapshot.
struct Restored {
    store: Store,
    rejoin: Rejoin,
}

impl Restored {
    fn without_past(store: Store) -> Self {
        Self { store, rejoin: new_rejoin(USUAL_TOMBSTONE_TTL_MS) }
    }

    /// Calls a peer that is ready and not isolated.
    fn rejoin(&mut self, peer: &mut Store) -> Summary {
        self.call(peer, member())
    }

    fn call(&mut self, peer: &mut Store, peer_params: ExchangeParams) -> Summary {
        let params = params_at(&mut self.rejoin, 0);
        exchange_as((&mut self.store, params), (peer, peer_params), WALL).initiator
    }

    fn rejoin_and_record(&mut self, members: &mut Members, peer: &mut Store) -> Summary {
        let summary = self.rejoin(peer);
        self.record(members, &summary);
        summary
    }

    /// Records an exchange that this node opened. DNS lists the nodes 2 and 4.
    fn record(&mut self, members: &mut Members, summary: &Summary) {
        members.set_listed(&[to_address(2), to_address(4)], 0);
        self.rejoin.record_exchange(
            members,
            &SoleMemberWindow::default(),
            summary.claimed.node.map(to_address),
            summary,
            0,
        );
    }
}

/// Writes a snapshot; `meanwhile` runs after the given number of steps.
fn save_while(
    store: &mut Store,
    former_ids: &[NodeRevision],
    steps: usize,
    mut meanwhile: impl FnMut(&mut Store),
) -> Vec<u8> {
    let mut writer = SnapshotWriter::new(store, "default", former_ids);
    let mut file = Vec::new();

    for step in 0.. {
        if step == steps {
            meanwhile(store);
        }

        let has_more = writer.step(store, WALL);
        let bytes = writer.flush(&mut file).unwrap();

        if !has_more {
            assert!(bytes < 8 * SNAPSHOT_STEP_BYTES, "the trailer is written in one step");
            break;
        }

        assert!(bytes < 2 * SNAPSHOT_STEP_BYTES);
    }

    file
}

fn save(store: &mut Store) -> Vec<u8> {
    save_while(store, &[], 0, |_| {})
}

/// Starts from a volume that has only this snapshot.
fn read(file: &[u8], mut into: Store, wall: WallTime) -> Result<Restored, String> {
    let mut volume = ForgetfulDisk::default();
    volume.replace(CURRENT, file);

    let with_store = &mut |step: &mut dyn FnMut(&mut Store)| step(&mut into);
    let after_rejection = &|| store(0);
    let (former_ids, found) =
        disk::restore(&mut volume, "default", with_store, after_rejection, wall)
            .expect("memory has no bound");

    let mut fault = String::new();
    found.for_each_fault(|_, why| fault = why.to_string());
    let former_ids = former_ids.ok_or(fault)?;

    let mut node = Restored::without_past(store(into.node()));
    node.store.resize(into.capacity());
    let interval = SaveInterval::Default { ms: 1_000 };
    node.rejoin.resume_from_disk(&mut node.store, into, former_ids, interval);
    Ok(node)
}

fn restore(file: &[u8], node: u32) -> Restored {
    read(file, store(node), WALL).unwrap()
}

/// Node 1, and a peer that has seen all its keys and then lost all trace of `old-0`.
fn node_and_witness(keys: usize) -> (Store, Store) {
    let [mut node, mut witness] = [1, 2].map(|id| store_with(id, &values("old", keys)));
    exchange(&mut witness, &mut node, WALL);
    witness.purge("old-0");
    (node, witness)
}

#[test]
fn every_kind_of_entry_comes_back_even_from_an_oversized_shard() {
    let mut saved = store_with(1, &[tombstone("gone", Version::new(NOW, 0, 9))]);
    let _ = saved.put("", Vec::new(), None, WALL);
    let _ = saved.put("two\nlines ✓", b"\n\nend 1 \xff".to_vec(), None, WALL);
    let _ = saved.put("expiring", b"soon".to_vec(), Some(60_000), WALL);
    for key in keys_in(Bucket::of(u64::MAX, 2), "large", 10) {
        let _ = saved.put(&key, vec![7; SNAPSHOT_STEP_BYTES / 3], None, WALL);
    }

    let restored = restore(&save(&mut saved), 2).store;

    assert_eq!(contents(&restored), contents(&saved));
    assert_eq!((restored.node(), restored.revision()), (2, saved.revision()));
    assert_consistent(&restored);
}

#[test]
fn a_shard_that_shrinks_or_grows_while_it_is_copied_loses_nothing() {
    let keys = keys_in(Bucket::of(0, 2), "key", 600);
    let records: Vec<_> = keys.iter().map(|key| value(key, Version::new(NOW, 0, 9), b"")).collect();
    for round in 0..40 {
        // A full table, in which many entries lie beyond their slot and move back when it grows.
        let (stable, others) = records[10 * round..].split_at(112);
        let steps = 1 + round % 3;
        let shrunk = save_while(&mut store_with(1, &records), &[], steps, |store| {
            for record in others {
                store.purge(record.key());
            }
        });
        let grown = save_while(&mut store_with(1, stable), &[], steps, |store| {
            for record in others {
                let _ = store.merge(record.clone(), WALL);
            }
        });
        // Records repeat if the table is rebuilt. It shrinks below a quarter of its 1024 slots.
        let has_shrunk = records.len() - others.len() < 256;
        for (file, has_repeats) in [(shrunk, has_shrunk), (grown, true)] {
            let restored = restore(&file, 2).store;
            assert!(has_all(&restored, &contents(&store_with(1, stable))), "round {round}");

            // The trailer counts the records in the file, repeated ones included.
            let trailer_without_repeats = format!("\nend {} ", restored.live());
            assert_eq!(
                !String::from_utf8_lossy(&file).contains(&trailer_without_repeats),
                has_repeats
            );
        }
    }
}

#[test]
fn every_truncation_flipped_bit_and_appendix_is_rejected() {
    let (_, mut saved) = node_and_witness(3);
    let file = save(&mut saved);

    for offset in 0..file.len() {
        assert!(read(&file[..offset], store(3), WALL).is_err(), "cut at {offset}");

        for bit in 0..8 {
            let mut damaged = file.clone();
            damaged[offset] ^= 1 << bit;
            assert!(read(&damaged, store(3), WALL).is_err(), "bit {bit} of byte {offset}");
        }

        assert!(read(&[&file, &file[offset..]].concat(), store(3), WALL).is_err());
    }
}

#[test]
fn a_file_that_churn_has_taken_over_the_ceiling_is_read_whole() {
    let mut full = store_with(1, &values("old", 100));
    let limits = Limits { max_store_bytes: full.bytes() * 2 / 3, tombstone_ttl_ms: 1_000 };
    let Restored { store: restored, .. } =
        read(&save(&mut full), Store::new(2, 2, limits), WALL).unwrap();

    assert_eq!((restored.root(), restored.room()), (full.root(), 0));
}

#[test]
fn a_file_that_does_not_fit_is_rejected_as_a_whole() {
    let file = save(&mut store_with(1, &values("old", 100)));
    let small = Store::new(2, 2, Limits { max_store_bytes: 1_000, tombstone_ttl_ms: 1_000 });
    assert_eq!(read(&file, small, WALL).err().unwrap(), "it does not fit into MAX_STORE_BYTES");
}

#[test]
fn a_clock_at_1970_resumes_after_the_file_but_follows_no_version_from_the_future() {
    let first_write_after = |version| {
        let file = save(&mut store_with(1, &[value("old", version, b"")]));
        let mut restored = read(&file, store(2), WallTime::from_unix_ms(0)).unwrap().store;
        let _ = restored.put("new", Vec::new(), None, WallTime::from_unix_ms(0));
        restored.entry("new").unwrap().version
    };

    let newest = Version::new(NOW, 77, 9);
    assert!(first_write_after(newest) > newest);
    assert!(
        first_write_after(Version::new(NOW + NOW.unix_ms(), 0, 9)).timestamp()
            <= NOW + MAX_CLOCK_LEAD_MS
    );
}

#[test]
fn an_entry_that_arrives_during_a_snapshot_is_not_taken_for_deleted() {
    let (mut node, mut witness) = node_and_witness(3);
    let file = save_while(&mut node, &[], 0, |node| {
        let _ = node.put("new", Vec::new(), None, WALL);
    });

    let mut restored = restore(&file, 3);
    assert_eq!(restored.rejoin(&mut witness).counted.purged, 1);
    assert!(restored.store.entry("new").is_some());
}

#[test]
fn a_file_does_not_vouch_for_an_entry_that_arrived_after_its_shard_was_written() {
    let mut node = store(1);
    let mut writer = store_with(2, &values("late", 1));
    let file = save_while(&mut node, &[], SHARDS, |node| {
        exchange(node, &mut writer, WALL);
        assert_eq!(node.proof.version_vector.revision_of(2), Some(1));
    });

    let mut restored = restore(&file, 3).store;
    assert_eq!(restored.live(), 0);

    exchange_as((&mut writer, isolated_member()), (&mut restored, member()), WALL);
    assert_eq!(restored.live(), 1);
}

#[test]
fn what_a_peer_saw_after_the_snapshot_says_nothing_about_the_next_process() {
    let mut node = store(1);
    let mut witness = store(2);
    let _ = node.put("saved", Vec::new(), None, WALL);
    let file = save(&mut node);
    let _ = node.put("unsaved", Vec::new(), None, WALL);
    exchange(&mut witness, &mut node, WALL);

    // It is older than what the file holds, or it would be kept in any case.
    let latecomer = value("latecomer", Version::new(NOW - 1, 0, 9), b"");
    let mut restored = restore(&file, 3);
    let _ = restored.store.merge(latecomer, WALL);

    assert_eq!(Some(restored.store.set_checkpoint()), witness.proof.version_vector.revision_of(1));

    assert_eq!(restored.rejoin(&mut witness).counted.purged, 0);
    assert!(restored.store.entry("latecomer").is_some());
}

#[test]
fn a_node_that_restarts_again_and_again_in_isolation_is_still_recognized() {
    let (node, mut witness) = node_and_witness(3);
    let mut restored = Restored::without_past(node);

    for id in 10..50 {
        let _ = restored.store.put(&format!("boot {id}"), Vec::new(), None, WALL);
        restored = restore(
            &save_while(&mut restored.store, &restored.rejoin.ids_to_save(), 0, |_| {}),
            id,
        );
    }

    let called = params_at(&mut restored.rejoin, 0);
    exchange_as((&mut witness, member()), (&mut restored.store, called), WALL);
    assert_eq!(restored.rejoin(&mut witness).counted.purged, 1);

    exchange(&mut restored.store, &mut witness, WALL);
    assert_eq!([restored.store.live(), witness.live()], [2 + 40; 2]);
}

#[test]
fn a_peer_that_saw_only_a_part_of_the_file_does_not_vouch_for_the_rest() {
    let (mut node, mut early) = node_and_witness(3);
    let _ = node.put("deleted", Vec::new(), None, WALL + 1);
    let mut late = store(4);
    for _ in 0..2 {
        exchange(&mut late, &mut node, WALL);
    }
    late.purge("deleted");
    let _ = node.put("unsent", Vec::new(), None, WALL + 2);
    let mut restored = restore(&save(&mut node), 3);
    let mut members = Members::default();

    // Asserts that "deleted" never spreads, and that "unsent" spreads once the node has caught up.
    let mut assert_call = |peer: &mut Store, catches_up: bool| {
        let summary = restored.rejoin_and_record(&mut members, peer);
        assert!(peer.entry("deleted").is_none());
        assert_eq!(peer.entry("unsent").is_some(), catches_up);
        assert_eq!(summary.has_caught_up(), catches_up);
    };
    assert_call(&mut early, false);
    assert_call(&mut early, false);
    assert_call(&mut late, false);
    assert_call(&mut early, true);
}

#[test]
fn only_an_established_peer_with_the_same_entries_ends_the_withholding() {
    let starting = ExchangeParams { map_status: MapStatus::Starting, ..member() };
    for (peer, withholds) in [(member(), false), (isolated_member(), true), (starting, true)] {
        let mut twin = store_with(2, &values("old", 3));
        let mut restored = restore(&save(&mut twin), 3);
        let summary = restored.call(&mut twin, peer);
        restored.record(&mut Members::default(), &summary);

        assert!(summary.is_complete());
        assert_eq!(params_at(&mut restored.rejoin, 0).withholds_up_to.is_some(), withholds);
    }
}

#[test]
fn a_comparison_that_was_cut_short_is_no_deletion_report() {
    let deleted = keys_in(Bucket::of(u64::MAX, 2), "deleted", 1).remove(0);

    // More keys than a turn can queue, but too few questions for a walk in parts.
    let old = values("old", 3 * MAX_PENDING / 2);
    let mut node = store_with(1, &old);
    let mut witness = store_with(2, &old);
    let _ = node.put(&deleted, Vec::new(), None, WALL);
    exchange(&mut witness, &mut node, WALL);
    witness.purge(&deleted);

    for key in contents(&witness).keys() {
        let _ = witness.put(key, Vec::new(), None, WALL);
    }

    let mut restored = restore(&save(&mut node), 3);
    let mut newcomer = store(4);
    let mut members = Members::default();
    let summary = restored.rejoin_and_record(&mut members, &mut witness);

    assert!(
        summary.completeness == Completeness::CutShort
            && summary.counted.purged == 0
            && summary.counted.taken > 0,
        "{summary:?}"
    );

    for _ in 0..5 {
        restored.rejoin_and_record(&mut members, &mut newcomer);
    }

    assert!(newcomer.entry(&deleted).is_none());
    assert_eq!(newcomer.live() as u64, summary.counted.taken, "what is newer than the file passes");
}

#[test]
fn a_node_that_is_only_ever_called_keeps_deleted_keys_to_itself() {
    let (mut node, _) = node_and_witness(3);
    let Restored { store: mut restored, mut rejoin } = restore(&save(&mut node), 3);

    for uptime_ms in [0, 3_600_000] {
        // Each caller knows only the former process.
        let (_, mut witness) = node_and_witness(3);
        let params = params_at(&mut rejoin, uptime_ms);
        let outcome = exchange_as((&mut witness, member()), (&mut restored, params), WALL);
        rejoin.record_exchange(
            &mut Members::default(),
            &SoleMemberWindow::default(),
            None,
            &outcome.responder,
            uptime_ms,
        );

        assert_eq!([restored.live(), witness.live()], [3, 2]);
    }
}

#[test]
fn a_node_has_not_caught_up_while_deleted_keys_remain() {
    // The keys share a shard, so even a walk in parts cannot drop them all in one exchange.
    let keys = keys_in(Bucket::of(0, 2), "old", 3 * MAX_PENDING / 2);
    let version = Version::new(NOW - 7_200_000, 0, 9);
    let old: Vec<_> = keys.iter().map(|key| value(key, version, b"v")).collect();
    let [mut node, mut witness] = [1, 2].map(|id| store_with(id, &old));
    exchange(&mut witness, &mut node, WALL);

    let (kept, deleted) = keys.split_at(MAX_PENDING / 4);
    for key in deleted {
        witness.purge(key);
    }

    let mut restored = restore(&save(&mut node), 3);
    let exchanges = (1..100).find(|_| restored.rejoin(&mut witness).has_caught_up());
    assert!(exchanges > Some(1));
    assert_eq!(restored.store.live(), kept.len());
}

#[test]
fn a_node_has_not_caught_up_by_an_incomplete_exchange_that_dropped_keys() {
    let mut node = store_with(1, &values("old", 3));
    let mut witness = Store::new(2, 2, Limits { max_store_bytes: 1_000, tombstone_ttl_ms: 1_000 });
    exchange(&mut witness, &mut node, WALL);
    witness.purge("old-0");
    let _ = node.put("too large", vec![0; 2_000], None, WALL + 1_000);
    let Restored { store: mut restored, mut rejoin } = restore(&save(&mut node), 3);
    let ours =
        (&mut restored, ExchangeParams { withholds_up_to: None, ..params_at(&mut rejoin, 0) });
    let summary = exchange_as(ours, (&mut witness, member()), WALL).initiator;

    assert_eq!(
        (summary.counted.purged, summary.is_complete(), summary.has_caught_up()),
        (1, false, false)
    );
}

#[test]
fn a_silent_peer_delays_the_file_for_seconds_and_the_end_of_isolation_for_minutes() {
    let (mut node, mut witness) = node_and_witness(3);
    let Restored { store: mut restored, mut rejoin } = restore(&save(&mut node), 3);
    let mut members = Members::default();
    members.set_listed(&[to_address(4), to_address(5)], 0);
    let mut newcomer = store(4);

    for (uptime_ms, keys_sent) in [(60_000, 0), (64_000, 0), (65_000, 3)] {
        let params = params_at(&mut rejoin, uptime_ms);
        let starting = ExchangeParams { map_status: MapStatus::Starting, ..isolated_member() };
        let summary =
            exchange_as((&mut restored, params), (&mut newcomer, starting), WALL).initiator;
        rejoin.record_exchange(
            &mut members,
            &SoleMemberWindow::default(),
            Some(to_address(4)),
            &summary,
            uptime_ms,
        );

        assert_eq!(newcomer.live(), keys_sent);
    }

    let params = params_at(&mut rejoin, 600_000);
    let outcome = exchange_as((&mut witness, member()), (&mut restored, params), WALL);
    assert!(outcome.transcript().contains("cut 00000001") && witness.entry("old-0").is_none());
    assert!(!params_at(&mut rejoin, 660_000).is_isolated);
}

#[test]
fn a_draining_node_withholds_nothing() {
    let mut restored = restore(&save(&mut store_with(1, &values("old", 3))), 2);
    restored.store.begin_drain();
    assert!(restored.rejoin(&mut store(3)).verified.is_confirmed_by_peer);
}
