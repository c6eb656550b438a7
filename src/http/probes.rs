//! Serves `/healthz`, `/readyz`, `/problems` and `/metrics` on `METRICS_BIND` and the health
//! sockets, apart from the application's connections.
//!
//! Kubernetes restarts a sidecar whose probe goes unanswered. So this has a thread of its own,
//! which never blocks on one client. `METRICS_BIND` is open to the network, so connections are few
//! and short: each carries one request, and a new one displaces the oldest.

use crate::api::{self, Head, Operation, Response, TextFormat};
use crate::http::connection::{HttpConnection, Transport, Unfinished};
use crate::http::health;
use crate::http::reports;
use crate::http::request_memory::Reservation;
use crate::node::Node;
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::listeners::RETRY_PAUSE;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::Socket;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

const MAX_HEAD_BYTES: usize = 4096;
const MAX_CLIENTS: usize = 8;

/// The time that a client has for its request.
const MAX_AGE: Duration = Duration::from_secs(2);

/// A younger connection is not displaced, so that requests can complete even during a flood.
const MIN_AGE: Duration = Duration::from_millis(25);

static ACCEPT_ERROR_LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

pub struct ProbeListener {
    /// In non-blocking mode.
    pub socket: Socket,
    /// Only `METRICS_BIND` uses TCP.
    pub transport: Transport,
}

struct Client {
    connection: HttpConnection,
    accepted_at: Instant,
}

/// The result of trying to answer a connection's only request without blocking.
enum ProbeOutcome {
    /// The response has been sent, or the client has left: the connection can be dropped.
    Finished,
    Unanswered,
}

/// Serves the listeners until the process ends.
pub fn serve(node: &Node, listeners: &[ProbeListener]) {
    // Oldest first.
    let mut clients = VecDeque::new();
    loop {
        wait_for_work(listeners, &clients);
        for listener in listeners {
            accept(listener, &mut clients);
        }
        clients.retain_mut(|client| match client.answer(node) {
            ProbeOutcome::Finished => false,
            ProbeOutcome::Unanswered => client.age() < MAX_AGE,
        });
    }
}

/// Waits until a client sends something or runs out of time, or a new one can be accepted.
fn wait_for_work(listeners: &[ProbeListener], clients: &VecDeque<Client>) {
    let mut sockets: Vec<&Socket> =
        clients.iter().map(|client| &*client.connection.socket).collect();

    let until_room = time_until_room(clients);
    let timeout = if until_room.is_zero() {
        sockets.extend(listeners.iter().map(|listener| &listener.socket));
        clients.front().map(|oldest| MAX_AGE.saturating_sub(oldest.age()))
    } else {
        Some(until_room)
    };

    let mut polled: Vec<_> =
        sockets.into_iter().map(|socket| PollFd::new(socket, PollFlags::IN)).collect();
    let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
    let _ = poll(&mut polled, timeout.as_ref());
}

/// How long it takes until another connection can be accepted.
fn time_until_room(clients: &VecDeque<Client>) -> Duration {
    match clients.front() {
        Some(oldest) if clients.len() == MAX_CLIENTS => MIN_AGE.saturating_sub(oldest.age()),
        _ => Duration::ZERO,
    }
}

fn accept(listener: &ProbeListener, clients: &mut VecDeque<Client>) {
    if !time_until_room(clients).is_zero() {
        return;
    }

    match listener.socket.accept() {
        Ok((socket, _)) => {
            if clients.len() == MAX_CLIENTS {
                clients.pop_front();
            }
            let connection =
                HttpConnection::new(socket, listener.transport, Reservation::unmetered());
            clients.push_back(Client { connection, accepted_at: Instant::now() });
        }
        Err(error) if error.kind() == ErrorKind::WouldBlock => {}
        Err(error) => {
            ACCEPT_ERROR_LOG.warn(format_args!("cannot accept connections for probes: {error}"));
            std::thread::sleep(RETRY_PAUSE);
        }
    }
}

impl Client {
    fn age(&self) -> Duration {
        self.accepted_at.elapsed()
    }

    /// Responds if the head of the request has arrived.
    fn answer(&mut self, node: &Node) -> ProbeOutcome {
        let serves_metrics = self.connection.transport == Transport::Tcp;
        self.connection.input.note_event(false);

        let mut response = None;
        let read = self.connection.read_head(MAX_HEAD_BYTES, &mut |head, _| {
            response = Some(route(node, head, serves_metrics));
            Ok(())
        });
        match read {
            Err(Unfinished::Paused(_)) => return ProbeOutcome::Unanswered,
            Err(Unfinished::Refused(refusal)) => response = Some(refusal),
            Ok(()) | Err(Unfinished::Gone) => {}
        }

        if let Some(response) = response {
            self.connection.respond_once(response);
        }
        ProbeOutcome::Finished
    }
}

fn route(node: &Node, head: &Head<'_>, serves_metrics: bool) -> Response {
    if !matches!(head.method, "GET" | "HEAD") {
        let refusal = Response::problem(405, "only GET and HEAD are served here");
        return Response { allow: Some("GET, HEAD"), ..refusal };
    }
    if let Some(response) = health::probe_response(node, head) {
        return response;
    }

    let path = head.split_target().path;
    match path {
        "/metrics" if serves_metrics => reports::metrics(node),
        "/problems" => list_problems(node, head),
        _ => {
            let reason = "only /metrics, /healthz and /readyz are served here, and /problems";
            Response::problem(404, reason)
        }
    }
}

/// Goes through the API's router, which chooses between text and JSON.
fn list_problems(node: &Node, head: &Head<'_>) -> Response {
    // Any limit will do: it applies only to keys that are written, and this request writes none.
    let max_key_bytes = 0;
    match api::parse(head, max_key_bytes) {
        Ok(Operation::Problems { format }) => reports::list_problems(node, format),
        Ok(_) => reports::list_problems(node, TextFormat::Plain),
        Err(refusal) => refusal,
    }
}
