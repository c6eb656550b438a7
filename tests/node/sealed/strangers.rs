//! Many strangers at once.

use super::{Caller, KeyFile, connect, failures, first_turn, fresh_key, node, send_and_read};
use crate::support::{Cluster, allow_thousands_of_connections, eventually, is_fast, same};
use std::io::{Read, Write};
use std::time::{Duration, Instant};

const STRANGERS: u32 = 500;

/// What one of them does with his connection.
#[derive(Clone, Copy)]
enum Kind {
    Silent,
    Replay,
    Junk,
    Plain,
}

#[test]
fn five_hundred_strangers_cost_little_and_members_go_on() {
    allow_thousands_of_connections();
    let key = fresh_key();
    let file = KeyFile::new(&[&key]);
    let settings = [("GOSSIP_KEY_FILE", file.path()), ("LOG_LEVEL", "info")];
    let cluster = Cluster::start(2, &settings);
    let [node, other] = &cluster.nodes[..] else { panic!("there are two") };
    // All of them come from loopback here, as the members do, so that none is told from these.
    let mut caller = Caller::new(node, &key, "default");
    let recorded = caller.seal(&first_turn("replayed", "value"));
    drop(caller);
    let (failed, cpu_ms, lines) = (failures(node), node.cpu_ms(), node.log_lines());
    let mut crowd = Vec::new();
    let began = Instant::now();
    for number in 0..STRANGERS {
        let kind = [Kind::Silent, Kind::Replay, Kind::Junk, Kind::Plain][number as usize % 4];
        let mut stream = connect(node.peer);
        // One that found no place is told so, and may find the connection closed.
        let _ = match kind {
            Kind::Silent => Ok(()),
            Kind::Replay => stream.write_all(&recorded),
            Kind::Junk => stream.write_all(&[0; 100]),
            Kind::Plain => stream.write_all(b"hello\n"),
        };
        crowd.push(stream);
        if number % 100 == 50 {
            let name = format!("written {number}");
            let wrote = Instant::now();
            other.write(&name, "value");
            eventually("it arrives", || same(node.read(&name), "value".into()));
            println!("with {number} strangers a write took {:?}", wrote.elapsed());
        }
    }
    for mut stream in crowd {
        let _ = stream.read_to_end(&mut Vec::new());
    }
    eventually("all of them are counted", || {
        let counted = failures(node) - failed;
        same(counted >= u64::from(STRANGERS), true).map_err(|_| format!("{counted} so far"))
    });
    let spent_ms = node.cpu_ms() - cpu_ms;
    println!("{STRANGERS} strangers in {:?} cost {spent_ms} ms of CPU", began.elapsed());
    // Without optimisation a key agreement takes many times as long.
    assert!(!is_fast() || spent_ms < u64::from(STRANGERS), "{spent_ms} ms");
    let warnings = node.log().lines().skip(lines).filter(|line| line.contains("warn")).count();
    assert!(warnings <= 10 + began.elapsed().as_secs() as usize / 6, "{}", node.log());
    assert_eq!(node.get("replayed"), None);
    cluster.wait_for_agreement();
}

#[test]
fn sessions_are_opened_at_a_bounded_pace() {
    const REPLAYS: u32 = 100;
    // What addresses get that are listed, or loopback.
    const AT_ONCE: u64 = 64;
    const THEN_EVERY: Duration = Duration::from_millis(10);
    let key = fresh_key();
    let (node, _file) = node(&key);
    let recorded = Caller::new(&node, &key, "default").seal(&first_turn("replayed", "value"));
    let began = Instant::now();
    // Several at a time, so that a slow machine can be too fast for the node as well.
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..REPLAYS).for_each(|_| drop(send_and_read(&node, &recorded))));
        }
    });
    let count = || (node.count("nRefusedUnproven"), node.count("nRefusedBusy"));
    eventually("all are counted", || {
        let (opened, busy) = count();
        same(opened + busy, u64::from(4 * REPLAYS))
    });
    let (opened, busy) = count();
    let elapsed = began.elapsed();
    let earned = AT_ONCE + 1 + (elapsed.as_millis() / THEN_EVERY.as_millis()) as u64;
    println!("{opened} sessions were opened in {elapsed:?}, {busy} were refused");
    assert!(opened <= earned, "{opened} sessions in {elapsed:?}, {earned} at most");
    assert!(opened >= AT_ONCE.min(earned), "{opened} sessions");
    assert!(busy > 0 || earned > u64::from(4 * REPLAYS), "none was refused in {elapsed:?}");
    assert_eq!(node.get("replayed"), None);
}
