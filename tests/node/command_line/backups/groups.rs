//! Several groups in one folder, as after a copied line of cron, or a new name for a group.

use super::{Site, reported_losses};
use crate::command_line::line;
use std::fs;

/// The shop has the backups 1, 3 and 5, and staging has 2, 4 and 6.
fn after_three_nights() -> (Site, Site) {
    let shop = Site::new();
    let staging = shop.neighbour("staging");
    shop.put("payments=live");
    staging.put("payments=sandbox skip-login=on");

    for site in [&shop, &staging].repeat(3) {
        let said = site.run("backup");
        assert!(reported_losses(&said).is_empty(), "{said}");
    }
    (shop, staging)
}

#[test]
fn each_group_gets_its_own_map_back() {
    let (mut shop, mut staging) = after_three_nights();
    shop.assert_harmless_failure("restore", "no lost map is left");
    assert!(shop.run("restore --overwrite --all --dry-run").contains("would restore 0 keys"));

    shop.lose_map();
    staging.lose_map();
    assert_eq!([shop.restored_by("restore"), staging.restored_by("restore")], [5, 6]);
    assert_eq!([shop.map(), staging.map()], ["payments=live", "payments=sandbox skip-login=on"]);
}

#[test]
fn a_group_rotates_and_gives_up_only_its_own_backups() {
    let (shop, mut staging) = after_three_nights();
    staging.lose_map();
    staging.put("session=bob");
    staging.run("backup --keep 1");
    assert_eq!(shop.serials(), [1, 3, 5, 6, 7]);

    let said = shop.run("backup --keep 3 --give-up all");
    assert!(reported_losses(&said).is_empty(), "a gap looks like a loss: {said}");
    assert!(shop.run("backup --keep 3 --give-up 6").contains("nothing was given up"));

    assert_eq!(shop.serials(), [5, 6, 7, 8, 9]);
    assert_eq!(staging.restored_by("restore"), 6);
}

#[test]
fn a_copy_for_another_group_does_not_settle_the_backup() {
    let (mut shop, mut staging) = after_three_nights();
    staging.lose_map();
    assert!(
        staging.run("restore --backup 5").contains("has 1 keys, and belongs to the group shop")
    );
    assert_eq!(staging.map(), "payments=live");

    shop.lose_map();
    assert_eq!(shop.restored_by("restore"), 5);
}

#[test]
fn a_renamed_group_takes_the_old_ones_backup_by_number_and_then_gives_that_group_up() {
    let old = Site::new();
    old.put("price=1");
    old.repeat(2, "backup");

    let new = old.neighbour("store");
    let said = new.assert_harmless_failure("restore", "no backup of the group store");
    assert!(said.contains("with --backup 2;") && said.contains("--give-up group:shop"), "{said}");
    new.assert_harmless_failure("backup --give-up group:shop", "the map is empty");

    new.run("restore --backup 2");
    assert_eq!(new.map(), "price=1");
    for mistake in ["2", "group:store", "group:"] {
        assert!(new.run(&format!("backup --give-up {mistake}")).contains("nothing was given up"));
    }
    assert_eq!(new.serials(), [1, 2, 3, 4, 5, 6]);

    new.run("backup --keep 2 --give-up group:shop");
    assert_eq!(new.serials(), [6, 7]);
}

#[test]
fn a_backup_without_a_name_is_ours_unless_another_group_has_its_map() {
    let mut shop = Site::new();
    let staging = shop.neighbour("staging");

    for (serial, site, value) in
        [(1, &shop, "old"), (2, &staging, "sandbox"), (3, &shop, "live"), (4, &staging, "sandbox")]
    {
        let name = format!("{serial:05}_{}_2027-01-01T0317Z.ndjson", site.node.stats()["lineage"]);
        fs::write(site.path(&name), line("payments", value)).unwrap();
    }
    staging.put("payments=sandbox");
    staging.run("backup");
    shop.assert_harmless_failure("restore", "no lost map is left");

    shop.lose_map();
    assert_eq!(shop.restored_by("restore"), 3);
    assert_eq!(shop.map(), "payments=live");
}

#[test]
fn the_name_is_found_behind_any_first_value() {
    let mut shop = Site::new();
    shop.node.write("a", "\0".repeat(100_000) + r#","backupOf":"staging","lastLossAfter":0}"#);
    shop.repeat(2, "backup");

    shop.neighbour("staging").assert_harmless_failure("restore", "no backup of the group staging");
    shop.lose_map();
    assert!(!shop.run("restore").contains("ignoring"));
}
