//! Clients that read and write all the time while a scenario runs, and record everything.

mod clients;
mod writer;
mod readers;
mod ageing;
mod followers;

pub use ageing::Pace;
pub use clients::{Clients, Sharing, WATCH_FOR};
pub use followers::{Followed, Followers};

use crate::target::Target;
use fastrand::Rng;
use std::sync::Arc;
use std::thread::JoinHandle;
use writer::{WRITERS, Writer};

/// Clients that wait for changes instead of writing.
const WATCHERS: u64 = 4;

/// The threads of the clients. They end when this is dropped.
pub struct Load {
    pub clients: Arc<Clients>,
    threads: Vec<JoinHandle<()>>,
}

impl Load {
    /// Starts the usual clients.
    pub fn start(targets: Vec<Arc<Target>>, prefix: &str, sharing: Sharing, seed: u64) -> Self {
        let mut load = Self::new(Clients::new(targets, prefix, sharing));
        writer::register_shared_keys(&load.clients);

        for number in 0..WRITERS {
            load.spawn(seed + number as u64, move |clients, random| {
                Writer::new(clients, number, random).run();
            });
        }
        for number in 0..WATCHERS {
            load.spawn(!seed - number, readers::watch);
        }
        load.spawn(!seed, readers::probe_newcomers);
        load
    }

    /// Starts the clients of [`ageing`] instead of the usual ones.
    pub fn start_ageing(targets: Vec<Arc<Target>>, prefix: &str, seed: u64) -> Self {
        let mut load = Self::new(Clients::new(targets, prefix, Sharing::OneWriterAKey));
        load.spawn(seed, ageing::write);
        load.spawn(!seed, ageing::read);
        load
    }

    fn new(clients: Clients) -> Self {
        Self { clients: Arc::new(clients), threads: Vec::new() }
    }

    fn spawn(&mut self, seed: u64, client: impl FnOnce(&Clients, Rng) + Send + 'static) {
        let clients = self.clients.clone();
        self.threads.push(std::thread::spawn(move || client(&clients, Rng::with_seed(seed))));
    }

    /// Ends all clients, once their last requests are answered or have timed out.
    pub fn stop(&mut self) {
        self.clients.ask_to_stop();
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop();
    }
}
