//! Turns the files that people save into UTF-8, since PowerShell's `>` saves UTF-16.

use encoding_rs_io::DecodeReaderBytesBuilder;
use std::io::{self, Read};

/// Converts input that begins with the byte order mark of UTF-16, up to `buffer_bytes` at a time.
/// What is invalid there becomes U+FFFD.
///
/// Any other input passes unchanged but for its mark, so the caller can refuse invalid UTF-8.
pub fn as_utf8(input: impl Read, buffer_bytes: usize) -> io::Result<impl Read> {
    DecodeReaderBytesBuilder::new()
        .utf8_passthru(true)
        .strip_bom(true)
        .build_with_buffer(input, vec![0; buffer_bytes])
}
