//! Starts the threads that serve HTTP.

pub use crate::http::context::Server;
use crate::http::dispatcher::Dispatcher;
use crate::http::probes::{self, ProbeListener};
use crate::sys::health_socket;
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

    // The dispatcher is created outside its loop, so that its connections survive a panic there.
    let dispatcher = Mutex::new(Dispatcher::new(server.clone(), clients)?);
    supervise("dispatcher", move || {
        let mut dispatcher = lock(&dispatcher);
        loop {
            dispatcher.step();
        }
    })?;

    let probed_server = server.clone();
    supervise("probes", move || probes::serve(&probed_server, &probe_listeners))?;
    supervise("watchers", move || server.watchers.keep_waking())
}

/// A socket for the `health` command beside each client listener, and the metrics listeners.
fn probe_listeners(
    clients: &[Socket],
    metrics: Vec<TcpListener>,
) -> io::Result<Vec<ProbeListener>> {
    let mut listeners = Vec::new();
    for client in clients {
        match health_socket::listen_beside(client) {
            Ok(socket) => listeners.push(ProbeListener { socket, serves_metrics: false }),
            Err(error) => log::debug!("`health` has to queue with other clients: {error}"),
        }
    }

    for listener in metrics {
        listener.set_nonblocking(true)?;
        listeners.push(ProbeListener { socket: listener.into(), serves_metrics: true });
    }
    Ok(listeners)
}
