//! Serves `/metrics`, `/healthz` and `/readyz`, and nothing else, on addresses of their own.
//!
//! These are open to the network, so connections are few and carry one short request each. The kubelet
//! restarts a sidecar whose probe goes unanswered, so a new connection displaces the oldest.

use crate::api::{Head, Response};
use crate::http::connection::HttpConnection;
use crate::http::handler;
use crate::http::transaction::Server;
use crate::sys::listeners::keep_accepting;
use crate::sys::threads::supervise;
use socket2::Socket;
use std::net::{Shutdown, TcpListener};
use std::sync::{Arc, Weak};
use std::time::Duration;

const HEAD_LIMIT_BYTES: usize = 4096;
const MAX_CONNECTIONS: usize = 8;
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause before displacing a connection, so that requests can complete even during a flood.
const PAUSE: Duration = Duration::from_millis(3);

pub fn serve(server: &Arc<Server>, listener: &TcpListener) {
    let (mut latest, mut oldest) = (<[Weak<Socket>; MAX_CONNECTIONS]>::default(), 0);
    keep_accepting("connections for metrics", &mut || {
        let (server, socket) = (server.clone(), Arc::new(Socket::from(listener.accept()?.0)));
        if let Some(displaced) = latest[oldest].upgrade() {
            std::thread::sleep(PAUSE);
            let _ = displaced.shutdown(Shutdown::Both);
        }
        latest[oldest] = Arc::downgrade(&socket);
        oldest = (oldest + 1) % MAX_CONNECTIONS;
        supervise("metrics", move || answer(&server, &socket))
    });
}

fn answer(server: &Server, socket: &Arc<Socket>) {
    let Ok(mut connection) = HttpConnection::new(socket.clone(), IDLE_TIMEOUT) else { return };
    let mut response = None;
    let read =
        connection.read_head(HEAD_LIMIT_BYTES, &mut |head| response = Some(route(server, head)));
    if let Some(response) = read.err().or(response) {
        connection.transfer.is_persistent = false;
        let _ = connection.respond(&response, &|| false);
    }
}

fn route(server: &Server, head: &Head<'_>) -> Response {
    let (_, path, _) = head.split_target();
    match (head.method, path) {
        ("GET", "/metrics") => handler::metrics(server),
        ("GET", "/healthz") => handler::healthz(),
        ("GET", "/readyz") => handler::readyz(&server.node),
        ("GET", _) => Response::problem(404, "only /metrics, /healthz and /readyz are served here"),
        _ => Response { allow: Some("GET"), ..Response::problem(405, "only GET is served here") },
    }
}
