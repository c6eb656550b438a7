//! A node that returns from isolation: its receipts, and the tombstones that it has kept.
//!
//! A receipt is a peer's statement that it has had all of a node's entries up to some revision. The
//! rejoining node drops an entry that a receipt covers if the peer no longer has it. In these tests
//! the writer is the rejoining node, and the witness is the peer that gave the receipt.

use crate::simulator::addresses::to_address;
use crate::support::{
    NOW, WALL, exchange, exchange_as, exchange_with, isolated_member, member, new_rejoin,
    params_at, seen, store, store_with, tombstone, value, values,
};
use gossip_sidecar::internals::core::exchange::{Claimed, ExchangeParams, Summary};
use gossip_sidecar::internals::core::gossip::{Members, group::SoleMemberWindow};
use gossip_sidecar::internals::core::store::{
    Limits, MAX_VECTOR_ITEMS, NodeRevision, SaveInterval, Store, Timestamp, Version,
};
use std::ops::ControlFlow;

const TTL_MS: u64 = 60_000;

fn store_with_ttl(node: u32) -> Store {
    Store::new(node, 1, Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: TTL_MS })
}

fn with_ttl(params: ExchangeParams) -> ExchangeParams {
    ExchangeParams { tombstone_ttl_ms: TTL_MS, ..params }
}

/// The writer has put a key and called the witness, which has never called back.
fn writer_and_witness() -> (Store, Store) {
    let [mut writer, mut witness] = [1, 2].map(|node| store_with(node, &values("old", 3)));
    let _ = writer.put("key", Vec::new(), None, WALL);
    exchange(&mut writer, &mut witness, WALL);
    assert_eq!(witness.proof.version_vector.revision_of(1), None);
    (writer, witness)
}

/// An isolated node calls a peer. Returns how many entries the node has dropped.
fn rejoin_with(node: &mut Store, peer: &mut Store) -> u64 {
    exchange_as((node, isolated_member()), (peer, member()), WALL).initiator.counted.purged
}

#[test]
fn a_receipt_is_honoured_by_its_giver_and_by_whoever_has_had_everything_of_that() {
    let (mut writer, mut witness) = writer_and_witness();
    witness.purge("key");
    let mut successor = store(3);
    exchange_as((&mut successor, isolated_member()), (&mut witness, member()), WALL);

    exchange_as((&mut successor, member()), (&mut writer, isolated_member()), WALL);
    assert!(successor.entry("key").is_none(), "the key is not given to a caller");
    assert_eq!(rejoin_with(&mut writer, &mut successor), 1);
}

#[test]
fn a_receipt_is_void_for_whoever_saw_its_giver_only_before() {
    let [mut writer, mut witness, mut early] =
        [1, 2, 3].map(|node| store_with(node, &values("old", 3)));
    exchange(&mut early, &mut witness, WALL);
    let _ = writer.put("key", Vec::new(), None, WALL);
    exchange(&mut writer, &mut witness, WALL);

    assert_eq!(rejoin_with(&mut writer, &mut early), 0);
    assert!(early.entry("key").is_some());
}

#[test]
fn a_receipt_covers_nothing_that_came_later_however_old() {
    let (mut writer, mut witness) = writer_and_witness();
    let _ = writer.merge(value("late", Version::new(NOW - 1, 0, 9), b""), WALL);
    let _ = writer.put("new", Vec::new(), None, WALL);

    assert_eq!(rejoin_with(&mut writer, &mut witness), 0);
    assert_eq!(witness.live(), 6);
}

#[test]
fn a_peer_that_has_seen_more_of_us_than_there_is_proves_nothing() {
    for (seen_revision, dropped) in [(3, 3), (4, 0)] {
        let mut node = store_with(1, &values("old", 3));
        let mut peer = store(2);
        peer.proof.version_vector.record(seen(1, seen_revision));

        assert_eq!(rejoin_with(&mut node, &mut peer), dropped, "seen at {seen_revision}");
    }
}

#[test]
fn a_peer_that_still_lacks_something_gives_no_receipt() {
    let mut writer = store_with(1, &values("old", 3));
    let mut full = Store::new(2, 2, Limits { max_store_bytes: 0, tombstone_ttl_ms: TTL_MS });
    writer.begin_drain();

    let outcome = exchange(&mut writer, &mut full, WALL);
    assert!(outcome.responder.counted.refused > 0 && writer.proof.receipts.all().is_empty());
}

#[test]
fn a_draining_node_gets_a_receipt_even_after_a_long_comparison() {
    let mut writer = store_with(1, &values("old", 100));
    let mut witness = store(2);
    writer.begin_drain();
    let outcome = exchange(&mut writer, &mut witness, WALL);

    assert!(outcome.round_trips() > 1);
    let witness_now = NodeRevision { node: 2, revision: witness.revision() };
    assert!(writer.proof.receipts.implied_by(witness_now).is_some());
}

#[test]
fn a_peer_whose_map_is_empty_gets_no_deleted_key() {
    let (mut writer, mut witness) = writer_and_witness();
    for key in ["key", "old-0", "old-1", "old-2"] {
        witness.purge(key);
    }
    let _ = writer.put("new", Vec::new(), None, WALL);

    exchange_as((&mut witness, member()), (&mut writer, isolated_member()), WALL);
    assert!(witness.entry("new").is_some() && witness.live() == 1);
}

#[test]
fn a_tombstone_that_runs_out_at_any_step_ends_no_isolation_with_its_value_left() {
    let mut incomplete = 0;
    for step in 0..20 {
        let (mut writer, mut witness) = writer_and_witness();
        let _ = witness.delete("key", WALL + 1);
        let purge = &mut |_: &mut Store, witness: &mut Store, messages| {
            if messages == step {
                witness.purge("key");
            }
            ControlFlow::Continue(())
        };
        let outcome =
            exchange_with((&mut writer, isolated_member()), (&mut witness, member()), WALL, purge);
        let is_complete = outcome.initiator.is_complete();

        assert!(!is_complete || !writer.has_stored_value("key", WALL), "step {step}");
        if !is_complete {
            incomplete += 1;
        }
    }
    assert!(incomplete > 0, "the tombstone never ran out between comparison and transfer");
}

#[test]
fn neither_an_old_value_nor_an_old_tombstone_voids_the_proof_on_the_way_back() {
    let (mut writer, mut witness) = writer_and_witness();
    let withholds_up_to = Some(writer.newest_version());
    let _ = witness.merge(value("late", Version::new(Timestamp::from_unix_ms(1), 0, 9), b""), WALL);
    let _ = witness.merge(tombstone("gone", Version::new(Timestamp::from_unix_ms(2), 0, 9)), WALL);

    let rejoining = ExchangeParams { withholds_up_to, ..isolated_member() };
    let summary = exchange_as((&mut writer, rejoining), (&mut witness, member()), WALL).initiator;
    assert_eq!((summary.counted.postponed, summary.counted.taken), (1, 1));
    assert!(
        summary.is_complete_except_postponed()
            && !summary.is_complete()
            && !summary.has_caught_up()
    );

    witness.purge("key");
    witness.purge("late");
    assert_eq!(rejoin_with(&mut writer, &mut witness), 1);
}

#[test]
fn a_deletion_is_kept_until_a_peer_has_it_and_then_lasts_anew() {
    let [mut node, mut peer] = [1, 2].map(store_with_ttl);
    let _ = node.put("key", Vec::new(), None, WALL);
    let _ = peer.merge(node.entry("key").unwrap().clone(), WALL);
    node.expiry.record_all_delivered(node.uptime_ms(WALL));
    let _ = node.delete("key", WALL + 1);

    let back_at = WALL + 10 * TTL_MS;
    assert_eq!((node.purge_expired(back_at), node.next_expiry_in_ms(back_at)), (0, None));
    exchange_as((&mut node, isolated_member()), (&mut peer, with_ttl(member())), back_at);
    assert_eq!((node.purge_expired(back_at), peer.purge_expired(back_at)), (1, 0));
    assert_eq!((peer.live(), peer.tombstones()), (0, 1));
}

/// A node that has had no exchange since it got a tombstone.
fn node_with_a_deletion() -> Store {
    let mut node = store_with_ttl(1);
    node.expiry.record_all_delivered(node.uptime_ms(WALL));
    let _ = node.merge(tombstone("key", Version::new(NOW, 0, 9)), WALL);
    node
}

#[test]
fn two_isolated_nodes_do_not_take_each_other_for_the_group() {
    let mut node = node_with_a_deletion();
    let mut other = store_with_ttl(2);

    let back_at = WALL + 10 * TTL_MS;
    exchange_as((&mut node, isolated_member()), (&mut other, with_ttl(isolated_member())), back_at);
    assert_eq!(node.purge_expired(back_at), 0);
}

#[test]
fn a_kept_deletion_goes_when_the_node_is_alone_or_needs_the_room() {
    for needs_room in [false, true] {
        let mut node = node_with_a_deletion();
        let late = WALL + 2 * TTL_MS;
        assert_eq!(node.purge_expired(late), 0);

        if needs_room {
            let _ = node.put("large", vec![0; (1 << 20) - 200], None, late);
            assert!(node.has_stored_value("large", late));
        } else {
            node.expiry.note_alone();
            node.purge_expired(late);
        }
        assert_eq!(node.tombstones(), 0);
    }
}

#[test]
fn a_full_node_keeps_no_deletion_beyond_its_time() {
    let mut node = node_with_a_deletion();
    node.record_refused(1 << 20);
    assert_eq!(node.purge_expired(WALL + 2 * TTL_MS), 1);
}

#[test]
fn a_deletion_is_delivered_only_by_our_own_call_to_a_replica() {
    let mut node = node_with_a_deletion();
    let mut peer = store_with_ttl(2);
    let back_at = WALL + 10 * TTL_MS;

    for _ in 0..2 {
        exchange_as((&mut peer, member()), (&mut node, with_ttl(isolated_member())), back_at);
        assert_eq!(node.purge_expired(back_at), 0, "any caller may be a guest");
    }

    for (is_guest, purged) in [(true, 0), (false, 1)] {
        let responder = ExchangeParams { is_guest, ..with_ttl(member()) };
        exchange_as((&mut node, isolated_member()), (&mut peer, responder), back_at);
        assert_eq!(node.purge_expired(back_at), purged);
    }
}

#[test]
fn maps_that_differ_only_in_kept_deletions_still_yield_receipts() {
    let [mut node, mut peer] = [1, 2].map(store_with_ttl);
    let _ = node.put("live", Vec::new(), None, WALL);
    let _ = peer.merge(node.entry("live").unwrap().clone(), WALL);
    let _ = node.merge(tombstone("key", Version::new(NOW, 0, 9)), WALL);

    let outcome = exchange(&mut node, &mut peer, WALL + 10 * TTL_MS);
    assert!(outcome.round_trips() > 1 && node.proof.receipts.all().len() == 1);
}

#[test]
fn the_process_known_for_longest_is_passed_on_from_a_full_list() {
    let mut node = store(1);
    for other in 2..2 + MAX_VECTOR_ITEMS as u32 {
        node.proof.version_vector.record(seen(other, 7));
    }
    let mut newcomer = store(9_999);

    exchange_as((&mut newcomer, isolated_member()), (&mut node, member()), WALL);
    assert_eq!(newcomer.proof.version_vector.revision_of(2), Some(7));
}

/// The order decides which process is evicted next.
#[test]
fn a_version_vector_is_passed_on_in_its_order() {
    let mut node = store(1);
    for other in [5, 3, 8, 4] {
        node.proof.version_vector.record(seen(other, 7));
    }
    let mut newcomer = store(9);

    exchange_as((&mut newcomer, isolated_member()), (&mut node, member()), WALL);
    let inherited = newcomer.proof.version_vector.all().map(|item| item.node);
    assert_eq!(Vec::from_iter(inherited), [1, 4, 8, 3, 5]);
}

#[test]
fn a_rejoin_that_is_cut_off_again_begins_anew() {
    let mut rejoin = new_rejoin(TTL_MS);
    let from_disk = store_with(1, &values("old", 1));
    let interval = SaveInterval::Default { ms: 1_000 };
    rejoin.resume_from_disk(&mut store(1), from_disk, Vec::new(), interval);

    let incomplete =
        Summary { claimed: Claimed { node: Some(2), ..Claimed::default() }, ..Summary::default() };
    let mut members = Members::default();
    members.set_listed(&[to_address(2), to_address(3)], 0);
    rejoin.record_exchange(
        &mut members,
        &SoleMemberWindow::default(),
        Some(to_address(2)),
        &incomplete,
        0,
    );

    assert!(params_at(&mut rejoin, TTL_MS / 2).withholds_up_to.is_none());
    assert!(params_at(&mut rejoin, TTL_MS / 2 + 1).withholds_up_to.is_some());
}

#[test]
fn a_node_that_was_cut_off_keeps_its_old_keys_from_a_newcomer() {
    let mut node = store_with(1, &values("old", 3));
    let mut rejoin = new_rejoin(TTL_MS);
    let mut members = Members::default();
    members.set_listed(&[to_address(2)], 0);

    let ours = (&mut node, params_at(&mut rejoin, 0));
    let last_call = exchange_as(ours, (&mut store(2), member()), WALL).initiator;
    rejoin.record_exchange(
        &mut members,
        &SoleMemberWindow::default(),
        Some(to_address(2)),
        &last_call,
        0,
    );

    for (uptime_ms, keys_given) in [(TTL_MS / 2, 3), (TTL_MS / 2 + 1, 0)] {
        let mut newcomer = store(3);
        let ours = (&mut node, params_at(&mut rejoin, uptime_ms));
        exchange_as((&mut newcomer, member()), ours, WALL);

        assert_eq!(newcomer.live(), keys_given, "after {uptime_ms} ms");
    }
}

#[test]
fn a_caller_that_has_waited_for_the_old_keys_does_not_get_them_for_others() {
    let mut node = store(1);
    let mut rejoin = new_rejoin(TTL_MS);
    let interval = SaveInterval::Default { ms: 1_000 };
    rejoin.resume_from_disk(&mut node, store_with(1, &values("old", 3)), Vec::new(), interval);
    let mut members = Members::default();
    members.set_listed(&[to_address(2)], 0);

    for (caller, uptime_ms, keys_given) in [(7, 0, 0), (7, 5_000, 3), (8, 5_000, 0), (8, 10_000, 3)]
    {
        let mut visitor = store(caller);
        let ours = (&mut node, params_at(&mut rejoin, uptime_ms));
        let answer = exchange_as((&mut visitor, member()), ours, WALL).responder;
        rejoin.record_exchange(
            &mut members,
            &SoleMemberWindow::default(),
            None,
            &answer,
            uptime_ms,
        );

        assert_eq!(visitor.live(), keys_given, "process {caller} after {uptime_ms} ms");
    }
}
