//! The members that a backup's first record has beyond those of an export. They are not in the
//! file's name, since 0.12.0 would pass over a name with more parts.

use crate::api::json_input::Json;
use crate::core::wire::is_cluster_name;
use crate::text::json;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::FileExt;
use std::path::Path;

pub const GROUP_MEMBER: &str = "backupOf";
pub const LOSS_MEMBER: &str = "lastLossAfter";

/// Enough for the longest name of a group, and the largest number.
const MAX_LABEL_BYTES: usize = 512;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Label {
    /// The sidecar's `CLUSTER`.
    pub group: String,
    /// The number of that group's last backup before its latest loss, or 0. So that loss stays known
    /// when its backup has rotated away.
    pub last_loss_after: u64,
}

impl Label {
    pub fn add_to(&self, first_line: &[u8]) -> Vec<u8> {
        let group = json::quoted(&self.group);
        let serial = self.last_loss_after;
        let members = format!(",\"{GROUP_MEMBER}\":{group},\"{LOSS_MEMBER}\":{serial}}}\n");

        let record = first_line.strip_suffix(b"}\n").expect("a line of an export is an object");
        [record, members.as_bytes()].concat()
    }

    /// `None` for a backup of an earlier release, and for one that cannot be read. Only the end of
    /// the first line is held, since its value may be large.
    pub fn of_file(path: &Path) -> Option<Self> {
        let file = File::open(path).ok()?;
        let line_bytes = BufReader::new(&file).skip_until(b'\n').ok()?;

        let mut end = vec![0; line_bytes.min(MAX_LABEL_BYTES)];
        let offset = line_bytes - end.len();
        file.read_exact_at(&mut end, offset as u64).ok()?;
        Self::at_end_of(&String::from_utf8_lossy(&end))
    }

    fn at_end_of(line: &str) -> Option<Self> {
        // Within a key or a value, these quotes would be escaped.
        let start = line.rfind(&format!(",\"{GROUP_MEMBER}\":"))?;
        let object = line[start..].replacen(',', "{", 1);

        let [group, serial] = Json::parse(&object).ok()?.members([GROUP_MEMBER, LOSS_MEMBER]);
        Some(Self {
            group: group?.string().filter(|group| is_cluster_name(group))?,
            last_loss_after: serial?.text().parse().ok()?,
        })
    }
}
