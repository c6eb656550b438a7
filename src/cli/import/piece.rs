//! A piece of the input of `import`: one or more whole lines that should hold whole JSON values,
//! called *documents*. If they do not, this file works out what to tell the user.

use super::mistakes::invalid_line;
use crate::api::json_input::{Json, SyntaxError};
use crate::cli::error::{CommandError, CommandResult};
use crate::cli::input::MAX_HELD_MIB;

pub struct Piece {
    pub text: String,
    /// Where the piece begins in the input.
    pub first_line_number: usize,
}

impl Piece {
    /// The documents, up to the first syntax error.
    pub fn documents(&self) -> impl Iterator<Item = Json<'_>> {
        Json::parse_all(&self.text).flatten()
    }

    /// Whether the text is valid so far, but a value is still open at its end.
    pub fn ends_within_value(&self) -> bool {
        self.syntax_error().is_some_and(|error| error.is_eof())
    }

    pub fn check_syntax(&self) -> CommandResult {
        match self.syntax_error() {
            Some(error) => Err(invalid_line(self.first_line_number, &self.explain(&error))),
            None => Ok(()),
        }
    }

    /// The error for a piece that was too long to be read to its end. A syntax error in the part
    /// that was read is the more likely cause, and is reported instead.
    pub fn too_long(&self) -> CommandError {
        let why = match self.syntax_error() {
            Some(error) if !error.is_eof() => self.explain(&error),
            _ => format!(
                "begins more than {MAX_HELD_MIB} MiB of JSON: give one record a line, as \
                 jq -c '{}' does",
                jq_filter_for(&self.text)
            ),
        };
        invalid_line(self.first_line_number, &why)
    }

    fn syntax_error(&self) -> Option<SyntaxError> {
        Json::parse_all(&self.text).find_map(Result::err)
    }

    /// The rest of a sentence that begins with "line N of standard input".
    fn explain(&self, error: &SyntaxError) -> String {
        let first_line = self.text.lines().next().unwrap_or_default().trim();
        if !first_line.starts_with(['{', '[']) {
            return explain_other_format(first_line).into();
        }

        // If one line of NDJSON is cut off, the parser fails on that line or on the next.
        let is_cut_off_record = is_unfinished_record(first_line) && error.line() <= 2;
        if error.is_eof() || is_cut_off_record {
            let advice = "is it cut off? Export it again, or remove that line";
            return format!("begins JSON that does not end: {advice}");
        }

        // The parser counts lines from the start of the piece, so its position is replaced.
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

/// Guesses what the input is from a first line that does not begin like JSON.
fn explain_other_format(line: &str) -> &'static str {
    let first_separator = line.chars().find(|char| matches!(char, '=' | ':'));

    if line.starts_with(['/', '`']) {
        "is a comment or a code fence, which JSON does not have: remove it"
    } else if first_separator == Some(':') {
        "is not JSON, and looks like YAML: use kubectl get -o json, or yq -o json"
    } else if first_separator == Some('=') || line.starts_with('#') {
        "is not JSON, and looks like a .env file: convert it with \
         kubectl create configmap any --from-env-file FILE --dry-run=client -o json"
    } else {
        r#"is not JSON: write {"key":"…","value":"…"} for each key, as export does"#
    }
}

/// Whether a text begins like `{"key":…,"value":…}`, and ends before that object does.
pub fn is_unfinished_record(text: &str) -> bool {
    let Some(members) = text.trim_start().strip_prefix('{') else { return false };

    let members = members.trim_start();
    let begins_like_record = members.starts_with("\"key\"") || members.starts_with("\"value\"");
    begins_like_record && Json::parse(text).is_err_and(|error| error.is_eof())
}

/// Finds the line numbers of values in a piece. It goes on from the previous value, since counting
/// from the start for each record would take quadratic time.
pub struct LineCounter<'a> {
    piece: &'a Piece,
    /// The offset of the previous value in the piece, and its line.
    offset: usize,
    line_number: usize,
}

impl<'a> LineCounter<'a> {
    pub fn new(piece: &'a Piece) -> Self {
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
