//! Hostile clients of the HTTP port. Each attack is a round of a few seconds, which counts what shows
//! that it has reached the node: refusals, mostly.

use super::{Attack, connect, dribble};
use crate::harness::http::Connection;
use crate::http;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread::ScopedJoinHandle;
use std::time::Duration;

/// The pause between two rounds of an attack.
pub const PAUSE: Duration = Duration::from_millis(200);

const MIB: usize = 1 << 20;

/// A value that exists all the time, of half a response's limit.
const BIG: (&str, usize) = ("/map/hostile-big", 512 * 1024);

/// Values that come and go, beyond the quota.
const OVER_QUOTA_KEYS: usize = 6;

pub fn attacks() -> Vec<Attack> {
    let attack = |name, proof, round| Attack { name, proof, round };
    vec![
        attack("16 heads, a byte at a time", "bytes taken", slow_heads),
        attack("24 uploads of 1 MiB, a byte at a time", "408", slow_uploads),
        attack("4 clients that do not read 8 MiB", "connections", unread_responses),
        attack("40 blocking queries", "503", blocking_queries),
        attack("36 feeds that nobody reads", "503", feeds),
        attack("malformed heads and bodies", "400", malformed),
        attack("answers of gigabytes", "413", huge_answers),
        attack("pages of other origins and names", "403", foreign_pages),
        attack("20 connections that are reset", "connections", resets),
        attack("bodies of 2 MiB", "413", long_bodies),
        attack("8 values of 1 MiB at once, past the quota", "507", over_quota),
        attack("batches of 1000 keys, lists", "2xx", batches),
        attack("a body of a terabyte", "413", terabyte),
        attack("1000 requests at once", "200", burst),
        attack("250 connections that are leaked", "connections", leaks),
        attack("8 heads of 300 kB that never end", "408", unfinished_heads),
        attack("50 chunked writes of two bytes at once", "2xx", short_chunked_writes),
    ]
}

/// Writes what stays, so that it counts as what is there at the beginning.
pub fn prepare(node: SocketAddr) -> io::Result<()> {
    http::open(node)?.request("PUT", BIG.0, &[], &vec![b'x'; BIG.1])?;
    batches(node, &mut 0)
}

/// The keys that attacks leave behind, for the end.
pub fn leftovers() -> Vec<String> {
    let over_quota = (0..OVER_QUOTA_KEYS).map(|index| format!("/map/hostile-{index}"));
    over_quota.chain(["/map/hostile-slow".into(), "/map/hostile-turn".into()]).collect()
}

fn connect_many(server: SocketAddr, count: usize) -> Vec<TcpStream> {
    (0..count).filter_map(|_| connect(server).ok()).collect()
}

/// How often a text has come on these connections by now.
fn received(streams: &[TcpStream], text: &str) -> u64 {
    let mut found = 0;
    for mut stream in streams {
        let mut bytes = vec![0; 64 * 1024];
        if stream.set_nonblocking(true).is_err() {
            continue;
        }
        while let Ok(read @ 1..) = stream.read(&mut bytes) {
            found += String::from_utf8_lossy(&bytes[..read]).matches(text).count();
        }
        let _ = stream.set_nonblocking(false);
    }
    found as u64
}

fn slow_heads(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let streams = connect_many(node, 16);
    *applied += dribble(&streams, b"GET /map/hostile-slow-head-and-so-on", Duration::from_secs(3));
    Ok(())
}

fn slow_uploads(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let streams = connect_many(node, 24);
    for (index, mut stream) in streams.iter().enumerate() {
        let length = ["Content-Length: 1048576", "Transfer-Encoding: chunked"][index % 2];
        // Enough to be given memory.
        let start = ["", "40000\r\n"][index % 2].to_owned() + &"x".repeat(2000);
        let head = format!("PUT /map/hostile-slow HTTP/1.1\r\n{length}\r\n\r\n{start}");
        let _ = stream.write_all(head.as_bytes());
    }
    dribble(&streams, b"x", Duration::from_secs(3));
    *applied += received(&streams, "HTTP/1.1 408 ");
    Ok(())
}

fn unread_responses(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let streams = connect_many(node, 4);
    let request = format!("GET {} HTTP/1.1\r\n\r\n", BIG.0).repeat(16);
    let sent = streams.iter().filter(|&(mut stream)| stream.write_all(request.as_bytes()).is_ok());
    *applied += sent.count() as u64;
    std::thread::sleep(Duration::from_secs(3));
    Ok(())
}

fn blocking_queries(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let streams = connect_many(node, 40);
    for mut stream in &streams {
        let _ = stream.write_all(b"GET /map/hostile-absent?wait=60s HTTP/1.1\r\n\r\n");
    }
    std::thread::sleep(Duration::from_secs(2));
    *applied += received(&streams, "HTTP/1.1 503 ");
    Ok(())
}

fn feeds(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let streams = connect_many(node, 36);
    for mut stream in &streams {
        let _ = stream
            .write_all(b"GET /map?prefix=honest HTTP/1.1\r\nAccept: text/event-stream\r\n\r\n");
    }
    std::thread::sleep(Duration::from_secs(2));
    *applied += received(&streams, "HTTP/1.1 503 ");
    Ok(())
}

fn malformed(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    for request in [
        "hello\r\n\r\n",
        "GET /map/a\0 HTTP/1.1\r\n\r\n",
        "GET /map/%zz HTTP/1.1\r\n\r\n",
        "GET /map/a HTTP/1.1\r\nno colon\r\n\r\n",
        "GET /map/a HTTP/1.1\r\nX: y\r\n : folded\r\n\r\n",
        "GET /map/a HTTP/1.1\r\nHost: localhost\r\nHost: localhost\r\n\r\n",
        "PUT /map/a HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab",
        "PUT /map/a HTTP/1.1\r\nTransfer-Encoding: gzip\r\n\r\nab",
        "PUT /map/a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n-5\r\nvalue\r\n0\r\n\r\n",
        "PUT /map/a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nvalueX\r\n0\r\n\r\n",
    ] {
        let mut connection = http::open(node)?;
        connection.send(request.as_bytes())?;
        *applied += u64::from(connection.response_to("GET")?.status == 400);
    }
    Ok(())
}

fn huge_answers(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let target = format!("/map?k=hostile-big{}", "&k=hostile-big".repeat(4000));
    for _ in 0..10 {
        let response = http::open(node)?.request("GET", &target, &[], b"")?;
        *applied += u64::from(response.status == 413);
    }
    Ok(())
}

fn foreign_pages(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    for header in
        ["Origin: http://evil.example", "Sec-Fetch-Site: cross-site", "Host: evil.example"]
    {
        let mut connection = http::open(node)?;
        let head =
            format!("PUT /map/hostile-page HTTP/1.1\r\n{header}\r\nContent-Length: 1\r\n\r\nx");
        connection.send(head.as_bytes())?;
        *applied += u64::from(connection.response_to("GET")?.status == 403);
    }
    Ok(())
}

fn resets(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let streams = connect_many(node, 20);
    for mut stream in &streams {
        stream.write_all(b"GET /healthz HTTP/1.1\r\n\r\n")?;
        // Closed with something unread, a connection is reset.
        stream.peek(&mut [0])?;
        *applied += 1;
    }
    Ok(())
}

fn long_bodies(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let response = http::open(node)?.request("PUT", "/map/a", &[], &vec![b'x'; 2 * MIB])?;
    *applied += u64::from(response.status == 413);
    Ok(())
}

fn over_quota(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let value = vec![b'x'; MIB];
    let put = |index: usize| -> io::Result<u16> {
        let target = format!("/map/hostile-{}", index % OVER_QUOTA_KEYS);
        Ok(http::open(node)?.request("PUT", &target, &[], &value)?.status)
    };
    *applied += std::thread::scope(|scope| {
        let all: Vec<_> = (0..8).map(|index| scope.spawn(move || put(index))).collect();
        let is_refused = |thread: ScopedJoinHandle<'_, _>| matches!(thread.join(), Ok(Ok(507)));
        all.into_iter().map(is_refused).filter(|&is_refused| is_refused).count() as u64
    });
    // The others get all of it.
    std::thread::sleep(Duration::from_secs(2));
    Ok(())
}

fn batches(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let form: String = (0..1000).map(|index| format!("hostile-batch-{index}=x&")).collect();
    let head = format!(
        "POST /map HTTP/1.1\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{form}",
        form.len()
    );
    let mut connection = http::open(node)?;
    connection.send(head.as_bytes())?;
    *applied += u64::from(connection.response_to("GET")?.status < 300);
    for target in ["/keys?limit=1", "/keys", "/map?prefix=hostile-batch"] {
        *applied += u64::from(connection.request("GET", target, &[], b"")?.status < 300);
    }
    std::thread::sleep(Duration::from_secs(1));
    Ok(())
}

fn terabyte(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let mut connection = http::open(node)?;
    connection.send(b"PUT /map/a HTTP/1.1\r\nContent-Length: 1000000000000\r\n\r\nx")?;
    *applied += u64::from(connection.response_to("GET")?.status == 413);
    Ok(())
}

/// Sends a request on each of many new connections before it reads any response. Counts the successes.
fn at_once(node: SocketAddr, count: usize, request: &[u8]) -> u64 {
    let send = |_| {
        let mut connection = http::open(node).ok()?;
        connection.send(request).ok().map(|()| connection)
    };
    let connections: Vec<Connection> = (0..count).filter_map(send).collect();
    let statuses =
        connections.into_iter().filter_map(|mut it| Some(it.response_to("GET").ok()?.status));
    statuses.filter(|status| *status < 300).count() as u64
}

fn burst(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    *applied += at_once(node, 1000, b"GET /map/hostile-batch-0 HTTP/1.1\r\n\r\n");
    std::thread::sleep(Duration::from_secs(20));
    Ok(())
}

fn leaks(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let mut leaked = Vec::new();
    for index in 0..250 {
        let mut stream = connect(node)?;
        stream.write_all([&b""[..], b"GET /healthz HTTP/1.1\r\n\r\n"][index % 2])?;
        leaked.push(stream);
        *applied += 1;
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

fn unfinished_heads(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let head = format!("GET /map/a HTTP/1.1\r\nCookie: {}", "c".repeat(300_000));
    let streams = connect_many(node, 8);
    for mut stream in &streams {
        stream.set_nonblocking(true)?;
        let _ = stream.write(head.as_bytes());
    }
    std::thread::sleep(Duration::from_secs(8));
    *applied += received(&streams, "HTTP/1.1 408 ");
    Ok(())
}

fn short_chunked_writes(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let request = "PUT /map/hostile-batch-1 HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\non\r\n0\r\n\r\n";
    *applied += at_once(node, 50, request.as_bytes());
    Ok(())
}
