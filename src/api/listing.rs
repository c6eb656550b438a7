//! Pagination of the keys with a prefix, and `GET /keys`, which returns one page.
//!
//! With a separator, a listing shows one level of a hierarchy, as in S3 and Consul. Keys that are
//! identical up to the first separator after the prefix are listed once, as a *folder*.

use crate::api::preconditions::{ETag, Preconditions};
use crate::api::request::{Parameters, checked_key, invalid};
use crate::api::response::{Response, TextFormat};
use crate::core::store::{Entry, IndexedStore, WallTime, key_hash};
use crate::core::wire::MAX_KEY_BYTES;
use crate::text::body::{self, Allocate, BodyWriter, NeedsMemory};
use crate::text::encoding::{Sink, percent_encode_readably};
use crate::text::json;
use std::borrow::Cow;

const DEFAULT_PAGE_KEYS: usize = 1_000;

/// The largest `limit` of a page.
pub const MAX_PAGE_KEYS: usize = 10_000;

/// The longest encoded page, unless it holds a single key.
pub const MAX_PAGE_BYTES: usize = 1024 * 1024;

/// A page ends once this many entries were read for it, since the store is locked meanwhile. Only
/// a page of large folders gets that far, each of which costs a few dozen entries.
const MAX_PAGE_VISITS: u64 = 64_000;

/// The longest separator.
const MAX_SEPARATOR_CHARS: usize = 64;

/// The page of keys that a request asks for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listing {
    pub prefix: String,
    /// What ends the name of a folder; never empty. Without it, every key is listed.
    pub separator: Option<String>,
    /// Only keys and folders that sort after this name.
    pub after: Option<String>,
    /// The most keys and folders on the page.
    pub limit: usize,
}

/// The entries of one page, in order. A folder is represented by its first entry.
pub struct Page<'a> {
    pub entries: Vec<&'a Entry>,
    /// An upper bound on what the entries take in a response.
    pub bytes: usize,
    pub has_more: bool,
}

impl Listing {
    /// A listing without a separator, from the parameters `after` and `limit`.
    pub(crate) fn parse(
        prefix: Cow<'_, str>,
        parameters: &mut Parameters<'_>,
    ) -> Result<Self, Response> {
        let prefix = checked_key(prefix, MAX_KEY_BYTES)?;
        let after = parse_key(parameters, "after")?;
        let limit = parameters.number("limit", MAX_PAGE_KEYS)?.unwrap_or(DEFAULT_PAGE_KEYS);
        Ok(Self { prefix, separator: None, after, limit })
    }

    /// As many entries as fit in `max_bytes`, by the measure of `bytes_of`. The first entry is
    /// included even if it is larger, so that a client always makes progress.
    pub fn page<'a>(
        &'a self,
        store: IndexedStore<'a>,
        max_bytes: usize,
        bytes_of: &dyn Fn(&Entry) -> usize,
        wall: WallTime,
    ) -> Page<'a> {
        let mut page = Page { entries: Vec::new(), bytes: 0, has_more: false };
        let max_visited = store.store().entries_visited() + MAX_PAGE_VISITS;

        for entry in self.entries(store, wall) {
            let bytes = page.bytes + bytes_of(entry);
            let is_over_budget = bytes > max_bytes || store.store().entries_visited() > max_visited;
            let is_too_long = is_over_budget && !page.entries.is_empty();
            if is_too_long || page.entries.len() == self.limit {
                page.has_more = true;
                break;
            }

            page.entries.push(entry);
            page.bytes = bytes;
        }
        page
    }

    /// The entries of this page and all later ones. Of a folder, only the first entry is read.
    pub fn entries<'a>(
        &'a self,
        store: IndexedStore<'a>,
        wall: WallTime,
    ) -> impl Iterator<Item = &'a Entry> {
        let after = self.after.as_deref();
        let mut walk = store.values(&self.prefix, after, wall);
        let mut finished_folder = after.and_then(|after| self.folder_of(after));

        std::iter::from_fn(move || {
            if let Some(folder) = finished_folder.take() {
                walk.skip_folder(folder);
            }

            let entry = walk.next()?;
            if self.separator.is_some() {
                finished_folder = self.folder_of(entry.key());
            }
            Some(entry)
        })
    }

    /// The folder that a key is rolled up into, if this listing has folders.
    pub fn folder_of<'k>(&self, key: &'k str) -> Option<&'k str> {
        folder_of(key, &self.prefix, self.separator.as_deref()?)
    }

    /// What is listed for an entry: its folder, or else its key.
    pub fn name_of<'e>(&self, entry: &'e Entry) -> &'e str {
        let key = entry.key();
        self.folder_of(key).unwrap_or(key)
    }

    /// Changes whenever a key with the prefix does, even one in a folder or on another page.
    fn etag(&self, store: IndexedStore<'_>, wall: WallTime) -> ETag {
        let digest = store.digest(&self.prefix, wall);

        // The same keys make another list with each separator, which must not share a tag.
        let separator_hash = self.separator.as_deref().map_or(0, key_hash);
        ETag::Digest { hash: digest.xor ^ separator_hash, keys: digest.count as u64 }
    }
}

/// Reads a parameter that holds a key, or the beginning of one.
pub fn parse_key(
    parameters: &mut Parameters<'_>,
    name: &'static str,
) -> Result<Option<String>, Response> {
    parameters.text(name)?.map(|key| checked_key(key, MAX_KEY_BYTES)).transpose()
}

pub fn parse_separator(parameters: &mut Parameters<'_>) -> Result<Option<String>, Response> {
    let Some(separator) = parameters.text("separator")? else { return Ok(None) };

    if !(1..=MAX_SEPARATOR_CHARS).contains(&separator.chars().count()) {
        return Err(invalid(format_args!(
            "separator must have 1 to {MAX_SEPARATOR_CHARS} characters: separator=/"
        )));
    }
    Ok(Some(separator.into_owned()))
}

/// A key's folder: its beginning, up to and including the first separator after the prefix.
pub fn folder_of<'k>(key: &'k str, prefix: &str, separator: &str) -> Option<&'k str> {
    let (_, inside) = key.strip_prefix(prefix)?.split_once(separator)?;
    Some(&key[..key.len() - inside.len()])
}

/// The response to `GET /keys`: a JSON object, or one percent-encoded name per line.
pub fn list(
    store: IndexedStore<'_>,
    listing: &Listing,
    format: TextFormat,
    preconditions: &Preconditions,
    allocate: Allocate<'_>,
    wall: WallTime,
) -> Result<Response, NeedsMemory> {
    let etag = Some(listing.etag(store, wall));
    if let Some(response) = Response::instead_of_read(preconditions, etag) {
        return Ok(response);
    }

    let bytes_of = |entry: &Entry| encoded_bytes(listing.name_of(entry));
    let page = listing.page(store, MAX_PAGE_BYTES, &bytes_of, wall);
    let write = |out: &mut BodyWriter| match format {
        TextFormat::Plain => write_lines(out, listing, &page),
        TextFormat::Json => write_json(out, listing, &page),
    };

    let delimiter_bytes = page.entries.len();
    let framing_bytes = r#"{"keys":[],"more":false}\n"#.len();
    let body = body::build(page.bytes + delimiter_bytes + framing_bytes, allocate, &write)?;
    Ok(Response { etag, has_more: Some(page.has_more), ..Response::text(body, format) })
}

/// The length of a name in the longer of the two formats, so that pages are the same in both.
fn encoded_bytes(name: &str) -> usize {
    let as_line = body::measure(&|out| percent_encode_readably(out, name));
    let as_json = body::measure(&|out| json::string(out, name));
    as_line.max(as_json)
}

fn write_json(out: &mut BodyWriter, listing: &Listing, page: &Page<'_>) {
    out.push_str("{\"keys\":[");
    for (index, entry) in page.entries.iter().enumerate() {
        if index > 0 {
            out.push_str(",");
        }
        json::string(out, listing.name_of(entry));
    }
    writeln!(out, "],\"more\":{}}}", page.has_more);
}

fn write_lines(out: &mut BodyWriter, listing: &Listing, page: &Page<'_>) {
    for entry in &page.entries {
        percent_encode_readably(out, listing.name_of(entry));
        out.push_str("\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::{Limits, Store};

    const WALL: WallTime = WallTime::from_unix_ms(1_700_000_000_000);

    fn store(keys: &[impl AsRef<str>]) -> Store {
        let limits = Limits { max_store_bytes: u64::MAX / 2, tombstone_ttl_ms: 1_000_000 };
        let mut store = Store::new(1, 1, limits);
        for key in keys {
            let _ = store.put(key.as_ref(), Vec::new(), None, WALL);
        }
        store
    }

    /// Fails if the body outgrows the memory that was asked for.
    fn respond(store: &mut Store, listing: &Listing, format: TextFormat) -> Response {
        let mut allocated = 0;
        let allocate = &mut |bytes| {
            allocated = bytes;
            Some(Vec::new())
        };
        let response = list(store.indexed(), listing, format, &Default::default(), allocate, WALL);

        let response = response.expect("there is room");
        assert!(response.body.len() <= allocated);
        response
    }

    /// The keys of a page, followed by "…" if there are more.
    fn page(store: &mut Store, prefix: &str, after: Option<&str>, limit: usize) -> Vec<String> {
        let after = after.map(str::to_owned);
        let listing = Listing { prefix: prefix.into(), separator: None, after, limit };
        let response = respond(store, &listing, TextFormat::Plain);
        assert_eq!(respond(store, &listing, TextFormat::Json).has_more, response.has_more);

        let body = String::from_utf8(response.body).expect("it is a text");
        let more = (response.has_more == Some(true)).then_some("…");
        body.lines().chain(more).map(str::to_owned).collect()
    }

    #[test]
    fn a_page_begins_after_a_key_and_says_whether_more_follow() {
        let store = &mut store(&["", "a", "a1", "a2", "a3", "b", "é"]);
        assert_eq!(page(store, "a", None, 2), ["a", "a1", "…"]);
        assert_eq!(page(store, "a", Some("a1"), 2), ["a2", "a3"]);
        assert_eq!(page(store, "", None, 1), ["", "…"]);
        assert_eq!(page(store, "", Some("b"), 1), ["%C3%A9"]);
        assert_eq!(page(store, "c", None, 1), [""; 0]);
    }

    #[test]
    fn a_page_is_bounded_in_bytes_too() {
        let long = |letter: char| letter.to_string().repeat(MAX_PAGE_BYTES / 16 - 2);
        let mut keys: Vec<String> = ('a'..='q').map(long).collect();
        let listed = page(&mut store(&keys), "", None, 20);
        keys[16] = "…".into();
        assert_eq!(listed, keys);

        // The limit applies to the encoded keys, which may be six times as long.
        let keys = ["a", "b", "c"].map(|key| key.to_owned() + &"\u{1}".repeat(MAX_PAGE_BYTES / 16));
        assert_eq!(page(&mut store(&keys), "", None, 10)[2], "…");
    }

    #[test]
    fn the_tag_changes_with_every_key_of_the_prefix_and_with_no_other() {
        let mut store = store(&["a/1", "a/2", "b"]);
        let listing = Listing { prefix: "a/".into(), limit: 1, ..Listing::default() };
        let tag = |store: &mut Store| respond(store, &listing, TextFormat::Plain).etag;

        let first = tag(&mut store);
        let _ = store.put("b", Vec::new(), None, WALL);
        assert_eq!(tag(&mut store), first);

        let _ = store.put("a/2", Vec::new(), None, WALL);
        let second = tag(&mut store);
        assert_ne!(second, first);

        assert!(store.delete("a/1", WALL).is_some());
        assert_ne!(tag(&mut store), second);
    }
}
