//! What the receiver of pushes does with them.

use crate::support::{NOT_FROZEN, NOW, WALL, member, store, store_with, tombstone, value};
use gossip_sidecar::internals::core::exchange::{ExchangeParams, Summary};
use gossip_sidecar::internals::core::push::PushReader;
use gossip_sidecar::internals::core::store::{Entry, Limits, Store, Version};
use gossip_sidecar::internals::core::wire::{Extension, Message, Refusal};

fn version(ms_ago: u64) -> Version {
    Version::new(NOW - ms_ago, 0, 7)
}

fn record(key: &str) -> Entry {
    value(key, version(3), b"value")
}

/// A batch that asks the receiver to pass the record on, up to level 5.
fn to_pass_on(record: Entry) -> [Message; 3] {
    [Message::Pass(5), Message::Record(record), Message::Ack(9)]
}

/// Reads the messages up to the first refusal. Returns the answers, and what was counted.
fn read(
    store: &mut Store,
    params: &ExchangeParams,
    messages: impl IntoIterator<Item = Message>,
) -> (Result<Vec<Message>, Refusal>, Summary) {
    let mut reader = PushReader::new(7);
    let mut summary = Summary::default();

    let receive = |message| {
        reader.receive(store, params, message, NOT_FROZEN, WALL, &mut summary).transpose()
    };
    let answers = messages.into_iter().filter_map(receive).collect();
    (answers, summary)
}

/// The heights of the updates that are to be passed on.
fn heights(store: &Store) -> Vec<u8> {
    store.recent_updates.to_pass_on(0, 1).map(|(_, update)| update.height).collect()
}

#[test]
fn a_bare_record_is_merged_and_timed_and_neither_answered_nor_passed_on() {
    let mut store = store(1);
    let (answers, summary) = read(&mut store, &member(), [Message::Record(record("a"))]);

    assert_eq!(answers, Ok(Vec::new()));
    assert_eq!(summary.counted.taken, 1);
    assert_ne!(summary.counted.delays, Summary::default().counted.delays);
    assert_eq!(store.get("a", WALL), Some(&b"value"[..]));
    assert!(heights(&store).is_empty());
}

#[test]
fn a_height_holds_up_to_the_ack() {
    let mut store = store(1);
    let messages = to_pass_on(record("a")).into_iter().chain([Message::Record(record("b"))]);
    let (answers, _) = read(&mut store, &member(), messages);

    assert_eq!(answers, Ok(vec![Message::Ack(9)]));
    assert_eq!(heights(&store), [5]);
}

#[test]
fn a_record_that_an_exchange_has_brought_first_is_passed_on_and_an_outdated_one_is_not() {
    for (ours, expected) in [(record("a"), vec![5]), (tombstone("a", version(0)), vec![])] {
        let mut store = store_with(1, &[ours]);
        let root = store.root();
        let revision = store.revision();
        let (_, summary) = read(&mut store, &member(), to_pass_on(record("a")));

        assert_eq!(summary.counted.taken, 0);
        assert_eq!(heights(&store), expected);
        assert_eq!(store.root(), root);
        assert_eq!(store.revision(), revision);
    }
}

#[test]
fn a_full_node_counts_what_it_refuses_and_refuses_to_pass_it_on() {
    let mut store = Store::new(1, 1, Limits { max_store_bytes: 1, tombstone_ttl_ms: 1_000 });

    let (answers, summary) = read(&mut store, &member(), [Message::Record(record("a"))]);
    assert_eq!(answers, Ok(Vec::new()));
    assert_eq!(summary.counted.refused, 1);
    assert!(!store.is_full(), "only an exchange marks a store as full");

    let (answers, _) = read(&mut store, &member(), to_pass_on(record("a")));
    assert_eq!(answers, Err(Refusal::Busy));
}

#[test]
fn a_rejoining_node_takes_no_value_from_before_its_absence() {
    let rejoining = ExchangeParams { withholds_up_to: Some(version(2)), ..member() };
    let mut store = store(1);
    let records = [record("old"), value("new", version(1), b""), tombstone("gone", version(3))];

    let (_, summary) = read(&mut store, &rejoining, records.map(Message::Record));
    assert_eq!(summary.counted.postponed, 1);
    assert_eq!(summary.counted.taken, 2);
    assert!(store.entry("old").is_none());
}

#[test]
fn lines_of_an_exchange_are_refused_and_unknown_extensions_skipped() {
    for message in [
        Message::End,
        Message::Draining,
        Message::Want(vec![1]),
        Message::Extension(Extension::Push(1)),
    ] {
        assert_eq!(read(&mut store(1), &member(), [message]).0, Err(Refusal::Grammar));
    }

    let unknown = Message::Extension(Extension::Unknown("?later".into()));
    assert_eq!(read(&mut store(1), &member(), [unknown]).0, Ok(Vec::new()));
}
