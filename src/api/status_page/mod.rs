//! The status page at `/`: this node, its members, propagation delays and the latest writes.
//! With `?prefix=`, it shows the keys that have this prefix instead.
//!
//! It is a single HTML document without scripts or external resources, meant for
//! `kubectl port-forward`. Its size is bounded, so it lists only some members and keys. To fit
//! in more of them, the HTML omits optional quotes and end tags, and has one-letter class
//! names, which `style.css` explains.

mod overview;
mod delays;
mod keys;
mod text;

pub use self::keys::{LatestWrites, MAX_LATEST, Search};
pub use self::overview::{Overview, members_section};

use self::delays::write_delays;
use crate::api::encoding::Sink;
use crate::core::histogram::Histogram;

pub const MAX_HTML_BYTES: usize = 10_000;

/// Space reserved for everything after the last row of keys.
const MAX_END_BYTES: usize = 300;

const REFRESH_S: u32 = 5;

const STYLESHEET: &str = include_str!("style.css");

const END: &str = "<p><a href=keys>all keys</a> · <a href=peers>peers</a> · \
                      <a href=stats>stats</a> · <a href=metrics>metrics</a></p>\n</body></html>\n";

/// The page at `/`. `members_html` comes from [`members_section`], which the caller runs separately
/// because the members have a lock of their own.
pub fn render(
    overview: &Overview<'_>,
    members_html: &str,
    delays: &Histogram,
    latest: &LatestWrites,
) -> String {
    let mut page = begin_page(overview, Reloading::BySelf);

    page.push_str("<h2>Members</h2>\n");
    page.push_str(members_html);

    page.push_str("<h2>Propagation delay</h2>\n");
    write_delays(&mut page, delays);

    page.push_str("<h2>Keys</h2>\n<p><a href=\"?prefix=\">Search by prefix</a></p>\n");
    latest.write(&mut page, overview, MAX_HTML_BYTES - MAX_END_BYTES);
    page + END
}

/// The page at `/?prefix=PREFIX`. It leaves the room of members and delays to the keys.
pub fn render_search(overview: &Overview<'_>, search: &Search<'_>) -> String {
    // A reload would wipe what somebody is typing into the form.
    let mut page = begin_page(overview, Reloading::ByHand);

    page.push_str("<h2>Keys by prefix</h2>\n<p><a href=.>Back to the live view</a></p>\n");
    search.write(&mut page, overview, MAX_HTML_BYTES - MAX_END_BYTES);
    page + END
}

#[derive(PartialEq, Eq)]
enum Reloading {
    BySelf,
    ByHand,
}

/// Everything up to the problems.
fn begin_page(overview: &Overview<'_>, reloading: Reloading) -> String {
    let mut page = "<!DOCTYPE html><html lang=en>".to_owned();
    page.push_str("<head><meta charset=utf-8><meta name=viewport content=\"width=device-width\">");
    if reloading == Reloading::BySelf {
        write!(page, "<meta http-equiv=refresh content={REFRESH_S}>");
    }
    // An empty icon keeps the browser from asking for `/favicon.ico`.
    page.push_str("<link rel=icon href=data:,>");

    page.push_str("<title>");
    overview.write_title(&mut page);
    page.push_str("</title><style>");
    write_minified(&mut page, STYLESHEET);
    page.push_str("</style></head><body>\n");

    overview.write(&mut page);
    page
}

/// Appends CSS without its comments and layout, which would take the room of a dozen keys.
///
/// This is no general minifier. A comment must be one whole line, and a declaration must not span
/// lines.
fn write_minified(out: &mut String, css: &str) {
    let code_lines = css.lines().map(str::trim).filter(|line| !line.starts_with("/*"));
    for char in code_lines.flat_map(str::chars) {
        let is_optional_space = char == ' ' && out.ends_with([':', ',']);
        if is_optional_space {
            continue;
        }

        // A brace needs no space or semicolon before it.
        if matches!(char, '{' | '}') && out.ends_with([' ', ';']) {
            out.pop();
        }
        out.push(char);
    }
}

#[cfg(test)]
mod tests {
    use super::overview::MAX_SHOWN_MEMBERS;
    use super::*;
    use crate::api::pod_names::PodNames;
    use crate::api::problems::{Problem, ProblemKind};
    use crate::core::exchange::{Completeness, Summary};
    use crate::core::gossip::{Failure, Members};
    use crate::core::histogram::DELAY_BOUNDS_MS;
    use crate::core::store::{Limits, Store};
    use std::net::SocketAddr;

    const NOW_MS: u64 = 1_700_000_000_000;
    const SCRIPT: &str = "\"'><script>alert(1)</script>&amp;<!--\u{202e}\r\n\0";

    fn healthy() -> Overview<'static> {
        Overview {
            pod: "pod-1",
            node: 0x1a,
            names: Box::leak(Box::default()),
            cluster: "default",
            version: "0.1.0",
            uptime_ms: 3_600_000,
            not_ready: None,
            is_full: false,
            problems: &[],
            keys: 0,
            bytes: 100,
            max_bytes: 64 << 20,
            now_ms: NOW_MS,
        }
    }

    fn latest(pairs: &[(&str, &[u8])]) -> LatestWrites {
        LatestWrites::of(&store_with(pairs), NOW_MS)
    }

    fn store_with(pairs: &[(&str, &[u8])]) -> Store {
        let limits = Limits { max_store_bytes: u64::MAX / 2, tombstone_ttl_ms: 1_000_000 };
        let mut store = Store::new(0x1a, 1, limits);
        for (number, (key, value)) in pairs.iter().enumerate() {
            let ttl_ms = (number % 2 == 1).then_some(90_000);
            let _ = store.put(key, (*value).into(), ttl_ms, NOW_MS - 2_000);
        }
        store
    }

    fn many_members(count: u16) -> Members<SocketAddr> {
        let address = |number| SocketAddr::from((([0xfd00, 1, 2, 3, 4, 5, 6, number]), 46747));
        let addresses: Vec<SocketAddr> = (0..count).map(address).collect();
        let mut members = Members::default();
        members.set_listed(&addresses, 0);

        for (number, &address) in addresses.iter().enumerate() {
            let summary = Summary {
                peer: Some(u32::MAX - number as u32),
                completeness: Completeness::Complete,
                clock_offset_ms: Some(-700),
                ..Summary::default()
            };
            members.record_exchange(Some(address), &summary, 1_000);
        }
        members
    }

    /// The names of all start and end tags.
    fn tags(page: &str) -> Vec<&str> {
        page.split('<').skip(1).filter_map(|rest| rest.split([' ', '>']).next()).collect()
    }

    #[test]
    fn hostile_keys_values_and_names_are_only_text() {
        let long = SCRIPT.repeat(100);
        let pairs = [(SCRIPT, SCRIPT.as_bytes()), (&long, long.as_bytes()), ("", b"\xff<script>")];
        let overview = Overview { pod: SCRIPT, not_ready: Some(SCRIPT), keys: 3, ..healthy() };
        let page = render(
            &overview,
            &members_section(&many_members(1), &PodNames::default(), 2_000),
            &Histogram::default(),
            &latest(&pairs),
        );

        let known = [
            "!DOCTYPE", "html", "head", "meta", "link", "title", "/title", "style", "/style",
            "/head", "body", "h1", "/h1", "p", "/p", "b", "/b", "dl", "div", "dt", "/dt", "dd",
            "/dd", "/div", "/dl", "h2", "/h2", "table", "tr", "th", "/tr", "td", "i", "/i",
            "/table", "a", "/a", "/body", "/html",
        ];
        for tag in tags(&page) {
            assert!(known.contains(&tag), "<{tag}> in {page}");
        }

        assert!(page.contains("<td class=k>&#34;&#39;&gt;&lt;script&gt;alert(1)"), "{page}");
        assert!(page.contains("not UTF-8:</i> ff 3c 73"), "{page}");

        let is_unsafe = |char: char| (char != '\n' && char.is_control()) || char == '\u{202e}';
        assert!(!page.contains(is_unsafe));
    }

    #[test]
    fn the_page_is_bounded_and_says_what_it_leaves_out() {
        // An ampersand takes the most room: 5 bytes a column.
        let worst = "&".repeat(1000);
        let keys: Vec<String> = (0..30).map(|number| format!("{number:02}{worst}")).collect();
        let pairs: Vec<_> = keys.iter().map(|key| (&**key, worst.as_bytes())).collect();
        let overview = Overview {
            pod: &worst,
            not_ready: Some(&worst),
            cluster: &worst,
            keys: usize::MAX,
            bytes: u64::MAX,
            max_bytes: u64::MAX,
            ..healthy()
        };

        let mut delays = Histogram::default();
        for bound_ms in DELAY_BOUNDS_MS {
            delays.record(bound_ms, &DELAY_BOUNDS_MS);
        }
        delays.record(u64::MAX, &DELAY_BOUNDS_MS);

        let mut names = PodNames::default();
        for number in 0..MAX_SHOWN_MEMBERS as u32 {
            names.insert(u32::MAX - number, &"n".repeat(63));
        }
        let many = members_section(&many_members(1000), &names, u64::MAX);
        assert_eq!(many.matches("<span>").count(), MAX_SHOWN_MEMBERS);
        assert!(many.contains("1000 of 1000 agree") && many.contains("And 988 more"), "{many}");

        let page = render(&overview, &many, &delays, &latest(&pairs));
        assert!(page.len() <= MAX_HTML_BYTES, "{}", page.len());
        assert!(page.ends_with("</html>\n"));

        let shown = page.matches("this node</tr>").count();
        assert!((3..24).contains(&shown), "{shown} keys");
        assert!(page.contains(&format!(
            "The latest {shown} are shown, and not {} more",
            usize::MAX - shown
        )));

        let problem = |&kind| Problem { kind, seen: worst.clone() };
        let problems: Vec<Problem> = ProblemKind::ALL.iter().map(problem).collect();
        let page =
            render(&Overview { problems: &problems, ..overview }, &many, &delays, &latest(&pairs));
        assert!(page.len() <= MAX_HTML_BYTES, "{}", page.len());
        assert!(ProblemKind::ALL.iter().all(|kind| page.contains(kind.name())), "{page}");

        // With short keys there is room for all that are collected.
        let pairs: Vec<_> = keys.iter().map(|key| (&key[..2], &b"value"[..])).collect();
        let few = members_section(&many_members(5), &PodNames::default(), 0);
        let page = render(&Overview { keys: 30, ..healthy() }, &few, &delays, &latest(&pairs));
        assert!(page.contains("The latest 24 are shown, and not 6 more"), "{page}");
    }

    #[test]
    fn the_worst_search_is_bounded_and_still_leads_on() {
        let worst = "&".repeat(1000);
        let problem = |&kind| Problem { kind, seen: worst.clone() };
        let problems: Vec<Problem> = ProblemKind::ALL.iter().map(problem).collect();
        let overview = Overview {
            pod: &worst,
            not_ready: Some(&worst),
            cluster: &worst,
            problems: &problems,
            ..healthy()
        };

        for (prefix_bytes, way_on) in [(254, "More keys with"), (1000, "try a longer prefix")] {
            let prefix = &worst[..prefix_bytes];
            let keys: Vec<String> = (0..30).map(|number| format!("{prefix}{number:02}")).collect();
            let pairs: Vec<_> = keys.iter().map(|key| (&**key, worst.as_bytes())).collect();

            let search = Search::of(store_with(&pairs).in_order(), prefix, None, NOW_MS);
            let page = render_search(&overview, &search);
            assert!(page.len() <= MAX_HTML_BYTES && page.contains(way_on), "{page}");
        }
    }

    #[test]
    fn a_member_that_does_not_agree_comes_first() {
        let mut known = many_members(20);
        let [failing, differing] = [19, 18].map(|index| known.all()[index].address);
        known.record_failed_exchange(failing, Failure::default(), 0);
        known.record_failed_exchange(failing, Failure::default(), 0);
        let differs = Summary {
            peer: Some(7),
            completeness: Completeness::Complete,
            taken: 1,
            ..Summary::default()
        };
        known.record_exchange(Some(differing), &differs, 4_000);

        let shown = members_section(&known, &PodNames::default(), 64_000);
        assert!(shown.contains("18 of 20 agree"), "{shown}");

        let rows: Vec<&str> = shown.lines().filter(|row| row.starts_with("<tr><td")).collect();
        assert_eq!(rows.len(), MAX_SHOWN_MEMBERS);
        assert!(
            rows[0].contains("00000007<td class=a>differs<td class=n>1 min ago"),
            "{}",
            rows[0]
        );
        assert!(rows[1].contains("<td class=r>failed ×2"), "{}", rows[1]);
        assert!(
            rows[2].contains("<td class=g>agrees") && rows[2].contains("−700 ms"),
            "{}",
            rows[2]
        );
    }

    #[test]
    fn a_node_that_has_met_nobody_says_so() {
        let mut known = Members::default();
        assert_eq!(
            members_section(&known, &PodNames::default(), 0),
            "<p>No other pod is listed in DNS.</p>\n"
        );

        known.set_listed(&[SocketAddr::from(([127, 0, 0, 1], 1))], 0);
        assert!(
            members_section(&known, &PodNames::default(), 0)
                .contains("<td class=w>–<td>unknown<td class=n>–")
        );

        let page = render(
            &Overview { pod: "", ..healthy() },
            "",
            &Histogram::default(),
            &LatestWrites::default(),
        );
        assert!(page.contains("<h1>gossip-sidecar</h1>") && page.contains("There are none"));
        assert!(page.contains("<b class=g>ready</b>") && page.contains("No write of another pod"));

        let full = render(
            &Overview { is_full: true, ..healthy() },
            "",
            &Histogram::default(),
            &LatestWrites::default(),
        );
        assert!(full.contains("<b class=a>full</b>"));
    }

    #[test]
    fn age_origin_and_expiry_of_a_key_are_shown() {
        let pairs = [("a", &b"1"[..]), ("b", b"2")];
        let foreign = Overview { node: 7, keys: 2, ..healthy() };
        let page = render(&foreign, "", &Histogram::default(), &latest(&pairs));
        assert!(
            page.contains("<td class=k>a<td class=k>1<td class=n>2 s<td class=\"n w\">0000001a")
        );
        assert!(
            page.contains("<td class=k>b<td class=k>2 <i>expires in 1 min</i><td class=n>2 s"),
            "{page}"
        );
        assert!(!page.contains("are shown"));
    }

    #[test]
    fn the_stylesheet_loses_only_comments_and_layout() {
        let css = "/* A comment. */\n.w span,\ntd {\n  font: 1em a, b;\n  margin: 0 auto;\n}\n";
        let mut minified = String::new();
        write_minified(&mut minified, css);
        assert_eq!(minified, ".w span,td{font:1em a,b;margin:0 auto}");

        for line in STYLESHEET.lines().map(str::trim) {
            let is_comment = line.starts_with("/*") && line.ends_with("*/");
            let is_code = !line.contains("/*") && line.ends_with(['{', '}', ';', ',']);
            assert!(line.is_empty() || is_comment || is_code, "cannot be minified: {line}");
        }
    }
}
