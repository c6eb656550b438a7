//! The links between the views of the status page, and the breadcrumbs that lead back from a key.
//!
//! A link puts the name of a key or folder in the query, never in the path. In a path, a browser
//! would resolve `..` and a proxy might merge slashes.

use super::text::{NAME_COLUMNS, write_name};
use crate::text::encoding::percent_encode;

/// What ends the name of a folder.
pub const SEPARATOR: &str = "/";

/// A longer name gets no link: encoded, it might exceed the 8 KiB that proxies allow for a URL.
pub const MAX_LINKED_BYTES: usize = 2 * 1024;

/// The most that a link takes for each of its parameters.
pub const MAX_PARAMETER_BYTES: usize = "%00".len() * MAX_LINKED_BYTES + 32;

/// Beyond this size the trail gets no further links, since each repeats all folders before it.
const MAX_TRAIL_LINKS_BYTES: usize = 4 * 1024;

/// The end of the trail shows any key in full, unless `MAX_KEY_BYTES` is raised.
const LAST_PART_COLUMNS: usize = 1024;

/// Appends the start tag of a link to the page with these parameters. Returns `false` if one of
/// them is too long, in which case the tag leads nowhere.
pub fn open_link(out: &mut String, parameters: &[(&str, &str)]) -> bool {
    if parameters.iter().any(|(_, value)| value.len() > MAX_LINKED_BYTES) {
        out.push_str("<a>");
        return false;
    }

    let mut delimiter = "<a href=\"?";
    for (name, value) in parameters {
        out.extend([delimiter, name, "="]);
        percent_encode(out, value);
        delimiter = "&amp;";
    }
    out.push_str("\">");
    true
}

/// The folder that a key or a prefix lies in; empty at the top level.
pub fn enclosing_folder(name: &str) -> &str {
    name.rfind(SEPARATOR).map_or("", |start| &name[..start + SEPARATOR.len()])
}

/// Appends links to the front page, the top level and each folder down to `folder`, followed by
/// the `last` part of a name.
pub fn write_trail(out: &mut String, folder: &str, last: Option<&str>) {
    let max_len = out.len() + MAX_TRAIL_LINKS_BYTES;
    out.push_str("<nav><a href=.>Overview</a> <a href=\"?folder=\">Keys</a>");

    let mut linked_len = 0;
    for part in folder.split_inclusive(SEPARATOR) {
        if out.len() > max_len || linked_len + part.len() > MAX_LINKED_BYTES {
            out.push_str(" <i>…</i>");
            break;
        }

        linked_len += part.len();
        out.push(' ');
        open_link(out, &[("folder", &folder[..linked_len])]);
        write_name(out, part, NAME_COLUMNS);
        out.push_str("</a>");
    }

    if let Some(last) = last {
        out.push_str(" <b>");
        write_name(out, last, LAST_PART_COLUMNS);
        out.push_str("</b>");
    }
    out.push_str("</nav>\n");
}
