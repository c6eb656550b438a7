//! The names in a folder of backups.

use crate::core::store::Lineage;
use std::fmt;
use std::time::SystemTime;

const EXTENSION: &str = ".ndjson";

/// `SERIAL_LINEAGE_CHECKSUM_TIME.ndjson`, or `SERIAL_TIME.ndjson` as 0.10.0 wrote it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BackupName {
    /// Only this orders the backups, since the clock may be wrong.
    pub serial: u64,
    text: String,
    pub lineage: Lineage,
    pub checksum: Option<Checksum>,
}

/// The first eight digits of a file's MD5 sum.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Checksum(pub u32);

/// An empty file beside a backup, whose name is that of the backup with a suffix.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Marker {
    /// The backup was restored or given up, so it does not count as that of a lost map.
    Settled,
    /// A restore has left keys alone for which the backup has other values.
    Differs,
}

impl BackupName {
    pub fn new(serial: u64, lineage: Lineage, checksum: Checksum, time: SystemTime) -> Self {
        // Some file systems forbid colons.
        let time = humantime::format_rfc3339_seconds(time).to_string().replace(':', "");
        let minute = &time[.."2027-01-31T0317".len()];

        let text = format!("{serial:05}_{lineage}_{:08x}_{minute}Z{EXTENSION}", checksum.0);
        Self { serial, text, lineage, checksum: Some(checksum) }
    }

    /// `None` for any other file, which is never touched.
    pub fn parse(text: &str) -> Option<Self> {
        let stem = text.strip_suffix(EXTENSION)?.strip_suffix('Z')?;
        let parts: Vec<_> = stem.split('_').collect();

        let (serial, lineage, checksum) = match parts[..] {
            [serial, _time] => (serial, Lineage::UNNAMED, None),
            [serial, lineage, _time] => (serial, Lineage::parse(lineage)?, None),
            [serial, lineage, checksum, _time] => {
                let checksum = Checksum(u32::from_str_radix(checksum, 16).ok()?);
                (serial, Lineage::parse(lineage)?, Some(checksum))
            }
            _ => return None,
        };
        Some(Self { serial: serial.parse().ok()?, text: text.to_owned(), lineage, checksum })
    }

    /// Whether the user means this backup, by its number or by its whole name.
    pub fn is_meant_by(&self, wanted: &str) -> bool {
        wanted == self.text || wanted.parse() == Ok(self.serial)
    }

    pub fn with(&self, marker: Marker) -> String {
        format!("{self}{}", marker.suffix())
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Marker {
    pub const ALL: [Self; 2] = [Self::Settled, Self::Differs];

    pub fn suffix(self) -> &'static str {
        match self {
            Self::Settled => ".settled",
            Self::Differs => ".differs",
        }
    }
}
