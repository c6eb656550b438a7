//! Clients that read and write all the time, and record everything.
//!
//! Most keys are written through one node only, by one client, one write after another: their
//! history has one order. A few are written through all nodes at once.

use crate::ageing::{self, Pool};
use crate::harness::http::RequestError;
use crate::history::{Kind, Operation, Outcome, Recorder};
use crate::http;
use crate::target::Target;
use fastrand::Rng;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

/// Keys that one node writes at a time.
const OWN_KEYS: usize = 4;
/// Keys that all nodes write.
const SHARED_KEYS: usize = 4;
const THREADS: usize = 4;
/// The longest pause of a client between two requests.
const MAX_PAUSE_MS: u64 = 12;
/// How often a node writes one of its keys, on average.
const WRITES_A_KEY: usize = 5;
/// This many of the latest keys are read as often as all others together.
const LATEST_KEYS: usize = 40;
/// The TTL of values that have one.
const LIFE_MS: u64 = 500;
/// Clients that wait for changes instead of writing.
const WATCHERS: usize = 4;
/// How long a blocking query may take.
pub const WATCH_FOR: Duration = Duration::from_millis(1500);
/// A client that asks whether processes are ready pauses for this long in between.
const PROBE_PAUSE: Duration = Duration::from_millis(5);
/// How many keys it reads when a process has become ready.
const KEYS_OF_NEWCOMERS: usize = 5;
/// Other pods that are to have a write before it is acknowledged, at most.
const MAX_REPLICAS: usize = 2;

/// What all clients of a load have in common.
pub struct Common {
    /// The nodes to which they send requests.
    pub targets: Vec<Arc<Target>>,
    /// Where they record what they do.
    pub recorder: Arc<Recorder>,
    /// The prefix of all keys.
    pub prefix: String,
    /// Whether there are keys that all nodes write.
    pub shares: bool,
    /// The keys of clients that let them grow old.
    pub pool: Pool,
    keys: Mutex<Vec<String>>,
    values: AtomicU64,
    ends: AtomicBool,
}

impl Common {
    fn new(targets: Vec<Arc<Target>>, prefix: &str, shares: bool) -> Self {
        Self {
            targets,
            recorder: Arc::new(Recorder::new()),
            prefix: prefix.into(),
            shares,
            pool: Pool::default(),
            keys: Mutex::default(),
            values: AtomicU64::new(0),
            ends: AtomicBool::new(false),
        }
    }

    /// Whether the clients are to stop.
    pub fn has_ended(&self) -> bool {
        self.ends.load(Relaxed)
    }

    /// Sends a request and records it.
    pub fn ask(&self, target: &Target, kind: Kind, key: &str, value: Option<String>) -> Outcome {
        self.ask_knowing(target, kind, key, value, None).outcome
    }

    /// The same, from a client that knows this version of the key.
    pub fn ask_knowing(
        &self,
        target: &Target,
        kind: Kind,
        key: &str,
        value: Option<String>,
        known: Option<String>,
    ) -> Operation {
        let incarnation = target.incarnation.load(Relaxed);
        let (method, parameters) = match kind {
            Kind::Get => ("GET", String::new()),
            Kind::Watch => ("GET", format!("?wait={}ms", WATCH_FOR.as_millis())),
            Kind::Delete => ("DELETE", String::new()),
            Kind::Put | Kind::PutIf => ("PUT", String::new()),
            Kind::PutHeld(pods) => ("PUT", format!("?replicas={pods}&wait=1s")),
            Kind::PutFor(ms) => ("PUT", format!("?ttl={ms}ms")),
        };
        let header = if kind == Kind::PutIf { "If-Match" } else { "If-None-Match" };
        let etag = known.as_ref().map(|known| format!("\"{known}\""));
        let header = etag.as_deref().map(|etag| (header, etag));
        let address = format!("/map/{key}{parameters}");
        let began = self.recorder.now();
        let body = value.as_deref().unwrap_or_default().as_bytes();
        let answer = http::client(target.http).request(method, &address, header.as_slice(), body);
        let ended = self.recorder.now();
        let mut kind = kind;
        let mut value = value;
        let mut version = None;
        let outcome = match answer {
            Err(RequestError::Unsent(why)) => Outcome::Refused(why.to_string()),
            Err(RequestError::Unanswered(why)) => Outcome::Unknown(why.to_string()),
            Ok(answer) => {
                version = answer.header("ETag").map(|etag| etag.trim_matches('"').to_owned());
                match (kind.is_read(), answer.status) {
                    (true, 200) => {
                        value = Some(String::from_utf8_lossy(&answer.body).into_owned());
                        Outcome::Acknowledged
                    }
                    (true, 304) => Outcome::Unchanged,
                    (true, 404) => Outcome::Acknowledged,
                    (false, 404) if kind == Kind::Delete => {
                        kind = Kind::Get;
                        Outcome::Acknowledged
                    }
                    (true, status) => Outcome::Refused(status.to_string()),
                    (false, 200..300) => Outcome::Acknowledged,
                    (false, 412) => Outcome::Changed,
                    // It is written, but too few other nodes have confirmed it.
                    (false, 504) => Outcome::Unknown("504".into()),
                    (false, status) => Outcome::Refused(status.to_string()),
                }
            }
        };
        let outcome = match outcome {
            // It is unknown which of two processes responded.
            Outcome::Acknowledged | Outcome::Changed | Outcome::Unchanged
                if target.incarnation.load(Relaxed) != incarnation =>
            {
                Outcome::Unknown("the node was started meanwhile".into())
            }
            outcome => outcome,
        };
        let node = target.index;
        let key = key.to_owned();
        let operation = Operation {
            node,
            incarnation,
            kind,
            key,
            known,
            value,
            version,
            began,
            ended,
            outcome,
        };
        self.recorder.add(operation.clone());
        operation
    }

    /// A value that was never written before.
    pub fn value(&self) -> String {
        format!("v{}", self.values.fetch_add(1, Relaxed))
    }

    /// All keys that were ever written.
    pub fn keys(&self) -> Vec<String> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Adds a key to those that clients read.
    pub fn new_key(&self, name: String) -> String {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner).push(name.clone());
        name
    }

    /// A random node, rarely one that is known not to serve.
    fn any<'a>(&'a self, random: &mut Rng) -> &'a Target {
        let mut tries = 0;
        loop {
            let target = &self.targets[random.usize(..self.targets.len())];
            tries += 1;
            if target.serves.load(Relaxed) || tries > 20 || random.u8(..) < 5 {
                return target;
            }
        }
    }
}

/// Running clients; they end when this is dropped.
pub struct Load {
    /// What they have in common.
    pub common: Arc<Common>,
    threads: Vec<JoinHandle<()>>,
}

impl Load {
    /// Starts the clients.
    pub fn start(targets: Vec<Arc<Target>>, prefix: &str, shares: bool, seed: u64) -> Self {
        let common = Arc::new(Common::new(targets, prefix, shares));
        (0..SHARED_KEYS).filter(|_| shares).for_each(|index| {
            common.new_key(format!("{prefix}-shared-{index}"));
        });
        let client = |number: usize| {
            let common = common.clone();
            let random = Rng::with_seed(seed + number as u64);
            std::thread::spawn(move || Client::new(&common, number, random).run())
        };
        let watcher = |number: usize| {
            let common = common.clone();
            let random = Rng::with_seed(!seed - number as u64);
            std::thread::spawn(move || watch(&common, random))
        };
        let mut threads: Vec<_> = (0..THREADS).map(client).collect();
        threads.extend((0..WATCHERS).map(watcher));
        let common_of_probe = common.clone();
        let random = Rng::with_seed(!seed);
        threads.push(std::thread::spawn(move || probe(&common_of_probe, random)));
        Self { threads, common }
    }

    /// Starts the clients of [`ageing`] instead.
    pub fn start_ageing(targets: Vec<Arc<Target>>, prefix: &str, seed: u64) -> Self {
        let common = Arc::new(Common::new(targets, prefix, false));

        let spawn = |client: fn(&Common, Rng), seed: u64| {
            let common = common.clone();
            std::thread::spawn(move || client(&common, Rng::with_seed(seed)))
        };
        let threads = vec![spawn(ageing::write, seed), spawn(ageing::read, !seed)];

        Self { threads, common }
    }

    /// Ends all clients, once their last requests are answered or have timed out.
    pub fn stop(&mut self) {
        self.common.ends.store(true, Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Waits for changes of the latest keys at random nodes.
fn watch(common: &Common, mut random: Rng) {
    while !common.ends.load(Relaxed) {
        let target = common.any(&mut random);
        let keys = common.keys();
        if keys.is_empty() {
            std::thread::sleep(PROBE_PAUSE);
            continue;
        }
        let key = &keys[random.usize(keys.len().saturating_sub(LATEST_KEYS)..keys.len())];
        let mut known = common.ask_knowing(target, Kind::Get, key, None, None);
        // Several times in a row, so that it sees one change after another.
        for _ in 0..3 {
            let version = known.version.filter(|_| known.outcome == Outcome::Acknowledged);
            let got = common.ask_knowing(target, Kind::Watch, key, None, version);
            if got.outcome != Outcome::Acknowledged || common.ends.load(Relaxed) {
                break;
            }
            known = got;
        }
        std::thread::sleep(Duration::from_millis(random.u64(..MAX_PAUSE_MS)));
    }
}

/// Asks processes whether they are ready, and reads what all others had before they started.
fn probe(common: &Common, mut random: Rng) {
    let mut seen_ready = vec![0; common.targets.len()];
    while !common.ends.load(Relaxed) {
        let known = common.recorder.known();
        for (target, seen_ready) in common.targets.iter().zip(&mut seen_ready) {
            let incarnation = target.incarnation.load(Relaxed);
            if *seen_ready == incarnation || !target.serves.load(Relaxed) || known.is_empty() {
                continue;
            }
            let is_ready = target.probe_ready();
            let keys = if is_ready { KEYS_OF_NEWCOMERS } else { 1 };
            for key in random.choose_multiple(&known, keys) {
                common.ask(target, Kind::Get, key, None);
            }
            if is_ready {
                *seen_ready = incarnation;
            }
        }
        std::thread::sleep(PROBE_PAUSE);
    }
}

/// One client, and the keys that only it writes.
struct Client<'a> {
    common: &'a Common,
    random: Rng,
    own: Vec<Own<'a>>,
}

/// A key that is written through one node only.
struct Own<'a> {
    target: &'a Target,
    slot: usize,
    generation: usize,
    /// Whether its values have a TTL.
    ends: bool,
    key: String,
    incarnation: u32,
}

impl Own<'_> {
    /// Replaces it by a new key, so that the writes of each key are certain and follow one clock.
    fn renew(&mut self, common: &Common) {
        self.incarnation = self.target.incarnation.load(Relaxed);
        self.generation += 1;
        let prefix = &common.prefix;
        let node = self.target.index;
        let kind = if self.ends { "ending" } else { "own" };
        self.key =
            common.new_key(format!("{prefix}-{kind}-{node}-{}-{}", self.slot, self.generation));
    }
}

impl<'a> Client<'a> {
    fn new(common: &'a Common, number: usize, random: Rng) -> Self {
        let mut own = Vec::new();
        for target in common.targets.iter().skip(number).step_by(THREADS) {
            for slot in 0..=OWN_KEYS {
                let ends = slot == OWN_KEYS;
                let mut key =
                    Own { target, slot, generation: 0, ends, key: String::new(), incarnation: 0 };
                key.renew(common);
                own.push(key);
            }
        }
        Self { common, random, own }
    }

    fn run(mut self) {
        while !self.common.ends.load(Relaxed) {
            match self.random.u8(..100) {
                0..40 => self.read(),
                40..85 => self.write_own(),
                _ if self.common.shares => self.write_shared(),
                _ => {}
            }
            std::thread::sleep(Duration::from_millis(self.random.u64(..MAX_PAUSE_MS)));
        }
    }

    fn read(&mut self) {
        let keys = self.common.keys();
        let first = if self.random.bool() { 0 } else { keys.len().saturating_sub(LATEST_KEYS) };
        let key = &keys[self.random.usize(first..keys.len())];
        let target = self.common.any(&mut self.random);
        self.common.ask(target, Kind::Get, key, None);
    }

    fn write_own(&mut self) {
        if self.own.is_empty() {
            return;
        }
        let index = self.random.usize(..self.own.len());
        let own = &mut self.own[index];
        if !own.target.serves.load(Relaxed) && self.random.u8(..) > 5 {
            return;
        }
        // A process that has not caught up yet knows nothing of versions from the future.
        if !self.common.shares && own.incarnation != own.target.incarnation.load(Relaxed) {
            own.renew(self.common);
        }
        // An expiring value has to bury an older one only if its writer knew that one.
        let knows_all =
            self.common.shares && own.incarnation == own.target.incarnation.load(Relaxed);
        let kind = match self.random.u8(..100) {
            _ if own.ends => Kind::PutFor(LIFE_MS),
            0..20 => Kind::Delete,
            20..30 => Kind::PutHeld(self.random.usize(1..=MAX_REPLICAS)),
            30..40 if knows_all => Kind::PutFor(LIFE_MS),
            _ => Kind::Put,
        };
        let value = (kind != Kind::Delete).then(|| self.common.value());
        let outcome = self.common.ask(own.target, kind, &own.key, value);
        // And many keys, since of each only the last write can be found to be missing at the end.
        if matches!(outcome, Outcome::Unknown(_)) || self.random.usize(..WRITES_A_KEY) == 0 {
            own.renew(self.common);
        }
    }

    fn write_shared(&mut self) {
        let key = format!("{}-shared-{}", self.common.prefix, self.random.usize(..SHARED_KEYS));
        let target = self.common.any(&mut self.random);
        let known = match self.random.bool() {
            true => self.common.ask_knowing(target, Kind::Get, &key, None, None).version,
            false => None,
        };
        if known.is_some() && self.random.u8(..10) == 0 {
            // Then that version is out of date, and the condition must fail.
            self.common.ask(target, Kind::Put, &key, Some(self.common.value()));
        }
        let kind = if known.is_some() { Kind::PutIf } else { Kind::Put };
        self.common.ask_knowing(target, kind, &key, Some(self.common.value()), known);
    }
}
