//! Random writes, deletions and kills, against a model of what the folder should hold.
//!
//! All the while a reader checks that no file is torn or missing, and that two files which are
//! always written together never differ. A watcher holds its watches through the whole run, and
//! reads a file only after an event for it. `SEED=N` repeats the steps of a run.

use super::{
    Contents, PREFIX, Watch, contents, delete, start_mirror, wait_for_files, write_together,
};
use crate::command_line::Scratch;
use crate::support::{Cluster, KIB, Node, eventually, same};
use fastrand::Rng;
use rustix::fs::inotify::{ReadFlags, WatchFlags};
use std::fs;
use std::sync::Mutex;
use std::sync::mpsc::{TryRecvError, channel};
use std::time::Duration;

const ROUNDS: usize = 12;
const STEPS_IN_A_ROUND: usize = 25;

/// Few names, so that files and folders often take each other's place.
const USABLE: [&str; 9] = ["a", "a/b", "a/b/c", "a/d", "e", "e/f", "g", "h/i/j", "routes/shop"];
const UNUSABLE: [&str; 7] = ["", "..", "../x", "/x", "a/", "a/\0", "..data"];

/// These keys always exist, and get the same value from the same request.
const TWINS: [&str; 2] = ["certificate", "private/key"];

/// No key has these names, so they stay folders. The last two often have no key.
const WATCHED: [&str; 4] = ["", "private/", "routes/", "h/i/"];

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
    let Ok(tree) = fs::read_link(format!("{folder}/..data")) else { return false };
    let [Ok(first), Ok(second)] =
        TWINS.map(|name| fs::read(format!("{folder}/{}/{name}", tree.display())))
    else {
        return false;
    };
    assert!(first == second, "the twins differ");
    true
}

/// A program that knows the files of the watched folders from their events.
struct Watcher {
    folder: String,
    watches: [Watch; WATCHED.len()],
    files: Contents,
}

impl Watcher {
    fn start(folder: &Scratch, files: Contents) -> Self {
        let events =
            WatchFlags::MODIFY | WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE;
        let watches = WATCHED.map(|name| Watch::on(folder, name, events));
        Self { folder: folder.path.clone(), watches, files }
    }

    fn follow_events(&mut self) {
        for (subfolder, watch) in WATCHED.iter().zip(&self.watches) {
            for (name, event) in watch.events() {
                let name = format!("{subfolder}{name}");
                assert!(!event.contains(ReadFlags::IGNORED), "{subfolder:?} is another folder now");
                let is_removal = event.intersects(ReadFlags::DELETE | ReadFlags::MOVED_FROM);
                assert!(!(is_removal && TWINS.contains(&&*name)), "{name} was removed");

                match fs::read(format!("{}/{name}", self.folder)) {
                    Ok(value) if !name.starts_with("..") => self.files.insert(name, value),
                    _ => self.files.remove(&name),
                };
            }
        }
    }
}

#[test]
fn a_folder_of_links_ends_equal_to_the_prefix_and_is_never_torn() {
    let comparisons = check_random_history(&[]);
    assert!(comparisons > 0);
}

#[test]
fn so_does_a_folder_of_plain_files() {
    check_random_history(&["--plain-files"]);
}

/// Returns how often the twins were compared.
fn check_random_history(layout: &[&str]) -> u32 {
    let seed =
        std::env::var("SEED").map_or_else(|_| Rng::new().u64(..), |seed| seed.parse().unwrap());
    println!("SEED={seed}");
    let mut rng = Rng::with_seed(seed);

    // The other pod keeps the map while the mirror's sidecar is down.
    let addresses = Cluster::addresses(2);
    let [other, mut own] = [0, 1].map(|index| addresses.start(index, &[]));
    other.wait_until_ready();
    let folder = Scratch::new();
    let options = [layout, &["--settle", "2ms"]].concat();

    let first_names = [TWINS[0], TWINS[1], "routes/shop", "h/i/j"];
    let mut map = contents(&first_names.map(|name| (name, whole_value(b'a'))));
    write_together(&other, &map);
    let mut mirror = start_mirror(&own, &folder, &options);
    wait_for_files(&folder, &map);
    let watcher = &Mutex::new(Watcher::start(&folder, map.clone()));

    std::thread::scope(|scope| {
        // Dropping the sender ends the reader, even after a panic.
        let (keep_reading, stopped) = channel::<()>();
        let path = &folder.path;
        let reader = scope.spawn(move || {
            let mut comparisons = 0;
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                comparisons += u32::from(check_files(path));
                watcher.lock().unwrap().follow_events();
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
            let mut expected = expected_files(&map);
            wait_for_files(&folder, &expected);

            expected.retain(|name, _| WATCHED.contains(&name.trim_end_matches(|it| it != '/')));
            eventually("the watcher has every current value", || {
                same(watcher.lock().unwrap().files == expected, true)
            });
        }

        drop(keep_reading);
        reader.join().unwrap()
    })
}

fn wait_for_twins_in(node: &Node, map: &Contents) {
    for name in TWINS {
        let has_arrived = || node.get(&format!("{PREFIX}{name}")).as_ref() == map.get(name);
        eventually("the twins reach the other pod", || same(has_arrived(), true));
    }
}
