//! Redis, to compare the sidecar with: a primary and its replicas.

use crate::cluster::{endpoint, wait};
use crate::harness::process::Process;
use crate::load::{Report, System, WATCHED_KEY};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::Sender;
use std::time::Instant;

pub struct Redis {
    primary: Server,
    replicas: Vec<Server>,
    /// To the primary, which takes all writes.
    connection: Connection,
}

impl Redis {
    /// Starts this many servers; `None` if Redis is not installed.
    pub fn start(count: usize) -> Option<Self> {
        let primary = Server::start(None)?;
        let replicas = (1..count).map(|_| Server::start(Some(&primary))).collect::<Option<_>>()?;
        let connection = Connection::open(primary.address);
        let mut redis = Self { primary, replicas, connection };

        // `WAIT` counts a replica that does not stream yet, unless there is a write to wait for.
        redis.wait_for_replicas("the replicas connect");
        redis.write("other-0", "v");
        redis.wait_for_replicas("the replicas follow");
        Some(redis)
    }

    fn wait_for_replicas(&mut self, what: &str) {
        let count = self.replicas.len();
        wait(what, || self.connection.command(&format!("WAIT {count} 100")) == format!(":{count}"));
    }
}

impl System for Redis {
    fn write(&mut self, key: &str, value: &str) {
        assert_eq!(self.connection.command(&format!("SET {key} {value}")), "+OK");
    }

    fn watch(&self, reports: &Sender<Report>) -> usize {
        for (watcher, replica) in self.replicas.iter().enumerate() {
            let mut connection = Connection::open(replica.address);
            connection.subscribe_to_watched_key();

            let reports = reports.clone();
            std::thread::spawn(move || connection.report_notifications(watcher, &reports));
        }
        self.replicas.len()
    }

    fn processes(&self) -> Vec<&Process> {
        std::iter::once(&self.primary).chain(&self.replicas).map(|server| &server.process).collect()
    }
}

struct Server {
    address: SocketAddr,
    process: Process,
}

impl Server {
    fn start(primary: Option<&Self>) -> Option<Self> {
        let address = free_address();
        let port = address.port();

        let mut command = Command::new("redis-server");
        command.args(["--port", &port.to_string(), "--bind", "127.0.0.1"]);
        command.args(["--save", "", "--appendonly", "no", "--repl-diskless-sync-delay", "0"]);
        command.args(["--notify-keyspace-events", "K$"]);
        // Even so, a replica saves the first copy that it gets from the primary in a file.
        command.arg("--dir").arg(std::env::temp_dir());
        command.args(["--dbfilename", &format!("cluster-example-{port}.rdb")]);
        if let Some(primary) = primary {
            command.args(["--replicaof", "127.0.0.1", &primary.address.port().to_string()]);
        }

        let process = Process::spawn(&mut command, |_log_line| {}).ok()?;
        wait("Redis listens", || TcpStream::connect(address).is_ok());
        Some(Self { address, process })
    }
}

fn free_address() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    listener.local_addr().expect("the listener is bound")
}

struct Connection {
    stream: BufReader<TcpStream>,
}

impl Connection {
    fn open(address: SocketAddr) -> Self {
        Self { stream: BufReader::new(endpoint(address).connect().expect("Redis listens")) }
    }

    /// Sends a command, and returns the first line of the reply.
    fn command(&mut self, command: &str) -> String {
        let line = format!("{command}\r\n");
        self.stream.get_mut().write_all(line.as_bytes()).expect("Redis reads");
        self.read_line()
    }

    fn read_line(&mut self) -> String {
        let mut line = String::new();
        let length = self.stream.read_line(&mut line).expect("Redis responds");
        assert!(length > 0, "Redis has closed the connection");
        line.trim_end().to_owned()
    }

    fn subscribe_to_watched_key(&mut self) {
        let mut line = self.command(&format!("SUBSCRIBE __keyspace@0__:{WATCHED_KEY}"));
        // The reply ends with the number of subscriptions, and a number begins with a colon.
        while !line.starts_with(':') {
            line = self.read_line();
        }
    }

    /// A notification does not carry the value, but Redis omits none, so they can be counted.
    fn report_notifications(self, watcher: usize, reports: &Sender<Report>) {
        let mut number = 0;
        for line in self.stream.lines().map_while(Result::ok) {
            if line == "set" {
                number += 1;
                let _ = reports.send(Report { watcher, number, seen_at: Instant::now() });
            }
        }
    }
}
