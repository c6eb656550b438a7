//! `demo`: three sidecars on this machine, to try things out without root, DNS or containers.
//!
//! The sidecars are child processes. The demo polls them and narrates what happens.

use super::client;
use super::command_line::Flags;
use super::shell_line::{Destination, export_line};
use crate::sys::listeners::ANY_PORT;
use crate::sys::signals::Signals;
use crate::text::encoding::format_key_count;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const NODES: usize = 3;

/// The HTTP ports count up from here. One that is taken is replaced by any free port.
const FIRST_HTTP_PORT: u16 = 8081;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long a sidecar that was killed stays down.
const RESTART_DELAY: Duration = Duration::from_secs(3);

/// Runs the sidecars, and prints what happens to them, until a signal arrives.
pub fn run(user_settings: &Flags) -> io::Result<()> {
    let signals = Signals::new()?;
    let mut sidecars = start_sidecars(user_settings)?;
    introduce(&sidecars)?;

    let mut narrator = Narrator { began_at: Instant::now(), last_agreement: None };
    while signals.wait(POLL_INTERVAL).is_none() {
        narrator.poll(&mut sidecars)?;
    }
    // Ends the line on which the terminal has echoed ^C.
    say("")?;

    drop(sidecars);
    say("All three are stopped; nothing is left behind.")
}

fn start_sidecars(user_settings: &Flags) -> io::Result<Vec<Sidecar>> {
    let all_addresses = free_addresses()?;
    let peers: Vec<String> = all_addresses.iter().map(|node| node.peer.to_string()).collect();

    // The demo's own settings come last, and so override the user's.
    let mut settings = user_settings.clone();
    settings.extend([
        ("SERVICE_DNS_NAME", peers.join(",")),
        ("CLUSTER", format!("demo-{}", std::process::id())),
        ("DRAIN_TIMEOUT", "200ms".into()),
        ("LOG_LEVEL", "error".into()),
    ]);

    let mut sidecars = Vec::new();
    for (index, addresses) in all_addresses.into_iter().enumerate() {
        sidecars.push(Sidecar::start(format!("node {}", index + 1), addresses, &settings)?);
    }
    Ok(sidecars)
}

fn free_addresses() -> io::Result<Vec<Addresses>> {
    let listen = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));

    // The listeners stay open until all ports are found, so that no port is chosen twice.
    let mut listeners = Vec::new();
    let mut addresses = Vec::new();
    for http_port in (FIRST_HTTP_PORT..).take(NODES) {
        let http = listen(http_port).or_else(|_| listen(ANY_PORT))?;
        let peer = listen(ANY_PORT)?;
        addresses.push(Addresses { http: http.local_addr()?, peer: peer.local_addr()? });
        listeners.extend([http, peer]);
    }
    Ok(addresses)
}

fn introduce(sidecars: &[Sidecar]) -> io::Result<()> {
    say("Three sidecars are running on this machine:\n")?;
    for sidecar in sidecars {
        let Sidecar { name, http, .. } = sidecar;
        say(&format!("  {name}: http://{http}  (process {})", sidecar.child.id()))?;
    }

    let [first, second, third] = sidecars else { return Ok(()) };
    let node_1 =
        Destination { address: Some(first.http), is_port_picked: true, ..Destination::default() };
    say("\nThis line points the command line, such as `gossip-sidecar ls`, at node 1:\n")?;
    say(&format!("  {}", export_line(&node_1)))?;

    say(&format!(
        "
Paste this into another terminal. It writes a key to node 1 and reads it from node 2, then kills
node 3 and reads the key from it once it has been restarted, {delay_s} s later:

  curl -X PUT -d hello http://{first}/map/greeting
  curl -w '\\n' 'http://{second}/map/greeting?wait=5s'
  sleep 1
  kill -9 {third_process}
  curl -sw '\\n' --retry 10 --retry-delay 1 --retry-all-errors \
'http://{third}/map/greeting?wait=5s'

What happens is shown below. Ctrl-C stops the demo.\n",
        delay_s = RESTART_DELAY.as_secs(),
        first = first.http,
        second = second.http,
        third = third.http,
        third_process = third.child.id(),
    ))
}

/// Prints what has changed between one poll of the sidecars and the next.
struct Narrator {
    began_at: Instant,
    /// The last time that all sidecars had the same map.
    last_agreement: Option<Agreement>,
}

struct Agreement {
    map: MapSummary,
    /// When that poll began. Any later difference comes from a write made after this time.
    polled_at: Instant,
}

impl Narrator {
    fn poll(&mut self, sidecars: &mut [Sidecar]) -> io::Result<()> {
        let polled_at = Instant::now();
        let mut maps = Vec::new();
        for sidecar in sidecars.iter_mut() {
            self.keep_running(sidecar)?;
            maps.extend(sidecar.map_summary());
        }

        let all_agree = maps.len() == NODES && maps.iter().all(|map| *map == maps[0]);
        if !all_agree {
            return Ok(());
        }

        let map = maps.swap_remove(0);
        self.announce_agreement(sidecars, &map)?;
        self.last_agreement = Some(Agreement { map, polled_at });
        Ok(())
    }

    /// Notices that a sidecar has died, and restarts it after a delay.
    fn keep_running(&self, sidecar: &mut Sidecar) -> io::Result<()> {
        if let Life::Gone { since } = sidecar.life {
            if since.elapsed() >= RESTART_DELAY {
                sidecar.restart()?;
            }
        } else if let Some(status) = sidecar.child.try_wait()? {
            let delay_s = RESTART_DELAY.as_secs();
            let name = &sidecar.name;
            self.announce(&format!("{name} is gone ({status}); it comes back in {delay_s} s"))?;
            sidecar.life = Life::Gone { since: Instant::now() };
        }
        Ok(())
    }

    fn announce_agreement(&self, sidecars: &mut [Sidecar], map: &MapSummary) -> io::Result<()> {
        let keys = format_key_count(map.keys);
        for sidecar in sidecars {
            if let Life::CatchingUp { since } = sidecar.life {
                let ms = since.elapsed().as_millis();
                let name = &sidecar.name;
                self.announce(&format!("{name} is back with {keys}, {ms} ms after its start"))?;
                sidecar.life = Life::Running;
            }
        }

        match &self.last_agreement {
            None => self.announce("all three have found each other"),
            Some(last) if last.map != *map => {
                let ms = last.polled_at.elapsed().as_millis();
                self.announce(&format!("a write has reached all three, in {ms} ms or less: {keys}"))
            }
            Some(_) => Ok(()),
        }
    }

    fn announce(&self, event: &str) -> io::Result<()> {
        say(&format!("{:5} ms  {event}", self.began_at.elapsed().as_millis()))
    }
}

/// Prints a line. Unlike `println!` it does not panic, which would leave the sidecars behind.
fn say(line: &str) -> io::Result<()> {
    writeln!(io::stdout(), "{line}")
}

/// A child process that runs this same program. It is killed when this is dropped.
struct Sidecar {
    name: String,
    http: SocketAddr,
    life: Life,
    /// Kept for restarts.
    command: Command,
    child: Child,
}

#[derive(Clone, Copy)]
enum Life {
    Running,
    /// The process has exited, and has not been restarted yet.
    Gone {
        since: Instant,
    },
    /// The process was restarted, and has not yet been seen with the same map as the others.
    CatchingUp {
        since: Instant,
    },
}

/// Where a sidecar listens for clients and for its peers.
struct Addresses {
    http: SocketAddr,
    peer: SocketAddr,
}

/// Enough to tell whether two sidecars hold the same map.
#[derive(PartialEq, Eq)]
struct MapSummary {
    digest: String,
    keys: usize,
}

impl Sidecar {
    fn start(name: String, addresses: Addresses, settings: &Flags) -> io::Result<Self> {
        let Addresses { http, peer } = addresses;

        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("serve")
            .envs(settings.iter().map(|(setting, value)| (setting, value)))
            // The demo's curl commands send no token.
            .env_remove("API_TOKEN_FILE")
            .env_remove("API_READ_TOKEN_FILE")
            // Three sidecars cannot share these.
            .env_remove("METRICS_BIND")
            .env_remove("CLIENT_SOCKET")
            .env_remove("SNAPSHOT_FILE")
            .env("CLIENT_BIND", http.ip().to_string())
            .env("CLIENT_PORT", http.port().to_string())
            .env("PEER_BIND", peer.ip().to_string())
            .env("PEER_PORT", peer.port().to_string())
            // The name of a pod has no spaces.
            .env("MY_POD_NAME", name.replace("node ", "pod-"))
            .stdin(Stdio::null());

        let child = command.spawn()?;
        Ok(Self { name, http, life: Life::Running, command, child })
    }

    fn restart(&mut self) -> io::Result<()> {
        self.child = self.command.spawn()?;
        self.life = Life::CatchingUp { since: Instant::now() };
        Ok(())
    }

    /// `None` until the sidecar is ready: sidecars that have not found each other would seem to
    /// agree, on an empty map.
    fn map_summary(&self) -> Option<MapSummary> {
        let stats = client::request(self.http, "GET", "/stats", &[]).ok()?;
        if stats.stat("ready")? != "1" {
            return None;
        }

        let digest = stats.stat("digest")?.to_owned();
        let keys = stats.stat("keys")?.parse().ok()?;
        Some(MapSummary { digest, keys })
    }
}

impl Drop for Sidecar {
    fn drop(&mut self) {
        // The process may have exited already: a Ctrl-C reaches it too.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
