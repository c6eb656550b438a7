//! Strangers at the peer port. A node takes only two calls at a time from one address, so these
//! attacks run one after another.

use super::{Attack, connect, dribble};
use gossip_sidecar::sealing::{Key, MAX_FRAME_BYTES, Session};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// `CLUSTER` in the manifest.
const CLUSTER: &str = "your-app";

/// The key that [`recorded_call`] would write.
pub const REPLAYED: &str = "replayed";

pub fn attacks() -> Vec<Attack> {
    let attack = |name, proof, round| Attack { name, proof, round };
    vec![
        attack("200 strangers who say nothing", "refuse busy", silent_crowd),
        attack("a hello, a byte at a time", "bytes taken", slow_hello),
        attack("lines that are no message", "refuse grammar", junk),
        attack("a hello of another cluster", "refuse cluster", other_cluster),
        attack("one that asks for everything and does not read", "bytes read", unread_turn),
        attack("a turn without end", "MiB taken", endless_turn),
        attack("a value of 16 MiB that never comes", "connections", withheld_value),
    ]
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64)
}

fn hello(cluster: &str) -> String {
    format!("hello 1 {cluster} 00000bad {:012x} 0 0000000000000000\n", now_ms())
}

/// The first message of a member's sealed call, as an eavesdropper would record it.
pub fn recorded_call(key: &Key, cluster: &str) -> Vec<u8> {
    let record =
        format!("put {:012x}0000-00000bad {} 1\n{REPLAYED}v\n\n", now_ms(), REPLAYED.len());

    let mut frame = vec![0; MAX_FRAME_BYTES];
    let mut session = Session::initiate(key, cluster).expect("the key is valid");
    let length = session.seal((hello(cluster) + &record).as_bytes(), &mut frame);
    frame[..length.expect("the call is short")].to_vec()
}

/// The first bytes that different strangers send to a sealed node.
pub fn openings(key: &Key, cluster: &str) -> [Vec<u8>; 8] {
    let nothing = Vec::new();
    let replay = recorded_call(key, cluster);
    let half_a_replay = replay[..replay.len() / 2].to_vec();
    let two_replays = replay.repeat(2);
    let other_key = recorded_call(&Key::generate().expect("the system has randomness"), cluster);
    let zeros = vec![0; 100];
    let junk = vec![0xff; 5000];
    let plain_call = hello(cluster).into_bytes();

    [nothing, half_a_replay, replay, two_replays, other_key, zeros, junk, plain_call]
}

/// Opens `size` connections at once, cycling through addresses and openings. Returns the node's
/// replies.
pub fn crowd(
    addresses: &[SocketAddr],
    openings: &[Vec<u8>],
    size: usize,
) -> io::Result<Vec<String>> {
    let calls = addresses.iter().cycle().zip(openings.iter().cycle()).take(size);
    let streams: io::Result<Vec<_>> =
        calls.map(|(&address, opening)| call(address, opening)).collect();
    streams?.into_iter().map(read_until_closed).collect()
}

/// Sends `bytes` and nothing more, and returns the node's reply.
pub fn say(node: SocketAddr, bytes: &[u8]) -> io::Result<String> {
    let stream = call(node, bytes)?;
    let _ = stream.shutdown(Shutdown::Write);
    read_until_closed(stream)
}

fn call(node: SocketAddr, bytes: &[u8]) -> io::Result<TcpStream> {
    let mut stream = connect(node)?;
    // The node may have refused it already.
    let _ = stream.write_all(bytes);
    Ok(stream)
}

fn read_until_closed(mut stream: TcpStream) -> io::Result<String> {
    let mut reply = Vec::new();
    match stream.read_to_end(&mut reply) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(io::Error::other("the node does not hang up"))
        }
        // A node that has not read everything resets the connection.
        _ => Ok(String::from_utf8_lossy(&reply).into_owned()),
    }
}

fn silent_crowd(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let replies = crowd(&[node], &[vec![]], 200)?;
    *applied += replies.iter().filter(|reply| reply.contains("refuse busy")).count() as u64;
    Ok(())
}

fn slow_hello(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let stream = connect(node)?;
    *applied += dribble(&[stream], hello(CLUSTER).as_bytes(), Duration::from_secs(2));
    Ok(())
}

fn junk(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    for text in [
        "GET / HTTP/1.1\r\n\r\n".to_owned(),
        hello(CLUSTER) + "want want want\n",
        "x".repeat(40_000),
    ] {
        if say(node, text.as_bytes())?.contains("refuse grammar") {
            *applied += 1;
        }
    }
    Ok(())
}

fn other_cluster(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    if say(node, hello("another").as_bytes())?.contains("refuse cluster") {
        *applied += 1;
    }
    Ok(())
}

fn unread_turn(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let mut stream = connect(node)?;
    stream.write_all(format!("{}list -\n\n", hello(CLUSTER)).as_bytes())?;
    stream.read_exact(&mut [0; 100])?;
    *applied += 100;
    std::thread::sleep(Duration::from_secs(2));
    Ok(())
}

/// All records have the same key, so that the map does not grow.
fn endless_turn(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    const RECORD_BYTES: usize = 60_000;
    const MAX_RECORDS: u32 = 1000;
    const MIB: u64 = 1 << 20;

    let mut stream = connect(node)?;
    // A caller that asks for the whole map may send any number of records.
    stream.write_all(format!("{}list -\n", hello(CLUSTER)).as_bytes())?;

    let began_ms = now_ms();
    let value = "x".repeat(RECORD_BYTES);
    for index in 0..MAX_RECORDS {
        let version = format!("{began_ms:012x}{index:04x}-00000bad");
        let key = "hostile-turn";
        let record = format!("put {version} {} {RECORD_BYTES}\n{key}{value}\n", key.len());

        if stream.write_all(record.as_bytes()).is_err() {
            let bytes_taken = u64::from(index) * RECORD_BYTES as u64;
            *applied += bytes_taken / MIB;
            break;
        }
    }
    Ok(())
}

fn withheld_value(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let mut stream = connect(node)?;
    let record = format!("put {:012x}0000-00000bad 3 16777216\nkey", now_ms());
    stream.write_all((hello(CLUSTER) + &record).as_bytes())?;
    std::thread::sleep(Duration::from_secs(1));
    *applied += 1;
    Ok(())
}
