//! Three sidecars on this machine, to try things out without root, DNS server or containers.

use super::arguments::Flags;
use super::client;
use crate::sys::signals::Signals;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const NODES: usize = 3;

/// The first of the HTTP ports; where one is taken, any free port readdresses it.
const FIRST_HTTP_PORT: u16 = 8081;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long a sidecar that was killed stays down.
const RESTART_DELAY: Duration = Duration::from_secs(3);

struct Sidecar {
    name: String,
    http: SocketAddr,
    peer: SocketAddr,
    child: Child,
    gone_since: Option<Instant>,
    back_since: Option<Instant>,
}

#[derive(Clone, PartialEq, Eq)]
struct MapSummary {
    digest: String,
    keys: String,
}

/// Runs the sidecars, and prints what happens to them, until a signal arrives.
pub fn run(settings: &Flags) -> io::Result<()> {
    let signals = Signals::new()?;
    let addresses = free_addresses()?;
    let all: Vec<String> = addresses.iter().map(|(_, peer)| peer.to_string()).collect();
    // These override the user's flags.
    let own = [
        ("SERVICE_DNS_NAME", all.join(",")),
        ("CLUSTER", format!("demo-{}", std::process::id())),
        ("DRAIN_TIMEOUT", "200ms".into()),
        ("LOG_LEVEL", "error".into()),
    ];
    let settings = [&settings[..], &own].concat();
    let mut sidecars = Vec::new();
    for (index, &(http, peer)) in addresses.iter().enumerate() {
        let name = format!("node {}", index + 1);
        let child = start(&name, http, peer, &settings)?;
        sidecars.push(Sidecar { name, http, peer, child, gone_since: None, back_since: None });
    }
    introduce(&sidecars)?;
    watch(&mut sidecars, &settings, &signals)?;
    drop(sidecars);
    say("All three are stopped; nothing is left behind.")
}

impl Drop for Sidecar {
    fn drop(&mut self) {
        // It may have exited already: a Ctrl-C reaches it too.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Prints a line. Unlike `println!` it does not panic, which would leave the sidecars behind.
fn say(line: &str) -> io::Result<()> {
    writeln!(io::stdout(), "{line}")
}

fn free_addresses() -> io::Result<Vec<(SocketAddr, SocketAddr)>> {
    // Held until all are found, so that no port is used twice.
    let mut held = Vec::new();
    let mut hold = |port| -> io::Result<SocketAddr> {
        let local = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let listener = local(port).or_else(|_| local(0))?;
        let address = listener.local_addr()?;
        held.push(listener);
        Ok(address)
    };
    (0..NODES).map(|index| Ok((hold(FIRST_HTTP_PORT + index as u16)?, hold(0)?))).collect()
}

fn start(name: &str, http: SocketAddr, peer: SocketAddr, settings: &Flags) -> io::Result<Child> {
    Command::new(std::env::current_exe()?)
        .arg("serve")
        .envs(settings.iter().map(|(name, value)| (name, value)))
        .env_remove("API_TOKEN_FILE")
        .env_remove("METRICS_BIND")
        .env_remove("CLIENT_SOCKET")
        .env_remove("SNAPSHOT_FILE")
        .env("CLIENT_BIND", http.ip().to_string())
        .env("CLIENT_PORT", http.port().to_string())
        .env("PEER_BIND", peer.ip().to_string())
        .env("PEER_PORT", peer.port().to_string())
        .env("MY_POD_NAME", name)
        .stdin(Stdio::null())
        .spawn()
}

fn introduce(sidecars: &[Sidecar]) -> io::Result<()> {
    say("Three sidecars are running on this machine:\n")?;
    for Sidecar { name, http, child, .. } in sidecars {
        say(&format!("  {name}: http://{http}  (process {})", child.id()))?;
    }
    let [first, second, third] = sidecars else { return Ok(()) };
    say(&format!(
        "
Paste this into another terminal. It writes a key to node 1 and reads it from node 2, then kills
node 3 and reads the key from it once it has been restarted, {} s later:

  curl -X PUT -d hello http://{}/map/greeting
  curl -w '\\n' 'http://{}/map/greeting?wait=5s'
  sleep 1
  kill -9 {}
  curl -sw '\\n' --retry 10 --retry-delay 1 --retry-all-errors 'http://{}/map/greeting?wait=5s'

What happens is shown below. Ctrl-C stops the demo.\n",
        RESTART_DELAY.as_secs(),
        first.http,
        second.http,
        third.child.id(),
        third.http,
    ))
}

/// Polls the sidecars, and prints what has changed.
fn watch(sidecars: &mut [Sidecar], settings: &Flags, signals: &Signals) -> io::Result<()> {
    let began = Instant::now();
    let mut agreed: Option<MapSummary> = None;
    // Any difference comes from a write made after this time.
    let mut agreed_at = began;
    while signals.wait(POLL_INTERVAL).is_none() {
        let polled_at = Instant::now();
        let say = |text: &str| say(&format!("{:5} ms  {text}", began.elapsed().as_millis()));
        let mut states = Vec::new();
        for sidecar in sidecars.iter_mut() {
            sidecar.restart_if_dead(settings, say)?;
            states.extend(sidecar.summary());
        }
        let Some(state) = states.first().filter(|first| states.iter().all(|state| state == *first))
        else {
            continue;
        };
        if states.len() < NODES {
            continue;
        }
        let keys = match state.keys.as_str() {
            "1" => "1 key".to_owned(),
            keys => format!("{keys} keys"),
        };
        for sidecar in sidecars.iter_mut() {
            if let Some(since) = sidecar.back_since.take() {
                let ms = since.elapsed().as_millis();
                say(&format!("{} is back with {keys}, {ms} ms after its start", sidecar.name))?;
            }
        }
        if agreed.as_ref() != Some(state) {
            match agreed {
                None => say("all three have found each other")?,
                Some(_) => {
                    let ms = agreed_at.elapsed().as_millis();
                    say(&format!("a write has reached all three, in {ms} ms or less: {keys}"))?;
                }
            }
            agreed = Some(state.clone());
        }
        agreed_at = polled_at;
    }
    say("")
}

impl Sidecar {
    /// `None` until the sidecar is ready.
    fn summary(&self) -> Option<MapSummary> {
        let response = client::request(self.http, "GET", "/stats", &[]).ok()?;
        let text = String::from_utf8(response.body).ok()?;
        let stat = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))?;
            Some(line.to_owned())
        };
        // Sidecars that have not found each other agree too, on an empty map.
        let is_ready = stat("ready")? == "1";
        Some(MapSummary { digest: stat("digest")?, keys: stat("keys")? }).filter(|_| is_ready)
    }

    fn restart_if_dead(
        &mut self,
        settings: &Flags,
        say: impl Fn(&str) -> io::Result<()>,
    ) -> io::Result<()> {
        match self.gone_since {
            None => {
                if let Some(status) = self.child.try_wait()? {
                    say(&format!(
                        "{} is gone ({status}); it comes back in {} s",
                        self.name,
                        RESTART_DELAY.as_secs()
                    ))?;
                    self.gone_since = Some(Instant::now());
                }
            }
            Some(since) if since.elapsed() >= RESTART_DELAY => {
                self.child = start(&self.name, self.http, self.peer, settings)?;
                self.gone_since = None;
                self.back_since = Some(Instant::now());
            }
            Some(_) => {}
        }
        Ok(())
    }
}
