//! A sidecar that a test runs as a child process.

use super::client::endpoint;
use crate::harness::listen_settings;
use crate::harness::process::Process;
use crate::harness::procfs::ProcDir;
use crate::harness::wait::poll;
use crate::support::{
    Client, FORM, HANG_LIMIT, POLL_EVERY, Response, binary, binary_path, clean_command, eventually,
    free_port, fresh_ips, map_target, same, seed, signal, wait_until,
};
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, SocketAddr};
use std::process::ExitStatus;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How often a node is started again if its port is in use.
const MAX_STARTS: u32 = 50;

/// How often a starting node is asked whether it serves. Nearly every test waits for this.
const START_POLL_EVERY: Duration = Duration::from_millis(1);

/// A running sidecar. It is killed when dropped, and shows its log if its test is failing.
pub struct Node {
    pub http: SocketAddr,
    pub peer: SocketAddr,
    launcher: Launcher,
    process: Process,
}

/// Starting and stopping.
impl Node {
    /// Starts a node, and waits until it serves HTTP.
    pub fn start(http: SocketAddr, peer: SocketAddr, settings: &[(&str, &str)]) -> Self {
        Self::start_after(None, http, peer, settings)
    }

    /// Starts a node from a shell that first runs the command `before`.
    pub fn start_after(
        before: Option<&'static str>,
        http: SocketAddr,
        peer: SocketAddr,
        settings: &[(&str, &str)],
    ) -> Self {
        let addresses = listen_settings(http, peer).map(|(name, value)| (name.to_owned(), value));
        let mut launcher = Launcher { before, settings: addresses.into(), log: Arc::default() };
        launcher.set(&[("HTTP_THREADS", workers_of_this_test())]);
        launcher.set(settings);

        let process = launcher.spawn();
        let mut node = Self { http, peer, launcher, process };
        node.wait_for_http();
        node
    }

    /// Starts a node that knows no peer, unless the settings name one.
    pub fn alone(settings: &[(&str, &str)]) -> Self {
        Self::alone_after(None, settings)
    }

    /// Like [`Self::alone`], from a shell that first runs the command `before`.
    pub fn alone_after(before: Option<&'static str>, settings: &[(&str, &str)]) -> Self {
        let ip = IpAddr::from(fresh_ips(1)[0]);
        let http = SocketAddr::new(ip, free_port(&[ip]));
        let peer = SocketAddr::new(ip, free_port(&[ip]));

        let only_itself = ip.to_string();
        let all_settings = [&[("SERVICE_DNS_NAME", only_itself.as_str())], settings].concat();
        let node = Self::start_after(before, http, peer, &all_settings);

        let is_alone = settings.iter().all(|(name, _)| *name != "SERVICE_DNS_NAME");
        if is_alone {
            // A node does not answer that a key is absent until it knows that it has no peers.
            node.wait_until_ready();
        }
        node
    }

    /// Starts the node again after it has exited, with an empty log and these settings changed.
    pub fn start_again(&mut self, settings: &[(&str, &str)]) {
        self.launcher.set(settings);
        self.launcher.log.lock().expect("nothing panics under the lock").clear();

        self.process = self.launcher.spawn();
        self.wait_for_http();
    }

    fn wait_for_http(&mut self) {
        let mut starts = 1;
        let outcome = poll(*HANG_LIMIT, START_POLL_EVERY, || {
            if self.is_healthy() {
                return Ok(());
            }

            if let Some(status) = self.process.try_wait() {
                // The port was free a moment ago, but a child process that another test was
                // starting may have inherited a listener that this test has closed since.
                let log = self.log();
                let is_port_taken = log.contains("another process has it");
                assert!(is_port_taken && starts < MAX_STARTS, "the node ended: {status}: {log}");

                starts += 1;
                self.process = self.launcher.spawn();
            }
            Err(())
        });
        assert!(outcome.is_ok(), "no response after the start: {}", self.log());
    }

    fn is_healthy(&self) -> bool {
        let response = endpoint(self.http).get("/healthz");
        response.is_ok_and(|response| response.status == 200 && response.body == b"ok\n")
    }

    /// Kills the process, so that its map is lost.
    pub fn kill(&mut self) {
        self.process.kill();
        self.assert_no_panic_is_logged();
    }

    /// Ends the process with SIGTERM, so that it drains and saves its map. It must exit with 0.
    #[track_caller]
    pub fn stop(&mut self) {
        self.signal("TERM");
        assert_eq!(self.wait_for_end().code(), Some(0));
    }

    /// Sends a signal such as `TERM`.
    pub fn signal(&self, name: &str) {
        signal(self.pid(), name);
    }

    /// Stops the process until it gets the signal `CONT`.
    pub fn freeze(&self) {
        self.signal("STOP");

        // Each thread keeps serving until it has noticed the signal.
        eventually("all threads are stopped", || {
            let is_running = |thread: &ProcDir| thread.is_stopped() == Some(false);
            same(self.thread_dirs().filter(is_running).count(), 0)
        });
    }

    /// Waits until the process has exited.
    pub fn wait_for_end(&mut self) -> ExitStatus {
        let status = eventually("the end of the process", || {
            self.process.try_wait().ok_or_else(|| "still running".to_owned())
        });

        self.assert_no_panic_is_logged();
        status
    }
}

/// The log.
impl Node {
    pub fn log(&self) -> String {
        self.launcher.log.lock().expect("nothing panics under the lock").clone()
    }

    /// Waits until the log contains this text. An event shows in `/stats` before it is logged.
    pub fn wait_for_log(&self, text: &str) {
        eventually(&format!("{text:?} is logged"), || {
            let log = self.log();
            if log.contains(text) { Ok(()) } else { Err(log) }
        });
    }

    /// The number of lines in the log.
    pub fn log_lines(&self) -> usize {
        self.log().lines().count()
    }

    fn assert_no_panic_is_logged(&self) {
        // A second panic in a test that is failing already would abort all tests.
        if !std::thread::panicking() {
            let log = self.log();
            assert!(!log.contains("panicked"), "{log}");
        }
    }
}

/// Requests.
impl Node {
    pub fn client(&self) -> Client {
        Client::connect(self.http)
    }

    /// Sends raw bytes over a new connection, and returns the connection with nothing read.
    pub fn send(&self, bytes: impl AsRef<[u8]>) -> Client {
        let mut client = self.client();
        client.send(bytes);
        client
    }

    /// Opens `count` connections, and then sends the bytes over each.
    pub fn send_on_each(&self, count: usize, bytes: impl AsRef<[u8]>) -> Vec<Client> {
        let mut clients: Vec<Client> = (0..count).map(|_| self.client()).collect();
        for client in &mut clients {
            client.send(&bytes);
        }
        clients
    }

    /// Sends one request over a new connection.
    pub fn request(&self, method: &str, target: &str, body: &[u8]) -> Response {
        self.client().request(method, target, &[("Connection", "close")], body)
    }

    pub fn put(&self, key: &str, value: impl AsRef<[u8]>) -> Response {
        self.request("PUT", &map_target(&[key]), value.as_ref())
    }

    /// Writes a value, which must succeed.
    pub fn write(&self, key: &str, value: impl AsRef<[u8]>) {
        let response = self.put(key, value);
        assert!([201, 204].contains(&response.status), "PUT of {key:?}: {response:?}");
    }

    /// Writes fields such as `key=value`, in forms of 1 000, which must succeed.
    pub fn write_fields(&self, fields: impl IntoIterator<Item = String>) {
        for form in Vec::from_iter(fields).chunks(1_000) {
            let response = self.client().request("POST", "/map", &FORM, form.join("&").as_bytes());
            assert_eq!(response.status, 204, "{response:?}");
        }
    }

    /// The value of a key; `None` if it has none, or if the node is starting and cannot tell yet.
    pub fn get(&self, key: &str) -> Option<Vec<u8>> {
        let response = self.request("GET", &map_target(&[key]), &[]);
        match response.status {
            200 => {
                // The body is `KEY=VALUE\n`.
                let value = key.len() + "=".len()..response.body.len() - "\n".len();
                Some(response.body[value].to_vec())
            }
            404 | 503 => None,
            _ => panic!("GET of {key:?}: {response:?}"),
        }
    }

    /// The value of a key as text, for comparisons and messages.
    pub fn read(&self, key: &str) -> String {
        match self.get(key) {
            Some(value) => String::from_utf8_lossy(&value).into_owned(),
            None => "(absent)".to_owned(),
        }
    }

    /// The values of `/stats` by name.
    pub fn stats(&self) -> HashMap<String, String> {
        endpoint(self.http).stats().expect("/stats responds with lines of name=value")
    }

    /// A number in `/stats`.
    pub fn count(&self, name: &str) -> u64 {
        self.stats()[name].parse().expect("the value is a number")
    }

    /// Waits until the node has the value.
    #[track_caller]
    pub fn wait_for(&self, key: &str, value: &str) {
        eventually(&format!("{key:?} has arrived"), || same(self.read(key).as_str(), value));
    }

    pub fn problems(&self) -> String {
        self.client().get("/problems").text()
    }

    pub fn is_ready(&self) -> bool {
        self.request("GET", "/readyz", &[]).status == 200
    }

    pub fn wait_until_ready(&self) {
        wait_until("ready", || self.is_ready());
    }
}

/// What the process takes of the machine.
impl Node {
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    pub fn resident_kib(&self) -> u64 {
        self.process.proc_dir().resident_kib().expect("the process is running")
    }

    pub fn cpu_ms(&self) -> u64 {
        self.process.proc_dir().cpu_ms().expect("the process is running")
    }

    /// The number of its open file descriptors.
    pub fn descriptors(&self) -> usize {
        self.process.proc_dir().descriptors().expect("the process is running")
    }

    pub fn threads(&self) -> usize {
        self.thread_dirs().count()
    }

    /// Waits until the process has no more threads and descriptors than these.
    pub fn wait_for_release(&self, most_threads: usize, most_descriptors: usize) {
        eventually(&format!("{most_threads} threads and {most_descriptors} descriptors"), || {
            let held = (self.threads(), self.descriptors());
            let is_released = held.0 <= most_threads && held.1 <= most_descriptors;
            if is_released { Ok(()) } else { Err(format!("{held:?}")) }
        });
    }

    fn thread_dirs(&self) -> impl Iterator<Item = ProcDir> {
        let threads = std::fs::read_dir(self.process.proc_dir().path.join("task"));
        threads.expect("the process is running").flatten().map(|dir| ProcDir { path: dir.path() })
    }

    /// The greatest number of threads, and the most resident KiB, while `act` runs.
    pub fn peaks_while(&self, act: impl FnOnce()) -> (usize, u64) {
        std::thread::scope(|scope| {
            // Dropping the sender ends the sampling, even if `act` panics.
            let (keep_sampling, stopped) = std::sync::mpsc::channel::<()>();
            let sampler = scope.spawn(move || {
                let mut most_threads = 0;
                let mut most_kib = 0;
                loop {
                    most_threads = most_threads.max(self.threads());
                    most_kib = most_kib.max(self.resident_kib());
                    if stopped.recv_timeout(POLL_EVERY) != Err(RecvTimeoutError::Timeout) {
                        return (most_threads, most_kib);
                    }
                }
            });

            act();

            drop(keep_sampling);
            sampler.join().expect("the sampler does not panic")
        })
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let workers = &self.launcher.settings["HTTP_THREADS"];
            eprintln!("--- the node at {}, HTTP_THREADS={workers}:\n{}---", self.http, self.log());
        }
    }
}

/// Half of the tests have one worker, and half have four. `SEED` chooses which.
fn workers_of_this_test() -> &'static str {
    let mut hasher = DefaultHasher::new();
    (std::thread::current().name(), seed()).hash(&mut hasher);
    if hasher.finish().is_multiple_of(2) { "1" } else { "4" }
}

/// How the processes of one node are started, and where their log goes.
struct Launcher {
    /// A shell command that runs before the binary, such as `ulimit -n 64`.
    before: Option<&'static str>,
    settings: HashMap<String, String>,
    log: Arc<Mutex<String>>,
}

impl Launcher {
    /// Adds settings, or replaces them.
    fn set(&mut self, settings: &[(&str, &str)]) {
        for &(name, value) in settings {
            self.settings.insert(name.to_owned(), value.to_owned());
        }
    }

    fn spawn(&self) -> Process {
        let mut command = match self.before {
            None => binary(),
            Some(before) => {
                let mut shell = clean_command("/bin/sh");
                shell.args(["-c", &format!("{before} && exec \"$0\""), binary_path()]);
                shell
            }
        };
        command.envs(&self.settings);

        let log = self.log.clone();
        let append_to_log = move |line: &str| {
            log.lock().expect("nothing panics under the lock").extend([line, "\n"]);
        };
        Process::spawn(&mut command, append_to_log).expect("the binary was built")
    }
}
