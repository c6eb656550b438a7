//! Which pods say that the map has begun empty: in `/stats` and `/metrics`, the log, and `check`.

use super::{Volume, status};
use crate::support::{
    Addresses, Cluster, Node, eventually, fresh_address, next_millisecond, run, run_with_input,
    same, wait_until,
};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

const NOTE: &str = "the map began empty";

/// Returns the standard error of a `check` that finds no problem.
fn check(server: &str) -> String {
    let output = run(&["check", "--server", server], &[]);
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(0), &b"no problems\n"[..]));
    String::from_utf8(output.stderr).unwrap()
}

/// The number of pods in which the map began empty, once all have the map.
fn reports(nodes: &[Node]) -> usize {
    let has_started_empty = |node: &&Node| {
        node.wait_for_log("ready after");
        eventually("no problem is left", || same(node.problems(), String::new()));

        // Every map here is less than a day old.
        let notes = check(&node.http.to_string());
        assert_eq!(notes.matches(NOTE).count(), 1, "{notes}");
        node.count("startedEmpty") == 1
    };
    nodes.iter().filter(has_started_empty).count()
}

/// Pods that each have a volume.
struct Group {
    addresses: Addresses,
    volumes: Vec<Volume>,
    nodes: Vec<Node>,
}

impl Group {
    /// The pods have been killed together, after all had saved a key that was put with this query.
    fn killed(size: u32, query: &str) -> Self {
        let volumes = (0..size).map(|_| Volume::new()).collect();
        let mut group = Self { addresses: Cluster::addresses(size), volumes, nodes: Vec::new() };
        assert!(group.start() > 0, "a first install begins empty");

        assert_eq!(status(&group.nodes[0], "PUT", &format!("/map/saved-key{query}")), 201);
        if query.is_empty() {
            group.volumes.iter().for_each(|volume| volume.wait_for("saved-key"));
        } else {
            let is_gone = |node: &Node| node.count("keys") + node.count("tombstones") == 0;
            wait_until("no trace of the key is left", || group.nodes.iter().all(is_gone));
            group.nodes.iter_mut().for_each(Node::stop);
        }

        group.nodes.clear();
        group
    }

    /// Starts all pods, and returns how many report an empty start.
    fn start(&mut self) -> usize {
        let volumes = self.volumes.iter().enumerate();
        self.nodes =
            volumes.map(|(index, volume)| volume.start(&self.addresses, index, &[])).collect();
        reports(&self.nodes)
    }
}

#[test]
fn a_group_that_is_killed_starts_empty_only_without_any_of_its_volumes() {
    for (size, lost, is_empty) in
        [(1, 0..0, false), (1, 0..1, true), (3, 0..2, false), (3, 1..3, false), (3, 0..3, true)]
    {
        let mut group = Group::killed(size, "");
        group.volumes[lost.clone()].fill_with(Volume::new);

        assert_eq!(group.start() > 0, is_empty, "{size} pods without the volumes {lost:?}");
        assert_eq!(group.nodes[0].get("saved-key").is_none(), is_empty);
    }
}

#[test]
fn a_restored_map_whose_keys_have_all_expired_is_no_empty_start() {
    for (size, lost) in [(1, 0..0), (3, 0..2), (3, 1..3)] {
        let mut group = Group::killed(size, "?ttl=100ms");
        group.volumes[lost.clone()].fill_with(Volume::new);

        assert_eq!(group.start(), 0, "{size} pods without the volumes {lost:?}");
    }
}

#[test]
fn a_snapshot_that_is_set_aside_is_an_empty_start() {
    let group = Group::killed(1, "");
    fs::write(group.volumes[0].path("map"), "damaged").unwrap();

    let node = group.volumes[0].start(&group.addresses, 0, &[]);
    node.wait_for_log("starting with an empty map");
    assert!(node.problems().starts_with("snapshot_set_aside"));
    assert_eq!(node.count("startedEmpty"), 1);
}

#[test]
fn writes_before_readiness_do_not_hide_an_empty_start() {
    let addresses = Cluster::addresses(3);
    let start_and_write = |index| {
        let node = addresses.start(index, &[("READY_TIMEOUT", "1h")]);
        node.write(&format!("early-{index}"), "value");
        next_millisecond();
        node
    };

    let nodes = [0, 1, 2].map(start_and_write);
    assert_eq!(reports(&nodes[..1]), 1);
}

#[test]
fn a_pod_that_joins_an_empty_group_or_restarts_in_it_does_not_start_empty() {
    let addresses = Cluster::addresses(2);
    let first = addresses.start(0, &[("SERVICE_DNS_NAME", &addresses.list_of(&[0]))]);
    first.wait_for_log("starting with an empty map");

    let mut second = [addresses.start(1, &[])];
    assert_eq!(reports(&second), 0);

    first.write("key", "value");
    assert_eq!(status(&first, "DELETE", "/map/key"), 204);
    second[0].kill();
    second[0].start_again(&[]);
    assert_eq!(reports(&second), 0);
    assert_eq!(reports(&[first]), 1, "writes do not end the report");
}

#[test]
fn a_pod_that_gave_up_waiting_reports_until_the_map_turns_up_and_a_guest_never_does() {
    for is_guest in [false, true] {
        let group = Group::killed(2, "");
        let settings = [("READY_TIMEOUT", "0s"), ("GUEST", &is_guest.to_string())];
        let node = group.addresses.start(0, &settings);
        node.wait_for_log("waiting in vain");
        assert_eq!(node.count("startedEmpty"), u64::from(!is_guest));

        let _late = group.volumes[1].start(&group.addresses, 1, &[]);
        node.wait_for("saved-key", "");
        assert_eq!(node.count("startedEmpty"), 0);
    }
}

#[test]
fn every_pod_notes_an_empty_start_until_a_restore_even_after_a_rollout() {
    let addresses = Cluster::addresses(3);
    let notes_empty_start = |node: &Node| {
        node.wait_until_ready();
        let output = run(&["check", "--server", &node.http.to_string()], &[]);
        String::from_utf8_lossy(&output.stderr).contains(NOTE)
    };

    let first = addresses.start(0, &[("SERVICE_DNS_NAME", &addresses.list_of(&[0]))]);
    assert!(notes_empty_start(&first));
    first.write("seeded", "v");

    let second = addresses.start(1, &[("SERVICE_DNS_NAME", &addresses.list_of(&[0, 1]))]);
    assert!(notes_empty_start(&second));

    // The map lacks none of its keys, so only the sentinel can tell of this restore.
    let backup = br#"{"key":"seeded","value":"v"}"#;
    let restore = run_with_input(&["restore", "--server", &second.http.to_string()], &[], backup);
    assert!(restore.status.success(), "{restore:?}");
    assert!(!notes_empty_start(&first) && !notes_empty_start(&second));

    drop(first);
    let third = addresses.start(2, &[("SERVICE_DNS_NAME", &addresses.list_of(&[1, 2]))]);
    assert!(!notes_empty_start(&third));
}

#[test]
fn check_has_one_line_for_a_whole_service_and_none_in_its_json() {
    let ports = [(); 2].map(|()| fresh_address().to_string());
    let nodes = ports.each_ref().map(|port| Node::alone(&[("METRICS_BIND", port)]));
    assert_eq!(reports(&nodes), 2);

    let output = run(&["check", "--json", "--service", &ports.join(",")], &[]);
    let notes = String::from_utf8(output.stderr).unwrap();
    assert_eq!((output.status.code(), output.stdout.len(), notes.lines().count()), (Some(0), 0, 1));
    assert!(notes.contains(" ago: unless this group is new, its keys were lost"), "{notes}");
}

#[test]
fn check_mentions_an_empty_start_for_a_day() {
    for (age, is_mentioned) in [("86399s", true), ("86400s", false)] {
        let listener = TcpListener::bind(fresh_address()).unwrap();
        let server = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let (stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            write!(&stream, "HTTP/1.1 200 OK\r\nStarted-Empty: {age}\r\nContent-Length: 0\r\n\r\n")
        });

        let notes = check(&server);
        assert_eq!(notes.contains(&format!("{NOTE} 23 h ago")), is_mentioned, "{notes}");
        assert_eq!(notes.is_empty(), !is_mentioned, "{notes}");
    }
}
