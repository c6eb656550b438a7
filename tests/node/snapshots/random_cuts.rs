//! Power cuts at random moments, with the default interval. The promise under test is a deadline,
//! which a busy machine can miss, so this runs only with the long tests.

use super::Volume;
use super::power_cuts::{cut_power, restore_power, start};
use crate::support::{Cluster, seed};
use gossip_sidecar::internals::cli::request;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// What was acknowledged this long before a cut must be back.
const SAVED_AFTER: Duration = Duration::from_secs(2);

/// How many clusters run side by side, and how often each loses power.
const SITES: usize = 8;
const CUTS: usize = 25;

/// The last write or deletion of a key that a node has acknowledged.
struct Acknowledgement {
    /// What a GET of the key must return if the change was saved.
    expected_status: u16,
    time: Instant,
}

impl Acknowledgement {
    fn now(expected_status: u16) -> Self {
        Self { expected_status, time: Instant::now() }
    }
}

/// The acknowledgements by the request target of their key.
type Acknowledged = BTreeMap<String, Acknowledgement>;

/// Writes keys and deletes every other one until the cut. A large value makes the journal grow, so
/// that snapshots are written all the time.
fn keep_writing(pods: &[SocketAddr], round: usize, is_cut: &AtomicBool) -> Acknowledged {
    let mut acknowledged = Acknowledged::new();
    for number in (0..).take_while(|_| !is_cut.load(Relaxed)) {
        let succeeds = |method, target: &str, body: &[u8]| {
            let response = request(pods[fastrand::usize(..pods.len())], method, target, body);
            response.is_ok_and(|response| response.status < 300)
        };
        succeeds("PUT", "/map/large", &[b'x'; 30_000]);

        let target = format!("/map/{round}-{number}");
        if succeeds("PUT", &target, b"value") {
            acknowledged.insert(target, Acknowledgement::now(200));
        }

        if number % 2 == 0 {
            let target = format!("/map/{round}-{}", number - 5);
            // Even a deletion that fails may have taken effect, so the write is forgotten first.
            let was_written = acknowledged.remove(&target).is_some();
            if was_written && succeeds("DELETE", &target, b"") {
                acknowledged.insert(target, Acknowledgement::now(404));
            }
        }

        std::thread::sleep(Duration::from_millis(50));
    }
    acknowledged
}

/// Replaces the first `pods` pods, one after the other, by pods with empty volumes.
fn roll_out(cluster: &mut Cluster, volumes: &[Volume], pods: usize) {
    for (node, volume) in cluster.nodes.iter_mut().zip(volumes).take(pods) {
        node.stop();
        for name in volume.names() {
            std::fs::remove_file(volume.path(&name)).unwrap();
        }
        node.start_again(&[]);
        node.wait_until_ready();
    }
}

/// Runs one cluster through all its cuts. Returns how many writes and deletions were checked.
fn survive_cuts(site: usize) -> usize {
    let mut random = fastrand::Rng::with_seed(seed() + site as u64);
    let volumes = [Volume::new(), Volume::new(), Volume::new()];
    let mut cluster = start(&volumes, &[("SNAPSHOT_INTERVAL", "")]);
    let pods: Vec<SocketAddr> = cluster.nodes.iter().map(|node| node.http).collect();

    let mut expected = BTreeMap::new();
    for round in 0..CUTS {
        let is_cut = AtomicBool::new(false);
        let (acknowledged, cut_at) = std::thread::scope(|scope| {
            let writer = scope.spawn(|| keep_writing(&pods, round, &is_cut));
            std::thread::sleep(SAVED_AFTER + Duration::from_millis(random.u64(..1_500)));
            roll_out(&mut cluster, &volumes, random.usize(..=3));

            let cut_at = Instant::now();
            cut_power(&mut cluster);
            is_cut.store(true, Relaxed);
            (writer.join().unwrap(), cut_at)
        });

        restore_power(&mut cluster);
        cluster.wait_for_agreement();
        for (target, acknowledgement) in acknowledged {
            if acknowledgement.time + SAVED_AFTER < cut_at {
                expected.insert(target, acknowledgement.expected_status);
            }
        }

        let mut client = cluster.nodes[round % 3].client();
        for (target, status) in &expected {
            assert_eq!(client.get(target).status, *status, "{target} after cut {round}");
        }
    }
    expected.len()
}

#[test]
#[ignore = "takes two minutes, and a quiet machine"]
fn two_hundred_power_cuts_lose_nothing_older_than_two_seconds() {
    let sites: Vec<_> =
        (0..SITES).map(|site| std::thread::spawn(move || survive_cuts(site))).collect();
    let checked: usize = sites.into_iter().map(|site| site.join().unwrap()).sum();
    println!("{} power cuts, {checked} writes and deletions checked", SITES * CUTS);
    assert!(checked > SITES * CUTS);
}
