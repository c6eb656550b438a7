//! Settings, as environment variables and as flags: valid and invalid values, and conflicts.

use super::{assert_fails, stderr, stdout};
use crate::support::{Cluster, Node, eventually, free_port, fresh_ips, run, skip};
use gossip_sidecar::internals::config::{Config, SETTINGS};
use std::net::{IpAddr, TcpListener};

/// For each setting: its name, invalid values, and the valid example that the error must show.
const BAD_SETTINGS: [(&str, &[&str], &str); 30] = [
    ("CLIENT_PORT", &["0", "65536", "-1", "http", "off", "80 ", "8080,8081"], "8080"),
    (
        "CLIENT_BIND",
        &["localhost", "127.0.0.1:80", "127.0.0", "127.0.0.1,", "[::1]"],
        "127.0.0.1,::1",
    ),
    ("CLIENT_SOCKET_MODE", &["rw", "680", "1777"], "such as 660"),
    ("CLIENT_INSECURE", &["1", "yes", " true"], "true or false"),
    ("PEER_PORT", &["0", "65536", "-1", "gossip", " 1"], "8080"),
    ("PEER_BIND", &["*", "eth0", "0.0.0.0/0", ","], "127.0.0.1,::1"),
    (
        "SERVICE_DNS_NAME",
        &["a b", "name:0", "name:x", "name:65536", ",", "a,,b", "http://name", "a/b", "[::1]", "ä"],
        "gossip-sidecar",
    ),
    ("READY_DNS_NAME", &["a b", "name:0", ",", "http://name"], "gossip-sidecar"),
    (
        "METRICS_BIND",
        &["9464", "0.0.0.0", "host:9464", "::1:9464", "0.0.0.0:0", "127.0.0.1:1,2"],
        "0.0.0.0:9464",
    ),
    ("DNS_CACHE_TIME", &["30", "-1s", "2h", "soon"], "30s"),
    ("MY_POD_IP", &["pod", "10.0.0", "10.0.0.7:80", "10.0.0.7,10.0.0.8"], "10.0.0.7"),
    ("CLUSTER", &["a b", "a/b", "ä", "line\nfeed", LONG_NAME], "shop-eu.1"),
    ("GUEST", &["1", "yes"], "true or false"),
    ("LOG_CHANGES", &["flags/,", ",", "flags/*"], "such as flags/,config/"),
    ("GOSSIP_KEY_MODE", &["off", "Require", "accept,send", " send"], "accept, send or require"),
    ("SYNC_INTERVAL", &["0s", "9ms", "2h", "1", "soon", "-1s"], "such as 1s"),
    ("MAX_KEY_BYTES", &["0", "65KiB", "65Ki", "x", "-1", "1.5", "1.2.3Ki", "+1"], "such as 1KiB"),
    ("MAX_KEY_BYTES", &["1kb", "1K", "1 KiB", "1ki"], "1Ki for powers of 1024, or 1k for"),
    ("MAX_STORE_BYTES", &["16MB", "16m", "16mb"], "16Mi for powers of 1024, or 16M for"),
    ("MAX_VALUE_BYTES", &["0", "17MiB", "1GiB", "x", "MiB"], "such as 1MiB"),
    ("ALLOWED_HOSTS", &["map.example:80", "a,,b", "a b", "http://map.example"], "map.example"),
    (
        "MAX_STORE_BYTES",
        &["0", "2048GiB", "99999999999999999999", "17179869185GiB", "1TB", "1e99", "1e", "1Ei"],
        "such as 16MiB, or auto",
    ),
    ("MAX_CONNECTIONS", &["0", "-1", "1k", "1000001", "many"], "such as 1000"),
    ("HTTP_THREADS", &["0", "-1", "5", "all"], "from 1 to 4, such as 2"),
    ("SNAPSHOT_INTERVAL", &["0s", "25h", "30"], "such as 1s"),
    ("TOMBSTONE_TTL", &["0s", "999ms", "367days", "1", "never"], "such as 24h"),
    ("READY_TIMEOUT", &["x", "2h", "10", "-1s"], "such as 10s"),
    ("DRAIN_TIMEOUT", &["x", "61m", "5", "-5s"], "such as 25s"),
    ("GOSSIP_LOG_FORMAT", &["yaml", "json "], "logfmt or json"),
    (
        "LOG_LEVEL",
        &["verbose", "2", "info,debug", " info"],
        "off, error, warn, info, debug or trace",
    ),
];

/// The settings that have no invalid values: names and paths.
const FREE_TEXT_SETTINGS: [&str; 10] = [
    "MY_POD_NAME",
    "MY_POD_NAMESPACE",
    "MY_JOB_NAME",
    "GOSSIP_KEY_FILE",
    "API_TOKEN_FILE",
    "API_READ_TOKEN_FILE",
    "DEFAULTS_DIR",
    "FLAGS_PREFIX",
    "CLIENT_SOCKET",
    "SNAPSHOT_FILE",
];

/// One character longer than the name of a cluster may be.
const LONG_NAME: &str = "0123456789012345678901234567890123456789012345678901234567890123";

/// `sizing` parses all settings, without serving.
#[track_caller]
fn assert_accepted(settings: &[(&str, &str)]) {
    let output = run(&["sizing"], settings);
    assert_eq!((output.status.code(), stderr(&output)), (Some(0), String::new()), "{settings:?}");
}

#[test]
fn an_invalid_setting_ends_the_start_with_a_valid_example() {
    for (name, values, example) in BAD_SETTINGS {
        for value in values {
            let shown = format!("{name}={value:?}");
            let from_variable = run(&[], &[(name, value)]);
            assert_fails(&from_variable, 2, &[&shown, example]);

            let flag = format!("--{}={value}", name.to_lowercase().replace('_', "-"));
            assert_fails(&run(&["serve", &flag], &[]), 2, &[&shown, example]);
        }
    }
}

#[test]
fn a_ready_timeout_beside_the_ready_service_is_a_warning_and_no_problem() {
    let both = [("READY_TIMEOUT", "10s"), ("READY_DNS_NAME", "127.0.0.1:1")];
    let warning = "READY_TIMEOUT is set, so new pods do not wait for the pods in READY_DNS_NAME";
    assert_accepted(&both[..1]);
    assert_accepted(&both[1..]);
    assert_accepted(&[("READY_TIMEOUT", ""), both[1]]);

    let sizing = run(&["sizing"], &both);
    assert!(sizing.status.success() && stderr(&sizing).contains(warning));

    let addresses = Cluster::addresses(1);
    let node = addresses.start(0, &[both[0], ("READY_DNS_NAME", &addresses.list())]);
    node.wait_for_log(warning);
    assert_eq!(node.problems(), "");
}

#[test]
fn every_setting_has_invalid_values_in_the_table_or_is_free_text() {
    for setting in &SETTINGS {
        let is_listed = BAD_SETTINGS.iter().any(|(name, ..)| *name == setting.name);
        let is_free_text = FREE_TEXT_SETTINGS.contains(&setting.name);
        assert_ne!(is_listed, is_free_text, "{}", setting.name);
    }
}

#[test]
fn the_smallest_and_largest_values_of_each_setting_are_accepted() {
    for (name, values) in [
        ("CLIENT_PORT", &["1", "65535"][..]),
        ("CLIENT_BIND", &["::1", "127.0.0.1, ::1", "0.0.0.0"]),
        ("METRICS_BIND", &["127.0.0.1:1", "0.0.0.0:65535, [::]:9464", ",[::]:9464"]),
        ("CLIENT_INSECURE", &["true", "false", "True", "FALSE"]),
        ("LOG_CHANGES", &["*", "flags/", "a b, c"]),
        ("PEER_PORT", &["1", "65535"]),
        ("SERVICE_DNS_NAME", &["a", "a.b.c.", "a:1,10.0.0.7,[::1]:1, ::1", "10.0.0.7:65535"]),
        ("MY_POD_IP", &["10.0.0.7", "fd00::7"]),
        ("DEFAULTS_DIR", &["/nowhere", "."]),
        ("MY_POD_NAME", &["pod", "any thing = at all"]),
        ("CLUSTER", &["a", "shop-eu.1_x", &LONG_NAME[1..]]),
        ("GOSSIP_KEY_FILE", &["/etc/gossip/keys", "any thing"]),
        ("GOSSIP_KEY_MODE", &["accept", "send", "require"]),
        ("SYNC_INTERVAL", &["10ms", "1h", "1s 500ms", "1.5s"]),
        ("MAX_KEY_BYTES", &["1", "64KiB", "65536"]),
        ("MAX_VALUE_BYTES", &["1", "16MiB"]),
        ("ALLOWED_HOSTS", &["map.example", "a, b_c.d-e"]),
        ("MAX_STORE_BYTES", &["1", "1024GiB"]),
        ("TOMBSTONE_TTL", &["1s", "366days"]),
        ("READY_TIMEOUT", &["0s", "1h"]),
        ("DRAIN_TIMEOUT", &["0s", "1h"]),
        ("LOG_LEVEL", &["off", "error", "warn", "info", "debug", "trace", "INFO"]),
    ] {
        for value in values {
            assert_accepted(&[(name, value)]);
        }
    }
}

#[test]
fn sizes_mean_what_they_do_in_kubernetes() {
    for (size, bytes) in [
        ("4MiB", 4 << 20),
        ("4Mi", 4 << 20),
        ("512Ki", 512 << 10),
        ("1.5Gi", 3 << 29),
        ("300k", 300_000),
        ("4M", 4_000_000),
        ("129e6", 129_000_000),
        ("1e7", 10_000_000),
        ("1.5E+07", 15_000_000),
        ("1Ti", 1 << 40),
        ("0.5T", 500_000_000_000),
    ] {
        assert_eq!(
            Node::alone(&[("MAX_STORE_BYTES", size)]).count("maxStoreBytes"),
            bytes,
            "{size}"
        );
    }
}

#[test]
fn flags_override_the_environment_and_the_last_one_wins() {
    let node = Node::alone(&[]);
    let ip = node.http.ip().to_string();
    let port = node.http.port().to_string();
    let wrong = [("CLIENT_BIND", "not an address"), ("CLIENT_PORT", "1")];

    for arguments in [
        &["health", "--client-bind", &ip, "--client-port", &port][..],
        &["--client-bind", &ip, "health", "--client-port", &port],
        &[&format!("--client-bind={ip}"), &format!("--client-port={port}"), "health"],
        &[
            "--client-bind=x",
            "--client-port=x",
            "health",
            "--client-port",
            &port,
            "--client-bind",
            &ip,
        ],
    ] {
        let output = run(arguments, &wrong);
        assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
        assert_eq!(stdout(&output), "ok\n");
    }

    let right = [("CLIENT_BIND", ip.as_str()), ("CLIENT_PORT", port.as_str())];
    assert_eq!(run(&["health"], &right).status.code(), Some(0));
    assert_fails(&run(&["health", "--client-port", "1"], &right), 1, &["no response"]);
}

#[test]
fn the_default_that_is_shown_acts_as_the_unset_variable_does() {
    let parsed = |settings: &[(&str, &str)]| {
        let given = |name: &str| settings.iter().find(|(given, _)| *given == name);
        let config = Config::new(|name| Some(given(name)?.1.to_owned())).unwrap();
        format!("{config:?} {:?}", config.check())
    };

    // Some settings matter only beside one of these.
    let others = [("MY_JOB_NAME", "job"), ("READY_DNS_NAME", "ready"), ("GOSSIP_KEY_FILE", "keys")];
    for setting in &SETTINGS {
        let others = others.into_iter().filter(|(name, _)| *name != setting.name);
        for surroundings in [Vec::new(), others.collect()] {
            let copied = [&surroundings[..], &[(setting.name, setting.default)]].concat();
            assert_eq!(parsed(&copied), parsed(&surroundings), "{}", setting.name);
            assert_accepted(&copied);
        }
    }
}

#[test]
fn the_usual_value_of_a_setting_with_auto_is_a_choice() {
    let with = |name: &str, value: &str| {
        Config::new(|wanted| (wanted == name).then(|| value.to_owned())).unwrap()
    };

    assert!(with("READY_TIMEOUT", "10s").ready_timeout.is_some());
    assert!(with("SYNC_INTERVAL", "1s").sync_interval.is_some());
    assert!(with("SNAPSHOT_INTERVAL", "1s").snapshot_interval.is_some());
    assert!(with("GOSSIP_KEY_MODE", "require").check().is_err());
    assert!(with("SERVICE_DNS_NAME", "gossip-sidecar").expects_group());

    let unnamed = with("SERVICE_DNS_NAME", "");
    assert!(!unnamed.expects_group() && unnamed.service[0].name == "gossip-sidecar");
}

#[test]
fn an_empty_variable_counts_as_unset() {
    let all: Vec<(&str, &str)> = SETTINGS.iter().map(|setting| (setting.name, "")).collect();
    assert_accepted(&all);

    let node =
        Node::alone(&[("CLUSTER", ""), ("MY_POD_IP", ""), ("MY_POD_NAME", ""), ("LOG_LEVEL", "")]);
    let stats = node.stats();
    assert_eq!((stats["cluster"].as_str(), stats["pod"].as_str()), ("default", ""));
}

#[test]
#[ignore = "needs root, for port 80; run by ./test.sh host"]
fn host_the_environment_of_k8s_gossipcar_is_accepted() {
    let k8s_gossipcar = [
        ("PEER_PORT", "46747"),
        ("CLIENT_PORT", "80"),
        ("SERVICE_DNS_NAME", "gossipcar.default.svc.cluster.local"),
        ("MY_POD_NAME", "gossipcar-0"),
        ("MY_POD_IP", "10.1.2.3"),
    ];
    assert_accepted(&k8s_gossipcar);

    // The node runs on k8s-gossipcar's ports, at an address that no other test uses.
    let ip = IpAddr::from(fresh_ips(1)[0]);
    for port in [80, 46747] {
        if let Err(error) = TcpListener::bind((ip, port)) {
            return skip(&format!("port {port} cannot be bound here: {error}"));
        }
    }

    let node = Node::start((ip, 80).into(), (ip, 46747).into(), &k8s_gossipcar);
    node.write("key", "value");
    assert_eq!(node.read("key"), "value");
    assert_eq!(node.stats()["pod"], "gossipcar-0");
}

#[test]
fn one_port_for_clients_and_peers_is_refused_where_the_addresses_overlap() {
    let start = |client: &str, peer: &str| {
        let settings = [
            ("CLIENT_PORT", "12345"),
            ("PEER_PORT", "12345"),
            ("CLIENT_BIND", client),
            ("CLIENT_INSECURE", "true"),
            ("PEER_BIND", peer),
        ];
        run(&[], &settings)
    };

    for (client, peer) in [
        ("", ""),
        ("127.0.0.1", "0.0.0.0"),
        ("127.0.0.1", "::"),
        ("127.0.0.1", "::ffff:127.0.0.1"),
        ("0.0.0.0", "127.0.0.1"),
        ("0.0.0.0", "::"),
        ("::", "127.0.0.1"),
        ("::", "::1"),
        ("::1,127.0.0.1", "192.0.2.1,127.0.0.1"),
        ("192.0.2.1", "192.0.2.1"),
    ] {
        assert_fails(&start(client, peer), 2, &["CLIENT_PORT", "PEER_PORT", "12345"]);
    }

    for (metrics, other) in [("[::]:80", "CLIENT_PORT"), ("127.0.0.1:46747", "PEER_PORT")] {
        assert_fails(&run(&[], &[("METRICS_BIND", metrics)]), 2, &[other, "METRICS_BIND"]);
    }

    for (client, peer) in [
        ("192.0.2.1", "127.0.0.1"),
        ("192.0.2.1", "192.0.2.2"),
        ("192.0.2.1", "::1"),
        ("2001:db8::1", "0.0.0.0"),
    ] {
        // These pairs do not overlap. The start fails later, since the first address is reserved
        // for documentation and no machine has it.
        let output = start(client, peer);
        assert_eq!(output.status.code(), Some(1), "{client} {peer}: {}", stderr(&output));
        assert!(stderr(&output).contains("cannot listen on"), "{}", stderr(&output));
    }

    // A client command listens on no port, so it ignores such a conflict.
    let output = run(&["health", "--server", "127.0.0.1:1"], &[("CLIENT_PORT", "46747")]);
    assert_fails(&output, 1, &["no response from the sidecar"]);
}

#[test]
fn a_port_in_use_is_reported_with_its_setting() {
    let node = Node::alone(&[]);
    let ip = node.http.ip().to_string();
    let used_http = node.http.port().to_string();
    let used_peer = node.peer.port().to_string();
    let free = free_port(&[node.http.ip()]).to_string();

    let assert_start_fails =
        |client_bind: &str, client_port: &str, peer_port: &str, named: [&str; 3]| {
            let settings = [
                ("CLIENT_BIND", client_bind),
                ("CLIENT_INSECURE", "true"),
                ("CLIENT_PORT", client_port),
                ("PEER_BIND", &ip),
                ("PEER_PORT", peer_port),
            ];
            // A child process that another test is starting may hold the free port for a moment.
            let output = eventually("the error names the setting", || {
                let output = run(&[], &settings);
                if stderr(&output).contains(named[0]) { Ok(output) } else { Err(stderr(&output)) }
            });
            assert_fails(&output, 1, &named);
        };

    assert_start_fails(&ip, &used_http, &free, ["CLIENT_PORT", "another process has it", &ip]);
    assert_start_fails(&ip, &free, &used_peer, ["PEER_PORT", "another process has it", &ip]);
    // This address is reserved for documentation, so no machine has it.
    assert_start_fails("192.0.2.1", &used_http, &free, ["CLIENT_BIND", "192.0.2.1", "CLIENT_PORT"]);

    assert_eq!(node.request("GET", "/healthz", &[]).status, 200);
}
