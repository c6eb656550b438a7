//! The operating system's part in a DNS look-up, and a wrapper that puts a deadline on the system's
//! resolver.

use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use std::fs::File;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

const DNS_PORT: u16 = 53;

/// The default methods use the real machine. Tests replace them.
pub trait Platform: Send + Sync {
    /// Asks the system's resolver; empty if that fails.
    fn resolve(&self, name: &str, port: u16) -> Vec<SocketAddr> {
        match (name, port).to_socket_addrs() {
            Ok(addresses) => addresses.collect(),
            Err(_) => Vec::new(),
        }
    }

    /// Opens a file; an empty one if that fails.
    fn open(&self, path: &str) -> Box<dyn Read> {
        match File::open(path) {
            Ok(file) => Box::new(file),
            Err(_) => Box::new(io::empty()),
        }
    }

    /// The address of the Kubernetes API server, which the kubelet tells every container.
    fn api_server(&self) -> Option<IpAddr> {
        std::env::var("KUBERNETES_SERVICE_HOST").ok()?.parse().ok()
    }

    /// The port of the nameservers.
    fn dns_port(&self) -> u16 {
        DNS_PORT
    }
}

pub struct OperatingSystem;

impl Platform for OperatingSystem {}

/// `getaddrinfo` has no deadline and cannot be cancelled, so it runs in a second thread, one call
/// at a time.
pub struct SystemResolver {
    name: String,
    port: u16,
    platform: Arc<dyn Platform>,
    call: Mutex<CallState>,
    call_ended: Condvar,
}

enum CallState {
    Idle,
    Running,
    /// Still running, but a newer answer has come from the nameservers.
    Abandoned,
    /// Has found addresses, which nobody has taken yet.
    Done(Vec<SocketAddr>),
}

impl SystemResolver {
    pub fn new(name: &str, port: u16, platform: Arc<dyn Platform>) -> Self {
        let call = Mutex::new(CallState::Idle);
        Self { name: name.to_owned(), port, platform, call, call_ended: Condvar::new() }
    }

    /// Starts a call unless one is outstanding, and takes the answer if it comes in time.
    pub fn resolve(self: &Arc<Self>, timeout: Duration) -> Vec<SocketAddr> {
        let mut call = lock(&self.call);
        let was_idle = matches!(*call, CallState::Idle);
        if was_idle {
            *call = CallState::Running;
        }
        drop(call);

        if was_idle {
            let resolver = self.clone();
            let spawned = supervise("getaddrinfo", move || resolver.run_call());
            // A pod that is out of threads does without the deadline.
            if spawned.is_err() {
                self.run_call();
            }
        }
        self.take_answer(timeout)
    }

    fn run_call(&self) {
        let addresses = self.platform.resolve(&self.name, self.port);

        let mut call = lock(&self.call);
        let is_useful = matches!(*call, CallState::Running) && !addresses.is_empty();
        *call = if is_useful { CallState::Done(addresses) } else { CallState::Idle };
        self.call_ended.notify_one();
    }

    /// Takes the answer of the outstanding call; empty if there is none in time.
    pub fn take_answer(&self, timeout: Duration) -> Vec<SocketAddr> {
        let is_running = |call: &mut _| matches!(call, CallState::Running);
        let waited = self.call_ended.wait_timeout_while(lock(&self.call), timeout, is_running);
        let (mut call, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let CallState::Done(addresses) = &mut *call else { return Vec::new() };

        let addresses = std::mem::take(addresses);
        *call = CallState::Idle;
        addresses
    }

    /// Discards the answer of the outstanding call, now or when it comes.
    pub fn abandon(&self) {
        let mut call = lock(&self.call);
        *call = match *call {
            CallState::Running | CallState::Abandoned => CallState::Abandoned,
            CallState::Idle | CallState::Done(_) => CallState::Idle,
        };
    }
}
