//! The status page at `/`: this node, its members, propagation delays and the latest writes.
//!
//! It is a single self-refreshing HTML document without scripts or external resources, meant for
//! `kubectl port-forward`. Its size is bounded, so it may omit members and keys.

use crate::api::encoding::Sink;
use crate::api::html::{Excerpt, escape, size};
use crate::api::problems::Problem;
use crate::core::duration::seconds;
use crate::core::gossip::{Member, Members, Process};
use crate::core::histogram::{DELAY_BOUNDS_MS, Histogram};
use crate::core::store::{Store, Version};
use std::net::SocketAddr;
use std::time::Duration;

pub const MAX_HTML_BYTES: usize = 10_000;

/// Members that agree with this node are sorted last, and so are omitted first.
const MAX_SHOWN_MEMBERS: usize = 12;

const REFRESH_S: u32 = 5;

/// The longest name, reason, key and value that are shown.
const NAME_COLUMNS: usize = 64;
const REASON_COLUMNS: usize = 100;
const KEY_COLUMNS: usize = 48;
const VALUE_COLUMNS: usize = 40;

/// The same for what was seen of a problem, and the space in which problems are explained.
const SEEN_COLUMNS: usize = 200;
const MAX_PROBLEM_DETAILS_BYTES: usize = 1_200;

/// Space reserved for everything after the table of keys.
const MAX_END_BYTES: usize = 300;

const STYLE: &str = include_str!("status_page.css");

/// The name of the pod of a process, if it is known.
pub type Names<'a> = &'a dyn Fn(u32) -> Option<String>;

/// The facts about the node itself.
pub struct Overview<'a> {
    /// The pod's name; empty if it is unknown.
    pub pod: &'a str,
    pub node: u32,
    pub names: Names<'a>,
    pub cluster: &'a str,
    pub version: &'a str,
    pub age_ms: u64,
    /// Why the node is not ready; none if it is.
    pub not_ready: Option<&'a str>,
    pub is_full: bool,
    pub problems: &'a [Problem],
    pub keys: usize,
    pub bytes: u64,
    pub max_bytes: u64,
    /// The current time in Unix milliseconds.
    pub now_ms: u64,
}

/// The most keys that are shown.
pub const MAX_LATEST: usize = 24;

struct RecentWrite {
    version: Version,
    key: Excerpt,
    value: Excerpt,
    expires_ms: Option<u64>,
}

/// The most recently written keys, newest first.
#[derive(Default)]
pub struct Latest(Vec<RecentWrite>);

impl Latest {
    pub fn of(store: &Store, wall_ms: u64) -> Self {
        let written = store.newest_values(wall_ms).map(|entry| RecentWrite {
            version: entry.version,
            key: Excerpt::of(entry.key_bytes()),
            value: Excerpt::of(entry.value().unwrap_or_default()),
            expires_ms: entry.expires_ms(),
        });
        Self(written.take(MAX_LATEST).collect())
    }
}

/// The whole page; `members` is what [`members`] returns.
pub fn render(state: &Overview<'_>, members: &str, delays: &Histogram, latest: &Latest) -> String {
    let mut out = format!(
        "<!DOCTYPE html><html lang=en><head><meta charset=utf-8>\
         <meta name=viewport content=\"width=device-width\">\
         <meta http-equiv=refresh content={REFRESH_S}><link rel=icon href=data:,><title>"
    );
    let name = if state.pod.is_empty() { "gossip-sidecar" } else { state.pod };
    escape(&mut out, name, NAME_COLUMNS);
    write!(out, "</title><style>{STYLE}</style></head><body>\n<h1>");
    escape(&mut out, name, NAME_COLUMNS);
    out += "</h1>\n<p>";
    match (state.not_ready, state.is_full) {
        (None, false) => out += "<b class=g>ready</b>",
        (None, true) => out += "<b class=a>full</b> – this pod lacks what others have",
        (Some(reason), _) => {
            out += "<b class=a>not ready</b> – ";
            escape(&mut out, reason, REASON_COLUMNS);
        }
    }
    out += "</p>\n<dl>";
    for (name, fact) in [
        ("Node", format!("{:08x}", state.node)),
        ("Up for", span(state.age_ms)),
        ("Keys", state.keys.to_string()),
        ("Stored", size(state.bytes)),
        ("Limit", size(state.max_bytes)),
        ("Cluster", state.cluster.to_owned()),
        ("Version", state.version.to_owned()),
    ] {
        write!(out, "<div><dt>{name}</dt><dd>");
        escape(&mut out, &fact, NAME_COLUMNS);
        out += "</dd></div>";
    }
    out += "</dl>\n";
    out += &problems(state.problems);
    writeln!(out, "<h2>Members</h2>\n{members}<h2>Propagation delay</h2>");
    writeln!(out, "{}<h2>Keys</h2>", histogram(delays));
    add_keys(&mut out, state, &latest.0);
    out += "<p><a href=keys>all keys</a> · <a href=peers>peers</a> · <a href=stats>stats</a> · \
            <a href=metrics>metrics</a></p>\n</body></html>\n";
    out
}

/// The section about the problems, if there are any. Those that do not fit are only named.
fn problems(problems: &[Problem]) -> String {
    if problems.is_empty() {
        return String::new();
    }

    let mut out = "<h2><a href=problems>Problems</a></h2>\n".to_owned();
    for Problem { kind, seen } in problems {
        let mut details = " – ".to_owned();
        escape(&mut details, seen, SEEN_COLUMNS);
        write!(details, "; {}", kind.remedy());
        if out.len() + details.len() > MAX_PROBLEM_DETAILS_BYTES {
            details.clear();
        }
        writeln!(out, "<p><b class=r>{}</b>{details}</p>", kind.name());
    }
    out
}

/// The section about the members.
pub fn members(members: &Members<SocketAddr>, names: Names<'_>, age_ms: u64) -> String {
    let listed: Vec<_> =
        members.all().iter().map(|member| (member, members.process(member))).collect();
    if listed.is_empty() {
        return "<p>No other pod is listed in DNS.</p>\n".to_owned();
    }
    let agrees = |(member, process): &(&Member<_>, Option<&Process>)| {
        member.failures == 0 && process.is_some_and(|process| process.agreed)
    };
    let agreeing = listed.iter().filter(|member| agrees(member)).count();
    let mut out = format!("<p>{agreeing} of {} agree with this node.</p>\n<table>", listed.len());
    out +=
        "<tr><th>Address<th>Node<th>State<th class=n>Last exchange<th class=\"n h\">Clock</tr>\n";
    let differing = listed.iter().filter(|member| !agrees(member));
    let in_order = differing.chain(listed.iter().filter(|member| agrees(member)));
    for &(member, process) in in_order.take(MAX_SHOWN_MEMBERS) {
        out += &member_row(member, process, names, age_ms);
    }
    out += "</table>\n";
    if let others @ 1.. = listed.len().saturating_sub(MAX_SHOWN_MEMBERS) {
        writeln!(out, "<p>And {others} more, all of them in <a href=peers>/peers</a>.</p>");
    }
    out
}

fn member_row(
    member: &Member<SocketAddr>,
    process: Option<&Process>,
    names: Names<'_>,
    age_ms: u64,
) -> String {
    let unknown = || "–".to_owned();
    let node = member.node.map_or_else(unknown, |node| name_or_id(node, names));
    let state = match (member.failures, process) {
        (0, None) => "<td>unknown".to_owned(),
        (0, Some(process)) if process.agreed => "<td class=g>agrees".to_owned(),
        (0, Some(_)) => "<td class=a>differs".to_owned(),
        (failures, _) => format!("<td class=r>failed ×{failures}"),
    };
    let ago = |process: &Process| format!("{} ago", span(age_ms.saturating_sub(process.at_ms)));
    let last = process.map_or_else(unknown, ago);
    let offset_ms = process.and_then(|process| process.clock_offset_ms);
    let offset = offset_ms.map_or_else(unknown, |offset_ms| {
        let sign = if offset_ms < 0 { "−" } else { "+" };
        format!("{sign}{}", span(offset_ms.unsigned_abs()))
    });
    let address = member.address;
    format!(
        "<tr><td class=k>{address}<td class=w>{node}{state}<td class=n>{last}<td class=\"n h\">{offset}</tr>\n"
    )
}

/// The delays as bars, and in words.
fn histogram(delays: &Histogram) -> String {
    /// The horizontal distance between bars, and the gap within it.
    const PITCH: usize = 30;
    const GAP: usize = 4;
    /// The height of the longest bar.
    const HEIGHT: u64 = 72;
    const BARS: usize = DELAY_BOUNDS_MS.len() + 1;
    let cumulative = delays.cumulative();
    let all = cumulative[BARS - 1];
    if all == 0 {
        return "<p>No write of another pod has arrived yet.</p>\n".to_owned();
    }
    let within = |percent: u64| {
        let rank = (u128::from(all) * u128::from(percent)).div_ceil(100);
        match cumulative.iter().position(|&count| u128::from(count) >= rank) {
            Some(bar) if bar < BARS - 1 => format!("within {}", span(DELAY_BOUNDS_MS[bar])),
            _ => format!("after more than {}", span(DELAY_BOUNDS_MS[BARS - 2])),
        }
    };
    let mut out =
        format!("<p>Half of {all} records arrived {}, 99 % {}.</p>\n", within(50), within(99));
    let counts: [u64; BARS] =
        std::array::from_fn(|bar| cumulative[bar] - if bar > 0 { cumulative[bar - 1] } else { 0 });
    let most = counts.into_iter().max().unwrap_or(1).max(1);
    let width = PITCH * BARS;
    let height = HEIGHT + 20;
    let mut path = String::new();
    let mut labels = String::new();
    for (bar, count) in counts.into_iter().enumerate() {
        let x = bar * PITCH;
        if count > 0 {
            // A non-empty bucket is always visible.
            let bar_height = (u128::from(count) * u128::from(HEIGHT) / u128::from(most)).max(1);
            let left = x + GAP / 2;
            let width = PITCH - GAP;
            write!(path, "M{left} {HEIGHT}v-{bar_height}h{width}v{bar_height}z");
        }
        let label = match DELAY_BOUNDS_MS.get(bar) {
            Some(&bound_ms @ ..1_000) => format!("{bound_ms}{}", if bar == 0 { " ms" } else { "" }),
            Some(&bound_ms) => format!("{} s", seconds(Duration::from_millis(bound_ms))),
            None => "more".to_owned(),
        };
        let x = x + PITCH / 2;
        let y = HEIGHT + 14;
        write!(labels, "<text x={x} y={y}>{label}</text>");
    }
    writeln!(
        out,
        "<svg viewBox=\"0 0 {width} {height}\" role=img><title>Records by delay in ms</title>\
         <path d=\"{path}\"/><line x2={width} y1={HEIGHT} y2={HEIGHT} />{labels}</svg>"
    );
    out
}

/// Appends as many keys as fit on the page.
fn add_keys(out: &mut String, state: &Overview<'_>, keys: &[RecentWrite]) {
    if keys.is_empty() {
        return out.push_str("<p>There are none.</p>\n");
    }
    *out += "<table><tr><th>Key<th>Value<th class=n>Age<th class=n>Written by</tr>\n";
    let mut shown = 0;
    for written in keys {
        let row = key_row(written, state);
        if out.len() + row.len() + MAX_END_BYTES > MAX_HTML_BYTES {
            break;
        }
        *out += &row;
        shown += 1;
    }
    *out += "</table>\n";
    if state.keys > shown {
        writeln!(out, "<p>The latest {shown} are shown, and not {} more.</p>", state.keys - shown);
    }
}

fn key_row(written: &RecentWrite, state: &Overview<'_>) -> String {
    let mut row = "<tr><td class=k>".to_owned();
    written.key.write(&mut row, KEY_COLUMNS);
    row += "<td class=k>";
    written.value.write(&mut row, VALUE_COLUMNS);
    if let Some(expires_ms) = written.expires_ms {
        let left = span(expires_ms.saturating_sub(state.now_ms));
        write!(row, " <i>expires in {left}</i>");
    }
    let age = span(state.now_ms.saturating_sub(written.version.ms()));
    let node = written.version.node();
    let is_unnamed_own = node == state.node && (state.names)(node).is_none();
    let node = if is_unnamed_own { "this node".to_owned() } else { name_or_id(node, state.names) };
    row + &format!("<td class=n>{age}<td class=\"n w\">{node}</tr>\n")
}

fn name_or_id(node: u32, names: Names<'_>) -> String {
    let Some(name) = names(node) else { return format!("{node:08x}") };
    let mut text = "<span>".to_owned();
    escape(&mut text, &name, NAME_COLUMNS);
    text + "</span>"
}

/// A human-readable duration, rounded down.
fn span(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..60_000 => format!("{} s", ms / 1_000),
        60_000..3_600_000 => format!("{} min", ms / 60_000),
        3_600_000..172_800_000 => format!("{} h", ms / 3_600_000),
        _ => format!("{} d", ms / 86_400_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::problems::ProblemKind;
    use crate::core::exchange::Summary;
    use crate::core::gossip::Failure;
    use crate::core::store::{Limits, Store};

    const NOW_MS: u64 = 1_700_000_000_000;
    const SCRIPT: &str = "\"'><script>alert(1)</script>&amp;<!--\u{202e}\r\n\0";

    fn state() -> Overview<'static> {
        Overview {
            pod: "pod-1",
            node: 0x1a,
            names: &|_| None,
            cluster: "default",
            version: "0.1.0",
            age_ms: 3_600_000,
            not_ready: None,
            is_full: false,
            problems: &[],
            keys: 0,
            bytes: 100,
            max_bytes: 64 << 20,
            now_ms: NOW_MS,
        }
    }

    fn latest(pairs: &[(&str, &[u8])]) -> Latest {
        let limits = Limits { max_store_bytes: u64::MAX / 2, tombstone_ttl_ms: 1_000_000 };
        let mut store = Store::new(0x1a, 1, limits);
        for (number, (key, value)) in pairs.iter().enumerate() {
            let ttl_ms = (number % 2 == 1).then_some(90_000);
            let _ = store.put(key, (*value).into(), ttl_ms, NOW_MS - 2_000);
        }
        Latest::of(&store, NOW_MS)
    }

    fn delays(all: &[u64]) -> Histogram {
        let mut delays = Histogram::default();
        all.iter().for_each(|&delay_ms| delays.record(delay_ms, &DELAY_BOUNDS_MS));
        delays
    }

    fn many_members(count: u16) -> Members<SocketAddr> {
        let address = |number| SocketAddr::from((([0xfd00, 1, 2, 3, 4, 5, 6, number]), 46747));
        let addresses: Vec<SocketAddr> = (0..count).map(address).collect();
        let mut members = Members::default();
        members.set_addresses(&addresses);
        for (number, &address) in addresses.iter().enumerate() {
            let summary = Summary {
                peer: Some(u32::MAX - number as u32),
                complete: true,
                clock_offset_ms: Some(-700),
                ..Summary::default()
            };
            members.record_exchange(Some(address), &summary, 1_000);
        }
        members
    }

    /// The tags and what is between them.
    fn tags(page: &str) -> Vec<&str> {
        page.split('<').skip(1).filter_map(|rest| rest.split([' ', '>']).next()).collect()
    }

    #[test]
    fn hostile_keys_values_and_names_are_only_text() {
        let long = SCRIPT.repeat(100);
        let pairs = [(SCRIPT, SCRIPT.as_bytes()), (&long, long.as_bytes()), ("", b"\xff<script>")];
        let state = Overview { pod: SCRIPT, not_ready: Some(SCRIPT), keys: 3, ..state() };
        let page = render(
            &state,
            &members(&many_members(1), &|_| None, 2_000),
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
        let is_hidden = |char: char| char != '\n' && char.is_control() || char == '\u{202e}';
        assert!(!page.contains(is_hidden));
    }

    #[test]
    fn the_page_is_bounded_and_says_what_it_leaves_out() {
        // What takes most: 5 bytes a column.
        let worst = "&".repeat(1000);
        let keys: Vec<String> = (0..30).map(|number| format!("{number:02}{worst}")).collect();
        let pairs: Vec<_> = keys.iter().map(|key| (&**key, worst.as_bytes())).collect();
        let state = Overview {
            pod: &worst,
            not_ready: Some(&worst),
            cluster: &worst,
            keys: usize::MAX,
            bytes: u64::MAX,
            max_bytes: u64::MAX,
            ..state()
        };
        let mut every = Histogram::default();
        DELAY_BOUNDS_MS.iter().for_each(|bound| every.record(*bound, &DELAY_BOUNDS_MS));
        every.record(u64::MAX, &DELAY_BOUNDS_MS);
        let mut all = members(&many_members(1000), &|_| Some("n".repeat(63)), u64::MAX);
        assert!(all.contains("1000 of 1000 agree") && all.contains("And 988 more"), "{all}");
        let page = render(&state, &all, &every, &latest(&pairs));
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
            render(&Overview { problems: &problems, ..state }, &all, &every, &latest(&pairs));
        assert!(page.len() <= MAX_HTML_BYTES, "{}", page.len());
        assert!(ProblemKind::ALL.iter().all(|kind| page.contains(kind.name())), "{page}");

        // With short keys there is room for all that are collected.
        let pairs: Vec<_> = keys.iter().map(|key| (&key[..2], &b"value"[..])).collect();
        all = members(&many_members(5), &|_| None, 0);
        let page = render(&Overview { keys: 30, ..self::state() }, &all, &every, &latest(&pairs));
        assert!(page.contains("The latest 24 are shown, and not 6 more"), "{page}");
    }

    #[test]
    fn a_member_that_does_not_agree_comes_first() {
        let mut known = many_members(20);
        let [bad, other] = [19, 18].map(|index| known.all()[index].address);
        known.failed(bad, Failure::default(), 0);
        known.failed(bad, Failure::default(), 0);
        let differs = Summary { peer: Some(7), complete: true, taken: 1, ..Summary::default() };
        known.record_exchange(Some(other), &differs, 4_000);
        let shown = members(&known, &|_| None, 64_000);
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
        assert_eq!(members(&known, &|_| None, 0), "<p>No other pod is listed in DNS.</p>\n");
        known.set_addresses(&[SocketAddr::from(([127, 0, 0, 1], 1))]);
        assert!(members(&known, &|_| None, 0).contains("<td class=w>–<td>unknown<td class=n>–"));
        let page =
            render(&Overview { pod: "", ..state() }, "", &Histogram::default(), &Latest::default());
        assert!(page.contains("<h1>gossip-sidecar</h1>") && page.contains("There are none"));
        assert!(page.contains("<b class=g>ready</b>") && page.contains("No write of another pod"));
        let full = render(
            &Overview { is_full: true, ..state() },
            "",
            &Histogram::default(),
            &Latest::default(),
        );
        assert!(full.contains("<b class=a>full</b>"));
    }

    #[test]
    fn age_origin_and_expiry_of_a_key_are_shown() {
        let pairs = [("a", &b"1"[..]), ("b", b"2")];
        let foreign = Overview { node: 7, keys: 2, ..state() };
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
    fn delays_are_summed_up_in_words_and_bars() {
        let text =
            histogram(&delays(&[3; 98].into_iter().chain([400, 20_000]).collect::<Vec<_>>()));
        assert!(
            text.contains("Half of 100 records arrived within 5 ms, 99 % within 500 ms."),
            "{text}"
        );
        assert!(text.contains("M62 72v-72h26v72z") && text.contains("M362 72v-1h26v1z"), "{text}");
        assert!(
            histogram(&delays(&[20_000]))
                .contains("Half of 1 records arrived after more than 10 s")
        );
    }

    #[test]
    fn spans_are_rounded_down() {
        for (ms, wanted) in [
            (0, "0 ms"),
            (999, "999 ms"),
            (59_999, "59 s"),
            (3_599_999, "59 min"),
            (172_799_999, "47 h"),
            (172_800_000, "2 d"),
        ] {
            assert_eq!(span(ms), wanted);
        }
    }

    #[test]
    fn the_latest_keys_come_first_and_no_others() {
        let limits = Limits { max_store_bytes: u64::MAX / 2, tombstone_ttl_ms: 1_000_000 };
        let mut store = Store::new(1, 1, limits);
        let wall_ms = 1_700_000_000_000;
        for number in 0..MAX_LATEST + 10 {
            let _ = store.put(&format!("key {number}"), Vec::new(), None, wall_ms);
        }
        assert!(store.delete(&format!("key {}", MAX_LATEST + 9), wall_ms).is_some());
        let wanted: Vec<Version> = (9..MAX_LATEST + 9)
            .rev()
            .map(|number| store.find(&format!("key {number}"), wall_ms).unwrap().version)
            .collect();
        let Latest(latest) = Latest::of(&store, wall_ms);
        assert_eq!(Vec::from_iter(latest.iter().map(|written| written.version)), wanted);
    }
}
