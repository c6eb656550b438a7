//! The status page at `/`, on which a person can look at one pod and browse the map.
//!
//! Each [`View`] is a single HTML document without scripts or external resources. All links are
//! relative, so the page also works behind a proxy that serves it under a path. Links to keys stay
//! on the route `/`, because that is the only route to which a browser can send a token.
//!
//! A page is written in sections, since the store and the list of peers have separate locks. Each
//! section limits its own size, so that the page stays within [`MAX_HTML_BYTES`].

mod overview;
mod peers;
mod delays;
mod lists;
mod key;
mod value;
mod links;
mod text;

pub use self::delays::write_delays;
pub use self::key::write_key;
pub use self::lists::{MAX_LATEST, write_latest, write_list, write_top_level};
pub use self::overview::Overview;
pub use self::peers::write_peers;
pub use self::text::MAX_HTML_BYTES;

use self::links::SEPARATOR;
use crate::api::listing::{Listing, parse_key};
use crate::api::request::Parameters;
use crate::api::response::Response;
use crate::text::encoding::Sink;

/// The most rows on the page of a folder or a search.
const MAX_LISTED: usize = 100;

const REFRESH_S: u32 = 5;

const STYLESHEET: &str = include_str!("style.css");

/// What the page shows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum View {
    /// `/`: this pod, the top-level folders, the latest writes and the peers.
    Front,
    /// `/?folder=NAME`: one level of keys. Or, without a separator, `/?prefix=PREFIX`: all of them.
    List(Listing),
    /// `/?key=KEY`: a value, and what is known about it.
    Key(String),
}

impl View {
    /// Reads the parameters of one view. Those of any other are left unread.
    pub(crate) fn parse(parameters: &mut Parameters<'_>) -> Result<Self, Response> {
        if let Some(key) = parse_key(parameters, "key")? {
            return Ok(Self::Key(key));
        }

        let after = parse_key(parameters, "after")?;
        let (prefix, separator) = match parse_key(parameters, "folder")? {
            Some(folder) => (Some(folder), Some(SEPARATOR.to_owned())),
            None => (parse_key(parameters, "prefix")?, None),
        };
        if prefix.is_none() && after.is_none() {
            return Ok(Self::Front);
        }

        let prefix = prefix.unwrap_or_default();
        Ok(Self::List(Listing { prefix, separator, after, limit: MAX_LISTED }))
    }
}

/// Appends everything up to the sections of the view.
pub fn begin(out: &mut String, view: &View, overview: &Overview<'_>) {
    let is_front = *view == View::Front;

    out.push_str("<!DOCTYPE html><html lang=en>");
    out.push_str("<head><meta charset=utf-8><meta name=viewport content=\"width=device-width\">");
    // In the other views, a reload would disturb somebody who types or selects text.
    if is_front {
        write!(out, "<meta http-equiv=refresh content={REFRESH_S}>");
    }
    // An empty icon keeps the browser from asking for `/favicon.ico`.
    out.push_str("<link rel=icon href=data:,><title>");
    overview.write_title(out);
    write!(out, "</title>\n<style>\n{STYLESHEET}</style></head><body>\n");

    overview.write_header(out);
    if is_front {
        overview.write_facts(out);
    }
    overview.write_room(out);
    overview.write_problems(out);
}

pub fn end(out: &mut String) {
    out.push_str(
        "<footer><a href=keys>all keys</a> · <a href=peers>peers</a> · <a href=stats>stats</a> · \
         <a href=metrics>metrics</a></footer>\n</body></html>\n",
    );
}

#[cfg(test)]
mod tests {
    use super::links::MAX_LINKED_BYTES;
    use super::*;
    use crate::api::pod_names::PodNames;
    use crate::api::problems::{Problem, ProblemKind};
    use crate::core::gossip::Members;
    use crate::core::histogram::{DELAY_BOUNDS_MS, Histogram};
    use crate::core::store::{Defaults, Limits, Store, WallTime};
    use crate::core::wire::MAX_KEY_BYTES;
    use std::net::SocketAddr;

    const WALL: WallTime = WallTime::from_unix_ms(1_700_000_000_000);

    /// A store in which each of the keys has this value, and the first one has it as a default too.
    fn store_with(keys: &[String], value: &[u8]) -> Store {
        let limits = Limits { max_store_bytes: u64::MAX / 2, tombstone_ttl_ms: 1_000_000 };
        let mut store = Store::new(0x1a, 1, limits);
        for key in keys {
            let _ = store.put(key, value.into(), Some(90_000), WALL - 2_000);
        }

        let mut defaults = Defaults::default();
        defaults.insert(&keys[0], value.into()).unwrap();
        store.set_defaults(defaults, WALL);
        store
    }

    /// A whole page of a pod that has every problem, and `text` wherever it takes any.
    fn render(view: &View, store: &mut Store, text: &str) -> String {
        let problem = |&kind| Problem::new(kind, text.to_owned());
        let problems: Vec<Problem> = ProblemKind::ALL.iter().map(problem).collect();
        let overview = Overview {
            pod: text,
            node: store.node(),
            cluster: text,
            version: "0.1.0",
            uptime_ms: u64::MAX,
            not_ready: Some(text),
            is_full: false,
            problems: &problems,
            keys: usize::MAX,
            bytes: u64::MAX,
            max_bytes: u64::MAX,
            tombstone_bytes: u64::MAX,
            room: None,
        };
        let names = &PodNames::new(store.node(), Some(&"n".repeat(63)));

        let mut page = String::new();
        begin(&mut page, view, &overview);
        match view {
            View::Front => write_front(&mut page, store, names),
            View::List(listing) => {
                write_list(&mut page, listing, Some(store.indexed()), names, WALL)
            }
            View::Key(key) => write_key(&mut page, key, Some(store), names, WALL),
        }
        end(&mut page);

        assert!(ProblemKind::ALL.iter().all(|kind| page.contains(kind.name())), "{page}");
        page
    }

    fn write_front(page: &mut String, store: &mut Store, names: &PodNames) {
        write_top_level(page, Some(store.indexed()), WALL);
        write_latest(page, Some(store), names, WALL);

        let address = |number| SocketAddr::from(([0xfd00, 1, 2, 3, 4, 5, 6, number], 46747));
        let mut members = Members::default();
        members.set_listed(&(0..1_000).map(address).collect::<Vec<_>>(), 0);
        write_peers(page, &members, names, 0);

        let mut delays = Histogram::default();
        for bound_ms in DELAY_BOUNDS_MS {
            delays.record(bound_ms, &DELAY_BOUNDS_MS);
        }
        write_delays(page, &delays);
    }

    /// Each kind of view, for a key and the folder or prefix that it has.
    fn views(prefix: &str, key: &str) -> [View; 4] {
        let search = Listing { prefix: prefix.into(), limit: MAX_LISTED, ..Listing::default() };
        let folder = Listing { separator: Some(SEPARATOR.into()), ..search.clone() };
        [View::Front, View::List(search), View::List(folder), View::Key(key.into())]
    }

    #[test]
    fn hostile_keys_values_and_names_are_only_text() {
        const SCRIPT: &str = "\"'></pre><script>alert(1)</script>&amp;<!--\u{202e}\r\0";
        const OWN_TAGS: &str = "!DOCTYPE html head meta link title style body header h1 h2 p a b i \
            dl div dt dd nav ul li form input button table tr th td pre svg path line text footer";

        let keys = [SCRIPT.to_owned(), format!("{SCRIPT}/{SCRIPT}")];
        let json = format!("[{}]", crate::text::json::quoted(SCRIPT));
        for value in [SCRIPT.as_bytes(), json.as_bytes(), b"\xff<script>"] {
            for view in views(SCRIPT, SCRIPT) {
                let page = render(&view, &mut store_with(&keys, value), SCRIPT);

                for after_bracket in page.split('<').skip(1) {
                    let tag = after_bracket.trim_start_matches('/').split([' ', '>']).next();
                    assert!(OWN_TAGS.split(' ').any(|own| Some(own) == tag), "{tag:?} in {page}");
                }
                let is_unsafe =
                    |char: char| (char != '\n' && char.is_control()) || char == '\u{202e}';
                assert!(!page.contains(is_unsafe), "{page}");
            }
        }
    }

    #[test]
    fn the_longest_keys_and_values_with_the_worst_escaping_fit_the_page() {
        // An ampersand takes the most room: 5 bytes as text, and 3 in a link.
        let worst = "&".repeat(MAX_HTML_BYTES);
        let mut prefixes = Vec::new();
        for folder_bytes in [0, 64, 1_000, MAX_KEY_BYTES] {
            let path = format!("{}/", &worst[..folder_bytes])
                .repeat(MAX_KEY_BYTES / folder_bytes.max(1) + 1);
            let lengths = [0, 500, 1_024, MAX_LINKED_BYTES - 3, MAX_KEY_BYTES - 3];
            prefixes.extend(lengths.map(|length| path[..length].to_owned()));
        }

        for prefix in &prefixes {
            let length = prefix.len();
            let key = |number| format!("{:&<MAX_LINKED_BYTES$}", format!("{prefix}{number:03}"));
            let keys: Vec<String> = (0..=MAX_LISTED).map(key).collect();
            let mut store = store_with(&keys, worst.as_bytes());

            for view in views(prefix, &keys[0]) {
                let page = render(&view, &mut store, &worst);
                assert!(page.len() <= MAX_HTML_BYTES, "{} bytes for {length}", page.len());

                if matches!(view, View::List(_)) {
                    let is_linked = length < MAX_LINKED_BYTES;
                    let way_on = if is_linked { "More keys" } else { "try a longer prefix" };
                    assert!(page.contains(way_on), "{page}");
                }
            }
        }
    }
}
