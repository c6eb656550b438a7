//! Addresses and ports that no other test uses.

use socket2::{Domain, Socket, Type};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// The tests of one process take some hundreds.
const IPS_A_PROCESS: u32 = 1024;

/// Addresses go from 127.1.0.0 to 127.254.255.255. In this network the last byte may be 0 or 255.
const FIRST_IP: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 0);
const IP_COUNT: u32 = 254 << 16;

/// These ports are below the system's ephemeral ones.
const FIRST_PORT: u16 = 12_000;
const PORT_COUNT: u32 = 20_000;

/// Loopback addresses that no other test uses, in this process or another.
pub fn fresh_ips(count: u32) -> Vec<Ipv4Addr> {
    static USED: AtomicU32 = AtomicU32::new(0);

    let first_of_process = std::process::id().wrapping_mul(IPS_A_PROCESS);
    let first = first_of_process.wrapping_add(USED.fetch_add(count, Relaxed));

    let address = |index: u32| {
        let offset = first.wrapping_add(index) % IP_COUNT;
        Ipv4Addr::from_bits(FIRST_IP.to_bits() + offset)
    };
    (0..count).map(address).collect()
}

/// A free port at a fresh address.
pub fn fresh_address() -> SocketAddr {
    let ip = fresh_ips(1)[0].into();
    SocketAddr::new(ip, free_port(&[ip]))
}

/// A port that is free on all these addresses.
pub fn free_port(addresses: &[IpAddr]) -> u16 {
    static TRIED: AtomicU32 = AtomicU32::new(0);

    // Test programs that start together have adjacent ids, and may both use 127.0.0.1.
    const PORTS_BETWEEN_PROCESSES: u32 = 997;
    let first = std::process::id().wrapping_mul(PORTS_BETWEEN_PROCESSES);

    loop {
        let offset = first.wrapping_add(TRIED.fetch_add(1, Relaxed)) % PORT_COUNT;
        let port = FIRST_PORT + offset as u16;

        if addresses.iter().all(|&ip| is_free((ip, port).into())) {
            return port;
        }
    }
}

/// Binds without listening. A child that another test is starting holds a copy of the socket for a
/// moment, and only a copy that listens would keep the port taken.
fn is_free(address: SocketAddr) -> bool {
    let probe = Socket::new(Domain::for_address(address), Type::STREAM, None);
    probe.is_ok_and(|probe| {
        probe.set_reuse_address(true).is_ok() && probe.bind(&address.into()).is_ok()
    })
}
