//! The *progress lines*: the metadata after the records in a file, which says what state the file's
//! writer had reached.
//!
//! From these lines a restored node can tell which of its entries a peer once had, and so which
//! entries were deleted while the node was down. A *revision* counts the changes of a store. A
//! *checkpoint* tells which entries existed at an earlier revision, and a *receipt* tells which
//! entries a peer has confirmed.

use crate::core::gossip::MAX_FORMER_IDS;
use crate::core::store::{
    Checkpoint, ExpiryWatermarks, Lineage, MAX_CHECKPOINTS, NodeRevision, Receipt, Store,
    Timestamp, UNREACHABLE_REVISION, Version, WallTime, parse_hex,
};
use crate::core::wire::{TIME_DIGITS, parse_node};

const OUT_OF_TOUCH: &str = "out-of-touch";

/// Stands for the expiry watermarks of a store in which nothing has expired yet.
const NO_WATERMARK: Timestamp = Timestamp::BEGINNING;

/// Marks the `revision` line that holds the lineage in place of a time. The formats have no line of
/// its own for that, and only the last `revision` line counts as such.
const LINEAGE_REVISION: u64 = UNREACHABLE_REVISION + 1;

/// The state of the process that wrote a snapshot, or one save in a journal.
#[derive(Default)]
pub(super) struct Progress {
    /// The writer's process id.
    pub node: u32,
    pub revision: u64,
    pub lineage: Lineage,
    /// The latest time that the writer knew of: [`Store::latest_known_time`].
    pub latest_time: Timestamp,
    /// The writer had purged whatever was due by this time. Only a journal has it.
    pub purged_until: Timestamp,
    /// Whether the writer had kept its tombstones beyond that time, since no peer was known to have
    /// them. Only a journal has it.
    pub was_out_of_touch: bool,
    /// The writer's predecessors, newest first, each with its last revision.
    pub former_ids: Vec<NodeRevision>,
    /// Empty except in a snapshot, and in each process's first save to a journal. They replace the
    /// earlier checkpoints, which are another process's or miss what arrived during the snapshot.
    pub checkpoints: Vec<Checkpoint>,
    /// Only a journal has them, since the snapshot's format has no line for them.
    pub receipts: Vec<Receipt>,
    /// The writer's expiry watermarks; `None` in a journal's saves from before 0.6.0. A
    /// snapshot has no line for them, and so holds no evidence that would need them.
    pub watermarks: Option<ExpiryWatermarks>,
}

impl Progress {
    /// The writer and its predecessors, newest first, each with its last revision.
    pub fn writers(&self) -> Vec<NodeRevision> {
        let writer = NodeRevision { node: self.node, revision: self.revision };
        [&[writer], self.former_ids.as_slice()].concat()
    }

    /// Takes in a line that both kinds of files have. Returns `None` if the line is invalid.
    pub fn apply_line(&mut self, verb: &str, arguments: &str) -> Option<()> {
        let (first, second) = arguments.split_once(' ')?;
        match verb {
            "revision" if parse_number(first) == Some(LINEAGE_REVISION) => {
                self.revision = LINEAGE_REVISION;
                self.lineage = Lineage::parse(second)?;
            }
            "revision" => {
                self.revision = parse_number(first)?;
                self.latest_time = Timestamp::from_unix_ms(parse_hex(second, TIME_DIGITS)?);
            }
            "former" if self.former_ids.len() < MAX_FORMER_IDS => {
                let node = parse_node(first.as_bytes())?;
                let revision = parse_number(second)?;
                self.former_ids.push(NodeRevision { node, revision });
            }
            "checkpoint" if self.checkpoints.len() < MAX_CHECKPOINTS => {
                let revision = parse_number(first)?;
                let oldest_since = parse_optional_version(second)?;
                if self.checkpoints.last().is_some_and(|previous| previous.revision >= revision) {
                    return None;
                }
                self.checkpoints.push(Checkpoint { revision, oldest_since });
            }
            _ => return None,
        }
        Some(())
    }

    /// Like [`Progress::apply_line`], but also accepts the lines that only a journal has.
    pub fn apply_journal_line(&mut self, line: &str) -> Option<()> {
        if line == OUT_OF_TOUCH {
            self.was_out_of_touch = true;
            return Some(());
        }

        let (verb, arguments) = line.split_once(' ')?;
        match verb {
            "node" => {
                let (node, purged_until) = arguments.split_once(' ')?;
                self.node = parse_node(node.as_bytes())?;
                self.purged_until = Timestamp::from_unix_ms(parse_hex(purged_until, TIME_DIGITS)?);
            }
            "receipt" => self.receipts.push(parse_receipt(arguments, self.watermarks.is_some())?),
            _ => self.apply_line(verb, arguments)?,
        }

        if verb == "revision" && self.revision == UNREACHABLE_REVISION {
            let watermarks = self.watermarks.get_or_insert_default();
            if self.latest_time != NO_WATERMARK {
                watermarks.raise(self.latest_time);
            }
        }
        Some(())
    }
}

/// The `node` and `out-of-touch` lines of a journal.
pub(super) fn node_lines(store: &Store, wall: WallTime) -> String {
    let purged_until = store.peer_clocks.purge_horizon(wall);
    let mut text = format!("node {:08x} {purged_until:012x}\n", store.node());
    if store.is_out_of_touch(wall) {
        text += OUT_OF_TOUCH;
        text += "\n";
    }
    text
}

/// Sets a checkpoint at the current revision, and returns the `revision` and `former` lines.
pub(super) fn checkpoint_revision(
    store: &mut Store,
    former_ids: &[NodeRevision],
    wall: WallTime,
) -> String {
    let mut text = String::new();
    if let Some(lineage) = store.lineage.current() {
        text += &format!("revision {LINEAGE_REVISION} {lineage}\n");
    }

    let revision = store.set_checkpoint();
    text += &format!("revision {revision} {:012x}\n", store.latest_known_time(wall));
    for former in former_ids {
        text += &format!("former {:08x} {}\n", former.node, former.revision);
    }
    text
}

pub(super) fn checkpoint_lines(store: &Store) -> String {
    let mut text = String::new();
    for Checkpoint { revision, oldest_since } in store.proof.checkpoints.all() {
        text += &format!("checkpoint {revision} {}\n", format_optional_version(*oldest_since));
    }
    text
}

/// The lines with the store's expiry watermarks and with these receipts. They precede the
/// `revision` line. The receipts that follow the watermarks are those that came with watermarks.
///
/// The journal's format has no line of its own for a watermark, and only the last `revision` line
/// counts as such. So each watermark is the time of an earlier one, with an unreachable revision.
pub(super) fn evidence_lines(store: &Store, receipts: &[Receipt]) -> String {
    let watermarks = match store.proof.watermarks.all() {
        [] => &[NO_WATERMARK],
        watermarks => watermarks,
    };

    let mut text = String::new();
    text.extend(receipts.iter().filter(|receipt| !receipt.has_watermarks).map(receipt_line));
    for watermark in watermarks {
        text += &format!("revision {UNREACHABLE_REVISION} {watermark:012x}\n");
    }
    text.extend(receipts.iter().filter(|receipt| receipt.has_watermarks).map(receipt_line));
    text
}

fn receipt_line(receipt: &Receipt) -> String {
    let Receipt { node, revision, oldest_since, .. } = *receipt;
    format!("receipt {node:08x}:{revision} {}\n", format_optional_version(oldest_since))
}

/// Parses `NODE:REVISION VERSION`.
fn parse_receipt(arguments: &str, has_watermarks: bool) -> Option<Receipt> {
    let (node_and_revision, oldest_since) = arguments.split_once(' ')?;
    let (node, revision) = node_and_revision.split_once(':')?;
    Some(Receipt {
        node: parse_node(node.as_bytes())?,
        revision: parse_number(revision)?,
        oldest_since: parse_optional_version(oldest_since)?,
        has_watermarks,
    })
}

/// Parses a revision or a length. The bound leaves room to count on without an overflow.
pub(super) fn parse_number(word: &str) -> Option<u64> {
    word.parse().ok().filter(|&number| number < u64::MAX / 2)
}

fn format_optional_version(version: Option<Version>) -> String {
    version.map_or_else(|| "-".to_owned(), |version| version.to_string())
}

/// Returns `Some(None)` for `-`, and `None` for an invalid word.
fn parse_optional_version(word: &str) -> Option<Option<Version>> {
    match word {
        "-" => Some(None),
        _ => Some(Some(word.parse().ok()?)),
    }
}
