//! The HTTP port: it accepts connections, and gives each a thread.

use crate::api::response::Response;
use crate::http::response::encode_head;
use crate::http::transaction::Transaction;
use crate::http::uploads::Uploads;
use crate::http::writing::{self, WRITE_AGAIN_AFTER};
use crate::node::metrics::Counter;
use crate::node::state::Node;
use crate::node::watchers::Watchers;
use crate::sys::threads::{Pool, accept, supervise};
use std::io::{self, ErrorKind, Read};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tiny_http::{ClientConnection, ReadError};

/// A connection on which nothing arrives for this long is closed, whether it is idle or in the middle of an upload.
pub const READ_TIMEOUT: Duration = Duration::from_secs(75);

/// A connection that we end is read on for this long, and for so many bytes: to close it with something unread would reset
/// it, and the client might not get the response.
const MAX_LINGER: Duration = Duration::from_secs(2);
const MAX_LINGER_BYTES: usize = 16 * 1024 * 1024;

/// What all connections share.
pub struct Endpoint {
    pub node: Arc<Node>,
    pub watchers: Arc<Watchers>,
    pub uploads: Arc<Uploads>,
}

/// Serves HTTP on the listeners, in threads of its own.
pub fn start(node: &Arc<Node>, listeners: Vec<TcpListener>) -> io::Result<()> {
    let watchers = Arc::new(Watchers::new(node.clone()));
    let memory = &node.memory;
    let totals = &memory.totals;
    let (count, bytes) = (totals.uploads as usize, totals.bodies as usize);
    let uploads = Arc::new(Uploads::new(count, bytes, memory.bodies.clone()));
    let endpoint = Endpoint { node: node.clone(), watchers: watchers.clone(), uploads };
    let connections = Arc::new(Pool::new("http", move |socket| serve(&endpoint, socket)));
    for listener in listeners {
        let listener = with_options(listener)?;
        let connections = connections.clone();
        supervise("http-accept", move || {
            accept(&listener, "HTTP connections", &|socket, _| connections.run(socket));
        })?;
    }
    supervise("watchers", move || watchers.keep_waking())
}

/// Connections inherit these options from their listener, which saves to set them for each.
fn with_options(listener: TcpListener) -> io::Result<TcpListener> {
    // The standard library has them for streams only.
    let socket = TcpStream::from(OwnedFd::from(listener));
    socket.set_read_timeout(Some(READ_TIMEOUT))?;
    socket.set_write_timeout(Some(WRITE_AGAIN_AFTER))?;
    socket.set_nodelay(true)?;
    Ok(TcpListener::from(OwnedFd::from(socket)))
}

/// Serves the requests of a connection, one after the other.
fn serve(endpoint: &Endpoint, socket: TcpStream) {
    let mut connection = ClientConnection::new(socket);
    let end = loop {
        match connection.next_request() {
            Ok(request) => {
                if !Transaction::serve(endpoint, request) {
                    break ReadError::Closed;
                }
            }
            Err(error) => break error,
        }
    };
    if let ReadError::Refused(status, reason) = end {
        refuse(endpoint, connection.socket(), Response::problem(status, reason));
    }
    linger(connection.socket());
}

/// Responds to what is no request.
#[inline(never)]
fn refuse(endpoint: &Endpoint, mut socket: &TcpStream, response: Response) {
    endpoint.node.metrics.count(Counter::BadHttp);
    let head = encode_head(&response, true);
    // A client that is gone misses nothing.
    let _ = writing::write_all(&mut socket, &head, &response.body, &|| true);
}

/// Lets the client read what it has been sent, until it closes its side.
fn linger(mut socket: &TcpStream) {
    let (until, mut buffer, mut discarded) = (Instant::now() + MAX_LINGER, [0; 4096], 0);
    let _ = socket.shutdown(Shutdown::Write);
    while discarded < MAX_LINGER_BYTES {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() || socket.set_read_timeout(Some(left)).is_err() {
            return;
        }
        match socket.read(&mut buffer) {
            Ok(read @ 1..) => discarded += read,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            _ => return,
        }
    }
}
