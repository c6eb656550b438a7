//! Which files `backup` writes, and which it removes.

use super::Site;
use crate::command_line::{run_client, stdout};
use crate::support::{KIB, clean_command};
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn date_newest_backup(site: &Site, time: &str) {
    let name = site.name_of(*site.serials().last().unwrap());
    let (parts, _) = name.rsplit_once('_').unwrap();
    fs::rename(site.path(&name), site.path(&format!("{parts}_{time}.ndjson"))).unwrap();
}

#[test]
fn a_backup_is_private_and_named_after_its_map_and_its_checksum() {
    let site = Site::new();
    site.put("price=1");
    let said = site.run("backup");

    let [name] = &site.files()[..] else { panic!("{:?}", site.files()) };
    assert_eq!(said, format!("saved 1 keys as {name}\n"));
    assert_eq!(fs::metadata(site.path(name)).unwrap().permissions().mode() & 0o777, 0o600);

    let md5sum = stdout(&clean_command("md5sum").arg(site.path(name)).output().unwrap());
    let parts = Vec::from_iter(name.split('_'));
    assert_eq!(parts[..3], ["00001", &site.node.stats()["lineage"], &md5sum[..8]]);
}

#[test]
fn the_newest_backups_are_kept_whatever_the_clock_says() {
    let site = Site::new();
    site.put("price=1");

    site.repeat(2, "backup");
    date_newest_backup(&site, "2099-01-01T0000Z");
    site.repeat(13, "backup");
    date_newest_backup(&site, "1970-01-01T0000Z");

    site.run("backup");
    assert_eq!(site.serials(), Vec::from_iter(3..=16));
}

#[test]
fn what_killed_runs_have_left_is_removed_and_the_users_files_stay() {
    let site = Site::new();
    let leftovers = [".gossip-sidecar-0123456789abcdef", "00001_2027-01-01T0317Z.ndjson.differs"];
    let own_files = [
        ".gossip-sidecar-token",
        ".new-prices.csv",
        "20261201_0317Z.ndjson",
        "20261202_2026-12-02T0317Z.ndjson",
        "notes.ndjson",
    ];
    for name in leftovers.iter().chain(&own_files) {
        site.folder.file(name, "mine\n");
    }
    let own_folder = ".gossip-sidecar-fedcba9876543210";
    fs::create_dir(site.path(own_folder)).unwrap();

    site.put("price=1");
    assert_eq!(site.repeat(2, "backup --keep 1").lines().count(), 1);

    let mut others = site.files();
    others.retain(|name| *name != site.name_of(2));
    assert_eq!(others, [&[own_folder][..], &own_files].concat());
}

#[test]
fn runs_at_the_same_time_take_numbers_of_their_own() {
    let site = Site::new();
    for page in ["a", "b", "c", "d"] {
        site.node.write(page, "x".repeat(500 * KIB));
    }

    let node = &site.node;
    let words = ["backup", &site.folder.path];
    std::thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| assert!(run_client(node, &words, b"").status.success()));
        }
    });
    assert_eq!(site.serials(), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn no_value_of_keep_loses_a_backup_by_mistake() {
    let site = Site::new();
    site.put("price=1");
    site.repeat(2, "backup");

    for keep in ["0", "00", "09", "99999999999999999999999"] {
        site.run(&format!("backup --keep={keep}"));
    }
    for keep in ["", "many", "-1", "1.5", "2\u{a0}days", "1\n"] {
        let (code, said) = site.attempt(&format!("backup --keep={keep}"));
        assert!(code == Some(2) && said.contains("set it to a number"), "{keep:?}: {said}");
    }
    assert_eq!(site.serials(), Vec::from_iter(1..=12));

    site.run("backup --keep 1");
    assert_eq!(site.serials(), [13]);
}

#[test]
fn leading_zeros_do_not_make_a_number_octal() {
    let mut site = Site::new();
    site.put("price=1");
    site.repeat(12, "backup --keep 010");
    assert_eq!(site.serials(), Vec::from_iter(3..=12));

    site.lose_map();
    site.put("session=bob");
    assert!(site.run("backup").ends_with("run backup with --give-up 12\n"));
    assert_eq!(site.restored_by("restore --backup 10"), 10);
    assert_eq!(site.restored_by("restore --backup 00012"), 12);
}

#[test]
fn a_sidecar_that_is_empty_or_may_lack_keys_saves_and_gives_up_nothing() {
    let mut site = Site::new();
    site.assert_harmless_failure("backup", "write a key");
    site.put("price=1");
    site.run("backup");

    site.lose_map();
    site.assert_harmless_failure("backup", "map is empty: restore it");

    let absent_pod = crate::support::fresh_ips(1)[0].to_string();
    site.lose_map_with(&[("SERVICE_DNS_NAME", &absent_pod), ("READY_TIMEOUT", "0s")]);
    site.node.wait_until_ready();
    site.assert_harmless_failure("backup --give-up all", "incomplete");
}
