//! Clients of feeds. Each follows one node through whatever happens to that node, and must have the
//! node's map in the end.

use crate::harness::http::Endpoint;
use crate::target::Target;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Lines, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

/// A feed that is silent for longer than a few heartbeats is taken for dead.
const SILENCE_LIMIT: Duration = Duration::from_secs(3);
/// A client hangs up after at most this many events, to test resuming. Only events with an id
/// count: without one it would have to begin again, and never get to the end of a large map.
const MAX_EVENTS: usize = 500;
/// The pause before a new connection.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// What a client has, and how it came by it.
#[derive(Default)]
pub struct Followed {
    /// The result of all events so far.
    pub map: BTreeMap<String, String>,
    last_id: Option<String>,
    /// Events that changed the map.
    pub changes: usize,
    /// Connections that went on where the one before had ended.
    pub resumes: usize,
    /// Connections that began with the whole map.
    pub resets: usize,
}

/// One client.
pub struct Follower {
    /// The node that it follows.
    pub target: Arc<Target>,
    followed: Mutex<Followed>,
    should_stop: AtomicBool,
}

/// The clients of all nodes of a cluster. They end when this is dropped.
pub struct Followers {
    /// One for each node.
    pub followers: Vec<Arc<Follower>>,
    threads: Vec<JoinHandle<()>>,
}

impl Followers {
    /// Follows the keys with this prefix at each node.
    pub fn start(targets: &[Arc<Target>], prefix: &str) -> Self {
        let mut followers = Vec::new();
        let mut threads = Vec::new();
        for target in targets {
            let follower = Arc::new(Follower {
                target: target.clone(),
                followed: Mutex::default(),
                should_stop: AtomicBool::new(false),
            });
            followers.push(follower.clone());

            let prefix = prefix.to_owned();
            threads.push(std::thread::spawn(move || follower.run(&prefix)));
        }
        Self { followers, threads }
    }
}

impl Drop for Followers {
    fn drop(&mut self) {
        for follower in &self.followers {
            follower.should_stop.store(true, Relaxed);
        }
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

impl Follower {
    /// What it has so far.
    pub fn followed(&self) -> MutexGuard<'_, Followed> {
        self.followed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, prefix: &str) {
        while !self.should_stop.load(Relaxed) {
            // Whatever ends a connection, the next one goes on.
            let _ = self.follow(prefix);
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// Follows the feed over one connection.
    fn follow(&self, prefix: &str) -> io::Result<()> {
        let mut lines = self.open_feed(prefix)?;
        let mut events_left = fastrand::usize(1..MAX_EVENTS);
        let mut is_first = true;

        while events_left > 0 {
            let Some(event) = self.read_event(&mut lines)? else { break };
            let mut followed = self.followed();

            if is_first && event.name != "reset" && followed.last_id.is_some() {
                followed.resumes += 1;
            }
            is_first = false;
            if event.id.is_some() {
                events_left -= 1;
            }
            followed.apply(event);
        }
        Ok(())
    }

    /// Requests the feed from where the last connection ended, and skips the head of the response.
    fn open_feed(&self, prefix: &str) -> io::Result<FeedLines> {
        // A client of HTTP/1.0 gets no chunks.
        let mut request = format!("GET /map?prefix={prefix}&heartbeat=1s HTTP/1.0\r\n");
        request += "Accept: text/event-stream\r\n";
        if let Some(id) = &self.followed().last_id {
            request += &format!("Last-Event-ID: {id}\r\n");
        }
        request += "\r\n";

        let address = self.target.http;
        let node = Endpoint { address, connect_timeout: SILENCE_LIMIT, io_timeout: SILENCE_LIMIT };
        let mut stream = node.connect()?;
        stream.write_all(request.as_bytes())?;

        let mut lines = BufReader::new(stream).lines();
        let status_line = lines.next().transpose()?.unwrap_or_default();
        if !status_line.contains(" 200 ") {
            return Err(io::Error::other(status_line));
        }
        while lines.next().transpose()?.is_some_and(|header| !header.is_empty()) {}
        Ok(lines)
    }

    /// The next event; `None` at the end of the stream, or if this client is to stop.
    fn read_event(&self, lines: &mut FeedLines) -> io::Result<Option<Event>> {
        let mut event = Event::default();
        // The flag is checked after each line, since heartbeats may be all that ever comes.
        for line in lines.take_while(|_| !self.should_stop.load(Relaxed)) {
            let line = line?;
            match line.split_once(": ") {
                Some(("event", name)) => event.name = name.to_owned(),
                Some(("id", id)) => event.id = Some(id.to_owned()),
                Some(("data", data)) => event.data = data.to_owned(),
                _ if line.is_empty() => return Ok(Some(event)),
                _ => {}
            }
        }
        Ok(None)
    }
}

type FeedLines = Lines<BufReader<TcpStream>>;

#[derive(Default)]
struct Event {
    name: String,
    id: Option<String>,
    /// A JSON object.
    data: String,
}

impl Event {
    /// A string in the data. The keys and values of this suite need no escapes.
    fn member(&self, name: &str) -> Option<String> {
        let (_, rest) = self.data.split_once(&format!("\"{name}\":\""))?;
        let (text, _) = rest.split_once('"')?;
        Some(text.to_owned())
    }
}

impl Followed {
    fn apply(&mut self, event: Event) {
        match (event.name.as_str(), event.member("key"), event.member("value")) {
            ("reset", ..) => {
                self.map.clear();
                self.resets += 1;
            }
            ("put", Some(key), Some(value)) => {
                self.map.insert(key, value);
                self.changes += 1;
            }
            ("delete" | "expire", Some(key), None) => {
                self.map.remove(&key);
                self.changes += 1;
            }
            _ => {}
        }

        if event.id.is_some() {
            self.last_id = event.id;
        }
    }
}
