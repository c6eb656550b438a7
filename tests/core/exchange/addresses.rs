//! The `peers` line, and exchanges with addresses that DNS does not list.

use super::{hello, turn};
use crate::support::{
    NOT_FROZEN, WALL, call, contents, exchange_as, isolated_member, member, seen, store,
    store_with, values,
};
use gossip_sidecar::internals::core::exchange::{Exchange, ExchangeParams, Next, ResponderTrust};
use gossip_sidecar::internals::core::store::Bucket;
use gossip_sidecar::internals::core::wire::{MapStatus, Message, Refusal};

#[test]
fn a_request_for_addresses_is_accepted_in_the_first_turn_and_addresses_never() {
    let request = Message::Peers(vec![]);
    let addresses = Message::Peers(vec![[10, 0, 0, 1].into()]);
    let mut ours = store_with(1, &values("key", 3));

    let mut initiator = call(member(), &mut ours, WALL);
    turn(&mut initiator, &mut ours);
    assert_eq!(
        initiator.receive(&mut ours, addresses.clone(), NOT_FROZEN, WALL),
        Err(Refusal::Grammar)
    );

    let mut responder = Exchange::respond(member());
    for (message, verdict) in [
        (hello(2), Ok(Next::Listen)),
        (request.clone(), Ok(Next::Listen)),
        (addresses, Err(Refusal::Grammar)),
        (Message::End, Ok(Next::Speak)),
        (request, Err(Refusal::Grammar)),
    ] {
        assert_eq!(responder.receive(&mut ours, message, NOT_FROZEN, WALL), verdict);
    }
}

#[test]
fn what_is_said_at_an_unlisted_address_is_merged_and_counts_for_nothing() {
    for trust in [ResponderTrust::Trusted, ResponderTrust::Untrusted] {
        let is_trusted = trust == ResponderTrust::Trusted;
        let mut ours = store(1);
        let mut theirs = store_with(2, &values("key", 30));
        let newcomer = ExchangeParams { trust, map_status: MapStatus::Starting, ..member() };

        let outcome = exchange_as((&mut ours, newcomer), (&mut theirs, member()), WALL);
        let summary = outcome.initiator;

        assert!(summary.is_complete() && ours.root() == theirs.root());
        assert_eq!(summary.has_caught_up(), is_trusted);
        assert_eq!(summary.verified.is_confirmed_by_peer, is_trusted);
        assert_eq!(summary.verified.clock_offset_ms.is_some(), is_trusted);

        let remembers = ours.proof.version_vector.revision_of(2).is_some();
        assert_eq!(remembers, is_trusted);
    }
}

#[test]
fn no_entry_is_purged_on_the_word_of_an_unlisted_address() {
    for trust in [ResponderTrust::Trusted, ResponderTrust::Untrusted] {
        let is_trusted = trust == ResponderTrust::Trusted;
        let records = values("key", 30);
        let mut ours = store_with(1, &records);
        let mut theirs = store_with(2, &records[1..]);
        let revision = ours.set_checkpoint();
        theirs.proof.version_vector.record(seen(1, revision));
        let isolated = ExchangeParams { trust, ..isolated_member() };

        let outcome = exchange_as((&mut ours, isolated), (&mut theirs, member()), WALL);

        let purged = if is_trusted { 1 } else { 0 };
        assert_eq!(outcome.initiator.counted.purged, purged as u64);
        assert_eq!(contents(&ours).len(), 30 - purged);
        assert_eq!(theirs.digest(Bucket::ROOT).count, 29, "it was deleted there");
    }
}
