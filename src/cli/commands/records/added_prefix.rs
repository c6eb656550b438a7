//! `import --add-prefix`: puts a prefix before each key, and catches the mistakes that would write
//! keys which no application reads.

use super::report::Report;
use super::splitter::invalid_line;
use crate::cli::error::CommandResult;

/// What may begin a key in order to separate it from a prefix. Other signs, as in `_id` or `.env`,
/// are more likely a part of its name.
const SEPARATORS: [char; 2] = ['/', ':'];

const ON_PURPOSE: &str = "to get such keys on purpose, write them in full in the input, as \
    jq 'with_entries(.key = \"PREFIX\" + .key)' does for an object, and \
    jq -c '.key = \"PREFIX\" + .key' for records";

const DOUBLED: &str = "the key begins with the --add-prefix already, and now has it twice; to \
    select keys by a prefix, use restore --overwrite --prefix";

#[derive(Clone, Copy)]
pub struct AddedPrefix<'a>(pub &'a str);

impl AddedPrefix<'_> {
    pub fn join(self, key: &str, line_number: usize, report: &mut Report) -> CommandResult<String> {
        let Self(prefix) = self;
        let joined = [prefix, key].concat();
        if prefix.is_empty() || key.is_empty() {
            return Ok(joined);
        }

        if let Some(fault) = self.fault_of_joint(key) {
            let mistake = format!("would become {joined:?}, which has {fault}; {ON_PURPOSE}");
            return Err(invalid_line(line_number, &mistake));
        }
        if key.starts_with(prefix) {
            report.warn_once(line_number, DOUBLED);
        }
        Ok(joined)
    }

    fn fault_of_joint(self, key: &str) -> Option<&'static str> {
        let prefix_has_separator = !self.0.ends_with(char::is_alphanumeric);
        match (prefix_has_separator, key.starts_with(SEPARATORS)) {
            (false, false) => {
                Some("no separator after the prefix: end --add-prefix with one, such as /")
            }
            (true, true) => Some("two separators after the prefix: remove that of --add-prefix"),
            _ => None,
        }
    }
}
