//! `gossip-sidecar dev`: one sidecar without peers.

use super::running::Running;
use super::{Scratch, assert_fails, run_after_pasting, stderr, stdout};
use crate::support::{Client, binary, eventually, fresh_ips, run, same, wait_until};
use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv6Addr, SocketAddr, TcpListener};

const FREE_PORT: (&str, &str) = ("CLIENT_PORT", "0");
const TOKEN: &str = "a-token-of-a-client";

#[test]
fn it_is_ready_once_it_has_printed_its_url_and_needs_no_replicas() {
    let dev = Dev::start(&[FREE_PORT]);
    assert_eq!(dev.client().get("/readyz").status, 200);
    assert_eq!(dev.client().get("/map/absent").status, 404);

    for replicas in ["ready", "all"] {
        let put = dev.client().put(&format!("/map/{replicas}?replicas={replicas}&wait=0s"), b"1");
        assert_eq!(put.status, 201, "{put:?}");
    }
    assert_eq!(dev.client().put("/map/one?replicas=1&wait=10ms", b"1").status, 504);
    assert_eq!(dev.run("gossip-sidecar check"), "no problems\n");
}

#[test]
fn it_listens_on_4747_and_names_the_cure_if_that_is_taken() {
    let ip = fresh_ips(1)[0].to_string();
    let dev = Dev::start(&[("CLIENT_BIND", &ip)]);
    assert_eq!(dev.url(), format!("http://{ip}:4747"));
    assert_eq!(dev.run("gossip-sidecar put a b && gossip-sidecar get a"), "b");

    let second = run(&["dev"], &[("CLIENT_BIND", &ip)]);
    assert_fails(&second, 1, &[":4747", "another process has it", "CLIENT_PORT (0 takes a free"]);
}

#[test]
fn a_free_port_is_the_same_in_both_families_of_localhost() {
    let dev = Dev::start_with(&["dev", "--client-port", "0"], &[]);
    let port = dev.address().port();
    assert_eq!(dev.url(), format!("http://127.0.0.1:{port}"));

    let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    dev.assert_listens_on(&vec![port; 1 + usize::from(has_ipv6)]);
}

#[test]
fn it_has_no_peers_whatever_the_settings_say() {
    let ip = fresh_ips(1)[0];
    let peer = TcpListener::bind((ip, 0)).unwrap();
    let peer_port = peer.local_addr().unwrap().port().to_string();
    let mut dev = Dev::start(&[
        FREE_PORT,
        ("CLIENT_BIND", &ip.to_string()),
        ("SERVICE_DNS_NAME", &format!("{ip},localhost")),
        ("READY_DNS_NAME", "localhost"),
        ("PEER_BIND", &ip.to_string()),
        ("PEER_PORT", &peer_port),
        ("MY_POD_IP", "127.0.0.2"),
        ("GUEST", "true"),
        ("MY_JOB_NAME", "tests"),
        ("GOSSIP_KEY_FILE", "/no/such/file"),
        ("READY_TIMEOUT", "1h"),
        ("DRAIN_TIMEOUT", "1h"),
    ]);

    assert_eq!(dev.client().put("/map/a?replicas=all&wait=0s", b"1").status, 201);
    assert_eq!(dev.client().get("/problems").body, b"");
    dev.assert_listens_on(&[dev.address().port()]);
    let threads = dev.thread_names();
    assert!(threads.contains("gossip\n") && !threads.contains("resolve"), "{threads}");

    let log = dev.stop("TERM");
    assert!(!log.contains("level=warn"), "{log}");
    peer.set_nonblocking(true).unwrap();
    assert_eq!(peer.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn keys_expire_and_tombstones_go_without_a_peer() {
    let dev = Dev::start(&[FREE_PORT, ("TOMBSTONE_TTL", "1s")]);
    dev.run("gossip-sidecar put short 1 --ttl 50ms; gossip-sidecar put a 1; gossip-sidecar del a");

    wait_until("the map is empty", || dev.run("gossip-sidecar stats").contains("\nstoreBytes=0\n"));

    // By now a pod of a group would count as cut off.
    assert_eq!(dev.client().put("/map/a?replicas=all&wait=0s", b"1").status, 201);
    assert_eq!(dev.client().get("/problems").body, b"");
}

#[test]
fn defaults_tokens_and_a_socket_apply() {
    let defaults = Scratch::new();
    defaults.file("greeting", "hello");
    let scratch = Scratch::new();
    let token_file = scratch.file("it's a token", TOKEN);
    let socket = format!("{}/http.sock", scratch.path);

    let settings = [("DEFAULTS_DIR", defaults.path.as_str()), ("API_TOKEN_FILE", &token_file)];
    let on_tcp = Dev::start(&[&settings[..], &[FREE_PORT]].concat());
    assert_eq!(on_tcp.client().get("/map/greeting").status, 401);
    assert_eq!(on_tcp.run("gossip-sidecar get greeting"), "hello");

    let only_socket = [("CLIENT_PORT", "off"), ("CLIENT_SOCKET", &socket)];
    let on_socket = Dev::start(&[settings, only_socket].concat());
    assert_eq!(on_socket.url(), format!("unix:{socket}"));
    assert_eq!(on_socket.run("gossip-sidecar get greeting"), "hello");
}

#[test]
fn its_map_has_the_size_of_the_install_and_it_says_how_to_raise_that() {
    // Another test shows that `sizing` prints the manifests' limit.
    let sizing = stdout(&run(&["sizing"], &[]));
    let size_kib = sizing.split_once(" KiB  the map\n").expect("the map comes first").0;
    let of_install = size_kib.trim().parse::<u64>().unwrap() * 1024;

    let mut dev = Dev::start(&[FREE_PORT, ("MAX_STORE_BYTES", "")]);
    assert_eq!(dev.max_store_bytes(), of_install);
    assert!(dev.read_line().contains("--max-store-bytes"));

    let container = [FREE_PORT, ("GOSSIP_SIDECAR_DEV_HOST", "a"), ("CLIENT_BIND", "127.0.0.1")];
    assert_eq!(Dev::start_with(&[], &container).max_store_bytes(), of_install);
}

#[test]
fn a_snapshot_or_a_setting_gives_its_map_another_size() {
    let scratch = Scratch::new();
    let file = format!("{}/map", scratch.path);
    let snapshot = ("SNAPSHOT_FILE", file.as_str());

    for (settings, mebibytes) in [
        (&[snapshot][..], 64),
        (&[snapshot, ("MAX_STORE_BYTES", "4MiB")], 4),
        (&[("MAX_STORE_BYTES", "64MiB")], 64),
    ] {
        let dev = Dev::start(&[settings, &[FREE_PORT]].concat());
        assert_eq!(dev.max_store_bytes(), mebibytes << 20, "{settings:?}");
    }
}

#[test]
fn it_makes_its_last_save() {
    let scratch = Scratch::new();
    let file = format!("{}/map", scratch.path);
    let settings = [FREE_PORT, ("SNAPSHOT_FILE", &file), ("SNAPSHOT_INTERVAL", "1h")];

    for signal in ["TERM", "INT"] {
        let mut dev = Dev::start(&settings);
        dev.run(&format!("gossip-sidecar put {signal} saved"));
        dev.stop(signal);
    }

    let dev = Dev::start(&settings);
    assert_eq!(dev.client().get("/readyz").status, 200);
    assert_eq!(dev.run("gossip-sidecar ls --values"), "INT=saved\nTERM=saved\n");
    assert_eq!(dev.client().get("/problems").body, b"");
}

#[test]
fn the_line_of_another_sidecar_does_not_move_it() {
    let first = Dev::start(&[FREE_PORT]);
    let variables = first.run("/usr/bin/env");
    let mut settings: Vec<_> = variables.lines().filter_map(|line| line.split_once('=')).collect();
    assert!(settings.contains(&("CLIENT_PORT", &first.address().port().to_string())));

    let ip = fresh_ips(1)[0].to_string();
    settings.push(("CLIENT_BIND", &ip));
    let second = Dev::start(&settings);
    assert_eq!(second.url(), format!("http://{ip}:4747"));
    assert!(!second.printed.contains("PATH="), "the program is on PATH: {}", second.printed);
}

#[test]
fn only_a_named_host_opens_it_to_others() {
    let status_for = |dev: &Dev, headers: &str| {
        dev.client().send(format!("GET /keys HTTP/1.1\r\n{headers}\r\n\r\n")).response().status
    };

    let closed = Dev::start(&[FREE_PORT]);
    assert_eq!(status_for(&closed, "Host: sidecar:4747"), 403);
    assert_fails(&run(&["dev"], &[FREE_PORT, ("CLIENT_BIND", "0.0.0.0")]), 2, &["CLIENT_INSECURE"]);

    // A container's variables, which its health check has too. This test stays on loopback.
    let ip = fresh_ips(1)[0].to_string();
    let variables = [("GOSSIP_SIDECAR_DEV_HOST", "sidecar"), ("CLIENT_BIND", &ip)];
    let open = Dev::start_with(&[], &variables);
    assert_eq!(status_for(&open, "Host: sidecar:4747"), 200);
    assert_eq!(status_for(&open, "Host: elsewhere.example:4747"), 403);
    assert_eq!(status_for(&open, "Host: localhost\r\nOrigin: http://elsewhere.example"), 403);
    assert_eq!(stdout(&run(&["health"], &variables)), "ok\n");

    let with_port = run(&[], &[("GOSSIP_SIDECAR_DEV_HOST", "sidecar:4747")]);
    assert_fails(&with_port, 2, &["GOSSIP_SIDECAR_DEV_HOST", "without a port"]);
}

/// A running `dev`. It is killed when dropped.
struct Dev {
    running: Running,
    /// The URL and the `export` line.
    printed: String,
}

impl Dev {
    fn start(settings: &[(&str, &str)]) -> Self {
        Self::start_with(&["dev"], settings)
    }

    /// Returns once the sidecar has printed its two lines.
    fn start_with(arguments: &[&str], settings: &[(&str, &str)]) -> Self {
        let running = Running::spawn(binary().args(arguments).envs(settings.iter().copied()));

        let mut dev = Self { running, printed: String::new() };
        dev.printed = dev.read_line() + &dev.read_line();
        dev
    }

    fn read_line(&mut self) -> String {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") {
            line.extend(self.running.read(1));
        }
        String::from_utf8(line).unwrap()
    }

    fn max_store_bytes(&self) -> u64 {
        let stats = self.run("gossip-sidecar stats");
        stats.lines().find_map(|line| line.strip_prefix("maxStoreBytes=")).unwrap().parse().unwrap()
    }

    fn url(&self) -> &str {
        self.printed.lines().next().unwrap()
    }

    fn address(&self) -> SocketAddr {
        self.url().strip_prefix("http://").unwrap().parse().unwrap()
    }

    fn client(&self) -> Client {
        Client::connect(self.address())
    }

    /// The output of a script that must succeed in a shell that has got the `export` line.
    #[track_caller]
    fn run(&self, script: &str) -> String {
        let output = run_after_pasting(&self.printed, script);
        assert!(output.status.success(), "{script}: {}", stderr(&output));
        stdout(&output)
    }

    /// Returns the log.
    fn stop(&mut self, signal_name: &str) -> String {
        self.running.signal(signal_name);
        assert_eq!(self.running.wait_for_end().code(), Some(0));
        self.running.said()
    }

    /// One line for each thread.
    fn thread_names(&self) -> String {
        let threads = fs::read_dir(format!("/proc/{}/task", self.running.pid())).unwrap().flatten();
        threads.flat_map(|thread| fs::read_to_string(thread.path().join("comm"))).collect()
    }

    /// The kernel's table repeats or skips a row if other sockets come and go while it is read.
    fn assert_listens_on(&self, ports: &[u16]) {
        eventually("these are all its ports", || same(&self.listening_ports()[..], ports));
    }

    /// The port of each TCP socket on which the process listens.
    fn listening_ports(&self) -> Vec<u16> {
        const LISTEN: &str = "0A";

        let descriptors =
            fs::read_dir(format!("/proc/{}/fd", self.running.pid())).unwrap().flatten();
        let files: Vec<_> = descriptors.flat_map(|entry| entry.path().read_link()).collect();
        let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string);

        let mut ports = Vec::new();
        for row in tables.iter().flatten().flat_map(|table| table.lines()) {
            let fields: Vec<&str> = row.split_whitespace().collect();
            let [_, local, _, state, _, _, _, _, _, inode, ..] = fields[..] else { continue };

            if state == LISTEN && files.contains(&format!("socket:[{inode}]").into()) {
                let (_, port) = local.split_once(':').unwrap();
                ports.push(u16::from_str_radix(port, 16).unwrap());
            }
        }
        ports
    }
}
