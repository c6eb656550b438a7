//! The part of this crate that other programs may call. These calls must keep compiling: they have
//! done so with every version since commit 4e2a918.

use gossip_sidecar::client::{map_target, request};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::{Command, ExitCode, Stdio};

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

/// There is no compiler for another system here, so the source is told to want another one.
#[test]
fn on_another_system_the_build_stops_with_one_sentence() {
    let errors_of = |source: &str| {
        let mut rustc = Command::new("rustc")
            .args(["-", "--edition=2024", "--emit=metadata", "--error-format=short"])
            .args(["--out-dir", env!("CARGO_TARGET_TMPDIR")])
            .args(if source.contains("fn main") { None } else { Some("--crate-type=lib") })
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();

        let elsewhere = source.replace(r#"target_os = "linux""#, r#"target_os = "none""#);
        rustc.stdin.take().unwrap().write_all(elsewhere.as_bytes()).unwrap();
        String::from_utf8(rustc.wait_with_output().unwrap().stderr).unwrap()
    };

    assert_eq!(errors_of(include_str!("../../src/lib.rs")), "");
    let errors = errors_of(include_str!("../../src/main.rs"));
    assert!(errors.contains("with Docker") && errors.contains("1 previous error"), "{errors}");
}
