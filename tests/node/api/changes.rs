//! Who changed a key: the lines of `LOG_CHANGES`, and the headers of a deleted key's 404.

use super::etag;
use crate::support::{Cluster, Node, Response, Scratch, eventually, run_script, same};
use std::fs;
use std::io::{BufRead, BufReader};

const LOG_FLAGS: (&str, &str) = ("LOG_CHANGES", "flags/,config/");

/// The node's lines about changes so far, each from its message on.
fn logged_changes(node: &Node) -> Vec<String> {
    // Lines keep their order, so all earlier ones are there once this one is.
    let marker =
        etag(&node.request("PUT", "/map/config/marker", fastrand::u64(..).to_string().as_bytes()));
    node.wait_for_log(marker.trim_matches('"'));

    let log = node.log();
    let changes = log.lines().filter_map(|line| line.split_once(" level=info msg=\"key "));
    changes
        .map(|(_, change)| change.to_owned())
        .filter(|change| !change.contains("marker"))
        .collect()
}

/// A line without its versions and what it says about the client.
fn essence(line: &str) -> String {
    let (change, _) = line.split_once(" client=").expect("a client over TCP has an address");
    let is_version = |word: &str| word.starts_with("version=") || word.starts_with("previous=");
    let words: Vec<&str> = change.split(' ').filter(|word| !is_version(word)).collect();
    words.join(" ")
}

#[test]
fn each_change_is_logged_once_in_the_group_by_the_pod_that_takes_it() {
    let cluster = Cluster::start(2, &[LOG_FLAGS, ("LOG_LEVEL", "off")]);
    let [first, second] = &cluster.nodes[..] else { unreachable!() };
    let send = |node: &Node, method, target: &str, headers: &[(&str, &str)], body: &str| {
        let target = format!("{target}replicas=all&wait=60s");
        node.client().request(method, &target, headers, body.as_bytes()).status
    };
    let form = [("Content-Type", "application/x-www-form-urlencoded")];

    assert_eq!(send(first, "PUT", "/map/flags/a?", &[], "on"), 201);
    assert_eq!(send(second, "PUT", "/map/flags/a?", &[], "on"), 204);
    assert_eq!(send(second, "PUT", "/map/flags/a?", &[("If-None-Match", "*")], "refused"), 412);
    assert_eq!(
        send(second, "POST", "/map?", &form, "flags/a=off&flags/b=1&flags.other=secret"),
        204
    );
    assert_eq!(send(first, "PUT", "/map/other?", &[], "secret"), 201);
    assert_eq!(
        send(first, "DELETE", "/map?k=flags/b&k=flags/b&k=flags/none&k=other&", &[], ""),
        204
    );
    assert_eq!(send(first, "DELETE", "/map?prefix=fla&", &[], ""), 200);

    let changes_at =
        |node| logged_changes(node).iter().map(|line| essence(line)).collect::<Vec<_>>();
    assert_eq!(
        changes_at(first),
        [
            r#"written" key="flags/a" new="on""#,
            r#"deleted" key="flags/b" old="1""#,
            r#"deleted" key="flags/a" old="off""#,
        ]
    );
    assert_eq!(
        first.log().matches(r#"msg="absent key deleted" key="flags/none" version="#).count(),
        1
    );
    assert_eq!(
        changes_at(second),
        [r#"written" key="flags/a" new="off" old="on""#, r#"written" key="flags/b" new="1""#]
    );
}

#[test]
fn a_line_names_the_change_before_it_across_renewals_and_deletions() {
    let node = Node::alone(&[LOG_FLAGS]);
    for value in ["on", "on", "on", "off"] {
        node.write("flags/a", value);
    }
    node.request("DELETE", "/map/flags/a", &[]);
    node.write("flags/a", "on");

    let lines = logged_changes(&node);
    let column = |name| -> Vec<Option<&str>> {
        lines.iter().map(|line| line.split(' ').find_map(|word| word.strip_prefix(name))).collect()
    };
    let versions = column("version=");
    assert_eq!(column("previous="), [None, versions[0], versions[1], versions[2]]);
}

#[test]
fn a_line_names_the_version_the_time_to_live_and_the_client_but_not_its_token() {
    const TOKEN: &str = "a-token-of-the-shop";
    let scratch = Scratch::new();
    let tokens = scratch.file("tokens", TOKEN);
    let node = Node::alone(&[LOG_FLAGS, ("API_TOKEN_FILE", &tokens), ("MY_POD_NAME", "shop-1")]);

    let bearer = format!("Bearer {TOKEN}");
    let headers = [("Authorization", bearer.as_str()), ("User-Agent", "deploy/1 \" token=ffff")];
    let response = node.client().request("PUT", "/map/flags/a?ttl=1h", &headers, b"on\n\x1b[2J");
    let version = etag(&response).replace('"', "");

    // `printf a-token-of-the-shop | openssl dgst -blake2s256` begins with these digits.
    node.wait_for_log(&format!(
        r#"key="flags/a" version={version} new="on\n\u001b[2J" new_ttl=3600000ms pod="shop-1" token=ea53 agent="deploy/1 \" token=ffff" client=127."#
    ));
    assert!(!node.log().contains(TOKEN));
}

#[test]
fn a_log_that_nobody_reads_holds_a_thousand_deletions_and_counts_what_it_drops() {
    let scratch = Scratch::new();
    let pipe = format!("{}/log", scratch.path);
    run_script(r#"mkfifo "$0""#, &[&pipe]);
    // With the pipe open for writing too, neither side waits for the other to open it.
    let reader = fs::File::options().read(true).write(true).open(&pipe).unwrap();
    let settings = [LOG_FLAGS, ("LOG_PIPE", &pipe)];
    let node = Node::alone_after(Some("exec 2>\"$LOG_PIPE\""), &settings);
    let mut lines = BufReader::new(reader).lines().map(Result::unwrap);

    let value = r#"{"variant": "on"}, "#.repeat(100);
    let mut client = node.client();
    let mut write_flags = |numbers: std::ops::Range<usize>| {
        for number in numbers {
            assert_eq!(client.put(&format!("/map/flags/{number}"), value.as_bytes()).status, 201);
        }
    };
    let delete_flags = || node.request("DELETE", "/map?prefix=flags/", &[]).text();

    write_flags(0..1_000);
    assert_eq!(
        lines.by_ref().filter(|line| line.contains("key written")).take(1_000).count(),
        1_000
    );
    assert_eq!(delete_flags(), "1000\n");
    assert_eq!(node.count("logLinesLost"), 0);

    write_flags(0..2_000);
    let lost = node.count("logLinesLost");
    assert!(lost > 0);

    let mut logged = 0;
    let mut other = Vec::new();
    for line in lines {
        if let Some((_, dropped)) = line.split_once("msg=\"changes not logged\" dropped=") {
            assert_eq!(dropped, lost.to_string());
            break;
        }
        if line.contains("msg=\"key ") { logged += 1 } else { other.push(line) }
    }
    assert_eq!(logged + lost, 3_000);
    assert!(other.iter().any(|line| line.contains("a client deleted 1000 keys")), "{other:?}");
}

/// When and by which pod a 404 says that the key was deleted.
fn deletion_of(node: &Node, key: &str) -> Option<(String, Option<String>)> {
    let response: Response = node.request("GET", &format!("/map/{key}"), &[]);
    assert_eq!(
        (response.status, response.text().as_str()),
        (404, "none of these keys is present\n")
    );
    assert_eq!([response.header("ETag"), response.header("Last-Modified")], [None, None]);

    let time = response.header("Deleted-At")?.to_owned();
    Some((time, response.header("Deleted-By-Pod").map(str::to_owned)))
}

#[test]
fn every_pod_tells_of_a_deletion_but_none_takes_an_expiry_for_one() {
    let addresses = Cluster::addresses(3);
    let first_two = addresses.list_of(&[0, 1]);
    let start = |index, name| {
        addresses.start(index, &[("MY_POD_NAME", name), ("SERVICE_DNS_NAME", &first_two)])
    };
    let cluster = Cluster { nodes: vec![start(0, "shop-1"), start(1, "shop-2")] };
    cluster.nodes.iter().for_each(Node::wait_until_ready);
    let [first, second] = &cluster.nodes[..] else { unreachable!() };
    let everywhere = |node: &Node, method, target: &str| {
        let response = node.request(method, &format!("/map/{target}replicas=all&wait=60s"), &[]);
        assert!(response.status < 300, "{response:?}");
    };

    for target in
        ["lasting?", "short-lived?ttl=1h&", "expired?", "expired?ttl=2s&", "never-lasting?ttl=2s&"]
    {
        everywhere(first, "PUT", target);
    }
    everywhere(second, "DELETE", "lasting?");
    everywhere(second, "DELETE", "short-lived?");
    eventually("the values are tombstones", || same(cluster.sum("keys"), 0));

    let newcomer = addresses.start(2, &[]);
    newcomer.wait_until_ready();

    for key in ["lasting", "short-lived"] {
        let deletion = deletion_of(second, key);
        assert_eq!(deletion.as_ref().and_then(|(_, pod)| pod.as_deref()), Some("shop-2"), "{key}");
        for node in [first, &newcomer] {
            eventually("the pod knows the deleter's name", || {
                same(deletion_of(node, key), deletion.clone())
            });
        }
    }
    for key in ["expired", "never-lasting", "unknown"] {
        assert_eq!(
            [first, second, &newcomer].map(|node| deletion_of(node, key)),
            [None, None, None],
            "{key}"
        );
    }

    let has_tombstone =
        |key| first.request("GET", &format!("/map/{key}"), &[]).header("Tombstone").is_some();
    assert_eq!(["lasting", "expired", "unknown"].map(has_tombstone), [true, true, false]);
}
