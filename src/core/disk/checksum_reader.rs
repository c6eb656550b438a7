//! A buffered reader that computes a snapshot's checksum while the snapshot is parsed.

use siphasher::sip::SipHasher13;
use std::hash::Hasher;
use std::io::{self, BufRead, Read};
use std::ops::Range;

/// The size of the buffer for reading or writing a snapshot or a journal.
pub const SNAPSHOT_BUFFER_BYTES: usize = 64 * 1024;

/// Hashes whole buffers as they are used up, which is faster than hashing each consumed line.
pub(super) struct ChecksumReader<'a> {
    file: &'a mut dyn Read,
    buffer: Vec<u8>,
    /// The part of `buffer` that has been filled but not consumed.
    unread: Range<usize>,
    /// Has been fed all the bytes that came before those in `buffer`.
    hasher: SipHasher13,
}

impl<'a> ChecksumReader<'a> {
    pub fn new(file: &'a mut dyn Read) -> Self {
        Self {
            file,
            buffer: vec![0; SNAPSHOT_BUFFER_BYTES],
            unread: 0..0,
            hasher: SipHasher13::new(),
        }
    }

    /// The checksum of the bytes that have been consumed.
    pub fn checksum(&self) -> u64 {
        let mut hasher = self.hasher;
        hasher.write(&self.buffer[..self.unread.start]);
        hasher.finish()
    }
}

impl BufRead for ChecksumReader<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.unread.is_empty() {
            self.hasher.write(&self.buffer[..self.unread.end]);
            // If the read fails, the old bytes must not be hashed again.
            self.unread = 0..0;
            self.unread.end = self.file.read(&mut self.buffer)?;
        }
        Ok(&self.buffer[self.unread.clone()])
    }

    fn consume(&mut self, bytes: usize) {
        self.unread.start += bytes;
    }
}

impl Read for ChecksumReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}
