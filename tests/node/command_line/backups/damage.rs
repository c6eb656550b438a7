//! Backups that were damaged, edited, renamed or packed.

use super::{Site, reported_losses};
use crate::command_line::{assert_notes, line, run_client};
use std::fs;

fn edit(site: &Site, serial: u64, change: impl Fn(&str) -> String) {
    let path = site.path_of(serial);
    fs::write(&path, change(&fs::read_to_string(&path).unwrap())).unwrap();
}

#[test]
fn a_damaged_backup_is_not_restored_and_the_one_before_is_kept() {
    let damages: [fn(&str) -> String; 4] = [
        |text| text.split_inclusive('\n').take(1).collect(),
        |text| text[..text.len() - 5].to_owned(),
        |_| String::new(),
        |text| text.replace("valid", "vapid"),
    ];

    let mut site = Site::new();
    site.put("price=1 coupon=valid");
    for damage in damages {
        site.repeat(2, "backup --keep 2 --give-up all");
        let [intact, damaged] = site.serials()[..] else { panic!("{:?}", site.files()) };
        edit(&site, damaged, damage);

        site.lose_map();
        site.put("session=bob");
        let said = site.run("backup --keep 1");
        assert_eq!(site.serials(), [intact, damaged, damaged + 1]);

        let [of_damaged, of_intact] = reported_losses(&said)[..] else { panic!("{said}") };
        assert!(!of_damaged.contains("--backup") && of_intact.contains("--backup"), "{said}");

        site.assert_harmless_failure("restore", "is damaged: to take another backup, add --backup");
        site.run(&format!("restore --backup {intact}"));
        assert_eq!(site.map(), "coupon=valid price=1 session=bob");
    }
}

#[test]
fn damage_to_the_groups_name_does_not_make_a_restore_take_an_older_backup() {
    let mut site = Site::new();
    site.put("price=1");
    site.repeat(2, "backup");
    edit(&site, 2, |text| text.replace("shop", "shoe"));

    site.lose_map();
    site.assert_harmless_failure("restore", &format!("{} is damaged", site.name_of(2)));
}

#[test]
fn an_edited_backup_is_restored_as_a_file() {
    let mut site = Site::new();
    site.put("price=1");
    site.run("backup");
    edit(&site, 1, |text| text.replace("price", "cost"));

    site.lose_map();
    for words in ["restore", "restore --overwrite --all --dry-run"] {
        site.assert_harmless_failure(words, "restore FILE reads it");
    }

    let restore = run_client(&site.node, &["restore", site.path_of(1).to_str().unwrap()], b"");
    assert_notes(&restore, &["restored 1 key"]);
    assert_eq!(site.map(), "cost=1");
}

#[test]
fn a_file_without_a_checksum_must_end_with_a_whole_line() {
    let site = Site::new();
    let whole = line("price", "1");
    for (serial, text) in (1..).zip([&whole, &whole, &whole[..whole.len() - 5], ""]) {
        site.folder.file(&format!("{serial:05}_2027-01-0{serial}T0317Z.ndjson"), text);
    }

    site.put("session=bob");
    site.run("backup --keep 1");
    assert_eq!(site.serials(), [2, 3, 4, 5]);
    site.run("restore --backup 2");
    assert_eq!(site.map(), "price=1 session=bob");
}

#[test]
fn a_restore_stops_at_a_newer_backup_that_has_another_name() {
    for (before, ending) in
        [("", " (1).ndjson"), ("", ".ndjson.gz"), ("", ".json"), ("Copy of ", ".ndjson")]
    {
        let mut site = Site::new();
        for value in ["old", "new"] {
            site.put(&format!("flag={value}"));
            site.run("backup");
        }

        let name = site.name_of(2);
        let other_name = [before, &name.replace(".ndjson", ending)].concat();
        fs::rename(site.path(&name), site.path(&other_name)).unwrap();

        site.lose_map();
        for words in ["restore", "restore --backup 2", "restore --overwrite --all --dry-run"] {
            site.assert_harmless_failure(words, &format!("because {other_name:?}"));
        }
        site.run("restore --backup 1 --dry-run");

        site.put("session=bob");
        assert!(site.run("backup --keep 1").contains(&format!("{other_name:?} may be the last")));
        fs::rename(site.path(&other_name), site.path(&name)).unwrap();
        assert_eq!(site.serials(), [1, 2, 3]);

        site.run("restore");
        assert_eq!(site.map(), "flag=new session=bob");
    }
}

#[test]
fn a_copy_beside_its_backup_or_an_older_one_stops_nothing() {
    let mut site = Site::new();
    site.put("price=1");
    for serial in [1, 2] {
        site.run("backup --keep 1");
        fs::copy(site.path_of(serial), site.path(&(site.name_of(serial) + ".bak"))).unwrap();
    }
    assert!(reported_losses(&site.run("backup --keep 2")).is_empty());
    fs::copy(site.path_of(3), site.path(&(site.name_of(3) + ".bak"))).unwrap();

    site.lose_map();
    assert_eq!(site.restored_by("restore"), 3);
}
