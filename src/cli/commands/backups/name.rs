//! The names in a folder of backups.

use crate::core::store::{Lineage, parse_hex};
use std::fmt;
use std::time::SystemTime;

const EXTENSION: &str = ".ndjson";

/// A lower number is padded with zeros.
const SERIAL_DIGITS: usize = 5;
const CHECKSUM_DIGITS: usize = 8;

/// `SERIAL_LINEAGE_CHECKSUM_TIME.ndjson`, or an earlier form without the checksum, or without the
/// lineage too.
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
pub enum StatusFile {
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

        let parts = format!("{serial:0SERIAL_DIGITS$}_{lineage}_{:0CHECKSUM_DIGITS$x}", checksum.0);
        let text = format!("{parts}_{minute}Z{EXTENSION}");
        Self { serial, text, lineage, checksum: Some(checksum) }
    }

    /// `None` unless a release can have written this very name. No other file is ever touched.
    pub fn parse(text: &str) -> Option<Self> {
        let (parts, time) = text.strip_suffix(EXTENSION)?.rsplit_once('_')?;
        readable_time(time)?;

        let (digits, lineage, checksum) = match Vec::from_iter(parts.split('_'))[..] {
            [digits] => (digits, Lineage::UNNAMED, None),
            [digits, lineage] => (digits, Lineage::parse(lineage)?, None),
            [digits, lineage, checksum] => {
                let checksum = Checksum(parse_hex(checksum, CHECKSUM_DIGITS)? as u32);
                (digits, Lineage::parse(lineage)?, Some(checksum))
            }
            _ => return None,
        };

        // A long number without a checksum is more likely the date in the name of a user's file.
        if checksum.is_none() && digits.len() > SERIAL_DIGITS {
            return None;
        }

        let serial = digits.parse().ok()?;
        let is_as_written = serial > 0 && format!("{serial:0SERIAL_DIGITS$}") == digits;
        is_as_written.then(|| Self { serial, text: text.to_owned(), lineage, checksum })
    }

    /// The backup that a file was before it got another ending, or something before its name.
    pub fn within(text: &str) -> Option<Self> {
        let is_digit = |sign: char| sign.is_ascii_digit();
        let digits = text.match_indices(is_digit).map(|(index, _)| index);

        digits.filter(|&start| !text[..start].ends_with(is_digit)).find_map(|start| {
            let (stem, _) = text[start..].split_once('Z')?;
            let backup = Self::parse(&format!("{stem}Z{EXTENSION}"))?;

            // A number and a time could be a part of any name.
            (start == 0 || backup.checksum.is_some()).then_some(backup)
        })
    }

    /// When the backup was made, by the clock of that machine.
    pub fn date(&self) -> String {
        let time = self.text.trim_suffix(EXTENSION).rsplit('_').next();
        time.and_then(readable_time).expect("a backup's name ends with a time")
    }

    /// Whether the user means this backup, by its number or by its whole name.
    pub fn is_meant_by(&self, wanted: &str) -> bool {
        wanted == self.text || wanted.parse() == Ok(self.serial)
    }

    pub fn with(&self, status: StatusFile) -> String {
        format!("{self}{}", status.suffix())
    }
}

/// Turns `2027-01-31T0317Z` into `2027-01-31 03:17 UTC`; `None` for anything but such a time.
fn readable_time(time: &str) -> Option<String> {
    let (day, clock) = time.strip_suffix('Z')?.split_once('T')?;
    let (hour, minute) = clock.split_at_checked(2).filter(|_| clock.len() == "0317".len())?;

    humantime::parse_rfc3339(&format!("{day}T{hour}:{minute}:00Z")).ok()?;
    Some(format!("{day} {hour}:{minute} UTC"))
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl StatusFile {
    pub const ALL: [Self; 2] = [Self::Settled, Self::Differs];

    /// The backup beside which a file of this name is a status file.
    pub fn backup_of(name: &str) -> Option<BackupName> {
        Self::ALL.iter().find_map(|status| BackupName::parse(name.strip_suffix(status.suffix())?))
    }

    fn suffix(self) -> &'static str {
        match self {
            Self::Settled => ".settled",
            Self::Differs => ".differs",
        }
    }
}
