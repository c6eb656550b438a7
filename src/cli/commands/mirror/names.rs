//! Which keys can be files. A file's *name* is its key without the prefix, and is a path within the
//! folder. Anybody may have written the key.

/// What the mirror's own entries in the folder begin with, like those of a mounted ConfigMap.
const RESERVED: &str = "..";

/// Linux's limit for one part of a path.
const MAX_PART_BYTES: usize = 255;

/// Linux allows 4096 bytes for a whole path, of which the folder's own needs some.
const MAX_NAME_BYTES: usize = 1024;

/// Walking the folder takes a file descriptor for each level.
const MAX_PARTS: usize = 32;

/// Why no file can have this name, if that is so.
pub fn fault(name: &str) -> Option<&'static str> {
    let parts = || name.split('/');

    let why = if name.is_empty() {
        "nothing follows the prefix"
    } else if name.starts_with('/') {
        "a slash follows the prefix; should the prefix end with one?"
    } else if name.contains('\0') {
        "it contains NUL"
    } else if parts().any(|part| matches!(part, "" | "." | "..")) {
        "a part of its path is empty, . or .."
    } else if name.starts_with(RESERVED) {
        "names that begin with .. are the mirror's own"
    } else if name.len() > MAX_NAME_BYTES || parts().any(|part| part.len() > MAX_PART_BYTES) {
        "it is too long: 1024 bytes in all, and 255 for each part"
    } else if parts().count() > MAX_PARTS {
        "its path has more than 32 parts"
    } else {
        return None;
    };
    Some(why)
}

/// The folders that a name lies in, innermost first: `a/b` and `a` for `a/b/c`.
pub fn parents(name: &str) -> impl Iterator<Item = &str> {
    name.rmatch_indices('/').map(|(slash, _)| &name[..slash])
}

/// The first part of a name: `a` for `a/b/c`, and for `a`.
pub fn top(name: &str) -> &str {
    name.split_once('/').map_or(name, |(top, _)| top)
}
