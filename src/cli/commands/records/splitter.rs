//! Splits the input into pieces of valid JSON, and buffers as little input as possible.
//!
//! A line that is complete JSON is a piece by itself, so NDJSON of any length can be streamed. If a
//! line ends in the middle of a JSON value, as in an indented file, that line and the whole rest of
//! the input form one piece.

use crate::api::json_input::{Json, SyntaxError};
use crate::cli::client::ApiClient;
use crate::cli::commands::input::{MAX_HELD_BYTES, MAX_HELD_MIB, SHORT_INPUT_BYTES, unreadable};
use crate::cli::error::{CommandError, CommandResult, usage};
use crate::core::wire::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use std::io::{BufRead, BufReader, Read};

/// The longest escape in JSON, `\u0000`, which stands for one byte.
const MAX_ESCAPE_BYTES: usize = 6;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

const NOT_TEXT: &str =
    "is not UTF-8, nor UTF-16 with a byte order mark: convert it with iconv, or unpack it";

/// python-dotenv's own command would replace each `${NAME}` by a variable of the user's shell, and
/// kubectl's `--from-env-file` would keep quotes and comments as a part of the values.
const NOT_JSON: &str = "is not JSON: write {\"key\":\"…\",\"value\":\"…\"} for each key, as export \
    does, with no comment or code fence; for YAML, use yq -o json or kubectl get -o json; for a \
    .env file (not TOML, INI or properties), convert it with \
    python3 -c 'import dotenv, json; print(json.dumps(dotenv.dotenv_values(\
    stream=open(0, encoding=\"utf-8-sig\"), interpolate=False)))' <FILE, which removes quotes, \
    comments and \"export\" (pip install python-dotenv), and check the values";

pub struct Splitter<'a> {
    input: BufReader<&'a mut dyn Read>,
    /// Asked for the sidecar's limit on values when a line is long. A dry run may have none.
    client: Option<&'a ApiClient<'a>>,
    /// The number of the line that was read last.
    line_number: usize,
    /// How often [`Splitter::next`] has been called.
    calls: usize,
    /// Whether it has failed on a line that is the beginning of a JSON value.
    has_refused_unfinished_line: bool,
}

pub enum NextPiece {
    Found(JsonPiece),
    /// A line was skipped, because its value is longer than the sidecar allows.
    TooLong {
        line_number: usize,
        max_value_bytes: usize,
    },
    End,
}

/// The result of reading a line to its end.
enum LineEnd {
    Reached,
    /// Reading stopped early, in a record whose value is longer than the sidecar allows.
    ValueTooLong {
        max_value_bytes: usize,
    },
}

impl<'a> Splitter<'a> {
    pub fn new(input: BufReader<&'a mut dyn Read>, client: Option<&'a ApiClient<'a>>) -> Self {
        Self { input, client, line_number: 0, calls: 0, has_refused_unfinished_line: false }
    }

    /// Whether [`Splitter::next`] may have to wait for more input.
    pub fn may_block(&self) -> bool {
        !self.input.buffer().contains(&b'\n')
    }

    /// Reads the next piece, skipping blank lines.
    pub fn next(&mut self) -> CommandResult<NextPiece> {
        self.calls += 1;
        while let Some(mut line) = self.begin_line()? {
            let line_number = self.line_number;
            if let LineEnd::ValueTooLong { max_value_bytes } = self.finish_line(&mut line)? {
                if !line.ends_with(b"\n") {
                    self.input.skip_until(b'\n').map_err(unreadable)?;
                }
                return Ok(NextPiece::TooLong { line_number, max_value_bytes });
            }

            let text = String::from_utf8(line).map_err(|error| {
                self.refuse(&String::from_utf8_lossy(error.as_bytes()), line_number, NOT_TEXT)
            })?;
            if text.trim().is_empty() {
                continue;
            }

            let mut piece = JsonPiece { text, first_line_number: line_number };
            if piece.ends_within_value() {
                self.append_remaining_lines(&mut piece)?;
            }
            return match piece.syntax_error() {
                Some(error) => Err(self.refuse(&piece.text, line_number, &piece.explain(&error))),
                None => Ok(NextPiece::Found(piece)),
            };
        }
        Ok(NextPiece::End)
    }

    fn refuse(&mut self, text: &str, line_number: usize, what_is_wrong: &str) -> CommandError {
        let text = text.trim();
        self.has_refused_unfinished_line =
            !text.contains('\n') && Json::parse(text).is_err_and(|error| error.is_eof());
        invalid_line(line_number, what_is_wrong)
    }

    /// Whether [`Splitter::next`] has failed only because the input is cut off within a line.
    pub fn has_ended_within_line(&mut self) -> CommandResult<bool> {
        let is_unfinished = self.has_refused_unfinished_line;
        Ok(is_unfinished && self.input.fill_buf().map_err(unreadable)?.is_empty())
    }

    /// Whether the input holds more than one JSON document, given the `piece` that was just
    /// returned. What this reads ahead is discarded, so the import has to end if the answer is yes.
    pub fn read_ahead_for_other_documents(&mut self, piece: &JsonPiece) -> CommandResult<bool> {
        let is_first_piece = self.calls == 1;
        if !is_first_piece || piece.documents().count() != 1 {
            return Ok(true);
        }

        let following = self.next()?;
        Ok(!matches!(following, NextPiece::End))
    }

    /// Reads the next line, or the beginning of it if it is long.
    fn begin_line(&mut self) -> CommandResult<Option<Vec<u8>>> {
        self.line_number += 1;
        let mut line = Vec::new();
        if !self.extend_line(&mut line)? {
            return Ok(None);
        }

        // Files joined by `cat` each keep their mark.
        if line.starts_with(BYTE_ORDER_MARK) {
            line.drain(..BYTE_ORDER_MARK.len());
        }
        Ok(Some(line))
    }

    /// Reads more of a line, and returns whether there was any more.
    fn extend_line(&mut self, line: &mut Vec<u8>) -> CommandResult<bool> {
        if line.ends_with(b"\n") {
            return Ok(false);
        }

        let mut part = self.input.by_ref().take(SHORT_INPUT_BYTES as u64);
        Ok(part.read_until(b'\n', line).map_err(unreadable)? > 0)
    }

    /// Reads the rest of a line. If the line outgrows any record that the sidecar would accept,
    /// it is either one record that is too long, or an array or object with many keys.
    fn finish_line(&mut self, line: &mut Vec<u8>) -> CommandResult<LineEnd> {
        // Most lines are short, and need no request for the sidecar's limit.
        if !self.extend_line(line)? {
            return Ok(LineEnd::Reached);
        }

        // Without a sidecar a value may be as long as any allows. That must not raise the limit
        // for a line of many keys, which `import` would then refuse.
        let max_value_bytes = match self.client {
            Some(client) => client.max_value_bytes()?,
            None if is_unfinished_record(&String::from_utf8_lossy(line)) => MAX_VALUE_BYTES,
            None => 0,
        };
        while may_be_acceptable_record(line, max_value_bytes) {
            if !self.extend_line(line)? {
                return Ok(LineEnd::Reached);
            }
        }

        if is_unfinished_record(&String::from_utf8_lossy(line)) {
            return Ok(LineEnd::ValueTooLong { max_value_bytes });
        }
        self.finish_line_of_many_keys(line, max_value_bytes)?;
        Ok(LineEnd::Reached)
    }

    fn finish_line_of_many_keys(
        &mut self,
        line: &mut Vec<u8>,
        max_value_bytes: usize,
    ) -> CommandResult {
        let is_array_or_object = matches!(line.trim_ascii_start(), [b'{' | b'[', ..]);
        let may_be_held = |line: &[u8]| {
            line.len() <= MAX_HELD_BYTES || may_be_acceptable_record(line, max_value_bytes)
        };
        while is_array_or_object && may_be_held(line) {
            if !self.extend_line(line)? {
                return Ok(());
            }
        }

        // The beginning of the line is enough to explain what is wrong.
        line.truncate(SHORT_INPUT_BYTES);
        let text = String::from_utf8_lossy(line).into_owned();
        Err(JsonPiece { text, first_line_number: self.line_number }.too_long())
    }

    fn append_remaining_lines(&mut self, piece: &mut JsonPiece) -> CommandResult {
        while let Some(mut line) = self.begin_line()? {
            loop {
                if piece.text.len() + line.len() > MAX_HELD_BYTES {
                    return Err(piece.too_long());
                }
                if !self.extend_line(&mut line)? {
                    break;
                }
            }
            let not_text = |_| invalid_line(self.line_number, NOT_TEXT);
            piece.text += str::from_utf8(&line).map_err(not_text)?;
        }
        Ok(())
    }
}

/// Whether a line is still short enough to be one record with the longest key and value.
fn may_be_acceptable_record(line: &[u8], max_value_bytes: usize) -> bool {
    // The line decodes to the fewest bytes if each backslash begins an escape of the longest kind.
    let backslashes = line.iter().filter(|byte| **byte == b'\\').count();
    let escape_overhead = backslashes * (MAX_ESCAPE_BYTES - 1);
    let min_decoded_bytes =
        line.len().saturating_sub(escape_overhead).max(line.len() / MAX_ESCAPE_BYTES);

    let max_base64_bytes = max_value_bytes.div_ceil(3) * 4;
    // The key, and as much again for the other members and the punctuation.
    let max_other_bytes = 2 * MAX_KEY_BYTES;
    min_decoded_bytes <= max_base64_bytes + max_other_bytes
}

/// The error for a line. `what_is_wrong` completes the sentence, as in "is not JSON".
pub fn invalid_line(line_number: usize, what_is_wrong: &str) -> CommandError {
    usage(format!("line {line_number} of the input {what_is_wrong}"))
}

/// One or more whole lines that should hold whole JSON values, the documents.
pub struct JsonPiece {
    text: String,
    /// Where the piece begins in the input.
    first_line_number: usize,
}

impl JsonPiece {
    /// The documents, up to the first syntax error.
    pub fn documents(&self) -> impl Iterator<Item = Json<'_>> {
        Json::parse_all(&self.text).flatten()
    }

    /// The number of the first line that has this character.
    pub fn first_line_with(&self, character: char) -> Option<usize> {
        let (before, _) = self.text.split_once(character)?;
        Some(self.first_line_number + before.matches('\n').count())
    }

    /// Whether the text is valid so far, but a value is still open at its end.
    fn ends_within_value(&self) -> bool {
        self.syntax_error().is_some_and(|error| error.is_eof())
    }

    /// The error for a piece that was too long to be read to its end. A syntax error in the part
    /// that was read is the more likely cause, and is reported instead.
    fn too_long(&self) -> CommandError {
        let why = match self.syntax_error() {
            Some(error) if !error.is_eof() => self.explain(&error),
            _ => format!(
                "begins more than {MAX_HELD_MIB} MiB of JSON: give one record per line, as \
                 jq -c '{}' does",
                jq_filter_for(&self.text)
            ),
        };
        invalid_line(self.first_line_number, &why)
    }

    fn syntax_error(&self) -> Option<SyntaxError> {
        Json::parse_all(&self.text).find_map(Result::err)
    }

    /// The rest of a sentence that begins with "line N of the input".
    fn explain(&self, error: &SyntaxError) -> String {
        let first_line = self.text.lines().next().unwrap_or_default().trim();
        // ASCII in UTF-16 is also valid UTF-8, in which every other character is NUL.
        if first_line.contains('\0') {
            return NOT_TEXT.into();
        }
        if !first_line.starts_with(['{', '[']) {
            return NOT_JSON.into();
        }

        // If one line of NDJSON is cut off, the parser fails on that line or on the next.
        let is_cut_off_record = is_unfinished_record(first_line) && error.line() <= 2;
        if error.is_eof() || is_cut_off_record {
            let advice = "is it cut off? Export it again, or remove that line";
            return format!("begins JSON that does not end: {advice}");
        }

        // The parser counts lines from the start of the piece, so its line number is replaced.
        let message = error.to_string();
        let cause = message.split(" at line ").next().unwrap_or_default();
        let line = self.first_line_number + error.line().saturating_sub(1);
        let advice = "JSON has no comments, single quotes or trailing commas";
        format!("begins invalid JSON: {cause} in line {line}, column {} ({advice})", error.column())
    }
}

/// The filter with which jq turns a document that begins like this into records.
fn jq_filter_for(text: &str) -> &'static str {
    let Some(members) = text.trim_start().strip_prefix('{') else { return ".[]" };

    let is_of_etcd = members.trim_start().starts_with("\"header\"") && members.contains("\"kvs\"");
    if is_of_etcd { ".kvs[]" } else { "to_entries[]" }
}

/// Whether a text begins like `{"key":…,"value":…}`, and ends before that object does.
fn is_unfinished_record(text: &str) -> bool {
    let Some(members) = text.trim_start().strip_prefix('{') else { return false };

    let members = members.trim_start();
    let begins_like_record = members.starts_with("\"key\"") || members.starts_with("\"value\"");
    begins_like_record && Json::parse(text).is_err_and(|error| error.is_eof())
}

/// Finds the line numbers of values in a piece. It goes on from the previous value, since counting
/// from the start for each record would take quadratic time.
pub struct LineCounter<'a> {
    piece: &'a JsonPiece,
    /// The offset of the previous value in the piece, and its line.
    offset: usize,
    line_number: usize,
}

impl<'a> LineCounter<'a> {
    pub fn new(piece: &'a JsonPiece) -> Self {
        Self { piece, offset: 0, line_number: piece.first_line_number }
    }

    /// The line on which `value` begins. It must be a document of the piece, or a part of one.
    pub fn line_of(&mut self, value: Json<'_>) -> usize {
        // The value's text is a slice of the piece's text.
        let offset = value.text().as_ptr().addr() - self.piece.text.as_ptr().addr();
        if offset < self.offset {
            *self = Self::new(self.piece);
        }

        self.line_number += self.piece.text[self.offset..offset].matches('\n').count();
        self.offset = offset;
        self.line_number
    }
}
