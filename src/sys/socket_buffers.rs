//! The size of the kernel's buffers for a socket, in the bytes that a container is charged.
//!
//! The kernel grows a buffer by itself until its size is set, and never afterwards. It doubles the
//! size that it is given, and caps it at `net.core.rmem_max` or `net.core.wmem_max`.

use socket2::SockRef;
use std::os::fd::AsFd;

pub fn fix_receive_buffer(socket: &impl AsFd, bytes: usize) {
    let _ = SockRef::from(socket).set_recv_buffer_size(bytes / 2);
}

pub fn fix_send_buffer(socket: &impl AsFd, bytes: usize) {
    let _ = SockRef::from(socket).set_send_buffer_size(bytes / 2);
}
