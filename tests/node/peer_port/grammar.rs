//! Input that violates the grammar, or claims what is not true.

use super::{
    FAILURE_COUNTERS, assert_counted, assert_gossips, clock_ms, connect, hello, node, send_and_read,
};
use crate::support::{eventually, read_until_closed, same};
use std::io::Write;
use std::net::Shutdown;

#[test]
fn bad_grammar_is_refused_and_changes_nothing() {
    let node = node();
    node.write("ours", "value");
    let greeting = hello("default", "00000001");
    let digest_before = node.stats()["digest"].clone();

    let after_hello = [
        "junk\n",
        "hello 2\n",
        "put\n",
        "put 019abcdef0110000-1a2b3c4d 1\n",
        "put 019abcdef0110000-1a2b3c4d -1 1\n",
        "put 019abcdef0110000-1a2b3c4d 01 1\n",
        "put 019abcdef0110000-1a2b3c4d 65537 1\n",
        "put 019abcdef0110000-1a2b3c4d 1 16777217\n",
        "put 019abcdef0110000-1a2b3c4d 1 18446744073709551616\n",
        "put 019ABCDEF0110000-1a2b3c4d 1 1\n",
        "put ffffffffffffffff-1a2b3c4d 1 1\n",
        "put 019abcdef0110000-1a2b3c4d 1 1\nkv!",
        "put 019abcdef0110000-1a2b3c4d 1 1\n\u{fffd}\n",
        "del 019abcdef0110000-1a2b3c4d 1\nk!",
        "want 1\n",
        "want 0000000000000002 0000000000000001\n",
        "list - 0:0\n",
        "row - ----\n",
        "row -  ----------------\n",
        "recent x\n",
        "cut 0\n",
        "at x\n",
        "seen 0:0\n",
        "relay 0 1\n",
        "lack 0\n",
        "refuse something\n",
        "done 00000001 --1 0\n",
        " \n",
        "missing \n",
        "full\n",
        "full -1\n",
        "?news\n",
    ];

    let mut refused = 0;
    for text in after_hello {
        let reply = send_and_read(&node, format!("{greeting}{text}"));
        assert_eq!(reply, "refuse grammar\n", "{text:?}");
        refused += 1;
        assert_counted(&node, "nRefusedGrammar", refused);
    }

    for text in [
        "\n",
        "junk\n",
        "\r\n",
        "done 00000001 --1 0\n",
        "hello 2 default 00000001\n",
        "hello 2 bad/name 00000001 019abcdef012 0 0000000000000000\n",
        "hello 2 default 0000001 019abcdef012 0 0000000000000000\n",
        "hello 2 default 00000001 ffffffffffff 0 0000000000000000\n",
        "hello 2 default 00000001 019abcdef012 -1 0000000000000000\n",
        "HELLO 2 default 00000001 019abcdef012 0 0000000000000000\n",
    ] {
        assert_eq!(send_and_read(&node, text), "refuse grammar\n", "{text:?}");
        refused += 1;
        assert_counted(&node, "nRefusedGrammar", refused);
    }

    assert_eq!(send_and_read(&node, b"\xff\xfe\x00\x01\n"), "refuse grammar\n");

    assert_eq!(node.stats()["digest"], digest_before);
    // About forty refusals, and a few lines of log.
    assert!(node.log_lines() < 10, "{}", node.log());
    assert_gossips(&node, "still");
}

#[test]
fn false_counts_and_lengths_are_refused_or_harmless() {
    let node = node();
    node.write("ours", "value");
    let digest_before = node.stats()["digest"].clone();
    let before_kib = node.resident_kib();
    let greeting = hello("default", "00000001");

    let version = format!("{:012x}0000-00000001", clock_ms());
    let items = |count: u64| -> String {
        (0..count).map(|index| format!(" {index:016x}:{version}")).collect()
    };
    let hashes =
        |count: u64| -> String { (0..count).map(|hash| format!(" {hash:016x}")).collect() };

    let mut refused = 0;
    let mut assert_refused = |text: String| {
        assert_eq!(send_and_read(&node, &text), "refuse grammar\n", "{text:?}");
        refused += 1;
        assert_counted(&node, "nRefusedGrammar", refused);
    };

    for line in [
        // More bytes follow than announced, so that there is no line feed where one is expected.
        format!("put {version} 3 4\nkeyvalue\n"),
        format!("put {version} 2 5\nkeyvalue\n"),
        format!("put {version} 0 0\nkeyvalue\n"),
        format!("del {version} 2\nkey\n"),
        // Fewer bytes follow than announced, so that the next message is read as part of the
        // record.
        format!("put {version} 3 7\nkeyvalue\n\nx"),
        format!("put {version} 1 1\n\u{e9}"),
        format!("list -{}\n", items(33)),
        format!("recent {version} 2\nkey\n"),
        format!("recent {version} 0\n\n").repeat(17),
        format!("want{}\n", hashes(33)),
        format!("lack{}\n", hashes(33)),
        // Answers about hashes that the node has not offered.
        format!("want{}\n", hashes(1)),
        format!("lack{}\n", hashes(1)),
        format!("put {version} 18446744073709551615 18446744073709551615\n"),
        format!("put {version} 3 99999999999999999999\n"),
        "?news 256\n".to_owned(),
        "at 18446744073709551616\n".to_owned(),
    ] {
        assert_refused(format!("{greeting}{line}"));
    }

    let hello_with = |count: &str| {
        format!("hello 2 default 00000001 {:012x} {count} ffffffffffffffff\n", clock_ms())
    };
    for count in ["18446744073709551616", "-1", "1e9"] {
        assert_refused(hello_with(count));
    }

    assert_eq!(node.stats()["digest"], digest_before);

    // Lies within the grammar are harmless: a digest and a count of entries that do not exist, and
    // as many announced updates as are allowed, none of which is then sent.
    for count in ["18446744073709551615", "0"] {
        for lie in [
            "\n\n".to_owned(),
            format!("recent {version} 0\n\n").repeat(16) + "\n\n",
            "?news 255\n\n\n".to_owned(),
        ] {
            let reply = send_and_read(&node, hello_with(count) + &lie);
            assert!(reply.contains("done "), "{count} {lie:?}: {reply:?}");
        }
    }

    assert_eq!(node.stats()["digest"], digest_before);
    assert_counted(&node, "nRefusedGrammar", refused);
    let grown_kib = node.resident_kib().saturating_sub(before_kib);
    assert!(grown_kib < 4096, "{grown_kib} KiB");
    assert!(node.log_lines() < 10, "{}", node.log());
    assert_gossips(&node, "still");
}

#[test]
fn random_bytes_change_nothing() {
    let node = node();
    node.write("ours", "value");
    let digest_before = node.stats()["digest"].clone();

    let mut rng = fastrand::Rng::with_seed(11);
    let words = [
        "hello 2 default ",
        "put ",
        "del ",
        "list - ",
        "row - ",
        "want ",
        "\n",
        " ",
        "0",
        "f",
        "-",
    ];

    for round in 0..300 {
        let mut bytes = Vec::new();
        if round % 2 == 0 {
            bytes.extend_from_slice(hello("default", "00000001").as_bytes());
        }
        for _ in 0..rng.usize(1..60) {
            match rng.usize(0..3) {
                0 => bytes.push(rng.u8(..)),
                _ => bytes.extend_from_slice(words[rng.usize(0..words.len())].as_bytes()),
            }
        }

        let mut stream = connect(&node);
        let _ = stream.write_all(&bytes);
        let _ = stream.shutdown(Shutdown::Write);
        read_until_closed(&stream);
    }

    assert_eq!(node.stats()["digest"], digest_before);
    assert_eq!(node.read("ours"), "value");
    assert_eq!(node.count("panics"), 0);

    // Each connection is counted once.
    eventually("all connections are counted", || {
        let stats = node.stats();
        let count = |name: &str| stats[name].parse::<u64>().expect("it is a number");
        same(FAILURE_COUNTERS.into_iter().map(count).sum::<u64>() + count("nInSyncs"), 300)
    });
    assert!(node.count("nRefusedGrammar") > 100, "{}", node.count("nRefusedGrammar"));
    assert!(node.log_lines() < 15, "{}", node.log());
    assert_gossips(&node, "still");
}
