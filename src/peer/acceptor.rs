//! Accepts the connections that peers open. Each one that [is admitted](super::admission) becomes
//! a task of the [responder](super::responder).

use crate::core::gossip::Epoch;
use crate::core::wire::Refusal;
use crate::node::Node;
use crate::node::memory::ThreadPurpose;
use crate::peer::admission::{Admission, refuse_busy};
use crate::peer::buffers::{KernelBuffers, prepare_listener};
use crate::peer::connection::Connection;
use crate::peer::links::Links;
use crate::peer::responder::Inbound;
use crate::peer::thread_claim::ThreadClaim;
use crate::sys::listeners::keep_accepting;
use crate::sys::parking::Parking;
use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;

/// The longest accept queue that Linux allows by default.
const MAX_BACKLOG: usize = 4096;

/// Starts a thread for each listener, which accepts peers until the process ends.
pub fn start(
    listeners: Vec<TcpListener>,
    node: &Arc<Node>,
    links: &Arc<Links>,
    parking: &Arc<Parking>,
) -> io::Result<()> {
    let admission = Arc::new(Admission::new(node.clone()));

    for listener in listeners {
        let admission = admission.clone();
        let node = node.clone();
        let links = links.clone();
        let parking = parking.clone();
        supervise("accept", move || listen(&listener, &admission, &node, &links, &parking))?;
    }
    Ok(())
}

fn listen(
    listener: &TcpListener,
    admission: &Arc<Admission>,
    node: &Arc<Node>,
    links: &Arc<Links>,
    parking: &Arc<Parking>,
) {
    let mut listener_epoch = Epoch::default();

    keep_accepting("a peer", &mut || {
        prepare_listener(&node.memory, listener);
        let (tcp, peer) = listener.accept()?;

        // If this process was frozen, as by a VM pause, the calls that have queued up meanwhile may
        // carry keys that were deleted long ago.
        let accepted = lock(&node.freeze_detector).accept(&mut listener_epoch, node.uptime_ms());
        let Ok(epoch) = accepted else {
            refuse_busy(&tcp);
            return refuse_backlog(listener);
        };

        let tcp = Arc::new(tcp);
        let Some(slot) = admission.admit(&tcp, peer.ip().to_canonical()) else {
            node.metrics.count_refusal(Refusal::Busy);
            refuse_busy(&tcp);
            return Ok(());
        };

        let buffers = KernelBuffers::of_accepted(&node.memory, &tcp);
        let thread = ThreadClaim::new(parking, peer.ip(), ThreadPurpose::Incoming);
        let own_address = tcp.local_addr()?;
        let mut connection = Connection::new(node, tcp, peer, buffers, thread)?;
        connection.socket.epoch = epoch;
        connection.socket.is_unproven_caller = true;

        parking.run(Box::new(Inbound::new(connection, own_address, slot, links.clone())));
        Ok(())
    });
}

/// Asks all peers in the accept queue to call again.
pub fn refuse_backlog(listener: &TcpListener) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    for tcp in listener.incoming().take(MAX_BACKLOG).map_while(Result::ok) {
        refuse_busy(&tcp);
    }
    listener.set_nonblocking(false)
}
