//! Reads text line by line, as UTF-8 or UTF-16, since editors and shells save files in either. A
//! line can be read in parts, so that a huge line need not fit into memory.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A line is skipped in parts of this size.
const SKIP_STEP_BYTES: usize = 8 * 1024;

/// Turns two bytes into a UTF-16 code unit, in the byte order of the input.
type DecodeUnit = fn([u8; 2]) -> u16;

/// Reads lines of UTF-8 or UTF-16 (the encoding of PowerShell's `>`), and returns them as UTF-8.
pub struct TextLines<'a> {
    input: BufReader<&'a mut dyn Read>,
    encoding: Encoding,
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    Utf16(DecodeUnit),
}

impl<'a> TextLines<'a> {
    /// Detects UTF-16 by the first character: a byte order mark, or ASCII with its zero byte.
    pub fn new(input: &'a mut dyn Read, buffer_bytes: usize) -> io::Result<Self> {
        let mut input = BufReader::with_capacity(buffer_bytes, input);
        let encoding = match input.fill_buf()? {
            [0xff, 0xfe, ..] | [_, 0, ..] => Encoding::Utf16(u16::from_le_bytes),
            [0xfe, 0xff, ..] | [0, _, ..] => Encoding::Utf16(u16::from_be_bytes),
            _ => Encoding::Utf8,
        };
        Ok(Self { input, encoding })
    }

    /// The next line with its line feed, or about `max_bytes` of it; `None` at the end of the
    /// input. Invalid UTF-8 is passed on unchanged.
    pub fn next_line(&mut self, max_bytes: usize) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        self.extend_line(&mut line, max_bytes)?;

        // Any line may begin with a byte order mark, since files joined by `cat` each keep theirs.
        if line.starts_with(BYTE_ORDER_MARK) {
            line.drain(..BYTE_ORDER_MARK.len());
        }
        Ok(if line.is_empty() { None } else { Some(line) })
    }

    /// Appends about `max_bytes` more of the current line. Returns whether there was any more.
    pub fn extend_line(&mut self, line: &mut Vec<u8>, max_bytes: usize) -> io::Result<bool> {
        let start = line.len();
        let end = start + max_bytes;

        while line.len() < end && !line.ends_with(b"\n") && !self.input.fill_buf()?.is_empty() {
            match self.encoding {
                Encoding::Utf8 => {
                    let room = (end - line.len()) as u64;
                    self.input.by_ref().take(room).read_until(b'\n', line)?;
                }
                Encoding::Utf16(decode) => {
                    let character = self.next_utf16(decode)?;
                    line.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                }
            }
        }
        Ok(line.len() > start)
    }

    /// Skips the rest of the line that begins with `line`.
    pub fn skip_rest(&mut self, mut line: Vec<u8>) -> io::Result<()> {
        while !line.ends_with(b"\n") {
            line.clear();
            if !self.extend_line(&mut line, SKIP_STEP_BYTES)? {
                break;
            }
        }
        Ok(())
    }

    fn next_utf16(&mut self, decode: DecodeUnit) -> io::Result<char> {
        let units = std::iter::from_fn(|| {
            let mut unit = [0; 2];
            self.input.read_exact(&mut unit).ok()?;
            Some(decode(unit))
        });

        match char::decode_utf16(units).next() {
            Some(Ok(character)) => Ok(character),
            _ => Err(io::Error::new(ErrorKind::InvalidData, "invalid UTF-16")),
        }
    }

    /// The bytes that have arrived beyond the lines that were read, in the input's own encoding.
    pub fn buffered(&self) -> &[u8] {
        self.input.buffer()
    }

    /// Whether reading the next line may have to wait for the writer.
    pub fn may_block(&self) -> bool {
        !self.buffered().contains(&b'\n')
    }
}
