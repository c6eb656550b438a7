//! The tree brings a write to every node exactly once, whatever the addresses.

use crate::simulator::addresses::{to_address, to_addresses, to_number};
use gossip_sidecar::internals::core::push::{Branch, branches};
use std::net::SocketAddr;

/// One step of a write: who sends it to whom, and after how many steps.
struct Hop {
    from: SocketAddr,
    to: SocketAddr,
    depth: u32,
}

/// Follows a write through the tree. Nodes that `may_forward` can be asked to pass it on.
fn spread(
    writer: SocketAddr,
    nodes: &[SocketAddr],
    may_forward: &dyn Fn(&SocketAddr) -> bool,
) -> Vec<Hop> {
    let mut hops = Vec::new();
    let all_levels = u8::MAX;
    let mut pending = vec![(writer, all_levels, 0)];

    while let Some((from, height, depth)) = pending.pop() {
        let peers: Vec<SocketAddr> = nodes.iter().copied().filter(|node| *node != from).collect();
        for branch in
            branches(from, &peers, may_forward).iter().filter(|branch| branch.level <= height)
        {
            hops.push(Hop { from, to: branch.peer, depth: depth + 1 });
            pending.push((branch.peer, branch.height, depth + 1));
        }

        // A write that travels in a circle would otherwise keep the test running for ever.
        assert!(hops.len() < nodes.len(), "a node is reached twice");
    }
    hops
}

#[track_caller]
fn assert_all_reached_once(writer: SocketAddr, nodes: &[SocketAddr], hops: &[Hop]) {
    let mut reached: Vec<SocketAddr> = hops.iter().map(|hop| hop.to).chain([writer]).collect();
    reached.sort_unstable();
    assert_eq!(reached, nodes);
}

fn address(text: &str) -> SocketAddr {
    text.parse().expect("it is an address")
}

#[test]
fn up_to_sixteen_peers_are_reached_by_the_writer_itself() {
    let depth = |node_count: u32| {
        let nodes: Vec<u32> = (0..node_count).collect();
        spread(to_address(0), &to_addresses(&nodes), &|_| true).iter().map(|hop| hop.depth).max()
    };

    assert_eq!(depth(1), None);
    assert_eq!(depth(2), Some(1));
    assert_eq!(depth(17), Some(1));
    assert_eq!(depth(18), Some(4));
}

#[test]
fn everybody_is_reached_once_in_log2_n_steps() {
    for count in 1..=130_u32 {
        let nodes: Vec<u32> = (0..count).collect();
        for writer in [0, count / 2, count - 1] {
            let hops = spread(to_address(writer), &to_addresses(&nodes), &|_| true);

            assert_all_reached_once(to_address(writer), &to_addresses(&nodes), &hops);
            assert!(hops.iter().all(|hop| hop.depth <= count.next_power_of_two().ilog2()));
        }
    }
}

#[test]
fn scattered_addresses_of_both_families_and_any_port_are_reached_once() {
    let mut rng = fastrand::Rng::with_seed(1);
    for count in [20, 50, 200] {
        let mut draw = || match rng.u8(..3) {
            0 => format!("10.244.{}.{}:7", rng.u8(..30), rng.u8(..)),
            1 => format!("[fd00:{:x}::{:x}]:7", rng.u8(..4), rng.u16(..)),
            _ => format!("127.0.0.1:{}", rng.u16(..)),
        };
        let mut nodes: Vec<SocketAddr> = (0..count).map(|_| address(&draw())).collect();
        nodes.sort_unstable();
        nodes.dedup();

        for &writer in nodes.iter().step_by(7) {
            assert_all_reached_once(writer, &nodes, &spread(writer, &nodes, &|_| true));
        }
    }
}

#[test]
fn a_write_enters_each_other_site_once() {
    let site = |node: &SocketAddr| node.to_string()[.."10.0.1".len()].to_owned();
    let pods = |site: u8| (3..23).map(move |pod| address(&format!("10.0.{site}.{pod}:7")));
    let nodes: Vec<SocketAddr> = [1, 2, 7].into_iter().flat_map(pods).collect();

    for &writer in &nodes {
        let hops = spread(writer, &nodes, &|_| true);
        assert_eq!(hops.iter().filter(|hop| site(&hop.from) != site(&hop.to)).count(), 2);
    }
}

#[test]
fn a_peer_that_cannot_forward_is_reached_and_passes_nothing_on() {
    let nodes: Vec<u32> = (0..64).collect();
    let patterns: [fn(&u32) -> bool; 3] = [|node| node % 3 == 0, |node| *node < 32, |_| false];

    for may_forward in patterns {
        let hops =
            spread(to_address(0), &to_addresses(&nodes), &|&node| may_forward(&to_number(node)));

        assert_all_reached_once(to_address(0), &to_addresses(&nodes), &hops);
        assert!(
            hops.iter().all(|hop| hop.from == to_address(0) || may_forward(&to_number(hop.from)))
        );
    }
}

#[test]
fn the_nearest_peer_of_a_level_is_its_forwarder_so_that_all_share_the_work() {
    let peers: Vec<u32> = (0..32).filter(|&node| node != 5).collect();
    let forwarders: Vec<u32> = branches(to_address(5), &to_addresses(&peers), &|_| true)
        .iter()
        .map(|branch| to_number(branch.peer))
        .collect();
    assert_eq!(forwarders, [21, 13, 1, 7, 4]);

    let Branch { peer, level, height } =
        branches(to_address(5), &to_addresses(&peers), &|&peer| peer != to_address(21))[0];
    assert_eq!(peer, to_address(20));
    assert_eq!(height, level - 1);
}
