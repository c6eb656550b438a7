//! Defaults: each file in `DEFAULTS_DIR` is read as the value of the key with its path, as long as
//! the map has no value for that key. A value in the map is said to *cover* the default.

use super::etag;
use crate::support::{
    Cluster, Node, Response, Scratch, assert_refused, clean_command, eventually, request_bytes,
    same,
};
use std::ffi::OsStr;
use std::fs;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// A folder as the kubelet mounts a ConfigMap; removed when dropped.
struct ConfigMap {
    path: PathBuf,
    generation: u32,
    _parent: Scratch,
}

impl ConfigMap {
    fn new(files: &[(&str, &[u8])]) -> Self {
        let parent = Scratch::new();
        let path = Path::new(&parent.path).join("defaults");
        let mut folder = Self { path, generation: 0, _parent: parent };
        folder.publish(files);
        folder
    }

    /// The setting that makes a node read its defaults from this folder.
    fn setting(&self) -> [(&str, &str); 1] {
        [("DEFAULTS_DIR", self.path.to_str().expect("it is UTF-8"))]
    }

    /// Replaces all files in one step, like the kubelet: it fills a new folder, and then points
    /// the link `..data` at that folder.
    fn publish(&mut self, files: &[(&str, &[u8])]) {
        let old = format!("..generation_{}", self.generation);
        self.generation += 1;
        let new = format!("..generation_{}", self.generation);

        for (name, value) in files {
            let file = self.path.join(&new).join(name);
            fs::create_dir_all(file.parent().expect("it is in a folder"))
                .expect("the folder is writable");
            fs::write(file, value).expect("there is room");
            let top = name.split('/').next().expect("a name has a first part");
            let _ = symlink(Path::new("..data").join(top), self.path.join(top));
        }

        fs::create_dir_all(self.path.join(&new)).expect("the folder is writable");
        symlink(&new, self.path.join("..data_tmp")).expect("the folder is writable");
        fs::rename(self.path.join("..data_tmp"), self.path.join("..data"))
            .expect("the folder is writable");
        let _ = fs::remove_dir_all(self.path.join(old));
    }
}

#[test]
fn a_default_is_read_where_the_map_has_no_value() {
    let files: [(&str, &[u8]); 3] =
        [("flags/shop", b"off"), ("limit", b"10"), ("bytes", b"\xff\0")];
    let folder = ConfigMap::new(&files);
    let node = Node::alone(&folder.setting());
    let mut client = node.client();

    let default = client.get("/map/flags%2Fshop");
    assert_eq!((default.status, &default.body[..]), (200, &b"off"[..]));
    assert_eq!(default.header("Default"), Some("true"));
    assert_eq!((default.header("Last-Modified"), default.header("Written-By")), (None, None));

    // The kubelet's own entries, such as `..data`, are not keys.
    assert_eq!(client.get("/keys").text(), "bytes\nflags/shop\nlimit\n");
    assert_eq!(client.get("/map?k=limit&k=flags/shop").text(), "limit=10\nflags/shop=off\n");

    let json = client.request("GET", "/map?k=limit", &[("Accept", "application/json")], b"");
    assert_eq!(json.text(), "{\"limit\":\"10\"}\n");

    let records = client.get("/map?k=limit&k=bytes&meta=true").text();
    assert!(
        records.starts_with("{\"bytes\":{\"value\":{\"base64\":\"/wA=\"},\"version\":\"0000000000")
    );
    assert_eq!(records.matches(",\"default\":true}").count(), 2, "{records}");

    // A conditional write sees the default as the current value, and covers it.
    assert_refused(&put_if(&node, "If-None-Match", "*"), 412);
    assert_refused(&put_if(&node, "If-Match", "\"0000000000000000-00000000\""), 412);
    assert_eq!(put_if(&node, "If-Match", &etag(&default)).status, 201, "the key is new to the map");
    let value = client.get("/map/flags%2Fshop");
    assert_eq!((&value.body[..], value.header("Default")), (&b"on"[..], None));
    assert_eq!(value.header("Written-By"), Some(&*node.stats()["node"]));

    let record = client.get("/map?k=flags/shop&meta=true").text();
    let origin = format!("\"origin\":\"{}\"}}}}\n", node.stats()["node"]);
    assert!(record.contains("\"modifiedMs\":1") && record.ends_with(&origin), "{record}");
    assert_refused(&client.get("/map?k=limit&meta=yes"), 422);

    assert_eq!(client.get("/keys").text(), "bytes\nflags/shop\nlimit\n");

    // A deletion uncovers the default.
    assert_eq!(node.request("DELETE", "/map/flags%2Fshop", b"").status, 204);
    assert_eq!(etag(&client.get("/map/flags%2Fshop")), etag(&default));
    let again = node.request("DELETE", "/map/flags%2Fshop", b"");
    assert_refused(&again, 404);
    assert!(again.text().contains("default"), "{}", again.text());

    assert_eq!((node.count("keys"), node.count("defaults")), (0, 3));
}

/// Writes `on` to `flags/shop` under a precondition.
fn put_if(node: &Node, header: &str, tag: &str) -> Response {
    node.client().request("PUT", "/map/flags%2Fshop", &[(header, tag)], b"on")
}

#[test]
fn a_starting_node_serves_no_default_since_a_peer_may_have_a_value() {
    let folder = ConfigMap::new(&[("flag", b"off")]);
    let addresses = Cluster::addresses(2);
    let waiting = addresses.start(0, &[&folder.setting()[..], &[("READY_TIMEOUT", "1h")]].concat());
    assert_refused(&waiting.client().get("/map/flag"), 503);

    let _other = addresses.start(1, &[]);
    waiting.wait_until_ready();
    assert_eq!(waiting.read("flag"), "off");
}

#[test]
fn a_change_of_the_files_is_read_and_wakes_blocking_queries() {
    let mut folder = ConfigMap::new(&[("flag", b"off"), ("other", b"1"), ("covered", b"1")]);
    let node = Node::alone(&folder.setting());
    node.write("covered", "v");
    let digest = node.stats()["defaultsDigest"].clone();

    let send_query = |path: &str| {
        let known = etag(&node.client().get(path));
        let mut client = node.client();
        let target = format!("{path}?wait=60s");
        client.send(request_bytes("GET", &target, &[("If-None-Match", &known)], b""));
        client
    };
    let mut flag = send_query("/map/flag");
    let mut other = send_query("/map/other");
    let mut keys = send_query("/keys");
    let mut covered = send_query("/map/covered");
    eventually("all block", || same(node.count("blockedRequests"), 4));

    folder.publish(&[("flag", b"on"), ("covered", b"2")]);
    assert_eq!(flag.response().text(), "on");
    assert_refused(&other.response(), 404);
    assert_eq!(keys.response().text(), "covered\nflag\n");
    assert_ne!(node.stats()["defaultsDigest"], digest);

    // The value that covers its default has not changed.
    assert_eq!(node.count("blockedRequests"), 1);
    node.write("covered", "w");
    assert_eq!(covered.response().text(), "w");
}

#[test]
fn a_page_of_values_and_a_feed_contain_defaults() {
    let folder = ConfigMap::new(&[("a", b"1"), ("b", b"2"), ("c", b"\n")]);
    let node = Node::alone(&folder.setting());
    node.write("b", "3");

    let ndjson = ("Accept", "application/x-ndjson");
    let page = node.client().request("GET", "/map?prefix=", &[ndjson], b"");
    let text = page.text();
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].starts_with("{\"key\":\"a\",\"value\":\"1\",\"version\":\"0000000000"));
    assert!(lines[0].ends_with(",\"default\":true}"), "{text}");
    assert!(lines[1].contains("\"origin\":"), "{text}");

    let request =
        "GET /map?prefix= HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n";
    let mut feed = node.send(request);
    let mut events = String::new();
    let mut read_until = |text: &str| {
        while !(events.ends_with("\n\n") && events.contains(text)) {
            let mut byte = [0];
            feed.stream.read_exact(&mut byte).expect("the events come");
            events.push(char::from(byte[0]));
        }
        events.clone()
    };

    let state = read_until("event: synced");
    assert!(
        state.contains("\"key\":\"a\",\"value\":\"1\"") && state.contains("\"value\":\"3\""),
        "{state}"
    );

    // Deleting a value that covers a default is reported as a new value, not as a deletion.
    assert_eq!(node.request("DELETE", "/map/b", b"").status, 204);
    let since = [ndjson, ("If-None-Match", page.header("ETag").expect("it has one"))];
    let changes = node.client().request("GET", "/map?prefix=&wait=1s", &since, b"").text();
    assert_eq!(changes.lines().count(), 1, "{changes}");
    assert!(changes.starts_with("{\"key\":\"b\",\"value\":\"2\","), "{changes}");
    assert!(changes.ends_with(",\"default\":true}\n"), "{changes}");

    let events = read_until("\"key\":\"b\",\"value\":\"2\"");
    assert!(
        events.ends_with("\"default\":true}\n\n") && !events.contains("event: delete"),
        "{events}"
    );
}

#[test]
fn defaults_are_not_gossiped_and_their_digest_is_that_of_their_content() {
    let files: [(&str, &[u8]); 2] = [("a", b"1"), ("b", b"2")];
    let folder = ConfigMap::new(&files);
    let same_folder = ConfigMap::new(&files);
    let other_folder = ConfigMap::new(&files[..1]);
    let addresses = Cluster::addresses(4);
    let fast = ("SYNC_INTERVAL", "50ms");
    let start =
        |index, settings: &[(&str, &str)]| addresses.start(index, &[&[fast], settings].concat());
    let nodes = [
        start(0, &folder.setting()),
        start(1, &same_folder.setting()),
        start(2, &other_folder.setting()),
        start(3, &[]),
    ];
    nodes.iter().for_each(Node::wait_until_ready);

    nodes[0].write("c", "3");
    for node in &nodes {
        node.wait_for("c", "3");
    }

    assert_eq!(nodes[2].read("b"), "(absent)");
    assert_eq!(nodes[3].read("a"), "(absent)");

    let stat_of_each = |name: &str| nodes.each_ref().map(|node| node.stats()[name].clone());
    let [original, same_content, other, none] = stat_of_each("defaultsDigest");
    assert_eq!(original, same_content);
    assert_ne!(original, other);
    assert_ne!(other, none);
    assert_eq!(none, "0000000000000000");

    // Different defaults do not make the digests of the maps differ.
    let [first, ..] = stat_of_each("digest");
    assert!(stat_of_each("digest").iter().all(|other| *other == first));

    let metrics = nodes[0].client().get("/metrics").text();
    let info = format!("gossip_sidecar_defaults_info{{digest=\"{original}\"}} 1\n");
    assert!(
        metrics.contains(&info) && metrics.contains("gossip_sidecar_defaults 2\n"),
        "{metrics}"
    );
}

#[test]
fn what_cannot_be_a_default_is_left_out_with_a_warning_that_names_it() {
    let folder = ConfigMap::new(&[("good", b"1"), ("large", &[b'x'; 101])]);
    let deep = "d/".repeat(9);
    fs::create_dir_all(folder.path.join(&deep)).expect("the folder is writable");
    fs::write(folder.path.join(deep).join("file"), "x").expect("the folder is writable");
    fs::write(folder.path.join("key-of-20-characters"), "x").expect("the folder is writable");
    fs::write(folder.path.join(OsStr::from_bytes(b"\xff")), "x").expect("the folder is writable");
    symlink("nowhere", folder.path.join("dangling")).expect("the folder is writable");
    let fifo = clean_command("mkfifo").arg(folder.path.join("fifo")).status();
    assert!(fifo.expect("coreutils are installed").success());

    let limits = [("MAX_VALUE_BYTES", "100"), ("MAX_KEY_BYTES", "19")];
    let node = Node::alone(&[&limits[..], &folder.setting()].concat());
    for warning in [
        "large is left out: it has more than 100 bytes (MAX_VALUE_BYTES)",
        "d/d is left out: folders are read to a depth of 8",
        "key-of-20-characters is left out: its key has 20 bytes; the limit is 19 (MAX_KEY_BYTES)",
        "is left out: its name is not UTF-8",
        "dangling is left out: No such file",
        "fifo is left out: it is not a regular file",
    ] {
        node.wait_for_log(warning);
    }

    assert_eq!(node.read("good"), "1");
    assert_eq!(node.read("large"), "(absent)");

    // The known warnings are logged once more when the folder changes, not at every reading.
    fs::write(folder.path.join("late"), "x").expect("the folder is writable");
    node.wait_for("late", "x");
    eventually("one warning for each change", || {
        same(node.log().matches("fifo is left out").count(), 2)
    });
}

#[test]
fn a_symbolic_link_that_leads_in_a_circle_is_followed_to_a_depth() {
    let folder = ConfigMap::new(&[("flag", b"on")]);
    symlink(".", folder.path.join("loop")).expect("the folder is writable");

    let node = Node::alone(&folder.setting());
    node.wait_for_log("loop/loop is left out: folders are read to a depth of 8");
    assert_eq!(node.count("defaults"), 9);
    assert_eq!(node.read("loop/flag"), "on");
}

#[test]
fn the_number_and_the_total_size_of_defaults_are_limited() {
    let folder = ConfigMap::new(&[]);
    let half_mib = vec![b'x'; 512 * 1024];
    for name in ["a", "b", "c"] {
        fs::write(folder.path.join(name), &half_mib).expect("there is room");
    }
    for number in 0..1_001 {
        fs::write(folder.path.join(format!("n{number:04}")), "").expect("there is room");
    }

    let node = Node::alone(&folder.setting());
    node.wait_for_log(
        "/b is left out: it would bring the total size of the defaults to more than 1048576 bytes",
    );
    node.wait_for_log("/n0999 is left out: there are 1000 defaults already");
    node.wait_for_log("/n1000 is left out");
    assert_eq!(node.count("defaults"), 1_000);
    assert_eq!(node.get("a"), Some(half_mib));

    for number in 0..1_000 {
        fs::write(folder.path.join(format!("more{number:04}")), "").expect("there is room");
    }
    node.wait_for_log("at most 2000 file names are read in total");
}

#[test]
fn a_folder_that_cannot_be_read_leaves_the_defaults_as_they_are() {
    let folder = ConfigMap::new(&[("flag", b"off")]);
    let hidden = folder.path.with_extension("hidden");
    fs::rename(&folder.path, &hidden).expect("the folder is writable");

    let node = Node::alone(&folder.setting());
    node.wait_for_log("cannot be read: No such file");
    assert_eq!(node.read("flag"), "(absent)");

    fs::rename(&hidden, &folder.path).expect("the folder is writable");
    node.wait_for("flag", "off");

    let warnings = || node.log().matches("cannot be read").count();
    let before = warnings();
    fs::rename(&folder.path, &hidden).expect("the folder is writable");
    eventually("the missing folder is logged", || same(warnings(), before + 1));
    assert_eq!(node.read("flag"), "off");

    fs::rename(&hidden, &folder.path).expect("the folder is writable");
}

#[test]
fn the_page_marks_defaults_and_the_values_that_hide_one() {
    let folder = ConfigMap::new(&[("flags/a", b"off"), ("flags/b", b"<b>")]);
    let node = Node::alone(&folder.setting());
    node.write("flags/b", "on");
    node.write("flags/c", "on");

    for target in ["/?folder=flags/", "/?prefix=flags/"] {
        let page = node.request("GET", target, &[]).text();
        assert_eq!(page.matches("<tr><td class=name>").count(), 3, "{page}");
        for row in [
            r#"a</a><td class=value>off<td><td class="number pod"><i>default</i>"#,
            "b</a><td class=value>on <i class=a>hides the default</i> &lt;b&gt;<td",
            "c</a><td class=value>on<td",
        ] {
            assert!(page.contains(row), "{row} in {page}");
        }
    }
}

#[test]
fn the_page_of_a_key_shows_its_default_under_a_value_and_after_a_deletion() {
    let folder = ConfigMap::new(&[("flags/a", b"off")]);
    let node = Node::alone(&folder.setting());
    let assert_shows = |parts: &[&str]| {
        let page = node.request("GET", "/?key=flags/a", &[]).text();
        assert!(parts.iter().all(|part| page.contains(part)), "{parts:?} in {page}");
    };
    assert_shows(&["readers get this default.</p>\n<pre>\noff</pre>"]);

    node.write("flags/a", "on");
    assert_shows(&["Value</h2>\n<pre>\non</pre>", "hides this default.</p>\n<pre>\noff</pre>"]);

    assert_eq!(node.request("DELETE", "/map/flags/a", &[]).status, 204);
    assert_shows(&["deleted", "by <b>this pod</b>", "readers get this default.</p>\n<pre>\noff"]);
}

#[test]
fn the_page_of_a_starting_pod_shows_no_default() {
    let folder = ConfigMap::new(&[("flags/a", b"off")]);
    let node = Cluster::addresses(2).start(0, &[folder.setting()[0], ("READY_TIMEOUT", "1h")]);

    for target in ["/", "/?prefix=", "/?folder=flags/", "/?key=flags/a"] {
        let page = node.request("GET", target, &[]).text();
        assert!(page.contains("not ready") && page.contains("has not caught up"), "{page}");
        assert!(!page.contains("?key=") && !page.contains("<pre"), "{page}");
    }
}
