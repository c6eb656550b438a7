//! Network namespaces, one for each node, and their links.
//!
//! Each namespace has two links. `ctl` is a cable to a bridge on this machine. Over it this
//! program, the *driver*, speaks HTTP and answers DNS queries; it is never disturbed. `data` is a
//! tunnel (VXLAN) for gossip. Its packets come out at the [`crate::wire`], which passes them on as
//! a bad network would.
//!
//! Control addresses are 198.18.SUBNET.HOST and data addresses 198.19.SUBNET.HOST. No real host has
//! those: 198.18.0.0/15 is reserved for benchmarks of networks (RFC 2544).

use crate::machine::{self, NETNS_ETC, ip_batch};
use crate::wire::Tunnel;
use std::net::{Ipv4Addr, SocketAddr};

/// The name under which the nodes look each other up.
pub const SERVICE: &str = "peers.test";

/// A second name, for nodes that are split between two.
pub const OTHER_SERVICE: &str = "others.test";

/// Each run takes one of this many subnets.
const SUBNETS: u32 = 250;
const HOSTS_A_SUBNET: usize = 250;

/// The last bytes of addresses.
const DRIVER_HOST: u8 = 1;
const FIRST_NODE_HOST: u8 = 10;
const FIRST_STRANGER_HOST: u8 = 100;

/// The data link spans all subnets, so that packets to unused addresses reach the wire too.
const DATA_PREFIX_LENGTH: u8 = 16;

/// What a tunnel leaves of a packet of 1500 bytes.
const TUNNEL_MTU: u16 = 1450;

/// One namespace and its addresses.
#[derive(Clone)]
pub struct Namespace {
    pub name: String,
    /// For HTTP and DNS.
    pub control: Ipv4Addr,
    /// For gossip.
    pub data: Ipv4Addr,
}

/// All the namespaces of this run; removed when dropped.
pub struct Network {
    subnet: u8,
    tunnel_port: u16,
    /// In the order of the nodes.
    pub namespaces: Vec<Namespace>,
}

impl Network {
    /// Creates only the bridge, so that the driver's services can bind to its address.
    pub fn new() -> Result<Self, String> {
        let network = Self { subnet: free_subnet()?, tunnel_port: 0, namespaces: Vec::new() };

        let bridge = machine::bridge_name();
        let commands = [
            format!("link add {bridge} type bridge"),
            format!("address add {}/24 dev {bridge}", network.driver()),
            format!("link set {bridge} up"),
        ];
        ip_batch(None, &commands)?;
        Ok(network)
    }

    /// Creates a namespace for each node. Their tunnels end at this port of the driver.
    pub fn add_namespaces(&mut self, count: usize, tunnel_port: u16) -> Result<(), String> {
        self.tunnel_port = tunnel_port;

        for index in 0..count {
            let namespace = Namespace {
                name: machine::namespace_name(&index.to_string()),
                control: self.control_address(node_host(index)),
                data: self.data_address(node_host(index)),
            };
            self.write_resolv_conf(&namespace)?;
            add_with_control_link(&namespace, index)?;
            self.add_data_link(&namespace, index)?;
            self.namespaces.push(namespace);
        }
        Ok(())
    }

    fn write_resolv_conf(&self, namespace: &Namespace) -> Result<(), String> {
        // As in a pod, the search domains are tried before the name itself. A silent nameserver
        // costs the timeout for each of them, so that is the shortest.
        let driver = self.driver();
        let options = "options ndots:5 timeout:1";
        let text = format!("nameserver {driver}\nsearch ns.svc.test svc.test\n{options}\n");

        let folder = format!("{NETNS_ETC}/{}", namespace.name);
        std::fs::create_dir_all(&folder)
            .and_then(|()| std::fs::write(format!("{folder}/resolv.conf"), text))
            .map_err(|error| format!("{folder}/resolv.conf: {error}"))
    }

    fn add_data_link(&self, namespace: &Namespace, index: usize) -> Result<(), String> {
        let Namespace { name, control, data } = namespace;
        let mac = self.mac_address(index).map(|byte| format!("{byte:02x}")).join(":");
        let driver = self.driver();
        let port = self.tunnel_port;

        let commands = [
            format!(
                "link add data address {mac} mtu {TUNNEL_MTU} \
                 type vxlan id 1 local {control} remote {driver} dstport {port} nolearning"
            ),
            // The wire finds a packet's receiver by its IP address, so no ARP is needed.
            "link set data arp off up".into(),
            format!("address add {data}/{DATA_PREFIX_LENGTH} dev data"),
        ];
        ip_batch(Some(name), &commands)?;

        // Otherwise packets leave without a checksum and larger than the link's MTU, which a real
        // network card would fix and the wire does not.
        machine::run("ip", &["netns", "exec", name, "ethtool", "-K", "data", "tx", "off"])?;
        Ok(())
    }

    /// Lets this machine reach a node from `count` addresses that DNS lists nowhere. Returns as
    /// many new addresses of the node: a connection to each comes from a source address of its own.
    pub fn open_to_strangers(&self, index: usize, count: u8) -> Result<Vec<Ipv4Addr>, String> {
        let Namespace { name, control, .. } = &self.namespaces[index];
        let bridge = machine::bridge_name();

        // Far from the subnets with the addresses of live and dead nodes.
        let subnet = ((u32::from(self.subnet) + SUBNETS / 2) % SUBNETS) as u8;
        ip_batch(Some(name), &[format!("route replace local 198.19.{subnet}.0/24 dev ctl")])?;

        let mut destinations = Vec::new();
        let mut commands = Vec::new();
        for host in FIRST_STRANGER_HOST..FIRST_STRANGER_HOST + count {
            let source = self.control_address(host);
            let destination = Ipv4Addr::new(198, 19, subnet, host);
            commands.push(format!("address replace {source}/32 dev {bridge}"));
            commands.push(format!("route replace {destination} via {control} src {source}"));
            destinations.push(destination);
        }
        ip_batch(None, &commands)?;
        Ok(destinations)
    }

    /// The driver's address on the control network.
    pub fn driver(&self) -> Ipv4Addr {
        self.control_address(DRIVER_HOST)
    }

    fn control_address(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, self.subnet, host)
    }

    fn data_address(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, 19, self.subnet, host)
    }

    /// Unused addresses of the data network, from the subnets that follow ours.
    pub fn dead_addresses(&self, count: usize) -> Vec<Ipv4Addr> {
        let address = |index: usize| {
            let subnet = self.subnet.wrapping_add(1 + (index / HOSTS_A_SUBNET) as u8);
            let host = 1 + (index % HOSTS_A_SUBNET) as u8;
            Ipv4Addr::new(198, 19, subnet, host)
        };
        (0..count).map(address).collect()
    }

    pub fn tunnel(&self, index: usize) -> Tunnel {
        let end = SocketAddr::from((self.namespaces[index].control, self.tunnel_port));
        Tunnel { end, mac_address: self.mac_address(index) }
    }

    /// The MAC address of a node's data link.
    fn mac_address(&self, index: usize) -> [u8; 6] {
        [2, 0, 0, 0, self.subnet, node_host(index)]
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        machine::clean(std::process::id());
    }
}

/// Creates the namespace, and its cable to the bridge.
fn add_with_control_link(namespace: &Namespace, index: usize) -> Result<(), String> {
    let Namespace { name, control, .. } = namespace;
    let cable = machine::cable_name(index);

    let outside = [
        format!("netns add {name}"),
        format!("link add {cable} type veth peer name ctl netns {name}"),
        format!("link set {cable} master {} up", machine::bridge_name()),
    ];
    ip_batch(None, &outside)?;

    let inside = [
        "link set lo up".into(),
        format!("address add {control}/24 dev ctl"),
        "link set ctl up".into(),
    ];
    ip_batch(Some(name), &inside)
}

fn node_host(index: usize) -> u8 {
    FIRST_NODE_HOST + index as u8
}

/// A subnet that no other run on this machine uses.
fn free_subnet() -> Result<u8, String> {
    let addresses_in_use = machine::run("ip", &["-4", "-oneline", "address"])?;
    let is_free = |subnet: &u8| !addresses_in_use.contains(&format!(" 198.18.{subnet}."));

    let mut candidates = (0..SUBNETS).map(|step| ((std::process::id() + step) % SUBNETS) as u8);
    candidates.find(is_free).ok_or_else(|| "all networks in 198.18.0.0/16 are in use".into())
}
