//! Three sidecars on this machine, to try things out without root, DNS server or containers.

use super::arguments::{Flags, count_keys};
use super::client;
use crate::sys::signals::Signals;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const NODES: usize = 3;

/// The first of the HTTP ports. One that is taken is replaced by any free port.
const FIRST_HTTP_PORT: u16 = 8081;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long a sidecar that was killed stays down.
const RESTART_DELAY: Duration = Duration::from_secs(3);

struct Sidecar {
    name: String,
    http: SocketAddr,
    command: Command,
    child: Child,
    gone_since: Option<Instant>,
    back_since: Option<Instant>,
}

#[derive(PartialEq, Eq)]
struct MapSummary {
    digest: String,
    keys: usize,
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
        let mut command = command(&name, http, peer, &settings)?;
        let child = command.spawn()?;
        sidecars.push(Sidecar { name, http, command, child, gone_since: None, back_since: None });
    }
    introduce(&sidecars)?;
    watch(&mut sidecars, &signals)?;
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

fn command(name: &str, http: SocketAddr, peer: SocketAddr, flags: &Flags) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .arg("serve")
        .envs(flags.iter().map(|(name, value)| (name, value)))
        .env_remove("API_TOKEN_FILE")
        .env_remove("METRICS_BIND")
        .env_remove("CLIENT_SOCKET")
        .env_remove("SNAPSHOT_FILE")
        .env("CLIENT_BIND", http.ip().to_string())
        .env("CLIENT_PORT", http.port().to_string())
        .env("PEER_BIND", peer.ip().to_string())
        .env("PEER_PORT", peer.port().to_string())
        .env("MY_POD_NAME", name)
        .stdin(Stdio::null());
    Ok(command)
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
fn watch(sidecars: &mut [Sidecar], signals: &Signals) -> io::Result<()> {
    let began = Instant::now();
    let mut agreed: Option<MapSummary> = None;
    // Any difference comes from a write made after this time.
    let mut agreed_at = began;
    while signals.wait(POLL_INTERVAL).is_none() {
        let polled_at = Instant::now();
        let say = |text: &str| say(&format!("{:5} ms  {text}", began.elapsed().as_millis()));
        let mut states = Vec::new();
        for sidecar in sidecars.iter_mut() {
            sidecar.restart_if_dead(say)?;
            states.extend(sidecar.summary());
        }
        if states.len() < NODES || states.iter().any(|state| *state != states[0]) {
            continue;
        }
        let keys = count_keys(states[0].keys);
        for sidecar in sidecars.iter_mut() {
            if let Some(since) = sidecar.back_since.take() {
                let ms = since.elapsed().as_millis();
                say(&format!("{} is back with {keys}, {ms} ms after its start", sidecar.name))?;
            }
        }
        if agreed.is_none() {
            say("all three have found each other")?;
        } else if agreed.as_ref() != states.first() {
            let ms = agreed_at.elapsed().as_millis();
            say(&format!("a write has reached all three, in {ms} ms or less: {keys}"))?;
        }
        agreed = states.pop();
        agreed_at = polled_at;
    }
    say("")
}

impl Sidecar {
    /// `None` until the sidecar is ready.
    fn summary(&self) -> Option<MapSummary> {
        let response = client::request(self.http, "GET", "/stats", &[]).ok()?;
        let text = String::from_utf8(response.body).ok()?;
        let stat = |name| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        let digest = stat("digest")?.to_owned();
        let keys = stat("keys")?.parse().ok()?;
        // Sidecars that have not found each other agree too, on an empty map.
        (stat("ready")? == "1").then_some(MapSummary { digest, keys })
    }

    fn restart_if_dead(&mut self, say: impl Fn(&str) -> io::Result<()>) -> io::Result<()> {
        if self.gone_since.take_if(|since| since.elapsed() >= RESTART_DELAY).is_some() {
            self.child = self.command.spawn()?;
            self.back_since = Some(Instant::now());
        } else if let (None, Some(status)) = (self.gone_since, self.child.try_wait()?) {
            let delay = RESTART_DELAY.as_secs();
            say(&format!("{} is gone ({status}); it comes back in {delay} s", self.name))?;
            self.gone_since = Some(Instant::now());
        }
        Ok(())
    }
}
