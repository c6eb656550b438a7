//! Hostile clients of the HTTP port. A round of an attack takes a few seconds, and counts evidence
//! that it has reached the node: mostly refusals.

use super::{Attack, connect, dribble, write_to_all};
use crate::harness::http::Connection;
use crate::http;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};

use std::time::Duration;

/// The pause between two rounds of an attack.
pub const PAUSE: Duration = Duration::from_millis(200);

const MIB: usize = 1 << 20;

/// A value that exists all the time. It is half as long as a response may be.
const BIG_VALUE_PATH: &str = "/map/hostile-big";
const BIG_VALUE_BYTES: usize = 512 * 1024;

/// So many values of 1 MiB exceed the quota of the map.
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

/// Writes the values that stay, so that their memory is part of the baseline.
pub fn prepare(node: SocketAddr) -> io::Result<()> {
    http::open(node)?.request("PUT", BIG_VALUE_PATH, &[], &vec![b'x'; BIG_VALUE_BYTES])?;
    batches(node, &mut 0)
}

/// The paths of the values that attacks leave behind, and that are to be deleted at the end.
pub fn leftovers() -> Vec<String> {
    let over_quota = (0..OVER_QUOTA_KEYS).map(|index| format!("/map/hostile-{index}"));
    over_quota.chain(["/map/hostile-slow".into(), "/map/hostile-turn".into()]).collect()
}

fn connect_many(server: SocketAddr, count: usize) -> Vec<TcpStream> {
    (0..count).filter_map(|_| connect(server).ok()).collect()
}

/// How often a text occurs in what these connections have received so far.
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
    // So much makes the node reserve memory for the whole body.
    let start_of_body = "x".repeat(2000);

    let streams = connect_many(node, 24);
    for (index, mut stream) in streams.iter().enumerate() {
        let framing = if index % 2 == 0 {
            "Content-Length: 1048576\r\n\r\n"
        } else {
            "Transfer-Encoding: chunked\r\n\r\n40000\r\n"
        };
        let request = format!("PUT /map/hostile-slow HTTP/1.1\r\n{framing}{start_of_body}");
        let _ = stream.write_all(request.as_bytes());
    }

    dribble(&streams, b"x", Duration::from_secs(3));
    *applied += received(&streams, "HTTP/1.1 408 ");
    Ok(())
}

fn unread_responses(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let streams = connect_many(node, 4);
    let request = format!("GET {} HTTP/1.1\r\n\r\n", BIG_VALUE_PATH).repeat(16);
    *applied += write_to_all(&streams, request.as_bytes());
    std::thread::sleep(Duration::from_secs(3));
    Ok(())
}

fn blocking_queries(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let streams = connect_many(node, 40);
    write_to_all(&streams, b"GET /map/hostile-absent?wait=60s HTTP/1.1\r\n\r\n");
    std::thread::sleep(Duration::from_secs(2));
    *applied += received(&streams, "HTTP/1.1 503 ");
    Ok(())
}

fn feeds(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let streams = connect_many(node, 36);
    write_to_all(&streams, b"GET /map?prefix=honest HTTP/1.1\r\nAccept: text/event-stream\r\n\r\n");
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
        if connection.response_to("GET")?.status == 400 {
            *applied += 1;
        }
    }
    Ok(())
}

fn huge_answers(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let target = format!("/map?k=hostile-big{}", "&k=hostile-big".repeat(4000));
    for _ in 0..10 {
        let response = http::open(node)?.request("GET", &target, &[], b"")?;
        if response.status == 413 {
            *applied += 1;
        }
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
        if connection.response_to("GET")?.status == 403 {
            *applied += 1;
        }
    }
    Ok(())
}

fn resets(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let streams = connect_many(node, 20);
    for mut stream in &streams {
        stream.write_all(b"GET /healthz HTTP/1.1\r\n\r\n")?;
        // This waits for the response, since closing with unread bytes causes a reset.
        stream.peek(&mut [0])?;
        *applied += 1;
    }
    Ok(())
}

fn long_bodies(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let response = http::open(node)?.request("PUT", "/map/a", &[], &vec![b'x'; 2 * MIB])?;
    if response.status == 413 {
        *applied += 1;
    }
    Ok(())
}

fn over_quota(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let value = vec![b'x'; MIB];
    let put = |index: usize| -> io::Result<u16> {
        let target = format!("/map/hostile-{}", index % OVER_QUOTA_KEYS);
        Ok(http::open(node)?.request("PUT", &target, &[], &value)?.status)
    };

    *applied += std::thread::scope(|scope| {
        let threads: Vec<_> = (0..8).map(|index| scope.spawn(move || put(index))).collect();
        let statuses = threads.into_iter().filter_map(|thread| thread.join().ok()?.ok());
        statuses.filter(|&status| status == 507).count() as u64
    });

    // Gives the other nodes the time to fetch these values.
    std::thread::sleep(Duration::from_secs(2));
    Ok(())
}

fn batches(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let form: String = (0..1000).map(|index| format!("hostile-batch-{index}=x&")).collect();
    let request = format!(
        "POST /map HTTP/1.1\r\nContent-Type: application/x-www-form-urlencoded\r\n\
         Content-Length: {}\r\n\r\n{form}",
        form.len()
    );

    let mut connection = http::open(node)?;
    connection.send(request.as_bytes())?;
    if connection.response_to("GET")?.status < 300 {
        *applied += 1;
    }

    for target in ["/keys?limit=1", "/keys", "/map?prefix=hostile-batch"] {
        if connection.request("GET", target, &[], b"")?.status < 300 {
            *applied += 1;
        }
    }

    std::thread::sleep(Duration::from_secs(1));
    Ok(())
}

fn terabyte(node: SocketAddr, applied: &mut u64) -> io::Result<()> {
    let mut connection = http::open(node)?;
    connection.send(b"PUT /map/a HTTP/1.1\r\nContent-Length: 1000000000000\r\n\r\nx")?;
    if connection.response_to("GET")?.status == 413 {
        *applied += 1;
    }
    Ok(())
}

/// Sends a request on each of many new connections before it reads any response. Returns the number
/// of successful responses.
fn at_once(node: SocketAddr, count: usize, request: &[u8]) -> u64 {
    let send = |_| -> io::Result<Connection> {
        let mut connection = http::open(node)?;
        connection.send(request)?;
        Ok(connection)
    };
    let connections: Vec<Connection> = (0..count).flat_map(send).collect();

    let responses =
        connections.into_iter().flat_map(|mut connection| connection.response_to("GET"));
    responses.filter(|response| response.status < 300).count() as u64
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
        // Every other connection makes one request before it falls silent.
        if index % 2 == 1 {
            stream.write_all(b"GET /healthz HTTP/1.1\r\n\r\n")?;
        }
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
    let request = "PUT /map/hostile-batch-1 HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n\
                   2\r\non\r\n0\r\n\r\n";
    *applied += at_once(node, 50, request.as_bytes());
    Ok(())
}
