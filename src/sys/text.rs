//! Text files in the encodings that editors and shells save them in.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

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

    /// The next line, cut off after `max_bytes` of input. Bytes that are not UTF-8 are passed on.
    pub fn next(&mut self, max_bytes: u64) -> io::Result<Option<Vec<u8>>> {
        let mut input = (&mut self.input).take(max_bytes);
        let mut line = Vec::new();
        if let Some(decode) = self.utf16 {
            let invalid = || io::Error::new(ErrorKind::InvalidData, "invalid UTF-16");
            let (mut units, mut unit) = (Vec::new(), [0; 2]);
            while units.last() != Some(&b'\n'.into()) && !input.fill_buf()?.is_empty() {
                input.read_exact(&mut unit).map_err(|_| invalid())?;
                units.push(decode(unit));
            }
            line = String::from_utf16(&units).map_err(|_| invalid())?.into_bytes();
        } else {
            input.read_until(b'\n', &mut line)?;
        }
        // On any line, because `cat` leaves the mark of each file in place.
        if line.starts_with(b"\xef\xbb\xbf") {
            line.drain(..3);
        }
        Ok(Some(line).filter(|line| !line.is_empty()))
    }

    /// Whether reading the next line may have to wait for the writer.
    pub fn may_block(&self) -> bool {
        !self.input.buffer().contains(&b'\n')
    }
}
