//! Recognizes a key or prefix that was meant as a pattern, such as `sessions/*`.
//!
//! `*` is an ordinary character, and a key may end in it. So an argument counts as a pattern only
//! if it ends in `*`, matches nothing as it stands, and there are keys under the text before it.

use super::scan::{has_keys, read_key};
use crate::cli::client::ApiClient;
use crate::cli::error::CommandResult;
use crate::cli::output::note;

/// The arguments by which a command chooses its keys.
#[derive(Clone, Copy)]
pub enum Selection<'a> {
    Keys(&'a [&'a str]),
    Prefix(&'a str),
}

/// Notes the patterns of a command that only reads, which then goes on as it would otherwise.
pub fn warn_of_patterns(client: &ApiClient<'_>, selection: Selection<'_>) {
    // The command's own request reports what is wrong with the sidecar.
    for hint in hints_for_patterns(client, selection).unwrap_or_default() {
        note(&hint);
    }
}

/// The right spelling for each pattern. Only an argument that ends in `*` costs a request.
pub fn hints_for_patterns(
    client: &ApiClient<'_>,
    selection: Selection<'_>,
) -> CommandResult<Vec<String>> {
    let arguments = match &selection {
        Selection::Keys(keys) => keys,
        Selection::Prefix(prefix) => std::slice::from_ref(prefix),
    };

    let mut hints = Vec::new();
    for argument in arguments.iter().filter(|argument| argument.ends_with('*')) {
        let matches_literally = match selection {
            Selection::Keys(_) => read_key(client, argument)?.is_some(),
            Selection::Prefix(_) => has_keys(client, argument)?,
        };

        let stem = argument.trim_end_matches('*');
        if !matches_literally && has_keys(client, stem)? {
            let advice = advice_for(client.command_line().command(), stem);
            hints.push(format!("{argument:?} matches no key, since * is no wildcard; {advice}"));
        }
    }
    Ok(hints)
}

fn advice_for(command: &str, stem: &str) -> String {
    match (command, stem) {
        ("del", "") => "for all keys, use --all".to_owned(),
        _ => format!("for all keys that start with {stem:?}, use --prefix {stem:?}"),
    }
}
