//! Sets the size of a socket's kernel buffers. Sizes are given in the bytes that count towards the
//! container's memory limit.
//!
//! The kernel auto-tunes a buffer only until a size is set for it. The kernel doubles the requested
//! size, and caps it at `net.core.rmem_max` or `net.core.wmem_max`.

use socket2::SockRef;
use std::os::fd::AsFd;

pub fn fix_receive_buffer(socket: &impl AsFd, bytes: usize) {
    let _ = SockRef::from(socket).set_recv_buffer_size(bytes / 2);
}

pub fn fix_send_buffer(socket: &impl AsFd, bytes: usize) {
    let _ = SockRef::from(socket).set_send_buffer_size(bytes / 2);
}
