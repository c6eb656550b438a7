//! Feeds of a cluster that is written to, and of which a node is restarted.

use crate::support::{Cluster, Feed, Node, eventually, fold, same};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// What `GET` returns for a prefix.
fn truth(node: &Node, prefix: &str) -> BTreeMap<String, String> {
    let text = node.client().get(&format!("/map?prefix={prefix}&limit=10000")).text();
    text.lines()
        .filter_map(|line| line.split_once('='))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

/// Follows a feed through lost connections until the last write has come.
fn follow(node: &Node, prefix: &str, pause: usize) -> (BTreeMap<String, String>, usize) {
    follow_from(node, prefix, pause, None)
}

fn follow_from(
    node: &Node,
    prefix: &str,
    pause: usize,
    mut last_id: Option<String>,
) -> (BTreeMap<String, String>, usize) {
    let (mut map, mut connections) = (BTreeMap::new(), 0);
    loop {
        connections += 1;
        let mut feed = Feed::open(node, prefix, last_id.as_deref());
        let mut events = 0;
        while let Some(event) = feed.try_next() {
            fold(&mut map, &event);
            if map.contains_key(&format!("{prefix}end")) {
                return (map, connections);
            }
            events += 1;
            // The connection is lost now and then.
            if events == pause {
                break;
            }
        }
        last_id = feed.last_id.clone();
    }
}

#[test]
fn feeds_have_the_map_after_writes_resumes_and_a_restart() {
    let mut cluster = Cluster::start(3, &[("SYNC_INTERVAL", "50ms"), ("DRAIN_TIMEOUT", "2s")]);
    let is_restarted = AtomicBool::new(false);
    let mut before = Feed::open(&cluster.nodes[0], "a/", None);
    before.fold_until(&mut BTreeMap::new(), "synced");
    let old_id = before.last_id.clone();
    let (restarted, others) = cluster.nodes.split_at_mut(1);
    let restarted = &mut restarted[0];
    let found = std::thread::scope(|scope| {
        let mut followers = Vec::new();
        for node in others.iter() {
            for (prefix, pause) in [("a/", 40), ("a/", 100), ("b/", 30), ("b/", usize::MAX)] {
                let follower = scope.spawn(move || (node, prefix, follow(node, prefix, pause)));
                followers.push(follower);
            }
        }
        let writers: Vec<_> = others
            .iter()
            .enumerate()
            .map(|(writer, node)| {
                let is_restarted = &is_restarted;
                scope.spawn(move || {
                    let mut rng = fastrand::Rng::with_seed(writer as u64);
                    let mut client = node.client();
                    let mut writes = 0;
                    while writes < 600 || !is_restarted.load(Relaxed) {
                        let key =
                            format!("/map/{}%2F{}", rng.choice(["a", "b"]).unwrap(), rng.u8(..20));
                        match rng.u8(..4) {
                            0 => _ = client.request("DELETE", &key, &[], &[]),
                            1 => _ = client.put(&format!("{key}?ttl=50ms"), b"short"),
                            _ => _ = client.put(&key, writes.to_string().as_bytes()),
                        }
                        writes += 1;
                    }
                })
            })
            .collect();
        restarted.signal("TERM");
        let _ = restarted.wait_for_end();
        restarted.start_again(&[]);
        restarted.wait_until_ready();
        // Its id is of the process before.
        let follower = scope.spawn({
            let (restarted, old_id) = (&*restarted, old_id.clone());
            move || (restarted, "a/", follow_from(restarted, "a/", 50, old_id))
        });
        followers.push(follower);
        is_restarted.store(true, Relaxed);
        writers.into_iter().for_each(|writer| writer.join().expect("it does not panic"));
        // The last write may overtake others on its way: so it comes when all nodes have those, and when what
        // expires is gone.
        let state = |node: &Node| {
            let values = truth(node, "");
            let (stats, is_short) = (node.stats(), |value: &String| value == "short");
            let is_settled =
                !values.values().any(is_short) && stats["keys"] == values.len().to_string();
            is_settled.then(|| stats["digest"].clone())
        };
        eventually("all have the same, and nothing expires any more", || {
            let states = [&others[0], &others[1], &*restarted].map(state);
            same(states[0].is_some() && states.iter().all(|state| *state == states[0]), true)
        });
        others[0].write("a/end", "v");
        others[0].write("b/end", "v");
        followers
            .into_iter()
            .map(|follower| follower.join().expect("it does not panic"))
            .map(|(node, prefix, (map, connections))| (node.http, prefix, map, connections))
            .collect::<Vec<_>>()
    });
    cluster.wait_for_agreement();
    for (http, prefix, map, connections) in &found {
        let node = cluster.nodes.iter().find(|node| node.http == *http).expect("it is one of them");
        assert_eq!(*map, truth(node, prefix), "{prefix} at {http}, {connections} connections");
    }
    // They went on where they were, but for the very first connection of each and those of the test itself.
    let connections: usize = found.iter().map(|(.., connections)| connections).sum();
    let resets = cluster.nodes[1].count("nFeedResets") + cluster.nodes[2].count("nFeedResets");
    println!("{connections} connections, {resets} resets");
    assert!(connections > 30 && resets < connections as u64 / 2, "{connections}, {resets}");
}
