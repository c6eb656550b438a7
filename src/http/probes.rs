//! Serves `/healthz`, `/readyz`, `/problems` and `/metrics` apart from the application's connections.
//!
//! The kubelet restarts a sidecar whose probe goes unanswered. So one thread that always runs does all
//! of this, and a new connection displaces the oldest: `METRICS_BIND` is open to the network.

use crate::api::{self, Head, Operation, Response};
use crate::http::connection::{HttpConnection, Unfinished};
use crate::http::context::Server;
use crate::http::handler;
use crate::http::request_memory::Reservation;
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::listeners::RETRY_PAUSE;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::Socket;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

const HEAD_LIMIT_BYTES: usize = 4096;
const MAX_CONNECTIONS: usize = 8;

/// The time for a connection's only request.
const MAX_AGE: Duration = Duration::from_secs(2);

/// A younger connection is not displaced, so that requests can complete even during a flood.
const MIN_AGE: Duration = Duration::from_millis(25);

/// A listener that does not block.
pub struct ProbeListener {
    pub socket: Socket,
    pub serves_metrics: bool,
}

struct Caller {
    connection: HttpConnection,
    serves_metrics: bool,
    accepted_at: Instant,
}

pub fn serve(server: &Server, listeners: &[ProbeListener]) {
    // Oldest first.
    let mut callers = VecDeque::new();
    loop {
        wait(listeners, &callers);
        for listener in listeners {
            accept(listener, &mut callers);
        }
        callers
            .retain_mut(|caller| !caller.answer(server) && caller.accepted_at.elapsed() < MAX_AGE);
    }
}

/// How long it takes until another connection can be accepted.
fn time_until_room(callers: &VecDeque<Caller>) -> Duration {
    let oldest = callers.front().filter(|_| callers.len() == MAX_CONNECTIONS);
    oldest.map_or(Duration::ZERO, |oldest| MIN_AGE.saturating_sub(oldest.accepted_at.elapsed()))
}

fn wait(listeners: &[ProbeListener], callers: &VecDeque<Caller>) {
    let mut sockets: Vec<&Socket> = callers.iter().map(|it| &*it.connection.socket).collect();
    let timeout = match time_until_room(callers) {
        Duration::ZERO => {
            sockets.extend(listeners.iter().map(|listener| &listener.socket));
            callers.front().map(|oldest| MAX_AGE.saturating_sub(oldest.accepted_at.elapsed()))
        }
        time => Some(time),
    };

    let mut polled: Vec<_> = sockets.into_iter().map(|it| PollFd::new(it, PollFlags::IN)).collect();
    let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
    let _ = poll(&mut polled, timeout.as_ref());
}

fn accept(listener: &ProbeListener, callers: &mut VecDeque<Caller>) {
    static LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);
    if !time_until_room(callers).is_zero() {
        return;
    }

    let accepted = listener.socket.accept();
    match accepted.and_then(|(socket, _)| HttpConnection::new(socket, Reservation::new(None))) {
        Ok(connection) => {
            if callers.len() == MAX_CONNECTIONS {
                callers.pop_front();
            }
            let serves_metrics = listener.serves_metrics;
            callers.push_back(Caller { connection, serves_metrics, accepted_at: Instant::now() });
        }
        Err(error) if error.kind() == ErrorKind::WouldBlock => {}
        Err(error) => {
            LOG.warn(format_args!("cannot accept connections for probes: {error}"));
            std::thread::sleep(RETRY_PAUSE);
        }
    }
}

impl Caller {
    /// Responds if the head is complete. Returns whether the connection is done with.
    fn answer(&mut self, server: &Server) -> bool {
        let mut response = None;
        let read = self.connection.read_head(HEAD_LIMIT_BYTES, &mut |head, _| {
            response = Some(route(server, head, self.serves_metrics));
            Ok(())
        });
        match read {
            Err(Unfinished::Paused(_)) => return false,
            Err(Unfinished::Refused(refusal)) => response = Some(refusal),
            _ => {}
        }

        if let Some(response) = response {
            self.connection.respond_last(&response);
        }
        true
    }
}

fn route(server: &Server, head: &Head<'_>, serves_metrics: bool) -> Response {
    let (_, path, _) = head.split_target();
    handler::probe(&server.node, head).unwrap_or_else(|| match (head.method, path) {
        ("GET" | "HEAD", "/metrics") if serves_metrics => handler::metrics(server),
        ("GET" | "HEAD", "/problems") => match api::parse(head, 0) {
            Ok(operation) => handler::list_problems(
                &server.node,
                operation == Operation::Problems { json: true },
            ),
            Err(refusal) => refusal,
        },
        ("GET" | "HEAD", _) => Response::problem(
            404,
            "only /metrics, /healthz and /readyz are served here, and /problems",
        ),
        _ => Response {
            allow: Some("GET, HEAD"),
            ..Response::problem(405, "only GET and HEAD are served here")
        },
    })
}
