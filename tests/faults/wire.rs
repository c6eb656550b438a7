//! The network between the nodes, through which every packet of their gossip passes.
//!
//! The nodes' tunnels send each packet to one UDP socket. From there it goes to the tunnel of its
//! receiver, or it is lost, late, duplicated or reordered. Unlike netem, this works in every kernel
//! with VXLAN, and the same seed leads to the same decisions.

use fastrand::Rng;
use socket2::SockRef;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// A tunnel's packet has a VXLAN header of 8 bytes, an Ethernet header of 14, and then IP.
const RECEIVER_MAC: Range<usize> = 8..14;
const ETHER_TYPE: Range<usize> = 20..22;
const IP_START: usize = 22;
const SENDER_IP: Range<usize> = IP_START + 12..IP_START + 16;
const RECEIVER_IP: Range<usize> = IP_START + 16..IP_START + 20;
const ETHER_TYPE_IPV4: [u8; 2] = [8, 0];

/// Holds the packets of a moment in which a busy machine does not run the reader. The kernel may
/// grant less.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// How often the threads check whether they should end.
const STOP_POLL_EVERY: Duration = Duration::from_millis(100);

/// How long a packet is held back so that later ones overtake it.
const REORDER_DELAY: Duration = Duration::from_millis(15);

/// How long a byte takes on the slow link, and the longest queue before it.
pub const SLOW_BYTE: Duration = Duration::from_micros(125);
const SLOW_QUEUE: Duration = Duration::from_secs(1);

pub struct Wire {
    state: Arc<Mutex<State>>,
    should_stop: Arc<AtomicBool>,
    port: u16,
    threads: Vec<JoinHandle<()>>,
}

/// What is done to packets.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    /// The share of packets that are lost.
    pub loss: f64,
    /// The mean delay of a packet.
    pub delay: Duration,
    /// How far a delay may deviate from the mean.
    pub jitter: Duration,
    /// The share of packets that are duplicated.
    pub duplicate: f64,
    /// The share of packets that are held back until later ones have overtaken them.
    pub reorder: f64,
    /// Longer IP packets are dropped without an ICMP message, as by an overlay with a wrong MTU.
    pub mtu: Option<usize>,
    /// The node whose incoming packets queue for a link of 64 kbit/s.
    pub slow_receiver: Option<Ipv4Addr>,
    /// Links on which all packets are dropped.
    pub blocked: HashSet<Link>,
}

/// What has happened to packets.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Sent to the receiver's tunnel.
    pub delivered: u64,
    /// Dropped because the link was blocked.
    pub blocked: u64,
    /// Dropped because they exceed the MTU.
    pub oversized: u64,
    /// Dropped at random.
    pub lost: u64,
}

/// One direction between two data addresses.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Link {
    pub from: Ipv4Addr,
    pub to: Ipv4Addr,
}

/// The way to a node.
#[derive(Clone, Copy)]
pub struct Tunnel {
    /// The end of the tunnel in the node's namespace.
    pub end: SocketAddr,
    pub mac_address: [u8; 6],
}

#[derive(Default)]
struct State {
    faults: Faults,
    counts: Counts,
    /// By data address.
    tunnels: HashMap<Ipv4Addr, Tunnel>,
}

impl Wire {
    /// A network without faults, whose socket has this address.
    pub fn new(ip: Ipv4Addr, seed: u64) -> Result<Self, String> {
        let failed = |error: std::io::Error| format!("the wire's socket at {ip}: {error}");
        let socket = UdpSocket::bind((ip, 0)).map_err(failed)?;
        socket.set_read_timeout(Some(STOP_POLL_EVERY)).map_err(failed)?;
        SockRef::from(&socket).set_recv_buffer_size(RECEIVE_BUFFER_BYTES).map_err(failed)?;
        let port = socket.local_addr().map_err(failed)?.port();

        let state = Arc::<Mutex<State>>::default();
        let should_stop = Arc::<AtomicBool>::default();
        let (sender, packets) = mpsc::channel();

        let forwarder = Forwarder {
            socket: socket.try_clone().map_err(failed)?,
            state: state.clone(),
            random: Rng::with_seed(seed),
            in_flight: BTreeMap::new(),
            packets_seen: 0,
            slow_link_free_at: Instant::now(),
        };
        let stops_reader = should_stop.clone();
        let threads = vec![
            std::thread::spawn(move || read_packets(&socket, &sender, &stops_reader)),
            std::thread::spawn(move || forwarder.run(&packets)),
        ];
        Ok(Self { state, should_stop, port, threads })
    }

    /// The port to which the tunnels must send.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Delivers packets for this data address through this tunnel.
    pub fn attach(&self, data: Ipv4Addr, tunnel: Tunnel) {
        lock(&self.state).tunnels.insert(data, tunnel);
    }

    /// Replaces the current faults.
    pub fn set(&self, faults: Faults) {
        lock(&self.state).faults = faults;
    }

    /// Ends all faults.
    pub fn heal(&self) {
        self.set(Faults::default());
    }

    pub fn counts(&self) -> Counts {
        lock(&self.state).counts
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.should_stop.store(true, Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone)]
struct Packet {
    bytes: Vec<u8>,
    link: Link,
    sent_at: Instant,
}

/// This thread does nothing else, since packets that overflow the socket's buffer would be
/// lost without being counted.
fn read_packets(socket: &UdpSocket, packets: &Sender<Packet>, should_stop: &AtomicBool) {
    let mut buffer = vec![0; 65536];
    while !should_stop.load(Relaxed) {
        let Ok(length) = socket.recv(&mut buffer) else { continue };
        let bytes = &buffer[..length];
        if let Some(link) = link_of(bytes) {
            let _ = packets.send(Packet { bytes: bytes.to_vec(), link, sent_at: Instant::now() });
        }
    }
}

/// The link of a tunnel's packet; `None` unless it carries IPv4.
fn link_of(bytes: &[u8]) -> Option<Link> {
    if bytes.get(ETHER_TYPE)? != ETHER_TYPE_IPV4 {
        return None;
    }

    let ip_at = |range| <[u8; 4]>::try_from(bytes.get(range)?).ok().map(Ipv4Addr::from);
    Some(Link { from: ip_at(SENDER_IP)?, to: ip_at(RECEIVER_IP)? })
}

/// The thread that applies the faults.
struct Forwarder {
    socket: UdpSocket,
    state: Arc<Mutex<State>>,
    random: Rng,
    in_flight: BTreeMap<Slot, Packet>,
    packets_seen: u64,
    slow_link_free_at: Instant,
}

/// The place of a packet in the order of delivery.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Slot {
    due: Instant,
    /// Packets are numbered in the order in which they were sent.
    number: u64,
    /// Tells a duplicate from its original.
    copy: u8,
}

impl Forwarder {
    /// Forwards packets until the reader has ended.
    fn run(mut self, packets: &Receiver<Packet>) {
        loop {
            self.deliver_due_packets();

            let timeout = match self.in_flight.first_key_value() {
                Some((slot, _)) => slot.due.saturating_duration_since(Instant::now()),
                None => STOP_POLL_EVERY,
            };
            match packets.recv_timeout(timeout) {
                Ok(packet) => self.drop_or_schedule(&packet),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn drop_or_schedule(&mut self, packet: &Packet) {
        let mut state = lock(&self.state);
        let State { faults, counts, .. } = &mut *state;
        let random = &mut self.random;

        if faults.blocked.contains(&packet.link) {
            counts.blocked += 1;
            return;
        }
        if faults.mtu.is_some_and(|mtu| packet.bytes.len() - IP_START > mtu) {
            counts.oversized += 1;
            return;
        }
        if happens(random, faults.loss) {
            counts.lost += 1;
            return;
        }

        let mut leaves_at = packet.sent_at;
        if faults.slow_receiver == Some(packet.link.to) {
            if self.slow_link_free_at > leaves_at + SLOW_QUEUE {
                counts.lost += 1;
                return;
            }
            let on_the_link = SLOW_BYTE * (packet.bytes.len() - IP_START) as u32;
            leaves_at = leaves_at.max(self.slow_link_free_at) + on_the_link;
            self.slow_link_free_at = leaves_at;
        }

        let copies = if happens(random, faults.duplicate) { 2 } else { 1 };
        self.packets_seen += 1;
        for copy in 0..copies {
            let due = leaves_at + draw_delay(random, faults);
            self.in_flight.insert(Slot { due, number: self.packets_seen, copy }, packet.clone());
        }
    }

    fn deliver_due_packets(&mut self) {
        let now = Instant::now();
        while let Some(first) = self.in_flight.first_entry().filter(|first| first.key().due <= now)
        {
            let packet = first.remove();
            self.deliver(packet);
        }
    }

    fn deliver(&mut self, mut packet: Packet) {
        let mut state = lock(&self.state);
        let Some(&tunnel) = state.tunnels.get(&packet.link.to) else { return };

        state.counts.delivered += 1;
        drop(state);

        packet.bytes[RECEIVER_MAC].copy_from_slice(&tunnel.mac_address);
        // A packet that cannot be sent is lost, as in any network.
        let _ = self.socket.send_to(&packet.bytes, tunnel.end);
    }
}

fn draw_delay(random: &mut Rng, faults: &Faults) -> Duration {
    let above_shortest = faults.jitter.mul_f64(2.0 * random.f64());
    let delay = (faults.delay + above_shortest).saturating_sub(faults.jitter);
    if happens(random, faults.reorder) { delay + REORDER_DELAY } else { delay }
}

/// Draws whether a fault that hits this share of all packets hits the next one.
fn happens(random: &mut Rng, share: f64) -> bool {
    share > 0.0 && random.f64() < share
}
