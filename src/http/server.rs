//! Starts the threads that serve HTTP.

use crate::config::{Config, MAX_HTTP_THREADS};
pub use crate::http::handler::Server;
use crate::http::probes;
use crate::http::worker::Worker;
use crate::sys::health_socket;
use crate::sys::poller::Poller;
use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use socket2::Socket;
use std::io;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

/// Serves the API on the listeners in `clients`, and metrics and health on those in `metrics`.
pub fn start(server: Server, clients: Vec<Socket>, metrics: Vec<TcpListener>) -> io::Result<()> {
    let server = Arc::new(server);
    let probe_listeners = probe_listeners(&clients, metrics)?;
    let clients: Vec<Arc<Socket>> = clients.into_iter().map(Arc::new).collect();

    let workers = worker_count(&server.node.config);
    let pollers = (0..workers).map(|_| Poller::new().map(Arc::new));
    let pollers = pollers.collect::<io::Result<Vec<_>>>()?;
    server.node.workers().register(&pollers);
    server.node.memory.set_workers(server.node.workers());

    let descriptors = pollers.last().map_or(0, |poller| poller.descriptors_at_creation());
    server.node.memory.connections.set_other_descriptors(descriptors);

    for (index, poller) in pollers.into_iter().enumerate() {
        // A worker is created outside its loop, so that its connections survive a panic there.
        let worker = Mutex::new(Worker::new(index, server.clone(), poller, &clients)?);
        supervise("http", move || {
            let mut worker = lock(&worker);
            loop {
                worker.run_once();
            }
        })?;
    }
    supervise("probes", move || probes::serve(&server.node, &probe_listeners))
}

fn worker_count(config: &Config) -> usize {
    if let Some(count) = config.http_threads {
        return count as usize;
    }

    // One processor is left to the application. A worker that took turns with it there would keep
    // its connections waiting for a time slice.
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    (processors - 1).clamp(1, MAX_HTTP_THREADS)
}

/// A socket for the `health` command beside each client listener, and the metrics listeners.
fn probe_listeners(clients: &[Socket], metrics: Vec<TcpListener>) -> io::Result<Vec<Socket>> {
    let mut listeners = Vec::new();
    for client in clients {
        match health_socket::listen_beside(client) {
            Ok(socket) => listeners.push(socket),
            Err(error) => log::debug!("`health` has to queue with other clients: {error}"),
        }
    }

    for listener in metrics {
        listener.set_nonblocking(true)?;
        listeners.push(listener.into());
    }
    Ok(listeners)
}
