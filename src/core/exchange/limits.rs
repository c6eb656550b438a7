//! The limits that bound the time and the memory of one exchange.
//!
//! A *turn* is all that one side says before the other speaks again. It is handed to the caller in
//! *pieces*. Whatever a limit leaves out is found again by the next exchange.

/// A bucket with at most this many entries is listed. A larger bucket is split into its children.
pub const MAX_LISTED_ENTRIES: usize = 8;

/// What surely fits into one packet, since IPv6's minimum MTU is 1280 bytes. The initiator's first
/// turn takes recent updates up to this length, and longer values go last in any turn.
pub const ONE_PACKET_BYTES: usize = 1_200;

/// A turn ends once it is this long.
pub const FULL_TURN_BYTES: usize = 4 * 1024 * 1024;

/// How much longer a full turn may get to finish a bucket. Half a bucket is costly to compare.
pub const MAX_TURN_OVERRUN_BYTES: usize = FULL_TURN_BYTES / 4;

/// A piece ends with the record that makes it this long, which bounds the memory that a slow reader
/// ties up. If that last record is small, the piece still fits into one encrypted message.
pub const FULL_PIECE_BYTES: usize = 15 * 1024;

/// A longer value gets a piece of its own, for which the caller reserves memory first.
pub const LARGE_VALUE_BYTES: usize = 32 * 1024;

/// The most buckets and hashes that are queued for one turn.
pub const MAX_PENDING: usize = 16 * 1024;

/// The most turns of each side: enough for the 16 levels of the trie, the records and `done`.
pub const MAX_TURNS: u32 = 24;

/// For this long after a write, the update may still be on its way to a peer as news.
pub(super) const IN_FLIGHT_FOR_MS: u64 = 50;
