//! Tells from the raw bytes of a first turn, which the responder may be unable to parse, whether
//! the caller has the map.
//!
//! In every protocol version the turn begins with `hello VERSION CLUSTER`, followed by the line
//! `starting` if the caller lacks the map. An empty line ends the turn.

/// Whether the caller is a node of this cluster that has the map.
pub fn is_from_ready_member(turn: &[u8], cluster: &str) -> bool {
    let mut lines = turn.split(|&byte| byte == b'\n');
    let Some(hello) = lines.next() else { return false };
    let Some(second_line) = lines.next() else { return false };
    let is_second_line_whole = lines.next().is_some();

    let mut words = hello.split(|&byte| byte == b' ');
    let is_hello = words.next() == Some(b"hello");
    let _version = words.next();
    let is_our_cluster = words.next() == Some(cluster.as_bytes());

    is_hello && is_our_cluster && is_second_line_whole && second_line != b"starting"
}
