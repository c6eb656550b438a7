//! The lasting keys that a restore leaves alone, although the backup has other values for them. The
//! application may have written its factory settings into the empty map.

use crate::text::encoding::format_key_count;
use std::collections::BTreeSet;

/// Further keys are only counted. `--overwrite --dry-run` lists them all.
const MAX_NAMED_KEYS: usize = 50;

#[derive(Default)]
pub struct Differences {
    named: BTreeSet<String>,
    /// A key that the input repeats counts again here.
    unnamed: usize,
    /// The innermost folder that has had all the keys; `None` before the first key.
    folder: Option<String>,
}

impl Differences {
    pub fn add(&mut self, key: &str) {
        if self.named.len() < MAX_NAMED_KEYS {
            self.named.insert(key.to_owned());
        } else {
            self.unnamed += 1;
        }

        let folder = self.folder.get_or_insert_with(|| key.to_owned());
        let is_folder_of_key = |text: &str| text.ends_with('/') && key.starts_with(text);
        while !folder.is_empty() && !is_folder_of_key(folder) {
            folder.pop();
        }
    }

    pub fn remove(&mut self, key: &str) {
        self.named.remove(key);
    }

    pub fn count(&self) -> usize {
        self.named.len() + self.unnamed
    }

    /// Names the keys, and the options with which `command` takes the backup's values.
    pub fn describe(&self, command: &str) -> String {
        let mut names: Vec<_> = self.named.iter().map(|key| format!("{key:?}")).collect();
        if self.unnamed > 0 {
            names.push(format!("and {} more", self.unnamed));
        }

        let selection = match self.folder.as_deref().unwrap_or_default() {
            "" => "--all".to_owned(),
            folder => format!("--prefix '{}'", folder.replace('\'', r"'\''")),
        };
        format!(
            "the backup has other values than the map for {}: {}; to take the backup's, which also \
             brings back deleted keys, run {command} --overwrite {selection}, first with --dry-run",
            format_key_count(self.count()),
            names.join(", "),
        )
    }
}
