//! A sidecar: a real process in its namespace.

use crate::history::{End, Process, Recorder};
use crate::http;
use crate::network::{Namespace, SERVICE};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::{HashMap, VecDeque};
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const CLIENT_PORT: u16 = 8080;
/// The port on which the sidecars talk to each other.
pub const PEER_PORT: u16 = 46747;

/// How much of a node's log is kept.
const LOG_LINES: usize = 400;
/// A killed process ends within this time.
const END_LIMIT: Duration = Duration::from_secs(10);

/// The last words of a process, and how many others have everything then, at least.
const LAST_WORDS: [(&str, usize); 3] = [
    ("exiting: peers have everything", 2),
    ("exiting: nothing to hand over", 2),
    ("exiting after DRAIN_TIMEOUT: only one peer has everything", 1),
];

/// What clients know of a node.
pub struct Target {
    /// Its index.
    pub index: usize,
    /// Its HTTP address, which never changes.
    pub http: SocketAddr,
    /// The number of its starts.
    pub incarnation: AtomicU32,
    /// Whether it is expected to serve.
    pub serves: AtomicBool,
    lives: Mutex<Vec<Life>>,
}

/// The life of one process.
#[derive(Clone, Copy)]
struct Life {
    started: Instant,
    ready: Option<Instant>,
    asked_to_leave: Option<Instant>,
    end: Option<(Instant, End)>,
}

impl Target {
    fn lives(&self) -> MutexGuard<'_, Vec<Life>> {
        self.lives.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the process says that it is ready; when it first did is kept.
    pub fn is_ready(&self) -> bool {
        let incarnation = self.incarnation.load(Relaxed);
        let answer = http::request(self.http, "GET", "/readyz", "", &[]);
        let is_ready = answer.is_ok_and(|answer| answer.status == 200);
        if is_ready && incarnation == self.incarnation.load(Relaxed) {
            if let Some(life) = self.lives().last_mut() {
                life.ready.get_or_insert_with(Instant::now);
            }
        }
        is_ready
    }

    /// Whether the running process has said that it is ready.
    pub fn was_ready(&self) -> bool {
        self.lives().last().is_some_and(|life| life.ready.is_some() && life.end.is_none())
    }

    /// The lives of all its processes.
    pub fn processes(&self, recorder: &Recorder) -> Vec<Process> {
        let lives = self.lives();
        let numbered = lives.iter().zip(1..);
        let process = |(life, incarnation): (&Life, u32)| Process {
            id: (self.index, incarnation),
            started: recorder.at(life.started),
            ready: life.ready.map(|at| recorder.at(at)),
            end: life.end.map(|(at, end)| {
                (recorder.at(life.asked_to_leave.unwrap_or(at)), recorder.at(at), end)
            }),
        };
        numbered.map(process).collect()
    }
}

/// Unusual surroundings of a process.
#[derive(Clone, Default)]
pub struct Surroundings {
    /// The file of a control group to which the process writes its id.
    pub group: Option<String>,
    /// The working directory.
    pub directory: Option<String>,
    /// Where its log goes instead of to the driver.
    pub log_to: Option<String>,
}

/// One sidecar.
pub struct Node {
    /// What clients know.
    pub target: Arc<Target>,
    /// Its namespace.
    pub namespace: Namespace,
    /// The cluster that it belongs to.
    pub cluster: String,
    /// For the next start.
    pub surroundings: Surroundings,
    child: Option<Child>,
    log: Arc<Mutex<VecDeque<String>>>,
    /// How many warnings all its processes have logged.
    warnings: Arc<AtomicU32>,
    /// How many panics.
    panics: Arc<AtomicU32>,
    reads_log: Option<JoinHandle<()>>,
}

impl Node {
    /// A node that is not running yet.
    pub fn new(index: usize, namespace: Namespace) -> Self {
        let target = Target {
            index,
            http: SocketAddr::from((namespace.control, CLIENT_PORT)),
            incarnation: AtomicU32::new(0),
            serves: AtomicBool::new(false),
            lives: Mutex::default(),
        };
        Self {
            target: Arc::new(target),
            namespace,
            cluster: "default".into(),
            surroundings: Surroundings::default(),
            child: None,
            log: Arc::default(),
            warnings: Arc::default(),
            panics: Arc::default(),
            reads_log: None,
        }
    }

    /// Starts the process; does not wait until it serves.
    pub fn start(&mut self, binary: &Path, settings: &[(&str, &str)]) -> Result<(), String> {
        let Surroundings { group, directory, log_to } = self.surroundings.clone();
        let namespace = &self.namespace;
        // Each of the programs replaces the one before, so that the sidecar has the process id of
        // the first.
        let mut script = String::new();
        if let Some(group) = group {
            script += &format!("echo $$ >{group} && ");
        }
        script += &format!("exec ip netns exec {} setpriv --pdeathsig KILL -- ", namespace.name);
        // After `ip`, which changes mounts and may lose the working directory.
        match directory {
            Some(directory) => script += &format!("sh -c 'cd {directory} && exec \"$0\"' \"$0\""),
            None => script += "\"$0\"",
        }
        if let Some(log_to) = &log_to {
            script += &format!(" 2>{log_to}");
        }
        let name = format!("node-{}", self.target.index);
        // Before it can respond: what it shows is not to be taken for its predecessor's.
        let life = Life { started: Instant::now(), ready: None, asked_to_leave: None, end: None };
        self.target.lives().push(life);
        self.target.incarnation.fetch_add(1, Relaxed);
        let mut child = Command::new("sh")
            .args(["-c", &script])
            .arg(binary)
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .env("CLIENT_BIND", namespace.control.to_string())
            .env("CLIENT_INSECURE", "true")
            .env("CLIENT_PORT", CLIENT_PORT.to_string())
            .env("PEER_BIND", namespace.data.to_string())
            .env("PEER_PORT", PEER_PORT.to_string())
            .env("SERVICE_DNS_NAME", SERVICE)
            .env("MY_POD_IP", namespace.data.to_string())
            .env("MY_POD_NAME", &name)
            .env("CLUSTER", &self.cluster)
            .env("SYNC_INTERVAL", "1s")
            .env("DRAIN_TIMEOUT", "5s")
            .envs(settings.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            // Ctrl-C must reach the driver only, which then ends the nodes.
            .process_group(0)
            .spawn()
            .map_err(|error| format!("{name}: {}: {error}", binary.display()))?;
        let stderr = child.stderr.take().expect("it is piped");
        let log = self.log.clone();
        let warnings = self.warnings.clone();
        let panics = self.panics.clone();
        self.reads_log = Some(std::thread::spawn(move || {
            for line in BufReader::new(stderr).lines().map_while(Result::ok) {
                warnings.fetch_add(u32::from(line.contains("level=warn")), Relaxed);
                panics.fetch_add(u32::from(line.contains("panicked")), Relaxed);
                let mut log = log.lock().unwrap_or_else(PoisonError::into_inner);
                if log.len() == LOG_LINES {
                    log.pop_front();
                }
                log.push_back(line);
            }
        }));
        self.child = Some(child);
        self.target.serves.store(true, Relaxed);
        Ok(())
    }

    /// The process id; 0 if it is not running.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().map_or(0, Child::id)
    }

    /// Whether a process was started and not seen to end.
    pub fn is_started(&self) -> bool {
        self.child.is_some()
    }

    /// How the process ended, if it has.
    pub fn has_ended(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.child = None;
        self.target.serves.store(false, Relaxed);
        // It ends with the process, since nobody else can write to the log.
        self.reads_log.take().map(JoinHandle::join);
        let said = self.log(1).pop().unwrap_or_default();
        let heirs = LAST_WORDS.iter().find(|(words, _)| said.contains(words));
        let end = match heirs.filter(|_| status.success()) {
            Some(&(_, heirs)) => End::HandedOver(heirs),
            None => End::Lost,
        };
        if let Some(life) = self.target.lives().last_mut() {
            life.end = Some((Instant::now(), end));
        }
        Some(status)
    }

    /// Sends the process a signal.
    pub fn signal(&self, name: &str) -> Result<(), String> {
        crate::network::run("sh", &["-c", &format!("kill -{name} {}", self.pid())]).map(drop)
    }

    /// Waits for the end of the process.
    pub fn wait_for_end(&mut self, limit: Duration) -> Result<ExitStatus, String> {
        let began = Instant::now();
        loop {
            if let Some(status) = self.has_ended() {
                return Ok(status);
            }
            if began.elapsed() > limit {
                return Err(format!("node {} has not ended in {limit:?}", self.target.index));
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// How many others have everything that the process had, which ended last.
    pub fn heirs(&self) -> usize {
        match self.target.lives().last().and_then(|life| life.end) {
            Some((_, End::HandedOver(heirs))) => heirs,
            _ => 0,
        }
    }

    /// Kills the process, and checks that the signal ended it.
    pub fn kill(&mut self) -> Result<(), String> {
        self.target.serves.store(false, Relaxed);
        self.signal("KILL")?;
        let status = self.wait_for_end(END_LIMIT)?;
        match status.signal() {
            Some(9) => Ok(()),
            _ => {
                Err(format!("node {} was to be killed, and ended with {status}", self.target.index))
            }
        }
    }

    /// Sends SIGTERM.
    pub fn ask_to_leave(&self) -> Result<(), String> {
        if let Some(life) = self.target.lives().last_mut() {
            life.asked_to_leave = Some(Instant::now());
        }

        // Starting a shell takes long enough for the last write to be pushed in the usual way.
        let index = self.target.index;
        let pid =
            self.child.as_ref().map(Pid::from_child).ok_or(format!("node {index} has ended"))?;
        kill_process(pid, Signal::TERM).map_err(|error| format!("node {index}: SIGTERM: {error}"))
    }

    /// Sends SIGTERM, and waits until the process has exited.
    pub fn leave(&mut self, limit: Duration) -> Result<(), String> {
        self.ask_to_leave()?;
        let status = self.wait_for_end(limit)?;
        match status.code() {
            Some(0) => Ok(()),
            _ => Err(format!("node {} was asked to leave: {status}", self.target.index)),
        }
    }

    /// The state letter in `/proc/PID/stat`: `T` means stopped.
    pub fn state(&self) -> char {
        stat_field(&format!("/proc/{}/stat", self.pid()), 3).unwrap_or('-')
    }

    /// Regular files that the process has open for writing.
    pub fn files_written(&self) -> Result<Vec<String>, String> {
        let folder = format!("/proc/{}/fd", self.pid());
        let entries = fs::read_dir(&folder).map_err(|error| format!("{folder}: {error}"))?;
        let mut written = Vec::new();
        for entry in entries.flatten() {
            let path = entry.path();
            // A descriptor may be closed meanwhile.
            let Ok(metadata) = fs::metadata(&path) else { continue };
            let info = path.to_string_lossy().replace("/fd/", "/fdinfo/");
            let info = fs::read_to_string(info).unwrap_or_default();
            let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
            // The last octal digit has the access mode: 1 and 2 write.
            let writes = flags.is_some_and(|flags| flags.trim().ends_with(['1', '2']));
            if metadata.is_file() && writes {
                let name = fs::read_link(&path).unwrap_or_default();
                written.push(name.to_string_lossy().into_owned());
            }
        }
        Ok(written)
    }

    /// The CPU time that the process has taken so far, known to 10 ms.
    pub fn cpu_ms(&self) -> u64 {
        cpu_ms(&format!("/proc/{}/stat", self.pid()))
    }

    /// How many descriptors the process has open.
    pub fn descriptors(&self) -> usize {
        fs::read_dir(format!("/proc/{}/fd", self.pid())).map_or(0, Iterator::count)
    }

    /// The values of `/stats`; none if the node does not respond.
    pub fn stats(&self) -> HashMap<String, String> {
        http::stats(self.target.http)
    }

    /// The text of `/problems`; empty if it does not answer.
    pub fn problems(&self) -> String {
        let answer = http::request(self.target.http, "GET", "/problems", "", &[]);
        answer.map(|answer| String::from_utf8_lossy(&answer.body).into_owned()).unwrap_or_default()
    }

    /// How long ago its last exchange with a peer was, according to `/peers`.
    pub fn last_exchange_with(&self, peer: &Self) -> Option<Duration> {
        let answer = http::request(self.target.http, "GET", "/peers", "", &[]).ok()?;
        let text = String::from_utf8_lossy(&answer.body);

        let address = format!("{}:", peer.namespace.data);
        let line = text.lines().find(|line| line.starts_with(&address))?;
        let age = line.split(' ').find_map(|field| field.strip_prefix("lastExchangeMs="))?;
        age.parse().ok().map(Duration::from_millis)
    }

    /// A number in `/stats`; 0 if the node does not respond.
    pub fn count(&self, name: &str) -> u64 {
        self.stats().get(name).and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    /// Whether it is ready to serve.
    pub fn is_ready(&self) -> bool {
        self.target.is_ready()
    }

    /// The latest lines of its log.
    pub fn log(&self, lines: usize) -> Vec<String> {
        let log = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        log.iter().skip(log.len().saturating_sub(lines)).cloned().collect()
    }

    /// Forgets what its earlier processes have logged.
    pub fn clear_log(&self) {
        self.log.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// How many processes have run so far, and how many warnings they have logged.
    pub fn warnings(&self) -> (u32, u32) {
        (self.target.incarnation.load(Relaxed), self.warnings.load(Relaxed))
    }

    /// How many panics all its processes have logged.
    pub fn panics(&self) -> u32 {
        self.panics.load(Relaxed)
    }

    /// How many lines of its log contain this text.
    pub fn logged(&self, text: &str) -> usize {
        let log = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        log.iter().filter(|line| line.contains(text)).count()
    }
}

/// A field of a `stat` file in `/proc`, numbered as in proc(5).
pub fn stat_field<T: std::str::FromStr>(path: &str, number: usize) -> Option<T> {
    fs::read_to_string(path).ok()?.rsplit_once(") ")?.1.split(' ').nth(number - 3)?.parse().ok()
}

/// User and system time from a `stat` file, which counts in ticks of 10 ms.
pub fn cpu_ms(path: &str) -> u64 {
    [14, 15].into_iter().filter_map(|number| stat_field::<u64>(path, number)).sum::<u64>() * 10
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
