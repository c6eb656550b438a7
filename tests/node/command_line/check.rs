//! The list of problems, as `check`, `/problems`, the metric and the status page show it.
//!
//! A problem that stale DNS answers could explain is only *pending* at first. It *counts* once it
//! has outlasted `DNS_CACHE_TIME`.

use super::{Scratch, assert_fails, check_new_group, respond, run_client, stderr, stdout};
use crate::support::{
    Client, Cluster, HANG_LIMIT, Node, binary_path, clean_command, eventually, free_port,
    fresh_ips, run, same, skip, wait_until,
};
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};

/// With this setting, a pending problem counts after 5 s.
const NO_CACHE: (&str, &str) = ("DNS_CACHE_TIME", "0s");

const TOKEN: &str = "a-token-of-some-length";

/// The names of the problems that `check` prints. Its exit code must agree with them.
fn problems(node: &Node) -> Vec<String> {
    let output = run_client(node, &["check"], b"");
    let lines = stdout(&output);
    let names: Vec<String> =
        lines.lines().filter_map(|line| Some(line.split_once(':')?.0.to_owned())).collect();

    let expected_code = if names.is_empty() { 0 } else { 1 };
    assert_eq!(output.status.code(), Some(expected_code), "{lines}{}", stderr(&output));
    names
}

/// Waits until `name` is the only problem, and asserts that every view shows it. Its description
/// must contain the text `seen`.
#[track_caller]
fn assert_only_problem(node: &Node, name: &str, seen: &str) {
    eventually(name, || same(problems(node), vec![name.to_owned()]));

    let line = node.problems();
    assert!(line.starts_with(name) && line.contains(seen), "{line}");

    let json = node.client().request("GET", "/problems", &[("Accept", "application/json")], b"");
    assert!(json.text().starts_with(&format!(r#"{{"problems":[{{"name":"{name}","seen":"#)));

    let metrics = node.client().get("/metrics").text();
    let is_raised = |line: &&str| line.starts_with("gossip_sidecar_problem") && line.ends_with('1');
    let raised: Vec<&str> = metrics.lines().filter(is_raised).collect();
    assert_eq!(raised, [format!("gossip_sidecar_problem{{name=\"{name}\"}} 1")]);

    assert!(node.client().get("/").text().contains(&format!("<b class=r>{name}</b>")));
}

#[track_caller]
fn assert_recovers(node: &Node) {
    eventually("no problem is left", || same(problems(node).len(), 0));
}

#[track_caller]
fn assert_advises_on_policy(node: &Node) {
    wait_until("`check` names the cure for a network policy", || {
        stdout(&run_client(node, &["check"], b"")).contains("deploy/allow-peers")
    });
}

/// A pod whose name resolves, by the hosts file, to another address at which nothing listens.
fn unlisted_pod(settings: &[(&str, &str)]) -> Node {
    let addresses = Cluster::addresses(1);
    let ip = addresses.list();
    let unlisted = [("SERVICE_DNS_NAME", "localhost"), ("MY_POD_IP", &ip)];
    addresses.start(0, &[&unlisted, settings].concat())
}

#[test]
fn a_healthy_group_has_no_problems() {
    for node in &Cluster::start(2, &[]).nodes {
        assert_recovers(node);
        eventually("nothing is pending", || same(node.problems(), "".into()));
        assert_eq!(check_new_group(node), (Some(0), "no problems\n".into(), String::new()));
    }
}

#[test]
fn a_pod_that_dns_does_not_list_counts_only_after_the_cache_time() {
    let node = unlisted_pod(&[("DNS_CACHE_TIME", "1h")]);
    eventually("the problem is pending", || {
        let output = run_client(&node, &["check"], b"");
        assert_eq!((output.status.code(), stdout(&output)), (Some(0), "no problems\n".into()));
        same(stderr(&output).contains("for now: not_listed: DNS does not list"), true)
    });
    assert_eq!(node.client().get("/map/key").status, 503);
    assert!(!node.is_ready());

    let node = unlisted_pod(&[NO_CACHE]);
    eventually("the problem counts", || {
        same(problems(&node), vec!["not_listed".into(), "peers_unreachable".into()])
    });
    assert!(node.problems().contains("dnsPolicy"));
    node.wait_for_log("DNS does not list this pod");
    node.wait_until_ready();
    assert_eq!(node.client().get("/map/key").status, 404);
}

#[test]
fn a_pod_with_the_map_does_not_mention_a_peer_that_has_only_just_left() {
    let mut cluster = Cluster::start(2, &[("DNS_CACHE_TIME", "1h")]);
    assert_recovers(&cluster.nodes[0]);
    cluster.nodes[1].stop();

    let node = &cluster.nodes[0];
    wait_until("the problem is pending", || node.problems().starts_with("# peers_unreachable"));
    assert_eq!(check_new_group(node), (Some(0), "no problems\n".into(), String::new()));
}

/// All calls here come from loopback, as they do from the proxy of a mesh.
#[test]
fn a_pod_whose_peers_call_from_loopback_names_the_mesh_once_and_passes() {
    for (pod_ip, mentions) in [("192.0.2.1", 1), ("127.0.0.9", 0), ("", 0)] {
        let addresses = Cluster::addresses(2);
        let mut pod = addresses.start(0, &[("MY_POD_IP", pod_ip), ("DRAIN_TIMEOUT", "0s")]);
        let caller = addresses.start(1, &[]);
        for key in 0..3 {
            let target = format!("/map/{key}?replicas=1&wait=1m");
            assert_eq!(caller.request("PUT", &target, b"").status, 201);
        }

        assert_recovers(&pod);
        let notes = stderr(&run_client(&pod, &["check"], b""));
        assert_eq!(notes.matches("deploy/mesh").count(), mentions, "{pod_ip}: {notes}");

        pod.stop();
        assert_eq!(pod.log().matches("deploy/mesh").count(), mentions, "{pod_ip}");
    }
}

#[test]
fn a_peer_that_stays_unreachable_counts_until_it_responds() {
    let addresses = Cluster::addresses(2);
    let node = addresses.start(0, &[NO_CACHE]);
    assert_only_problem(&node, "peers_unreachable", &format!("{}:", addresses.ips[1]));
    assert_advises_on_policy(&node);

    let line = node.problems();
    let causes = ["node is dead", "old address", "network policies"].map(|it| line.find(it));
    assert!(causes[0].is_some() && causes.is_sorted(), "{line}");

    let _peer = addresses.start(1, &[]);
    assert_recovers(&node);
}

#[test]
fn a_pod_that_is_held_back_counts_until_it_has_the_map() {
    let addresses = Cluster::addresses(2);
    let [own, serving] = [0, 1].map(|index| addresses.list_of(&[index]));
    let settings = [NO_CACHE, ("SERVICE_DNS_NAME", &own), ("READY_DNS_NAME", &serving)];
    let node = addresses.start(0, &settings);
    assert_only_problem(&node, "held_back", "READY_DNS_NAME lists pods that are serving");
    assert_advises_on_policy(&node);
    assert!(node.problems().contains("set READY_TIMEOUT=10s"), "{}", node.problems());
    node.wait_for_log("to give the map up on purpose, set READY_TIMEOUT=10s");
    node.wait_for_log("a DaemonSet that DNS or the network itself needs must always set");

    let _peer = addresses.start(1, &[("SERVICE_DNS_NAME", &serving)]);
    node.wait_until_ready();
    assert_recovers(&node);
}

#[test]
fn keys_may_be_missing_in_every_pod_that_has_its_keys_from_a_timeout() {
    let addresses = Cluster::addresses(3);
    let patient = ("DNS_CACHE_TIME", "1h");
    let first = addresses.start(0, &[patient, ("READY_TIMEOUT", "0s")]);
    assert_only_problem(&first, "keys_missing", "another pod was listed");
    assert_advises_on_policy(&first);

    let second = addresses.start(1, &[patient, ("READY_TIMEOUT", "1h")]);
    assert_only_problem(&second, "keys_missing", "may have lacked some");
    for node in [&first, &second] {
        let line = node.problems();
        assert!(
            line.contains("by itself within") && line.contains("only if keys that you need"),
            "{line}"
        );
    }

    let third = addresses.start(2, &[patient]);
    for node in [&first, &second, &third] {
        node.wait_until_ready();
        assert_recovers(node);
    }
    second.wait_for_log("no longer says that keys may be missing");
}

#[test]
fn a_peer_of_another_cluster_refuses() {
    let addresses = Cluster::addresses(2);
    let _other = addresses.start(1, &[("CLUSTER", "other")]);
    assert_only_problem(&addresses.start(0, &[NO_CACHE]), "refused", "another cluster");
}

#[test]
fn a_refusal_that_stalls_a_rollout_counts_at_once() {
    let addresses = Cluster::addresses(2);
    let scratch = Scratch::new();
    let _old = addresses.start(0, &[("READY_TIMEOUT", "0s")]);
    let keys = scratch.file("keys", run(&["keygen"], &[]).stdout);
    let new = addresses.start(1, &[("GOSSIP_KEY_FILE", &keys), ("DNS_CACHE_TIME", "1h")]);

    assert_only_problem(&new, "refused", "not ready");

    let steps = "GOSSIP_KEY_MODE set to accept, then send, then require";
    assert!(new.problems().contains(steps), "{}", new.problems());
    new.wait_for_log(steps);
}

#[test]
fn a_pod_with_a_wrong_key_neither_blames_dns_nor_announces_a_timeout() {
    let addresses = Cluster::addresses(2);
    let scratch = Scratch::new();
    let [old_keys, new_keys] =
        ["old", "new"].map(|name| scratch.file(name, run(&["keygen"], &[]).stdout));
    let _old = addresses.start(0, &[("GOSSIP_KEY_FILE", &old_keys), ("READY_TIMEOUT", "0s")]);

    let serving = addresses.list_of(&[0]);
    let settings = [NO_CACHE, ("GOSSIP_KEY_FILE", &new_keys), ("READY_DNS_NAME", &serving)];
    let new = addresses.start(1, &settings);

    // This line comes after 10 s, and `held_back` would count after 5 s.
    new.wait_for_log("no exchange for");
    let log = new.log();
    assert!(log.contains("not ready as long as peers and this pod refuse each other"), "{log}");
    assert!(!log.contains("fix DNS") && !log.contains("stops waiting"), "{log}");

    assert_only_problem(&new, "refused", "gossip key");
}

#[test]
fn a_refused_write_counts_as_full() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "1KiB")]);
    assert_eq!(node.put("secret-key", vec![0; 2000]).status, 507);

    assert_only_problem(&node, "full", "507");
    assert!(!node.problems().contains("secret-key"));
}

#[test]
fn connections_at_their_limit_count() {
    let node = Node::alone(&[("MAX_CONNECTIONS", "32")]);
    let leaked: Vec<Client> = (0..32).map(|_| node.client()).collect();
    eventually("`check` gets past the limit", || {
        same(problems(&node), vec!["connection_limit".into()])
    });

    node.wait_for_log("client connections are at their limit");
    drop(leaked);
    assert_only_problem(&node, "connection_limit", "limit");
}

#[test]
fn files_that_cannot_be_used_count_until_they_are_mended() {
    let scratch = Scratch::new();
    let folder = format!("{}/volume", scratch.path);
    let snapshot = format!("{folder}/map");
    let without_defaults = Node::alone(&[("DEFAULTS_DIR", &folder)]);
    let dirty = Node::alone(&[("SNAPSHOT_FILE", &snapshot), ("SNAPSHOT_INTERVAL", "10ms")]);
    dirty.write("key", "value");

    assert_only_problem(&without_defaults, "defaults_unreadable", "DEFAULTS_DIR");
    assert_only_problem(&dirty, "snapshot_failing", &snapshot);

    std::fs::create_dir(&folder).expect("the scratch folder is ours");
    assert_recovers(&without_defaults);
    assert_recovers(&dirty);
}

#[test]
fn a_broken_token_file_is_reported_without_a_token() {
    let scratch = Scratch::new();
    let file = scratch.file("tokens", TOKEN);
    let node = Node::alone(&[("API_TOKEN_FILE", &file)]);
    assert_eq!(node.client().get("/problems").status, 401);

    scratch.file("tokens", "short");
    let ip = node.http.ip().to_string();
    let port = node.http.port().to_string();
    let pod_environment =
        [("CLIENT_BIND", &*ip), ("CLIENT_PORT", &port), ("API_TOKEN_FILE", &file)];
    eventually("the problem is reported", || {
        let lines = stdout(&run(&["check"], &pod_environment));
        same(lines.starts_with("secret_file_invalid: API_TOKEN_FILE is invalid"), true)
    });

    scratch.file("tokens", TOKEN);
    eventually("the problem is gone", || {
        same(run(&["check"], &pod_environment).status.code(), Some(0))
    });
}

#[test]
fn a_peer_whose_clock_is_far_off_counts() {
    let listener = TcpListener::bind((fresh_ips(1)[0], 0)).expect("a port is free");
    let peer = listener.local_addr().expect("it is bound").to_string();

    // A fake peer that ends each exchange at once, and claims that its clock is 90.5 s ahead.
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            for _end_of_turn in lines.filter(String::is_empty) {
                let _ = (&stream).write_all(b"done 00000007 90500 0\n");
            }
        }
    });

    assert_only_problem(&Node::alone(&[("SERVICE_DNS_NAME", &peer)]), "clock_offset", " 90 s ");
}

#[test]
fn every_pod_behind_a_name_is_asked() {
    let ips: Vec<IpAddr> = fresh_ips(3).into_iter().map(IpAddr::from).collect();
    let port = free_port(&ips);
    let pods: Vec<String> = ips.iter().map(|&ip| SocketAddr::new(ip, port).to_string()).collect();
    let start = |pod: &str| Node::alone(&[("METRICS_BIND", pod), ("MAX_STORE_BYTES", "1KiB")]);
    let nodes = [start(&pods[0]), start(&pods[1])];
    let check_first = |count: usize| {
        let output = run(&["check", "--service", &pods[..count].join(",")], &[]);
        (output.status.code(), stdout(&output))
    };

    assert_eq!(check_first(2), (Some(0), "no problems in 2 pods\n".into()));

    assert_eq!(nodes[1].put("key", vec![0; 2000]).status, 507);
    let (code, lines) = check_first(3);
    let lines: Vec<&str> = lines.lines().collect();
    assert_eq!((code, lines.len()), (Some(1), 2), "{lines:?}");
    assert!(lines[0].starts_with(&format!("{} full: ", ips[1])), "{lines:?}");
    assert!(lines[1].starts_with(&format!("{} unknown: no response", ips[2])), "{lines:?}");

    let causes = ["node may be dead", "old address", "NetworkPolicy"].map(|it| lines[1].find(it));
    assert!(causes[0].is_some() && causes.is_sorted(), "{lines:?}");

    // A name without a port gets the port of the pod's own METRICS_BIND.
    let output = run(&["check", "--service", &ips[0].to_string()], &[("METRICS_BIND", &pods[0])]);
    assert_eq!(stdout(&output), "no problems in 1 pod\n");

    for invalid in ["", "a b", "name:0"] {
        assert_fails(&run(&["check", "--service", invalid], &[]), 2, &["--service", "NAME:PORT"]);
    }
}

#[test]
fn pods_are_asked_at_the_same_time_and_reported_in_their_order() {
    const ASKED_AT_ONCE: usize = 64;
    let ip = fresh_ips(1)[0];
    let pods = Vec::from_iter((0..=ASKED_AT_ONCE).map(|_| TcpListener::bind((ip, 0)).unwrap()));
    let addresses = Vec::from_iter(pods.iter().map(|pod| pod.local_addr().unwrap().to_string()));
    let check = std::thread::spawn(move || run(&["check", "--service", &addresses.join(",")], &[]));

    let (last, first_pods) = pods.split_last().unwrap();
    let requests = Vec::from_iter(first_pods.iter().map(|pod| pod.accept().unwrap().0));
    last.set_nonblocking(true).unwrap();
    assert!(last.accept().is_err(), "the last pod is asked before any other has answered");
    last.set_nonblocking(false).unwrap();

    for (number, request) in requests.iter().enumerate().rev() {
        respond(request, "200 OK", &format!("pod: {number}\n"));
    }
    respond(&last.accept().unwrap().0, "200 OK", &format!("pod: {ASKED_AT_ONCE}\n"));

    let lines = (0..=ASKED_AT_ONCE).map(|number| format!("{ip} pod: {number}\n"));
    assert_eq!(stdout(&check.join().unwrap()), lines.collect::<String>());
}

#[test]
fn a_pod_that_stays_listed_and_silent_fails_the_check_once_dns_has_had_its_time() {
    let port = free_port(&[IpAddr::from([127, 0, 0, 1])]);
    let began = Instant::now();
    let output = run(&["check", "--service", &format!("localhost:{port}")], &[NO_CACHE]);

    assert_eq!(output.status.code(), Some(1));
    assert!(stdout(&output).contains("unknown: no response"), "{}", stdout(&output));
    assert_eq!(stderr(&output).matches("waiting for DNS").count(), 1);
    assert!(began.elapsed() >= Duration::from_secs(5));
}

/// Runs `check --service` beside a nameserver that gives each query the response code `$1`.
const CHECK_BESIDE_NAMESERVER: &str = r#"
    ip link set lo up
    mount --bind "$2" /etc/resolv.conf

    python3 -c '
import socket, subprocess, sys, threading

server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))

def respond():
    while True:
        query, client = server.recvfrom(512)
        server.sendto(query[:2] + bytes([0x81, 0x80 + int(sys.argv[2])]) + query[4:], client)

threading.Thread(target=respond, daemon=True).start()
sys.exit(subprocess.call([sys.argv[1], "check", "--service", "my-shop-gossip"]))
' "$0" "$1"
"#;

#[test]
#[ignore = "needs ip, python3 and user namespaces; run by ./test.sh host"]
fn host_a_service_that_cannot_be_looked_up_gets_the_cure_for_what_dns_has_said() {
    const SERVER_FAILURE: &str = "2";
    const NO_SUCH_NAME: &str = "3";

    let scratch = Scratch::new();
    let resolv_conf = scratch.file("resolv.conf", "nameserver 127.0.0.1\n");
    let in_namespace = |script: &str, code: &str| {
        let limit = HANG_LIMIT.as_secs().to_string();
        let mut command = clean_command("timeout");
        command.args([&limit, "unshare", "-rnm", "sh", "-ec", script]);
        command.args([binary_path(), code, &resolv_conf]).output().unwrap()
    };
    if !in_namespace("ip link set lo up; python3 -V", "").status.success() {
        return skip("python3 is missing, or no namespace can be created here");
    }

    for (code, cure) in
        [(NO_SUCH_NAME, "the Service must exist"), (SERVER_FAILURE, "check the cluster's DNS")]
    {
        let output = in_namespace(CHECK_BESIDE_NAMESERVER, code);
        assert_fails(
            &output,
            1,
            &["cannot find the pods of my-shop-gossip", "apply the Service", cure],
        );
    }
}
