//! Made-up addresses. Tests number their pods, and pod 7 listens at `0.0.0.7:46747`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

pub const fn to_address(number: u32) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::from_bits(number)), 46747)
}

pub fn to_number(address: SocketAddr) -> u32 {
    let IpAddr::V4(ip) = address.ip() else { panic!("{address} is not made up") };
    ip.to_bits()
}

pub fn to_addresses(numbers: &[u32]) -> Vec<SocketAddr> {
    numbers.iter().copied().map(to_address).collect()
}

pub fn to_numbers(addresses: impl IntoIterator<Item = SocketAddr>) -> Vec<u32> {
    addresses.into_iter().map(to_number).collect()
}

/// The first address of the simulated node with this index.
pub fn address_of(node: usize) -> SocketAddr {
    to_address(node as u32)
}
