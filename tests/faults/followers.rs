//! Clients of feeds: each follows one node through whatever happens to it, and must have its map in the end.

use crate::target::Target;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

/// A feed that is silent for longer than a few heartbeats is taken for dead.
const SILENCE_LIMIT: Duration = Duration::from_secs(3);
/// A client hangs up after at most so many events with an id, and goes on. Before the first of them there is
/// nothing to go on from: it would never get to the end of a large state.
const MAX_EVENTS: usize = 500;
/// The pause before a new connection.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// What a client has, and how it came by it.
#[derive(Default)]
pub struct Followed {
    /// The events, folded.
    pub map: BTreeMap<String, String>,
    last_id: Option<String>,
    /// Events that changed it.
    pub changes: usize,
    /// Connections that went on where the one before had ended.
    pub resumes: usize,
    /// Connections that began with the state.
    pub resets: usize,
}

/// One client.
pub struct Follower {
    /// The node that it follows.
    pub target: Arc<Target>,
    followed: Mutex<Followed>,
    ends: AtomicBool,
}

/// All of them; they end when this is dropped.
pub struct Followers {
    /// One for each node.
    pub followers: Vec<Arc<Follower>>,
    threads: Vec<JoinHandle<()>>,
}

impl Followers {
    /// Follows each node's keys with a prefix.
    pub fn start(targets: &[Arc<Target>], prefix: &str) -> Self {
        let follower = |target: &Arc<Target>| {
            let target = target.clone();
            Arc::new(Follower { target, followed: Mutex::default(), ends: AtomicBool::new(false) })
        };
        let followers: Vec<_> = targets.iter().map(follower).collect();
        let thread = |follower: &Arc<Follower>| {
            let follower = follower.clone();
            let prefix = prefix.to_owned();
            std::thread::spawn(move || follower.run(&prefix))
        };
        Self { threads: followers.iter().map(thread).collect(), followers }
    }
}

impl Drop for Followers {
    fn drop(&mut self) {
        self.followers.iter().for_each(|follower| follower.ends.store(true, Relaxed));
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Follower {
    /// What it has so far.
    pub fn followed(&self) -> MutexGuard<'_, Followed> {
        self.followed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, prefix: &str) {
        while !self.ends.load(Relaxed) {
            // Whatever ends a connection, the next one goes on.
            let _ = self.follow(prefix);
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    fn follow(&self, prefix: &str) -> std::io::Result<()> {
        let mut stream = TcpStream::connect_timeout(&self.target.http, SILENCE_LIMIT)?;
        stream.set_read_timeout(Some(SILENCE_LIMIT))?;
        let last_id = self.followed().last_id.clone();
        let known: String = last_id.iter().map(|id| format!("Last-Event-ID: {id}\r\n")).collect();
        // A client of HTTP/1.0 gets no chunks.
        stream.write_all(
            format!(
                "GET /map?prefix={prefix}&heartbeat=1s HTTP/1.0\r\nAccept: text/event-stream\r\n{known}\r\n"
            )
            .as_bytes(),
        )?;
        let mut lines = BufReader::new(stream).lines();
        let status = lines.next().transpose()?.unwrap_or_default();
        if !status.contains(" 200 ") {
            return Ok(());
        }
        while lines.next().transpose()?.is_some_and(|line| !line.is_empty()) {}
        let mut event = Vec::new();
        let mut is_first = true;
        let mut left = fastrand::usize(1..MAX_EVENTS);
        // A heartbeat may be the only line that comes.
        for line in lines.take_while(|_| !self.ends.load(Relaxed)) {
            let line = line?;
            if !line.is_empty() {
                event.push(line);
                continue;
            }
            let has_id = self.followed().fold(&event, std::mem::take(&mut is_first));
            event.clear();
            left -= usize::from(has_id);
            if left == 0 {
                break;
            }
        }
        Ok(())
    }
}

impl Followed {
    /// Does what an event says, and returns whether it has an id. Neither keys nor values need escapes.
    fn fold(&mut self, event: &[String], is_first: bool) -> bool {
        let field = |name: &str| event.iter().find_map(|line| line.strip_prefix(name));
        let data = field("data: ").unwrap_or_default();
        let member = |name: &str| {
            let (_, rest) = data.split_once(&format!("\"{name}\":\""))?;
            rest.split_once('"').map(|(text, _)| text.to_owned())
        };
        let name = field("event: ").unwrap_or_default();
        self.resumes += usize::from(is_first && name != "reset" && self.last_id.is_some());
        match (name, member("key"), member("value")) {
            ("reset", ..) => {
                self.map.clear();
                self.resets += 1;
            }
            ("put", Some(key), Some(value)) => {
                self.changes += 1;
                self.map.insert(key, value);
            }
            ("delete" | "expire", Some(key), None) => {
                self.changes += 1;
                self.map.remove(&key);
            }
            _ => {}
        }
        let id = field("id: ");
        self.last_id = id.map(str::to_owned).or(self.last_id.take());
        id.is_some()
    }
}
