//! A bare tiny_http program that answers every request with a constant: a baseline for the sidecar's
//! own HTTP server in `bench/run`.
//!
//! `cargo run --release -- 127.0.0.1:8080`

use std::io::Write;
use std::sync::Arc;
use tiny_http::Server;

const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\nconstant";

/// As many as nginx and webdis get.
const WORKERS: usize = 2;

fn main() {
    let address = std::env::args().nth(1).expect("an argument: the address");
    let server = Arc::new(Server::http(address).expect("the address is free"));
    let work = || {
        let server = server.clone();
        move || {
            while let Ok(mut request) = server.recv() {
                let mut body = Vec::new();
                // A client that is gone gets no response.
                let _ = request.as_reader().read_to_end(&mut body);
                // In one piece, which is faster than a `Response`.
                let mut client = request.into_writer();
                let _ = client.write_all(RESPONSE).and_then(|()| client.flush());
            }
        }
    };
    let workers = [(); WORKERS].map(|()| std::thread::spawn(work()));
    let _ = workers.map(|worker| worker.join().expect("a worker does not panic"));
}
