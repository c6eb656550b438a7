//! Random writes, deletions and kills, against a model of what the folder should hold.
//!
//! All the while a reader checks that no file is torn or missing, and that two files which are
//! always written together never differ. `SEED=N` repeats the steps of a run.

use super::{Contents, PREFIX, contents, delete, start_mirror, wait_for_files, write_together};
use crate::command_line::Scratch;
use crate::support::{Cluster, KIB, Node, eventually, same};
use fastrand::Rng;
use std::fs;
use std::sync::mpsc::{TryRecvError, channel};
use std::time::Duration;

const ROUNDS: usize = 12;
const STEPS_IN_A_ROUND: usize = 25;

/// Few names, so that files and folders often take each other's place.
const USABLE: [&str; 8] = ["a", "a/b", "a/b/c", "a/d", "e", "e/f", "g", "h/i/j"];
const UNUSABLE: [&str; 7] = ["", "..", "../x", "/x", "a/", "a/\0", "..data"];

/// These keys always exist, and get the same value from the same request.
const TWINS: [&str; 2] = ["certificate", "private/key"];

/// A value in which a missing or a foreign part would show: one letter, as often as its rank says.
fn whole_value(letter: u8) -> Vec<u8> {
    vec![letter; usize::from(letter - b'a' + 1) * KIB]
}

fn expected_files(map: &Contents) -> Contents {
    let is_usable = |name: &str| !UNUSABLE.contains(&name);
    let is_folder = |name: &str| {
        map.keys().any(|other| is_usable(other) && other.starts_with(&format!("{name}/")))
    };

    let mut files = map.clone();
    files.retain(|name, _| is_usable(name) && !is_folder(name));
    files
}

/// Returns whether it could compare the twins.
fn check_files(folder: &str) -> bool {
    for name in USABLE.iter().chain(&TWINS) {
        match fs::read(format!("{folder}/{name}")) {
            Ok(value) => {
                assert!(value.first().is_some_and(|&it| value == whole_value(it)), "{name} is torn")
            }
            Err(error) => assert!(!TWINS.contains(name), "{name}: {error}"),
        }
    }

    // As with a ConfigMap, the tree that a reader has resolved may vanish, but is never mixed.
    let tree = fs::read_link(format!("{folder}/..data")).unwrap();
    let [Ok(first), Ok(second)] =
        TWINS.map(|name| fs::read(format!("{folder}/{}/{name}", tree.display())))
    else {
        return false;
    };
    assert!(first == second, "the twins differ");
    true
}

#[test]
fn the_folder_ends_equal_to_the_prefix_and_is_never_torn() {
    let seed =
        std::env::var("SEED").map_or_else(|_| Rng::new().u64(..), |seed| seed.parse().unwrap());
    println!("SEED={seed}");
    let mut rng = Rng::with_seed(seed);

    // The other pod keeps the map while the mirror's sidecar is down.
    let addresses = Cluster::addresses(2);
    let [other, mut own] = [0, 1].map(|index| addresses.start(index, &[]));
    other.wait_until_ready();
    let folder = Scratch::new();
    let options = ["--settle", "2ms"];

    let mut map = contents(&TWINS.map(|name| (name, whole_value(b'a'))));
    write_together(&other, &map);
    let mut mirror = start_mirror(&own, &folder, &options);
    wait_for_files(&folder, &map);

    std::thread::scope(|scope| {
        // Dropping the sender ends the reader, even after a panic.
        let (keep_reading, stopped) = channel::<()>();
        let path = &folder.path;
        let reader = scope.spawn(move || {
            let mut comparisons = 0;
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                comparisons += u32::from(check_files(path));
            }
            comparisons
        });

        let names = [USABLE.as_slice(), &USABLE, &UNUSABLE].concat();
        for round in 0..ROUNDS {
            // The twins are together only for the pod that they were written to.
            own.wait_until_ready();
            let twins = contents(&TWINS.map(|name| (name, whole_value(b'b' + round as u8))));
            write_together(&own, &twins);
            map.extend(twins);
            wait_for_twins_in(&other, &map);

            let kills_sidecar_at = rng.usize(..2 * STEPS_IN_A_ROUND);
            for step in 0..STEPS_IN_A_ROUND {
                let name = *rng.choice(&names).unwrap();
                if rng.bool() && map.remove(name).is_some() {
                    delete(&other, name);
                } else {
                    let written = contents(&[(name, whole_value(rng.u8(b'a'..=b'z')))]);
                    write_together(&other, &written);
                    map.extend(written);
                }

                // Lets the kills fall into every phase of a batch.
                std::thread::sleep(Duration::from_micros(rng.u64(..8_000)));
                if step == kills_sidecar_at || (round, step) == (0, 0) {
                    own.kill();
                    own.start_again(&[]);
                }
                if rng.u8(..8) == 0 || (round, step) == (1, 0) {
                    assert!(mirror.is_running(), "{}", mirror.said());
                    drop(mirror);
                    mirror = start_mirror(&own, &folder, &options);
                }
            }
            wait_for_files(&folder, &expected_files(&map));
        }

        drop(keep_reading);
        assert!(reader.join().unwrap() > 0);
    });
}

fn wait_for_twins_in(node: &Node, map: &Contents) {
    for name in TWINS {
        let has_arrived = || node.get(&format!("{PREFIX}{name}")).as_ref() == map.get(name);
        eventually("the twins reach the other pod", || same(has_arrived(), true));
    }
}
