//! What reaches a halted process may be long out of date when it resumes.

use super::{assert_gossips, connect, hello, node, one_key_exchange, version};
use crate::support::{eventually, same};
use std::io::{Read, Write};
use std::time::Duration;

#[test]
fn records_that_waited_for_a_halted_process_are_not_merged() {
    let node = node();
    let open = |first_turn: String| {
        let mut stream = connect(&node);
        stream.write_all(first_turn.as_bytes()).unwrap();
        stream
    };
    let mut idle = open(hello("default", "00000007") + "\n");
    eventually("the connection is idle", || same(node.count("nInSyncs"), 1));
    let record = |key: &str| format!("put {} {} 1\n{key}v\n", version(), key.len());
    let mut active = open(hello("default", "00000007") + &record("before"));
    eventually("an exchange is under way", || same(node.read("before"), "v".into()));

    node.halt();
    idle.write_all(one_key_exchange("idle", "v").as_bytes()).unwrap();
    active.write_all((record("active") + "\n\n").as_bytes()).unwrap();
    let queued = [(); 3].map(|()| open(one_key_exchange("queued", "v")));
    // The length of the halt is the fault.
    std::thread::sleep(Duration::from_millis(1600));
    node.signal("CONT");

    for (index, mut stream) in queued.into_iter().chain([idle, active]).enumerate() {
        let mut reply = String::new();
        // Closing with unread input resets the connection.
        let _ = stream.read_to_string(&mut reply);
        assert_eq!(reply == "refuse busy\n", index < 3, "{index}: {reply:?}");
    }
    assert_eq!(["idle", "active", "queued"].map(|key| node.get(key)), [None, None, None]);
    assert_gossips(&node, "after");
}
