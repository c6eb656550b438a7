//! Accepts the application's connections, and serves the requests of each in order.

use crate::api::request::Routed;
use crate::api::{self, Head, Operation, access};
use crate::http::connection::HttpConnection;
use crate::http::metrics_listener;
use crate::http::transaction::{Server, Transaction};
use crate::http::uploads::Uploads;
use crate::http::{feed, handler};
use crate::node::{Counter, Node, RequestKind, Watchers};
use crate::sys::listeners::keep_accepting;
use crate::sys::threads::{Pool, supervise};
use socket2::Socket;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

/// A connection that is silent for this long is closed, also in the middle of a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// Leaves 64 KiB for headers beside the longest target.
const HEAD_LIMIT_BYTES: usize = 320 * 1024;

/// Starts the threads that serve the API on `ports` and `unix`, and metrics and health on `metrics`.
pub fn start(
    node: &Arc<Node>,
    ports: Vec<TcpListener>,
    unix: Option<Socket>,
    metrics: Vec<TcpListener>,
) -> io::Result<()> {
    let totals = &node.memory.totals;
    let uploads =
        Uploads::new(totals.uploads as usize, totals.bodies as usize, node.memory.bodies.clone());
    let server =
        Arc::new(Server { node: node.clone(), watchers: Watchers::new(node.clone()), uploads });
    let pool = Pool::new("http");
    for listener in ports.into_iter().map(Socket::from).chain(unix) {
        let (pool, server) = (pool.clone(), server.clone());
        supervise("http-accept", move || {
            keep_accepting("HTTP connections", &mut || {
                let (socket, client) = listener.accept()?;
                let (server, is_tcp) = (server.clone(), client.as_socket().is_some());
                pool.run(Box::new(move || serve(&server, socket, is_tcp)))
            });
        })?;
    }
    for listener in metrics {
        let server = server.clone();
        supervise("metrics", move || metrics_listener::serve(&server, &listener))?;
    }
    supervise("watchers", move || server.watchers.keep_waking())
}

fn serve(server: &Server, socket: Socket, is_tcp: bool) {
    if is_tcp {
        let _ = socket.set_tcp_nodelay(true);
    }
    let Ok(mut connection) = HttpConnection::new(Arc::new(socket), IDLE_TIMEOUT) else { return };
    let mut scratch = Vec::new();
    loop {
        let mut routed = None;
        let mut visit = |head: &Head<'_>| routed = Some(route(&server.node, head, is_tcp));
        if let Err(refusal) = connection.read_head(HEAD_LIMIT_BYTES, &mut visit) {
            server.node.metrics.count(Counter::BadHttp);
            let _ = connection.respond(&refusal, &|| true);
            break;
        }
        // Without a request there is no response to linger for.
        let Some(routed) = routed else { return };
        if !answer(Transaction::new(server, &mut connection, &mut scratch), routed) {
            break;
        }
    }
    connection.close();
}

fn route(node: &Node, head: &Head<'_>, is_tcp: bool) -> Routed {
    // Browsers cannot reach a Unix socket, and its clients put all sorts of things in `Host`.
    access::check_origin(head, is_tcp.then_some(&node.config.allowed_hosts))?;
    if let Some(tokens) = &node.secrets.tokens {
        access::check_token(head, tokens.secrets().iter().map(String::as_bytes))?;
    }
    api::parse(head, node.config.max_key_bytes)
}

/// Carries out a request and responds. Returns whether the connection stays open.
fn answer(mut transaction: Transaction<'_>, routed: Routed) -> bool {
    let operation = match routed {
        Ok(operation) => operation,
        Err(refusal) => return transaction.finish(RequestKind::Unknown, refusal),
    };
    let mut response = match &operation {
        Operation::Feed { scope, last, heartbeat_ms }
            if !transaction.connection.transfer.omits_body =>
        {
            let heartbeat = Duration::from_millis(*heartbeat_ms);
            let Err(refusal) = feed::serve(&mut transaction, scope, *last, heartbeat) else {
                return false;
            };
            refusal
        }
        _ => handler::handle(&mut transaction, &operation).unwrap_or_else(|refusal| refusal),
    };
    response.is_negotiated = operation.is_negotiated();
    transaction.finish(RequestKind::of(&operation), response)
}
