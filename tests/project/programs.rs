//! The part of this crate that other programs may call. These calls must keep compiling: they have
//! done so with every version since commit 4e2a918.

use gossip_sidecar::client::{map_target, request};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::ExitCode;

#[test]
fn a_program_can_ask_a_sidecar() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let sidecar = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut head = [0; 1024];
        let length = stream.read(&mut head).unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\na key=b\n").unwrap();
        String::from_utf8_lossy(&head[..length]).into_owned()
    });

    let response = request(address, "GET", &map_target(["a key"]), b"").unwrap();
    assert_eq!((response.status, &response.body[..]), (200, &b"a key=b\n"[..]));
    assert!(sidecar.join().unwrap().starts_with("GET /map?k=a%20key HTTP/1.1\r\n"));
}

#[test]
fn a_program_can_be_a_sidecar() {
    let _: fn() -> ExitCode = gossip_sidecar::run;
    let setting = |name: &str| (name == "PEER_PORT").then(|| "none".to_owned());
    let stopped: Result<(), String> = gossip_sidecar::serve(setting);
    assert!(stopped.unwrap_err().contains("PEER_PORT"));
}
