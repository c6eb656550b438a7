//! What programs rely on that watch the folder, or remember where its links lead.

use super::{
    LAYOUTS, PREFIX, Watch, contents, delete, read_folder, start_mirror, wait_for_files,
    write_together,
};
use crate::command_line::{Scratch, stdout_of};
use crate::support::{Node, eventually, same};
use rustix::fs::inotify::{ReadFlags, WatchFlags};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

#[test]
fn every_kind_of_watcher_hears_of_each_batch() {
    let node = Node::alone(&[]);
    let folder = Scratch::new();
    write_together(&node, &contents(&[("top", "0"), ("sub/file", "0"), ("sub/gone", "")]));
    let mut mirror = start_mirror(&node, &folder, &["--exec", "echo"]);
    mirror.assert_prints("\n");

    let watch = |name| Watch::on(&folder, name, WatchFlags::ALL_EVENTS);
    let [of_folder, of_subfolder] = ["", "sub"].map(watch);
    for round in ["1", "2"] {
        let of_file = watch("top");
        write_together(&node, &contents(&[("top", round), ("sub/file", round)]));
        mirror.assert_prints("\n");

        let in_folder = of_folder.events();
        assert!(in_folder.contains(&("..data".into(), ReadFlags::MOVED_TO)), "{in_folder:?}");
        assert!(in_folder.contains(&("top".into(), ReadFlags::MODIFY)), "{in_folder:?}");
        assert!(of_subfolder.events().contains(&("file".into(), ReadFlags::MODIFY)));
        eventually("the old file is gone", || {
            same(of_file.events().contains(&("".into(), ReadFlags::DELETE_SELF)), true)
        });
    }

    delete(&node, "sub/gone");
    mirror.assert_prints("\n");
    assert!(of_subfolder.events().contains(&("gone".into(), ReadFlags::DELETE)));
}

#[test]
fn a_file_gets_no_event_until_its_change_is_published() {
    for layout in LAYOUTS {
        let node = Node::alone(&[]);
        let folder = Scratch::new();
        write_together(&node, &contents(&[("changed", "0"), ("deleted", "0"), ("same", "0")]));

        // The check holds a batch back for as long as the key `hold` exists.
        let options = [layout, &["--check", "! test -e $STAGED/hold", "--exec", "echo"]].concat();
        let mut mirror = start_mirror(&node, &folder, &options);
        mirror.assert_prints("\n");
        let [changed, deleted, same] = ["changed", "deleted", "same"]
            .map(|name| Watch::on(&folder, name, WatchFlags::ALL_EVENTS));

        write_together(&node, &contents(&[("hold", ""), ("changed", "1"), ("same", "briefly")]));
        delete(&node, "deleted");
        mirror.wait_until_it_says("the last good files stay");
        write_together(&node, &contents(&[("same", "0")]));
        assert_eq!([changed.events(), deleted.events()], [[], []], "{layout:?}");

        delete(&node, "hold");
        mirror.assert_prints("\n");
        assert_eq!(same.events(), [], "{layout:?}");
        assert!(!changed.events().is_empty() && !deleted.events().is_empty(), "{layout:?}");
    }
}

/// In the other order, a second kill would leave the watchers with old values for good.
#[test]
fn watchers_hear_of_an_interrupted_batch_before_its_trace_is_removed() {
    let node = Node::alone(&[]);
    let folder = Scratch::new();
    write_together(&node, &contents(&[("top", "0")]));
    stdout_of(&node, &["mirror", PREFIX, &folder.path, "--once"]);

    let replaced_tree = "..mirror-0";
    fs::create_dir(format!("{}/{replaced_tree}", folder.path)).unwrap();
    let watch = Watch::on(&folder, "", WatchFlags::MODIFY | WatchFlags::DELETE);
    stdout_of(&node, &["mirror", PREFIX, &folder.path, "--once"]);

    let mut names: Vec<String> = watch.events().into_iter().map(|(name, _)| name).collect();
    names.retain(|name| name == "top" || name == replaced_tree);
    assert_eq!(names, ["top", replaced_tree]);
}

#[test]
fn the_real_path_of_a_file_outlasts_batches_and_restarts() {
    let node = Node::alone(&[]);
    let folder = Scratch::new();
    let real_paths = || {
        ["sub/a", "sub/b"].map(|name| fs::canonicalize(format!("{}/{name}", folder.path)).unwrap())
    };

    write_together(&node, &contents(&[("sub/a", "0"), ("sub/b", "0")]));
    stdout_of(&node, &["mirror", PREFIX, &folder.path, "--once"]);
    let [a, b] = real_paths();
    assert_eq!(a.parent(), b.parent());

    for value in ["1", "2"] {
        write_together(&node, &contents(&[("sub/b", value)]));
        stdout_of(&node, &["mirror", PREFIX, &folder.path, "--once"]);
        assert_eq!([&a, &b].map(|path| fs::read_to_string(path).unwrap()), ["0", value]);
    }
}

#[test]
fn the_subfolders_that_were_emptied_last_are_kept_up_to_a_limit() {
    const LIMIT: usize = 256;

    for layout in LAYOUTS {
        let node = Node::alone(&[]);
        let folder = Scratch::new();
        let names: Vec<String> = (0..LIMIT + 10).map(|number| format!("{number}/file")).collect();
        let files = names.iter().map(|name| (name.clone(), Vec::new())).collect();
        write_together(&node, &files);
        let mut mirror = start_mirror(&node, &folder, &[layout, &["--exec", "echo"]].concat());
        mirror.assert_prints("\n");

        for prefix in ["7/", ""] {
            node.request("DELETE", &format!("/map?prefix={PREFIX}{prefix}"), b"");
            mirror.assert_prints("\n");
        }

        let is_kept = |number| fs::exists(format!("{}/{number}", folder.path)).unwrap();
        eventually("the limit holds", || {
            same((0..names.len()).filter(|&it| is_kept(it)).count(), LIMIT)
        });
        assert!(!is_kept(7));
    }
}

#[test]
fn removed_files_come_back() {
    let node = Node::alone(&[]);
    let files = contents(&[("top", "1"), ("sub/file", "2")]);
    write_together(&node, &files);

    let damages = ["rm -r $0/*", "find $0 -type f -delete", "rm -r $0/..m*", "rm -r $0"];
    let cases = LAYOUTS.into_iter().flat_map(|layout| damages.map(|damage| (layout, damage)));
    let damage = |(layout, damage): (&[&str], &str)| {
        let folder = Scratch::new();
        let mut mirror = start_mirror(&node, &folder, &[layout, &["--exec", "echo"]].concat());
        mirror.assert_prints("\n");
        assert!(Command::new("sh").args(["-c", damage, &folder.path]).status().unwrap().success());
        (folder, mirror)
    };

    for (folder, mut mirror) in cases.map(damage).collect::<Vec<_>>() {
        mirror.wait_until_it_says("writing them again");
        mirror.assert_prints("\n");
        assert_eq!(read_folder(folder.path.as_ref()).unwrap(), files);
        assert!(!mirror.said().contains("was not created by the mirror"));
    }
}

#[test]
fn the_files_outlast_their_link_to_the_data_even_without_a_sidecar() {
    let mut node = Node::alone(&[]);
    let folder = Scratch::new();
    let files = contents(&[("sub/file", "1")]);
    write_together(&node, &files);
    stdout_of(&node, &["mirror", PREFIX, &folder.path, "--once"]);

    node.kill();
    fs::remove_file(format!("{}/..data", folder.path)).unwrap();
    let _mirror = start_mirror(&node, &folder, &[]);
    wait_for_files(&folder, &files);
}

#[test]
fn empty_hidden_folders_that_a_kill_has_left_are_in_no_way() {
    let node = Node::alone(&[]);
    let folder = Scratch::new();
    stdout_of(&node, &["mirror", PREFIX, &folder.path, "--once"]);
    for tree in ["..mirror-files", "..data"] {
        fs::create_dir_all(format!("{}/{tree}/a/b", folder.path)).unwrap();
    }

    let files = contents(&[("a", "1")]);
    write_together(&node, &files);
    stdout_of(&node, &["mirror", PREFIX, &folder.path, "--once"]);
    assert_eq!(read_folder(folder.path.as_ref()).unwrap(), files);
}

#[test]
fn a_folder_changes_its_layout_in_place() {
    let node = Node::alone(&[]);
    let folder = Scratch::new();
    let path = |name: &str| format!("{}/{name}", folder.path);
    let mut subfolders = Vec::new();

    for (round, layout) in LAYOUTS.repeat(2).into_iter().enumerate() {
        let files =
            contents(&[("sub/same", "0".to_owned()), (&format!("only {round}"), "1".into())]);
        write_together(&node, &files);
        let mirror = start_mirror(&node, &folder, layout);
        wait_for_files(&folder, &files);
        drop(mirror);

        let has_links = layout.is_empty();
        assert_eq!(
            [path("sub/same"), path("..data")].map(|it| fs::read_link(it).is_ok()),
            [has_links; 2]
        );
        subfolders.push(fs::metadata(path("sub")).unwrap().ino());
        delete(&node, &format!("only {round}"));
    }
    assert_eq!(subfolders, [subfolders[0]; 4]);
}
