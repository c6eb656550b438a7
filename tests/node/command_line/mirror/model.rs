//! Random writes, deletions and kills, against a model of what the folder should hold.
//!
//! All the while a reader checks that no file is torn or missing, and that two files which are
//! always written together never differ. A watcher holds its watches through the whole run, and
//! reads a file only after an event for it. A check reports what each batch has staged, and on a
//! real disk the power fails at random steps. `SEED=N` chooses other steps.

use super::disk::Disk;
use super::{
    Contents, LAYOUTS, PREFIX, Watch, contents, delete, read_folder, start_mirror, wait_for_files,
    write_together,
};
use crate::command_line::running::Running;
use crate::command_line::{Scratch, run_client, stderr};
use crate::support::{Cluster, KIB, Node, eventually, same, seed, skip, wait_until};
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

/// Names each link in `$STAGED` that hides a change, and then lists the files with their letters.
const REPORT_STAGED: &str = r#"cd "$STAGED" && exec >&2
    for name in $(find . -type l); do
        test -e $name && test "$(cat $name)" = "$(cat ../$name 2>&1)" || echo "only a link: $name"
    done
    echo staged: $(grep -Ro ^. . | LC_ALL=C sort -t: -k1,1)"#;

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

fn check_each_file_is_whole(folder: &str) {
    for name in USABLE.iter().chain(&TWINS) {
        match fs::read(format!("{folder}/{name}")) {
            Ok(value) => {
                assert!(value.first().is_some_and(|&it| value == whole_value(it)), "{name} is torn")
            }
            Err(error) => assert!(!TWINS.contains(name), "{name}: {error}"),
        }
    }
}

/// Returns whether it could compare the twins.
fn check_twins(folder: &str) -> bool {
    let Ok(tree) = fs::read_link(format!("{folder}/..data")) else { return false };
    let [Ok(first), Ok(second)] =
        TWINS.map(|name| fs::read(format!("{folder}/{}/{name}", tree.display())))
    else {
        return false;
    };

    // An `open` that is preempted within a replaced tree can reach the file of a later batch. That
    // tree is gone by then, which tells the reader to start again.
    let is_still_there = fs::exists(format!("{folder}/{}", tree.display())).unwrap();
    assert!(first == second || !is_still_there, "the twins differ");
    is_still_there
}

fn check_staged_links(mirror: &Running) {
    assert!(!mirror.said().contains("only a link"));
}

/// Waits until the check's latest report lists these files.
fn wait_for_staged(mirror: &Running, files: &Contents) {
    let field = |(name, value): (&String, &Vec<u8>)| format!(" ./{name}:{}", char::from(value[0]));
    let report = format!("staged:{}\n", files.iter().map(field).collect::<String>());
    wait_until("the check has seen the files", || mirror.said().ends_with(&report));
}

/// Freezes the mirror for a moment, and goes on with what a power cut would leave of the disk.
fn check_power_cut(disk: &Disk, mirror: &Running, layout: &[&str], node: &Node, map: &Contents) {
    mirror.signal("STOP");
    eventually("the mirror has left its system call", || {
        same(mirror.process.proc_dir().is_stopped(), Some(true))
    });
    let after_cut = disk.after_power_cut();
    mirror.signal("CONT");

    // A sidecar that lacks the map could not mend a file.
    let folder = &after_cut.folder.path;
    check_each_file_is_whole(folder);

    let once = run_client(node, &[&["mirror", PREFIX, folder, "--once"], layout].concat(), b"");
    assert!(once.status.success() && !stderr(&once).contains("not created"), "{}", stderr(&once));
    assert!(read_folder(folder.as_ref()).unwrap() == expected_files(map), "the files differ");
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

/// What a history has besides writes, deletions and kills.
#[derive(Clone, Copy)]
enum Extra<'a> {
    Nothing,
    Check,
    PowerCuts(&'a Disk),
}

#[test]
fn a_folder_of_links_ends_equal_to_the_prefix_and_is_never_torn() {
    let comparisons = check_random_history(&Scratch::new(), &[], Extra::Nothing);
    assert!(comparisons > 0);
}

#[test]
fn so_does_a_folder_of_plain_files() {
    check_random_history(&Scratch::new(), &["--plain-files"], Extra::Nothing);
}

#[test]
fn a_check_finds_all_files_as_they_will_be_and_each_change_as_a_regular_file() {
    for layout in LAYOUTS {
        check_random_history(&Scratch::new(), layout, Extra::Check);
    }
}

#[test]
#[ignore = "needs root and mkfs.ext4; run by ./test.sh host"]
fn host_no_power_cut_tears_a_file_or_takes_it_from_the_mirror() {
    for layout in LAYOUTS {
        let Some(disk) = Disk::new() else { return skip("this needs root and mkfs.ext4") };
        check_random_history(&disk.folder, layout, Extra::PowerCuts(&disk));
    }
}

/// Returns how often the twins were compared.
fn check_random_history(folder: &Scratch, layout: &[&str], extra: Extra<'_>) -> u32 {
    println!("SEED={}", seed());
    let mut rng = Rng::with_seed(seed());

    // The other pod keeps the map while the mirror's sidecar is down.
    let addresses = Cluster::addresses(2);
    let [other, mut own] = [0, 1].map(|index| addresses.start(index, &[]));
    other.wait_until_ready();
    let mut options = [layout, &["--settle", "2ms"]].concat();
    if let Extra::Check = extra {
        options.extend(["--check", REPORT_STAGED]);
    }

    let first_names = [TWINS[0], TWINS[1], "routes/shop", "h/i/j"];
    let mut map = contents(&first_names.map(|name| (name, whole_value(b'a'))));
    write_together(&other, &map);
    let mut mirror = start_mirror(&own, folder, &options);
    wait_for_files(folder, &map);
    let watcher = &Mutex::new(Watcher::start(folder, map.clone()));

    std::thread::scope(|scope| {
        // Dropping the sender ends the reader, even after a panic.
        let (keep_reading, stopped) = channel::<()>();
        let path = &folder.path;
        let reader = scope.spawn(move || {
            let mut comparisons = 0;
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                check_each_file_is_whole(path);
                comparisons += u32::from(check_twins(path));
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
                if let (Extra::PowerCuts(disk), 0) = (extra, rng.u8(..5)) {
                    check_power_cut(disk, &mirror, layout, &other, &map);
                }
                if step == kills_sidecar_at || (round, step) == (0, 0) {
                    own.kill();
                    own.start_again(&[]);
                }
                if rng.u8(..8) == 0 || (round, step) == (1, 0) {
                    assert!(mirror.is_running(), "{}", mirror.said());
                    check_staged_links(&mirror);
                    drop(mirror);
                    mirror = start_mirror(&own, folder, &options);
                }
            }

            // So that the mirror which is running now has a batch to check.
            let last = contents(&[("last", whole_value(b'a' + round as u8))]);
            write_together(&other, &last);
            map.extend(last);

            let mut expected = expected_files(&map);
            wait_for_files(folder, &expected);
            if let Extra::Check = extra {
                wait_for_staged(&mirror, &expected);
                check_staged_links(&mirror);
            }

            expected.retain(|name, _| WATCHED.contains(&name.trim_end_matches(|it| it != '/')));
            eventually("the watcher has every current value", || {
                assert!(!reader.is_finished(), "the reader has failed");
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
        wait_until("the twins reach the other pod", has_arrived);
    }
}
