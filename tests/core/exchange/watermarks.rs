//! The proof of deletion for values with a TTL, and the expiry watermarks that make it safe.
//!
//! In these tests the holder is away with a login, and the reporter lacks the login afterwards.

use crate::support::{
    NOW, WALL, exchange, exchange_as, isolated_member, member, member_on_new_connection, seen,
};
use gossip_sidecar::internals::core::exchange::ExchangeParams;
use gossip_sidecar::internals::core::store::{
    Limits, Merged, Store, Timestamp, VectorItem, WallTime,
};

const DAY_MS: u64 = 86_400_000;
const LOGIN_TTL_MS: u64 = 30 * DAY_MS;

fn store(node: u32) -> Store {
    Store::new(node, 1, Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: DAY_MS })
}

/// The reporter has called the holder, and so has its login.
fn holder_and_reporter() -> (Store, Store) {
    let [mut holder, mut reporter] = [1, 2].map(store);
    let _ = holder.put("login", Vec::new(), Some(LOGIN_TTL_MS), WALL);
    exchange(&mut reporter, &mut holder, WALL);
    (holder, reporter)
}

fn delete_and_purge(store: &mut Store) {
    assert!(store.delete("login", WALL).is_some());
    store.purge("login");
}

fn expire_early(store: &mut Store) {
    while store.purge_expired(WALL + LOGIN_TTL_MS + DAY_MS) > 0 {}
    assert_eq!(store.root().count, 0);
}

/// An isolated node calls a peer on a new connection. Returns how many values the node has dropped.
fn rejoin_with(node: &mut Store, peer: &mut Store) -> u64 {
    let caller = ExchangeParams { is_isolated: true, ..member_on_new_connection() };
    exchange_as((node, caller), (peer, member_on_new_connection()), WALL).initiator.counted.purged
}

/// A new pod that has copied the map and the evidence of this store.
fn successor_of(source: &mut Store) -> Store {
    let mut successor = store(source.node() + 1);
    rejoin_with(&mut successor, source);
    successor
}

#[test]
fn a_deleted_login_is_dropped_also_after_a_rollout() {
    let (mut holder, mut reporter) = holder_and_reporter();
    delete_and_purge(&mut reporter);

    assert_eq!(rejoin_with(&mut holder, &mut successor_of(&mut reporter)), 1);
}

#[test]
fn a_login_that_a_fast_clock_has_removed_is_kept_also_after_a_rollout() {
    let (mut holder, mut reporter) = holder_and_reporter();
    expire_early(&mut reporter);
    let mut successor = successor_of(&mut reporter);

    assert_eq!(rejoin_with(&mut holder, &mut successor), 0);
    assert!(successor.has_stored_value("login", WALL));
}

/// The holder's evidence is a receipt of the witness. The reporter has met only the witness, and
/// was not isolated then.
#[test]
fn deleted_keys_are_told_from_early_expiries_that_only_a_witness_knows_of() {
    for (lose_login, dropped) in [(delete_and_purge as fn(&mut Store), 1), (expire_early, 0)] {
        let [mut holder, mut witness, mut reporter] = [1, 2, 3].map(store);
        let _ = holder.put("login", Vec::new(), Some(LOGIN_TTL_MS), WALL);
        exchange(&mut holder, &mut witness, WALL);

        lose_login(&mut witness);
        exchange(&mut reporter, &mut witness, WALL);
        assert_eq!(reporter.proof.version_vector.revision_of(holder.node()), None);

        assert_eq!(rejoin_with(&mut holder, &mut reporter), dropped);
    }
}

#[test]
fn an_isolated_responder_keeps_only_a_deleted_login_from_its_caller() {
    for (lose_login, is_sent) in [(delete_and_purge as fn(&mut Store), false), (expire_early, true)]
    {
        let (mut holder, mut reporter) = holder_and_reporter();
        lose_login(&mut reporter);
        holder.proof.version_vector.record(seen(2, 0));

        exchange_as((&mut reporter, member()), (&mut holder, isolated_member()), WALL);
        assert_eq!(reporter.has_stored_value("login", WALL), is_sent);
    }
}

#[test]
fn a_tombstone_of_an_early_expiry_raises_the_watermarks_of_whoever_purges_it() {
    let [mut holder, mut fast, mut reporter] = [1, 2, 3].map(store);
    let _ = holder.put("login", Vec::new(), Some(LOGIN_TTL_MS), WALL);
    let login = holder.entry("login").unwrap();
    let tombstone = login.to_tombstone_from(NOW + LOGIN_TTL_MS).with_ephemeral(false);
    let _ = fast.merge(tombstone, WALL);

    // The tombstone goes with the hello, so no watermarks come with it. It has the version of the
    // login, so the reporter then agrees with the holder.
    exchange(&mut fast, &mut reporter, WALL);
    exchange(&mut reporter, &mut holder, WALL);
    assert_eq!(reporter.tombstones(), 1);
    reporter.purge("login");

    assert_eq!(rejoin_with(&mut holder, &mut reporter), 0);
}

/// Such a tombstone looks like that of a deletion, whose purge raises no watermarks.
#[test]
fn an_ephemeral_tombstone_of_an_early_expiry_brings_the_watermarks_along() {
    let [mut holder, mut fast, mut reporter] = [1, 2, 3].map(store);
    let _ = holder.put("login", Vec::new(), Some(LOGIN_TTL_MS), WALL);
    exchange(&mut fast, &mut holder, WALL);
    fast.peer_clocks.record(0, 0, 0, 1);
    assert_eq!(fast.purge_expired(WALL + LOGIN_TTL_MS), 1);

    // The clock has been corrected since.
    exchange(&mut fast, &mut reporter, WALL);
    exchange(&mut reporter, &mut holder, WALL);
    reporter.peer_clocks.stop_waiting();
    reporter.expiry.note_alone();
    assert_eq!(reporter.purge_expired(WALL + 2 * DAY_MS), 1);

    assert_eq!(rejoin_with(&mut holder, &mut reporter), 0);
}

#[test]
fn a_login_is_dropped_although_a_shorter_ttl_has_ended_its_tombstone_before_its_expiry() {
    let mut holder = store(1);
    let _ = holder.put("login", Vec::new(), Some(DAY_MS / 2), WALL);
    let mut deleter = successor_of(&mut holder);
    assert!(deleter.delete("login", WALL).is_some());

    let mut reporter =
        Store::new(3, 1, Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 60_000 });
    rejoin_with(&mut reporter, &mut deleter);
    reporter.peer_clocks.stop_waiting();
    reporter.expiry.note_alone();
    assert_eq!(reporter.purge_expired(WALL + 60_001), 1);

    assert_eq!(rejoin_with(&mut holder, &mut reporter), 1);
}

#[test]
fn a_tombstone_of_an_early_expiry_raises_the_watermarks_of_whoever_ignores_it_as_outdated() {
    let (holder, _) = holder_and_reporter();
    let expires_at = NOW + LOGIN_TTL_MS;
    let tombstone = holder.entry("login").unwrap().to_tombstone_from(expires_at);

    let mut fast = store(3);
    assert_eq!(fast.merge(tombstone, WALL + LOGIN_TTL_MS + 2 * DAY_MS), Merged::Outdated);
    assert_eq!(fast.proof.watermarks.all(), [expires_at]);
}

#[test]
fn evidence_without_watermarks_proves_nothing_about_a_login_and_spoils_no_later_evidence() {
    for meets_holder_again in [false, true] {
        let [mut holder, mut reporter] = [1, 2].map(store);
        let _ = holder.put("lasting", Vec::new(), None, WALL);
        let _ = holder.put("login", Vec::new(), Some(LOGIN_TTL_MS), WALL);
        exchange(&mut reporter, &mut holder, WALL);

        // As after a start from files that have no watermarks.
        reporter.proof.restore_watermarks(None);
        let evidence = Vec::from_iter(reporter.proof.version_vector.all());
        assert_eq!(evidence, [VectorItem { node: 1, revision: 2, has_watermarks: false }]);

        if meets_holder_again {
            exchange(&mut reporter, &mut holder, WALL);
        }
        reporter.purge("lasting");
        delete_and_purge(&mut reporter);
        rejoin_with(&mut holder, &mut successor_of(&mut reporter));

        assert!(!holder.has_stored_value("lasting", WALL));
        assert_eq!(holder.has_stored_value("login", WALL), !meets_holder_again);
    }
}

#[test]
fn a_heartbeat_that_has_expired_in_2040_does_not_end_the_proof() {
    const IN_2040: WallTime = WallTime::from_unix_ms(2_210_000_000_000);
    let mut board = store(7);
    let _ = board.put("heartbeat", Vec::new(), Some(1_000), IN_2040);
    while board.purge_expired(IN_2040 + DAY_MS) > 0 {}

    let (mut holder, mut reporter) = holder_and_reporter();
    exchange(&mut reporter, &mut board, WALL);
    assert_eq!(reporter.proof.watermarks.all(), [IN_2040.uncorrected() + 1_000]);
    delete_and_purge(&mut reporter);

    assert_eq!(rejoin_with(&mut holder, &mut reporter), 1);
}

#[test]
fn a_responder_tells_its_watermarks_again_only_once_they_have_risen() {
    let [mut initiator, mut responder] = [1, 2].map(store);
    let mut watermark_level = None;

    for (watermark, is_told) in [(7, true), (7, false), (8, true)] {
        let watermark = Timestamp::from_unix_ms(watermark);
        responder.proof.watermarks.raise(watermark);
        let params = ExchangeParams { watermark_level, ..member() };
        let outcome = exchange_as((&mut initiator, params.clone()), (&mut responder, params), WALL);
        watermark_level = outcome.responder.watermark_level;

        assert_eq!(outcome.transcript().contains("?marks"), is_told);
        assert!(initiator.proof.version_vector.all().all(|item| item.has_watermarks));
        assert_eq!(initiator.proof.watermarks.all(), [watermark]);
    }
}
