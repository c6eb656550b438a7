//! DNS lists a node among its own peers. This is how the node recognises that address.

use std::net::{IpAddr, SocketAddr};

/// Whether a connection from `local` to `peer` ends at one of our own listeners. The peer's answer
/// cannot decide this: an attacker could reflect our calls, and we would conclude that we are
/// alone.
pub fn is_own_address(listeners: &[SocketAddr], local: IpAddr, peer: SocketAddr) -> bool {
    let is_on_this_host = peer.ip() == local || peer.ip().is_loopback();
    listeners.iter().any(|listener| {
        let matches_wildcard = listener.ip().is_unspecified() && is_on_this_host;
        listener.port() == peer.port() && (listener.ip() == peer.ip() || matches_wildcard)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_of_this_machine_is_our_own_at_our_port_alone() {
        let is_own = |listener: &str, local: &str, peer: &str| {
            is_own_address(
                &[listener.parse().unwrap()],
                local.parse().unwrap(),
                peer.parse().unwrap(),
            )
        };

        for (listener, local, peer, wanted) in [
            ("[::]:7", "10.0.0.1", "10.0.0.1:7", true),
            ("[::]:7", "fd00::1", "[fd00::1]:7", true),
            ("0.0.0.0:7", "127.0.0.1", "127.0.0.5:7", true),
            ("127.0.0.5:7", "127.0.0.1", "127.0.0.5:7", true),
            ("[::]:7", "10.0.0.1", "10.0.0.2:7", false),
            ("[::]:7", "10.0.0.1", "10.0.0.1:8", false),
            ("127.0.0.5:7", "127.0.0.1", "127.0.0.6:7", false),
            ("10.0.0.1:7", "10.0.0.2", "10.0.0.2:7", false),
        ] {
            assert_eq!(is_own(listener, local, peer), wanted, "{listener} {local} {peer}");
        }
    }
}
