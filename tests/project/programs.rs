//! What another program gets from this crate.

use std::io::Write;
use std::process::{Command, ExitCode, Stdio};

/// The one stable function must keep its signature.
const _: fn() -> ExitCode = gossip_sidecar::run;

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
