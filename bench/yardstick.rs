//! The least that a program of the sidecar's shape must do for a write: blocking threads, a locked
//! map, and one line to each peer on a persistent connection. It has no repair, no limits and no
//! errors.
//!
//! Usage: yardstick OWN_IP ALL_IPS...    It serves `GET` and `PUT` on port 8080.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const HTTP_PORT: u16 = 8080;
const PEER_PORT: u16 = 46747;

#[derive(Default)]
struct Map {
    entries: Mutex<HashMap<String, Entry>>,
}

struct Entry {
    version: u64,
    value: Vec<u8>,
}

impl Map {
    fn get(&self, key: &str) -> Vec<u8> {
        let map = self.entries.lock().expect("nothing panics");
        map.get(key).map(|entry| entry.value.clone()).unwrap_or_default()
    }

    fn merge(&self, key: &str, version: u64, value: Vec<u8>) {
        let mut map = self.entries.lock().expect("nothing panics");
        if map.get(key).is_none_or(|entry| entry.version < version) {
            map.insert(key.to_owned(), Entry { version, value });
        }
    }
}

fn main() -> io::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let own = arguments.next().expect("an argument: the own address");
    let peer_ips: Vec<String> = arguments.filter(|ip| *ip != own).collect();

    let clients = TcpListener::bind((own.as_str(), HTTP_PORT))?;
    let peers = TcpListener::bind((own.as_str(), PEER_PORT))?;
    let map = &Map::default();
    let (outbox, records) = channel();

    thread::scope(|scope| {
        scope.spawn(move || send(&peer_ips, &records));
        scope.spawn(move || {
            for stream in peers.incoming().flatten() {
                scope.spawn(move || receive(map, &stream));
            }
        });
        for stream in clients.incoming().flatten() {
            let outbox = outbox.clone();
            scope.spawn(move || serve(map, &outbox, &stream));
        }
    });
    Ok(())
}

/// Answers one client's requests, and puts a record of each write into the outbox.
fn serve(map: &Map, outbox: &Sender<Vec<u8>>, mut stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut input = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if input.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let key = head.split(' ').nth(1).unwrap_or_default().trim_start_matches("/map/");

        if head.starts_with("GET") {
            let value = map.get(key);
            let status = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", value.len());
            stream.write_all(&[status.as_bytes(), &value].concat())?;
            continue;
        }

        let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "));
        let mut value = vec![0; number(length, 10)? as usize];
        input.read_exact(&mut value)?;

        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let version = now.as_nanos() as u64;
        let line = format!("put {version:016x}-00000000 {} {}\n{key}", key.len(), value.len());
        let _ = outbox.send([line.as_bytes(), &value, b"\n"].concat());
        map.merge(key, version, value);
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n")?;
    }
}

/// Connects to all peers, and then sends each of them every record.
fn send(ips: &[String], records: &Receiver<Vec<u8>>) -> io::Result<()> {
    let mut streams = Vec::new();
    for ip in ips {
        let stream = loop {
            match TcpStream::connect((ip.as_str(), PEER_PORT)) {
                Ok(stream) => break stream,
                Err(_) => thread::sleep(Duration::from_millis(20)),
            }
        };
        stream.set_nodelay(true)?;
        streams.push(stream);
    }

    while let Ok(mut batch) = records.recv() {
        batch.extend(records.try_iter().flatten());
        for mut stream in &streams {
            stream.write_all(&batch)?;
        }
    }
    Ok(())
}

/// Stores one peer's records. Each is `put VERSION-ORIGIN KEY_BYTES VALUE_BYTES\nKEYVALUE\n`.
fn receive(map: &Map, stream: &TcpStream) -> io::Result<()> {
    let mut input = BufReader::new(stream);
    loop {
        let mut line = String::new();
        input.read_line(&mut line)?;
        let mut words = line.trim_end().split([' ', '-']).skip(1);
        let version = number(words.next(), 16)?;
        let _origin = words.next();
        let key_bytes = number(words.next(), 10)? as usize;
        let value_bytes = number(words.next(), 10)? as usize;

        let mut body = vec![0; key_bytes + value_bytes + "\n".len()];
        input.read_exact(&mut body)?;
        let key = String::from_utf8_lossy(&body[..key_bytes]);
        map.merge(&key, version, body[key_bytes..][..value_bytes].to_vec());
    }
}

fn number(word: Option<&str>, radix: u32) -> io::Result<u64> {
    u64::from_str_radix(word.unwrap_or_default(), radix).map_err(io::Error::other)
}
