//! One sidecar of the demo: a child process that runs this same program.

use crate::cli::client;
use crate::cli::command_line::Flags;
use std::io;
use std::net::SocketAddr;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// How long a sidecar that was killed stays down.
pub const RESTART_DELAY: Duration = Duration::from_secs(3);

/// The process is killed when this is dropped.
pub struct Sidecar {
    pub name: String,
    pub http: SocketAddr,
    pub life: Life,
    /// Kept for restarts.
    command: Command,
    child: Child,
}

#[derive(Clone, Copy)]
pub enum Life {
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
pub struct Addresses {
    pub http: SocketAddr,
    pub peer: SocketAddr,
}

/// Enough to tell whether two sidecars hold the same map.
#[derive(PartialEq, Eq)]
pub struct MapSummary {
    digest: String,
    pub keys: usize,
}

impl Sidecar {
    pub fn start(name: String, addresses: Addresses, settings: &Flags) -> io::Result<Self> {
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
            .env("MY_POD_NAME", &name)
            .stdin(Stdio::null());

        let child = command.spawn()?;
        Ok(Self { name, http, life: Life::Running, command, child })
    }

    pub fn restart(&mut self) -> io::Result<()> {
        self.child = self.command.spawn()?;
        self.life = Life::CatchingUp { since: Instant::now() };
        Ok(())
    }

    pub fn process_id(&self) -> u32 {
        self.child.id()
    }

    /// `None` while the process is running.
    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// `None` until the sidecar is ready: sidecars that have not found each other would seem to
    /// agree, on an empty map.
    pub fn map_summary(&self) -> Option<MapSummary> {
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
