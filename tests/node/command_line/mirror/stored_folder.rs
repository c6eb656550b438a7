//! The folder that version 0.4.0 has stored, with one link for each subfolder at the top. No file
//! of it may go before its replacement is there.

use super::lost_map::delete_absent;
use super::missing_keys::restart_cut_off;
use super::{
    Contents, LAYOUTS, PREFIX, Watch, contents, read_folder, start_mirror, wait_for_files,
    write_together,
};
use crate::command_line::{Scratch, run_client, stderr};
use crate::support::{Cluster, Node};
use rustix::fs::inotify::WatchFlags;
use std::fs;
use std::process::Command;

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/samples/0.4.0.tar.gz");

struct StoredFolder {
    folder: Scratch,
    files: Contents,
    removals: Watch,
}

impl StoredFolder {
    fn unpack() -> Self {
        let folder = Scratch::new();
        let mut tar = Command::new("tar");
        tar.args(["-xzf", SAMPLE, "-C", &folder.path, "--strip-components=2", "./mirror"]);
        assert!(tar.status().unwrap().success());

        let files = read_folder(folder.path.as_ref()).unwrap();
        let removals = Watch::on(&folder, "", WatchFlags::DELETE);
        let stored = Self { folder, files, removals };
        assert!(stored.has_link_to_subfolder() && stored.files.contains_key("folder/inner"));
        stored
    }

    fn has_link_to_subfolder(&self) -> bool {
        fs::read_link(format!("{}/folder", self.folder.path)).is_ok()
    }

    /// All files are there, and no name that programs use was gone for even a moment.
    #[track_caller]
    fn assert_nothing_has_gone(&self) {
        assert_eq!(read_folder(self.folder.path.as_ref()).unwrap(), self.files);

        let mut removed = self.removals.events();
        removed.retain(|(name, _)| !name.starts_with(".."));
        assert_eq!(removed, []);
    }
}

#[test]
fn its_files_stay_while_the_sidecar_is_away_and_then_follow_the_map() {
    for layout in LAYOUTS {
        let stored = StoredFolder::unpack();
        let mut node = Node::alone(&[]);
        node.kill();

        let mirror = start_mirror(&node, &stored.folder, layout);
        mirror.wait_until_it_says("no response from the sidecar");
        stored.assert_nothing_has_gone();
        assert!(!stored.has_link_to_subfolder());

        node.start_again(&[]);
        let files = contents(&[("folder/inner", "changed"), ("folder/new", "1")]);
        write_together(&node, &files);

        // This map has begun empty, so it has never had the other keys.
        let mut all_files = stored.files.clone();
        all_files.extend(files.clone());
        wait_for_files(&stored.folder, &all_files);

        for name in stored.files.keys().filter(|name| !files.contains_key(*name)) {
            delete_absent(&node, name, "");
        }
        wait_for_files(&stored.folder, &files);
    }
}

#[test]
fn its_files_stay_while_the_sidecar_may_lack_keys() {
    let addresses = Cluster::addresses(2);
    let [peer, mut own] = [0, 1].map(|index| addresses.start(index, &[]));
    own.wait_until_ready();
    restart_cut_off(&mut own, &peer);

    for layout in LAYOUTS {
        let stored = StoredFolder::unpack();
        let arguments = [&["mirror", PREFIX, &stored.folder.path, "--once"], layout].concat();

        let output = run_client(&own, &arguments, b"");
        assert!(output.status.success() && stderr(&output).contains("may lack keys"), "{output:?}");
        stored.assert_nothing_has_gone();
    }
}
