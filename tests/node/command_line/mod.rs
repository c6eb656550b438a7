//! The command line: settings, arguments, the built-in client, `demo` and `dev`.
//!
//! The tests run the real binary. It exits with 1 if what it was asked to do has failed, and with 2
//! if its arguments, settings or input are invalid.

mod running;

mod settings;
mod arguments;
mod help;
mod client;
mod check;
mod room;
mod values;
mod habits;
mod analogies;
mod mistakes;
mod wildcards;
mod folders;
mod reconnecting;
mod mirror;
mod export_file;
mod import;
pub mod dry_import;
mod restore;
mod undo;
mod backups;
mod foreign_input;
mod terminal;
mod environment;
mod json_log;
mod addresses;
mod demo;
mod dev;

use crate::support::{Node, Scratch, binary, run_with_input};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Output, Stdio};

/// Runs a client command against the node to its end, with this standard input.
fn run_client(node: &Node, arguments: &[&str], input: &[u8]) -> Output {
    let server = node.http.to_string();
    run_with_input(&[&["--server", &server], arguments].concat(), &[], input)
}

/// The standard output of a command that must succeed.
#[track_caller]
fn stdout_of(node: &Node, arguments: &[&str]) -> String {
    let output = run_client(node, arguments, b"");
    assert_eq!((output.status.code(), stderr(&output)), (Some(0), String::new()), "{arguments:?}");
    stdout(&output)
}

/// The lines of an export with these arguments, without what tells it from one of an equal map.
#[track_caller]
fn records_of(node: &Node, arguments: &[&str]) -> String {
    bare_records(&stdout_of(node, &[&["export"], arguments].concat()))
}

/// Removes the times of the writes, and the boundary fields of an export.
fn bare_records(export: &str) -> String {
    let bare = export.replace(r#","exportBegins":true"#, "").replace(r#","exportEnds":true"#, "");
    let parts = bare.split(r#","modifiedMs":"#);
    parts.map(|part| part.trim_start_matches(|sign: char| sign.is_ascii_digit())).collect()
}

/// The exit code, standard output and standard error of `check`. Every group here is new, so the
/// note that its map began empty is left out.
fn check_new_group(node: &Node) -> (Option<i32>, String, String) {
    let output = run_client(node, &["check"], b"");
    let notes = stderr(&output);
    let notes = notes.split_inclusive('\n').filter(|line| !line.contains("the map began empty"));
    (output.status.code(), stdout(&output), notes.collect())
}

/// Starts a command with all three streams piped.
fn spawn(node: &Node, arguments: &[&str]) -> Child {
    let mut command = binary();
    command.args(["--server", &node.http.to_string()]).args(arguments);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Plays a server: reads a request without a body, and answers it.
fn respond(mut client: &TcpStream, status: &str, body: &str) {
    BufReader::new(client).lines().map(Result::unwrap).find(String::is_empty);
    write!(client, "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
}

/// Runs a script in a fresh shell, after the `export` line that `demo` or `dev` has printed.
fn run_after_pasting(printed: &str, script: &str) -> Output {
    let is_export = |line: &&str| line.trim_start().starts_with("export ");
    let line = printed.lines().find(is_export).expect("a line begins with export");

    let mut shell = Command::new("/bin/sh");
    shell.env_clear().current_dir("/").args(["-c", &format!("{line}\n{script}")]);
    shell.output().expect("there is a shell")
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Asserts that the program exited with this code, printed nothing on standard output, and printed
/// one line with all of these words on standard error.
#[track_caller]
fn assert_fails(output: &Output, code: i32, named: &[&str]) {
    let error = stderr(output);
    assert_eq!(output.status.code(), Some(code), "for {named:?}: {error}");
    assert!(error.starts_with("gossip-sidecar: ") && error.lines().count() == 1, "{error:?}");
    for name in named {
        assert!(error.contains(name), "{name:?} is not in {error:?}");
    }
    assert_eq!(stdout(output), "");
}

/// Like `assert_fails`, for a command that succeeds with a message.
#[track_caller]
fn assert_notes(output: &Output, named: &[&str]) {
    assert_fails(output, 0, named);
}

/// Asserts that a dry run has succeeded with a message that has these words. Returns the keys that
/// it has listed.
#[track_caller]
fn keys_of_dry_run(output: &Output, named: &[&str]) -> Vec<String> {
    assert_notes(&Output { stdout: Vec::new(), ..output.clone() }, named);
    stdout(output).lines().map(str::to_owned).collect()
}

/// A line as `export` prints it.
fn line(key: &str, value: &str) -> String {
    line_with(key, value, "")
}

/// Like [`line`], with more JSON members, each preceded by a comma.
fn line_with(key: &str, value: &str, members: &str) -> String {
    format!("{{\"key\":\"{key}\",\"value\":\"{value}\"{members}}}\n")
}

/// The time that a key has left to live; `None` if it does not expire.
fn ttl_secs(node: &Node, key: &str) -> Option<u64> {
    let response = node.client().get(&format!("/map/{key}"));
    let ttl_ms: u64 = response.header("Ttl")?.trim_end_matches("ms").parse().unwrap();
    Some(ttl_ms / 1000)
}

/// The same text in the encodings in which editors and shells save it.
fn saved_forms(text: &str) -> Vec<Vec<u8>> {
    let without_last_line_feed = text.trim_end();
    // PowerShell and Notepad write a byte order mark and CRLF.
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    // Joining such files with `cat` leaves a mark at the start of each.
    let joined = windows.replace('\n', "\n\u{feff}");

    let big_endian = windows.encode_utf16().flat_map(u16::to_be_bytes).collect();
    vec![without_last_line_feed.into(), utf16(&windows), utf16(&joined), big_endian, joined.into()]
}

/// The text in the byte order of Windows. It gets no byte order mark unless it has one.
fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}
