//! Serves `/healthz`, `/readyz`, `/problems` and `/metrics`, separately from the application's
//! connections: on `METRICS_BIND`, and on the Unix sockets that the `health` command connects to.
//!
//! Kubernetes restarts a sidecar whose probe goes unanswered. So this server has its own thread,
//! which never blocks on one client. `METRICS_BIND` is open to the network, so its connections are
//! few and short. Each carries one request, and at the limit a new connection evicts the oldest.

use crate::api::{self, Head, Operation, Response, TextFormat};
use crate::http::connection::HttpConnection;
use crate::http::pause::{Interrupt, Pause};
use crate::http::reports;
use crate::node::memory::RequestMemory;
use crate::node::{Node, SessionId};
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::listeners::{RETRY_PAUSE, Transport};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::Socket;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

const MAX_HEAD_BYTES: usize = 4096;
const MAX_CLIENTS: usize = 8;

/// Probes have a budget of their own, far above what their few short heads can take.
const REQUEST_BUDGET_BYTES: usize = 1 << 20;

/// The time that a client has for its request.
const MAX_AGE: Duration = Duration::from_secs(2);

/// A younger connection is not displaced, so that requests can complete even during a flood.
const MIN_AGE: Duration = Duration::from_millis(25);

static ACCEPT_ERROR_LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

struct Client {
    connection: HttpConnection,
    accepted_at: Instant,
}

/// Serves the listeners, which must be in non-blocking mode, until the process ends.
pub fn serve(node: &Node, listeners: &[Socket]) {
    let requests = RequestMemory::new(REQUEST_BUDGET_BYTES);
    let responses = &node.memory.responses;

    // Oldest first.
    let mut clients = VecDeque::new();
    loop {
        wait_for_work(listeners, &clients);
        for listener in listeners {
            let Some(socket) = accept(listener, &clients) else { continue };
            let Ok(transport) = Transport::of(listener) else { continue };
            if clients.len() == MAX_CLIENTS {
                clients.pop_front();
            }

            let connection =
                HttpConnection::new(socket, transport, SessionId::NONE, &requests, responses);
            clients.push_back(Client { connection, accepted_at: Instant::now() });
        }

        clients.retain_mut(|client| client.answer(node).is_err() && client.age() < MAX_AGE);
    }
}

/// Waits until a client sends something or runs out of time, or a new one can be accepted.
fn wait_for_work(listeners: &[Socket], clients: &VecDeque<Client>) {
    let mut sockets: Vec<&Socket> =
        clients.iter().map(|client| client.connection.socket()).collect();

    let until_room = time_until_room(clients);
    let timeout = if until_room.is_zero() {
        sockets.extend(listeners);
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

fn accept(listener: &Socket, clients: &VecDeque<Client>) -> Option<Socket> {
    if !time_until_room(clients).is_zero() {
        return None;
    }

    match listener.accept() {
        Ok((socket, _)) => return Some(socket),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {}
        Err(error) => {
            ACCEPT_ERROR_LOG.warn(format_args!("cannot accept connections for probes: {error}"));
            std::thread::sleep(RETRY_PAUSE);
        }
    }
    None
}

impl Client {
    fn age(&self) -> Duration {
        self.accepted_at.elapsed()
    }

    /// Responds, or pauses until the head of the request has arrived or the client has left.
    fn answer(&mut self, node: &Node) -> Result<(), Pause> {
        // Only `METRICS_BIND` uses TCP.
        let serves_metrics = self.connection.transport() == Transport::Tcp;
        self.connection.note_event(false);

        let mut response = None;
        let read = self.connection.read_head(node, MAX_HEAD_BYTES, &mut |head, _| {
            response = Some(route(node, head, serves_metrics));
            Ok(())
        });
        match read {
            Err(Interrupt::Paused(pause)) => return Err(pause),
            Err(Interrupt::Refused(refusal)) => response = Some(refusal),
            Ok(()) => {}
        }

        if let Some(response) = response {
            self.connection.respond_once(response);
        }
        Ok(())
    }
}

fn route(node: &Node, head: &Head<'_>, serves_metrics: bool) -> Response {
    if !head.is_get_or_head() {
        let refusal = Response::problem(405, "only GET and HEAD are served here");
        return Response { allow: Some("GET, HEAD"), ..refusal };
    }
    if let Some(response) = reports::probe_response(node, head) {
        return response;
    }

    match head.parts.path {
        "/metrics" if serves_metrics => reports::metrics(node),
        "/problems" => list_problems(node, head),
        _ => {
            let reason = "only /metrics, /healthz, /readyz and /problems are served here";
            Response::problem(404, reason)
        }
    }
}

/// Goes through the API's router, which chooses between text and JSON.
fn list_problems(node: &Node, head: &Head<'_>) -> Response {
    // Any limit will do: it applies only to keys that are written, and this request writes none.
    let max_key_bytes = 0;
    match api::parse(head, max_key_bytes, String::new()) {
        Ok(Operation::Problems { format }) => reports::problems(node, format),
        Ok(_) => reports::problems(node, TextFormat::Plain),
        Err(refusal) => refusal,
    }
}
