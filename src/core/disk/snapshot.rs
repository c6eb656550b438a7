//! Reads a snapshot, which holds the whole map in one file.
//!
//! The file has a *head* of three lines, then the records, an empty line, and a *trailer*. The last
//! line of the trailer is `end RECORDS CHECKSUM`, and the checksum covers every byte before itself.

use super::Rejection;
use super::checksum_reader::ChecksumReader;
use super::contents::{Part, Visitor, read_line, read_messages};
use super::progress::{Progress, parse_node};
use crate::core::store::parse_hex;
use std::io::{self, BufRead, Read};

pub(super) const FIRST_LINE: &str = "gossip-sidecar snapshot 1";

pub(super) const CHECKSUM_DIGITS: usize = 16;

/// Enough for a verb or a number in the trailer, and for the space after it.
const MAX_WORD_BYTES: u64 = 24;

/// Whether a file that begins with these bytes is meant as a snapshot, in whichever format.
pub fn is_snapshot(start: &[u8]) -> bool {
    start.starts_with(b"gossip-sidecar snapshot ")
}

/// Like [`read`], for an input that has nothing but the snapshot.
pub(super) fn read_file(
    input: &mut ChecksumReader<'_>,
    cluster: &str,
    visit: Visitor<'_>,
) -> Result<u64, Rejection> {
    let checksum = read(input, Some(cluster), visit)?;
    let is_at_end = input.fill_buf()?.is_empty();
    if is_at_end { Ok(checksum) } else { Err(Rejection::Damaged) }
}

/// Visits the parts of a snapshot, and returns its checksum. The checksum comes last, so after an
/// error the caller must discard the parts. With no `cluster`, any cluster's snapshot is accepted.
pub(super) fn read(
    input: &mut ChecksumReader<'_>,
    cluster: Option<&str>,
    visit: Visitor<'_>,
) -> Result<u64, Rejection> {
    let node = read_head(input, cluster)?;

    let mut records = 0;
    read_messages(input, &mut |part| {
        if matches!(part, Part::Record(_)) {
            records += 1;
        }
        visit(part)
    })?;

    let progress = read_progress(input, node).ok_or(Rejection::Damaged)?;
    let checksum = verify_end(input, records)?;
    visit(Part::Progress(progress))?;
    Ok(checksum)
}

/// Checks the head of a snapshot, and returns the id of the process that wrote the file.
fn read_head(input: &mut dyn BufRead, cluster: Option<&str>) -> Result<u32, Rejection> {
    if read_line(input)? != FIRST_LINE {
        return Err(Rejection::UnknownFormat);
    }
    let cluster_line = read_line(input)?;
    let node_line = read_line(input)?;

    let node = node_line.strip_prefix("node ").and_then(parse_node).ok_or(Rejection::Damaged)?;
    if cluster.is_some() && cluster_line.strip_prefix("cluster ") != cluster {
        return Err(Rejection::OtherCluster);
    }
    Ok(node)
}

/// Reads the trailer up to and including the word `end`.
fn read_progress(input: &mut dyn BufRead, node: u32) -> Option<Progress> {
    let mut progress = Progress { node, ..Progress::default() };
    loop {
        let verb = read_word(input).ok()?;
        if verb == "end" {
            break;
        }
        let arguments = read_line(input).ok()?;
        progress.apply_line(&verb, &arguments)?;
    }

    // The writer always sets a checkpoint at the revision that it saves.
    let is_consistent = progress.checkpoints.last()?.revision == progress.revision;
    is_consistent.then_some(progress)
}

/// Reads and checks the two words after `end`. Returns the checksum.
fn verify_end(input: &mut ChecksumReader<'_>, records: u64) -> Result<u64, Rejection> {
    if read_word(input)? != records.to_string() {
        return Err(Rejection::Damaged);
    }

    let checksum = input.checksum();
    let stated_checksum = parse_hex(read_line(input)?, CHECKSUM_DIGITS);
    if stated_checksum != Some(checksum) {
        return Err(Rejection::Damaged);
    }
    Ok(checksum)
}

/// Reads a word and its trailing space. An overlong or unfinished word comes back empty.
fn read_word(input: &mut dyn BufRead) -> io::Result<String> {
    let mut word = Vec::new();
    input.take(MAX_WORD_BYTES).read_until(b' ', &mut word)?;

    let text = word.strip_suffix(b" ").unwrap_or_default();
    Ok(String::from_utf8_lossy(text).into_owned())
}
