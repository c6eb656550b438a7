//! Text files in the encodings that editors and shells save them in.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// How much of a line that is skipped is held at a time.
const SKIPPED_AT_ONCE: usize = 8 * 1024;

/// Reads lines of UTF-8 or UTF-16 (the encoding of PowerShell's `>`), and returns them as UTF-8.
pub struct TextLines<'a> {
    input: BufReader<&'a mut dyn Read>,
    /// Decodes a code unit, if the input is UTF-16.
    utf16: Option<fn([u8; 2]) -> u16>,
}

impl<'a> TextLines<'a> {
    /// Detects the encoding by the first character: a byte order mark, or ASCII.
    pub fn new(input: &'a mut dyn Read, buffer_bytes: usize) -> io::Result<Self> {
        let mut input = BufReader::with_capacity(buffer_bytes, input);
        let utf16: Option<fn([u8; 2]) -> u16> = match input.fill_buf()? {
            [0xff, 0xfe, ..] | [_, 0, ..] => Some(u16::from_le_bytes),
            [0xfe, 0xff, ..] | [0, _, ..] => Some(u16::from_be_bytes),
            _ => None,
        };
        Ok(Self { input, utf16 })
    }

    /// The next line, or about `max_bytes` of it. Bytes that are not UTF-8 are passed on.
    pub fn next(&mut self, max_bytes: usize) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        self.extend(&mut line, max_bytes)?;

        // On any line, because `cat` leaves the mark of each file in place.
        if line.starts_with(BYTE_ORDER_MARK) {
            line.drain(..BYTE_ORDER_MARK.len());
        }
        Ok(Some(line).filter(|line| !line.is_empty()))
    }

    /// Appends about `max_bytes` more of the current line. Returns whether there was any more.
    pub fn extend(&mut self, line: &mut Vec<u8>, max_bytes: usize) -> io::Result<bool> {
        let start = line.len();
        let end = start + max_bytes;
        while line.len() < end && !line.ends_with(b"\n") && !self.input.fill_buf()?.is_empty() {
            if let Some(decode) = self.utf16 {
                let character = self.next_utf16(decode)?;
                line.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            } else {
                (&mut self.input).take((end - line.len()) as u64).read_until(b'\n', line)?;
            }
        }
        Ok(line.len() > start)
    }

    /// Skips the rest of the line that begins with `line`.
    pub fn skip_rest(&mut self, mut line: Vec<u8>) -> io::Result<()> {
        while !line.ends_with(b"\n") {
            line.clear();
            if !self.extend(&mut line, SKIPPED_AT_ONCE)? {
                break;
            }
        }
        Ok(())
    }

    fn next_utf16(&mut self, decode: fn([u8; 2]) -> u16) -> io::Result<char> {
        let units = std::iter::from_fn(|| {
            let mut unit = [0; 2];
            self.input.read_exact(&mut unit).ok().map(|()| decode(unit))
        });
        let character = char::decode_utf16(units).next().and_then(Result::ok);
        character.ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "invalid UTF-16"))
    }

    /// Whether reading the next line may have to wait for the writer.
    pub fn may_block(&self) -> bool {
        !self.input.buffer().contains(&b'\n')
    }
}
