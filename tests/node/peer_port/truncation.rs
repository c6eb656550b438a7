//! Exchanges that end early, or arrive slowly.

use super::{
    FAILURE_COUNTERS, assert_counted, assert_gossips, clock_ms, connect, hello, node,
    one_key_exchange, send_and_read,
};
use crate::support::{assert_beats_timeout, eventually, read_until_closed, same};
use std::io::{Read, Write};
use std::net::Shutdown;
use std::time::{Duration, Instant};

#[test]
fn a_truncated_exchange_stores_complete_records_only() {
    let node = node();
    let whole = one_key_exchange("key", "value");
    let record_end = whole.find("value\n").expect("the record is there") + "value\n".len();

    for length in 0..whole.len() {
        let mut stream = connect(&node);
        stream.write_all(&whole.as_bytes()[..length]).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        read_until_closed(&stream);

        let is_stored = node.get("key").is_some();
        assert_eq!(is_stored, length >= record_end, "after {length} bytes");
    }

    assert!(send_and_read(&node, whole).contains("done "));
    assert_eq!(node.read("key"), "value");
}

#[test]
fn half_closed_exchanges_count_as_broken_and_end_at_once() {
    let node = node();
    let version = format!("{:012x}0000-00000001", clock_ms());
    let greeting = hello("default", "00000001");

    let mut broken = 0;
    for sent in [
        "hello 2".to_owned(),
        greeting.clone(),
        format!("{greeting}list"),
        format!("{greeting}put {version} 3 5\nke"),
        format!("{greeting}put {version} 3 16777216\nkeyvalue"),
        format!("{greeting}put {version} 3 5\nkeyvalue"),
    ] {
        assert_beats_timeout(Duration::from_secs(4), || {
            let began = Instant::now();
            let mut stream = connect(&node);
            stream.write_all(sent.as_bytes()).unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
            assert_eq!(stream.read_to_end(&mut Vec::new()).unwrap(), 0, "{sent:?}");
            broken += 1;
            began.elapsed()
        });
        assert_counted(&node, "nFailedInSyncs", broken);
    }

    assert_eq!(node.count("keys"), 0);

    // A peer that has sent everything may close its side.
    let reply = send_and_read(&node, one_key_exchange("key", "value"));
    assert!(reply.contains("done "), "{reply:?}");
    assert_gossips(&node, "still");
}

#[test]
fn a_hello_sent_byte_by_byte_is_answered() {
    let node = node();
    let mut stream = connect(&node);

    for byte in (hello("default", "00000001") + "\n").bytes() {
        stream.write_all(&[byte]).unwrap();
    }
    stream.shutdown(Shutdown::Write).unwrap();
    let reply = std::io::read_to_string(&stream).unwrap();

    assert!(reply.contains("done "), "{reply:?}");
    eventually("it is counted", || same(node.count("nInSyncs"), 1));
    for name in FAILURE_COUNTERS {
        assert_eq!(node.count(name), 0, "{name}");
    }
}
