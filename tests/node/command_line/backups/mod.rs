//! `backup FOLDER` and `restore FOLDER`. tests/manifests/test_backup_jobs.py runs them as Jobs.

mod rotation;
mod losses;
mod damage;
mod groups;
mod volumes;

use super::{records_of, run_client, stderr, stdout};
use crate::support::{Node, Scratch};
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;

/// A group of one pod, and its folder of backups.
struct Site {
    folder: Rc<Scratch>,
    group: &'static str,
    node: Node,
}

impl Site {
    fn new() -> Self {
        Self::begin(Rc::new(Scratch::new()), "shop", &[])
    }

    /// Another group with the same folder.
    fn neighbour(&self, group: &'static str) -> Self {
        Self::begin(self.folder.clone(), group, &[])
    }

    fn begin(folder: Rc<Scratch>, group: &'static str, settings: &[(&str, &str)]) -> Self {
        let node = Node::alone(&[&[("CLUSTER", group)], settings].concat());
        Self { folder, group, node }
    }

    fn lose_map(&mut self) {
        self.lose_map_with(&[]);
    }

    fn lose_map_with(&mut self, settings: &[(&str, &str)]) {
        self.node.kill();
        *self = Self::begin(self.folder.clone(), self.group, settings);
    }

    /// Takes pairs such as `price=1 flag=on`.
    fn put(&self, pairs: &str) {
        self.node.write_fields(pairs.split(' ').map(str::to_owned));
    }

    fn put_expiring(&self, key: &str) {
        assert_eq!(self.node.request("PUT", &format!("/map/{key}?ttl=1h"), b"in").status, 201);
    }

    fn delete(&self, key: &str) {
        self.node.request("DELETE", &format!("/map/{key}"), b"");
    }

    /// In the form that [`Site::put`] takes, sorted by key.
    fn map(&self) -> String {
        let pair = |line: &str| {
            let record: serde_json::Value = serde_json::from_str(line).unwrap();
            ["key", "value"].map(|member| record[member].as_str().unwrap()).join("=")
        };
        Vec::from_iter(records_of(&self.node, &[]).lines().map(pair)).join(" ")
    }

    fn files(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.folder.path).unwrap();
        let mut names =
            Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
        names.sort();
        names
    }

    fn serials(&self) -> Vec<u64> {
        let backups = self.files().into_iter().filter(|name| name.ends_with("Z.ndjson"));
        backups.filter_map(|name| name.split_once('_')?.0.parse().ok()).collect()
    }

    fn name_of(&self, serial: u64) -> String {
        let is_it = |name: &String| {
            name.starts_with(&format!("{serial:05}_")) && name.ends_with("Z.ndjson")
        };
        self.files().into_iter().find(is_it).unwrap()
    }

    fn path_of(&self, serial: u64) -> PathBuf {
        self.path(&self.name_of(serial))
    }

    fn path(&self, name: &str) -> PathBuf {
        [&self.folder.path, name].iter().collect()
    }

    /// Runs a command such as `backup --keep 2` for the folder. Returns its exit code, and what it has
    /// printed on standard error and then on standard output.
    fn attempt(&self, words: &str) -> (Option<i32>, String) {
        let mut words = Vec::from_iter(words.split(' '));
        words.insert(1, &self.folder.path);

        let output = run_client(&self.node, &words, b"");
        (output.status.code(), stderr(&output) + &stdout(&output))
    }

    #[track_caller]
    fn run(&self, words: &str) -> String {
        let (code, said) = self.attempt(words);
        assert_eq!(code, Some(0), "{words}: {said}");
        said
    }

    #[track_caller]
    fn repeat(&self, times: usize, words: &str) -> String {
        (0..times).map(|_| self.run(words)).fold(String::new(), |_, last| last)
    }

    /// Returns the number of the backup that a `restore` with these words has taken.
    #[track_caller]
    fn restored_by(&self, words: &str) -> u64 {
        let said = self.run(words);
        let [_, rest] = Vec::from_iter(said.split(": restoring "))[..] else { panic!("{said}") };
        rest.split_once('_').unwrap().0.parse().unwrap()
    }

    /// Asserts that the command fails for this reason, and changes neither the files nor the keys.
    #[track_caller]
    fn assert_harmless_failure(&self, words: &str, reason: &str) -> String {
        let state = || (self.files(), self.node.stats()["digest"].clone());
        let before = state();

        let (code, said) = self.attempt(words);
        assert!(matches!(code, Some(1 | 2)) && said.contains(reason), "{words}: {code:?}: {said}");
        assert_eq!(state(), before);
        said
    }
}

/// The lines that the fleet's report reads.
fn reported_losses(said: &str) -> Vec<&str> {
    said.lines().filter(|line| line.starts_with("the map was lost")).collect()
}
