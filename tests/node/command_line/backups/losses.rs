//! Which backups are held after a loss, and which one `restore` takes.

use super::{Site, reported_losses};
use crate::support::{Cluster, KIB, Scratch, wait_until};
use std::fs;

#[test]
fn a_restore_undoes_nothing_since_the_loss() {
    let mut site = Site::new();
    site.put("price=1 flag=on coupon=valid");
    site.put_expiring("old-session");
    site.repeat(2, "backup");

    site.lose_map();
    site.put("flag=off session=bob");
    site.delete("coupon");
    let said = site.repeat(3, "backup --keep 2");
    assert_eq!(site.serials(), [2, 4, 5]);
    assert!(reported_losses(&said)[0].starts_with("the map was lost after 00002_"), "{said}");

    let said = site.run("restore");
    for (serial, keys) in [(2, 4), (4, 2), (5, 2)] {
        let listed = format!("backup {serial}: {} has {keys} keys\n", site.name_of(serial));
        assert!(said.contains(&listed), "{said}");
    }
    assert_eq!(site.map(), "flag=off price=1 session=bob");
    assert_eq!(site.serials(), [2, 4, 5, 6]);

    site.assert_harmless_failure("restore", "no lost map is left");
    site.run("backup --keep 2 --give-up 2");
    assert_eq!(site.files(), [site.name_of(6), site.name_of(7)]);
}

#[test]
fn a_loss_is_known_without_a_backup_since() {
    let mut site = Site::new();
    site.put("price=1");
    site.run("backup");

    for last_backup in [1, 2] {
        site.lose_map();
        assert_eq!(site.restored_by("restore"), last_backup);
        assert_eq!(site.map(), "price=1");
    }

    site.run("backup --keep 1");
    assert_eq!(site.files(), [site.name_of(4)]);
}

#[test]
fn two_losses_in_a_row_take_two_commands_and_each_run_says_so() {
    let mut site = Site::new();
    for pairs in ["price=1 flag=on", "flag=off order=7"] {
        site.put(pairs);
        site.repeat(2, "backup --keep 1");
        site.lose_map();
    }

    let first_run = site.run("restore");
    assert_eq!(site.map(), "flag=off order=7");
    let left = first_run.lines().last().unwrap();
    assert!(first_run.contains("another lost map is left"), "{first_run}");

    let name = site.name_of(2);
    let day = &name.rsplit_once('_').unwrap().1[.."2027-01-31".len()];
    assert!(left.starts_with(&format!("the map was lost after {name} of {day} ")), "{left}");
    assert!(
        left.ends_with("run restore with --backup 2, or run backup with --give-up 2"),
        "{left}"
    );

    let repetition = site.assert_harmless_failure("restore", "an older lost map, add --backup");
    assert_eq!(reported_losses(&repetition), [left]);
    assert_eq!(reported_losses(&site.run("backup --keep 1")), [left]);
    assert!(site.run("restore --backup 2 --dry-run").contains(left));
    let mistaken = site.assert_harmless_failure("restore --backup 6 --prefix price", "no key");
    assert_eq!(reported_losses(&mistaken), [left]);

    let second_run = site.run("restore --backup 2");
    assert!(
        !second_run.contains("lost map") && reported_losses(&second_run).is_empty(),
        "{second_run}"
    );
    assert_eq!(site.map(), "flag=off order=7 price=1");

    site.run("backup --keep 1");
    assert_eq!(site.serials(), [2, 8], "the earlier one is held for its other value");
}

#[test]
fn a_key_that_was_revoked_after_an_earlier_loss_stays_away() {
    // Neither a restore by prefix nor a copy of the uploaded files has a settled backup.
    for first_restore in ["restore --prefix api-keys/", "restore"] {
        let mut site = Site::new();
        site.put("api-keys/kept=valid api-keys/revoked=valid");
        site.run("backup");

        site.lose_map();
        site.run(first_restore);
        site.delete("api-keys/revoked");
        site.run("backup");
        for status in site.files().iter().filter(|name| name.ends_with(".settled")) {
            fs::remove_file(site.path(status)).unwrap();
        }

        site.lose_map();
        assert_eq!(reported_losses(&site.run("restore")).len(), 1);
        site.assert_harmless_failure("restore", "the latest loss is settled");

        site.repeat(2, "backup --keep 1");
        assert_eq!(site.serials().len(), 2, "the backup of the latest loss has not rotated");
        site.assert_harmless_failure("restore", "the latest loss is settled");
        assert_eq!(site.map(), "api-keys/kept=valid");
    }
}

#[test]
fn a_restore_without_a_loss_needs_a_number() {
    let mut site = Site::new();
    site.assert_harmless_failure("restore", "there is no backup: restore an uploaded one");

    site.put("price=1");
    site.put_expiring("session");
    site.run("backup");
    site.assert_harmless_failure("restore", "add --backup with a number");

    site.put("price=2");
    site.run("backup");
    site.lose_map();
    for wrong in ["3", "0", ".*", "../backup"] {
        site.assert_harmless_failure(&format!("restore --backup {wrong}"), "with a number");
    }

    assert_eq!(site.restored_by("restore --backup 1"), 1);
    assert_eq!(site.map(), "price=1");
    assert_eq!(site.restored_by(&format!("restore --with-ttl --backup {}", site.name_of(1))), 1);
    assert_eq!(site.map(), "price=1 session=in");
    assert_eq!(site.restored_by("restore"), 2);
}

#[test]
fn every_lost_map_is_held_until_it_is_given_up() {
    let mut site = Site::new();
    for night in 0..10 {
        site.lose_map();
        site.put(&format!("night={night}"));
        site.run("backup --keep 1");
    }

    assert!(site.run("backup --keep 1 --give-up many").contains("nothing was given up"));
    assert_eq!(site.serials(), [1, 2, 3, 4, 5, 6, 7, 8, 9, 11]);
    site.run("backup --keep 1 --give-up 2");
    assert_eq!(site.serials(), [1, 3, 4, 5, 6, 7, 8, 9, 12]);
    site.run("backup --keep 2 --give-up all");
    assert_eq!(site.serials(), [12, 13]);

    site.lose_map();
    assert_eq!(site.restored_by("restore"), 13);
}

#[test]
fn a_map_that_returns_makes_up_for_no_loss() {
    let volume = Scratch::new();
    let [snapshot, old_snapshot] = ["map", "old-map"].map(|name| format!("{}/{name}", volume.path));

    let mut site = Site::new();
    site.lose_map_with(&[("SNAPSHOT_FILE", &snapshot)]);
    site.put("price=1");
    wait_until("the first save", || fs::copy(&snapshot, &old_snapshot).is_ok());
    site.put("coupon=valid");
    site.run("backup");
    let first_lineage = site.node.stats()["lineage"].clone();

    site.lose_map();
    site.put("order=42");
    site.run("backup");

    site.lose_map_with(&[("SNAPSHOT_FILE", &old_snapshot)]);
    assert_eq!(site.node.stats()["lineage"], first_lineage);
    site.put("price=2");
    site.repeat(2, "backup --keep 1");
    assert_eq!(site.serials(), [1, 2, 4]);

    site.repeat(2, "backup --keep 1 --give-up 2");
    assert_eq!(site.serials(), [1, 6]);
    site.assert_harmless_failure("restore", "the map was lost after 00001_");
    site.run("restore --backup 1");
    assert_eq!(site.map(), "coupon=valid price=2");
}

#[test]
fn only_a_whole_restore_settles_a_backup() {
    let mut site = Site::new();
    site.put("flags/a=on price=1");
    site.run("backup");
    site.lose_map();

    assert!(site.run("restore --dry-run").ends_with("\nflags/a\nprice\n"));
    assert_eq!(site.map(), "");
    site.run("restore --prefix flags/");
    assert_eq!(site.map(), "flags/a=on");
    assert_eq!(site.files(), [site.name_of(1)]);

    assert_eq!(site.restored_by("restore"), 1);
    assert_eq!(site.map(), "flags/a=on price=1");
}

#[test]
fn values_that_a_restore_has_left_stay_in_their_backup() {
    let mut site = Site::new();
    site.put("settings/a=tuned settings/b=factory price=1");
    site.run("backup");
    site.lose_map();
    site.put("settings/a=factory settings/b=factory");

    let said = site.run("restore") + &site.repeat(3, "backup --keep 1");
    assert!(said.contains("\"settings/a\"") && !said.contains("settings/b"), "{said}");
    assert!(reported_losses(&said).is_empty(), "{said}");
    assert_eq!(site.serials(), [1, 5]);
    site.assert_harmless_failure("restore", "no lost map is left");

    let (_, advice) = said.split_once("run restore with ").unwrap();
    let (options, _) = advice.split_once(", first with --dry-run").unwrap();
    site.run(&format!("restore {}", options.replace('\'', "")));
    assert_eq!(site.node.read("settings/a"), "tuned");

    site.run("backup --keep 1 --give-up 1");
    assert_eq!(site.files(), [site.name_of(6)]);
}

#[test]
fn a_map_of_nothing_but_keys_that_expire_is_restored_on_request() {
    let mut site = Site::new();
    site.put_expiring("sessions/ann");
    site.put_expiring("bans/eve");
    site.run("backup");
    site.lose_map();

    let said = site.run("restore");
    assert!(said.contains("--with-ttl --prefix") && !said.contains("was lost"), "{said}");
    assert_eq!(site.map(), "");
    assert_eq!(site.node.request("GET", "/problems", b"").header("Started-Empty"), None);

    site.run("restore --with-ttl --prefix bans/");
    assert_eq!(site.map(), "bans/eve=in");
}

#[test]
fn a_backup_that_was_given_up_yields_no_lasting_key_without_its_number() {
    let mut site = Site::new();
    site.put("bans/lifted=for-good");
    site.put_expiring("bans/eve");
    site.run("backup");

    site.lose_map();
    site.put("price=1");
    site.run("backup --give-up all");

    site.run("restore --with-ttl --prefix bans/");
    assert_eq!(site.map(), "bans/eve=in price=1");
}

#[test]
fn the_look_before_an_undo_finds_the_newest_backup_that_differs() {
    let site = Site::new();
    site.put("flags/a=on price=1");
    site.repeat(2, "backup");
    site.put("flags/a=off price=2");
    site.run("backup");

    let said = site.run("restore --overwrite --prefix flags/ --dry-run");
    assert!(said.contains("add --backup 2\n") && said.ends_with("\nflags/a\n"), "{said}");
    site.assert_harmless_failure("restore --overwrite --prefix flags/", "may hold the mistake");

    site.run("restore --overwrite --prefix flags/ --backup 2");
    assert_eq!(site.map(), "flags/a=on price=2");

    site.run("backup --keep 1");
    let said = site.run("restore --overwrite --all --dry-run");
    assert!(said.contains("looking at 00004_") && said.contains("would restore 0 keys"), "{said}");
}

#[test]
fn a_restore_that_does_not_fit_waits_for_a_larger_map() {
    let mut site = Site::new();
    for page in ["a", "b", "c", "d"] {
        site.node.write(page, "x".repeat(500 * KIB));
    }
    site.run("backup");

    site.lose_map_with(&[("MAX_STORE_BYTES", "1MiB")]);
    site.assert_harmless_failure("restore", "MAX_STORE_BYTES");
    site.lose_map();
    site.run("restore");
    assert_eq!(site.node.count("keys"), 4);
}

#[test]
fn a_group_that_may_lack_keys_is_restored_only_by_force() {
    let mut site = Site::new();
    site.put("price=1");
    site.run("backup");

    let addresses = Cluster::addresses(3);
    let start = |index, listed: &[usize], more: (&str, &str)| {
        let listed = addresses.list_of(listed);
        let node =
            addresses.start(index, &[("CLUSTER", "shop"), ("SERVICE_DNS_NAME", &listed), more]);
        node.wait_until_ready();
        node
    };

    // A guest does not wait for the absent pod to confirm the keys.
    let pod = start(0, &[0, 1], ("READY_TIMEOUT", "0s"));
    site.node = start(2, &[0], ("GUEST", "true"));
    site.assert_harmless_failure("restore", "add --force");

    let (code, said) = site.attempt("restore --force");
    assert!(code == Some(1) && said.contains("once that has ended, run restore again"), "{said}");
    assert_eq!(pod.read("price"), "1");

    let _late_pod = start(1, &[1], ("GUEST", "false"));
    wait_until("the problem has ended", || !pod.problems().contains("keys_missing"));

    site.node.kill();
    site.node = start(2, &[0], ("GUEST", "true"));
    assert_eq!(site.restored_by("restore"), 1);
}
