//! Attributes: the lines beginning with `?` that may precede a record.

use super::{assert_refused, read};
use gossip_sidecar::internals::core::store::{Entry, Timestamp, Version};
use gossip_sidecar::internals::core::wire::Message;

const EXPIRED: &str = "?expired 0000000000ff\n";
const DEL: &str = "del 0000000000010002-00000003 1\nk\n";
const PUT: &str = "put 0000000000010002-00000003 1 1\nkv\n";

#[test]
fn attributes_come_once_in_order_and_before_a_record_that_can_have_them() {
    let entry = Entry::tombstone("k", Version::new(Timestamp::from_unix_ms(1), 2, 3))
        .to_tombstone_from(Timestamp::from_unix_ms(255))
        .with_ephemeral(true);
    let both = ["?ephemeral\n", EXPIRED, DEL].concat();
    assert_eq!(read(both.as_bytes()).unwrap(), Message::Record(entry));

    for lines in [
        ["?ephemeral\n", "?ephemeral\n", DEL],
        [EXPIRED, EXPIRED, DEL],
        [EXPIRED, "?ephemeral\n", DEL],
        ["?ephemeral\n", "missing\n", DEL],
        ["?ephemeral\n", PUT, ""],
        [EXPIRED, PUT, ""],
        ["?expired ffffffffffff\n", DEL, ""],
    ] {
        assert_refused(lines.concat());
    }
}
