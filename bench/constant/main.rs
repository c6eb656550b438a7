//! A bare tiny_http program that answers every request with a constant. `bench/run` compares the
//! sidecar's own HTTP server with it.
//!
//! `cargo run --release -- 127.0.0.1:8080`

use std::io::Write;

use tiny_http::Server;

const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\nconstant";

/// As many as nginx and webdis get.
const WORKERS: usize = 2;

fn main() {
    let address = std::env::args().nth(1).expect("an argument: the address");
    let server = Server::http(address).expect("the address is free");

    std::thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| serve(&server));
        }
    });
}

/// Errors are ignored: they only mean that a client is gone.
fn serve(server: &Server) {
    while let Ok(mut request) = server.recv() {
        let mut body = Vec::new();
        let _ = request.as_reader().read_to_end(&mut body);

        // Writing the response in one piece is faster than going through a `Response`.
        let mut client = request.into_writer();
        let _ = client.write_all(RESPONSE).and_then(|()| client.flush());
    }
}
