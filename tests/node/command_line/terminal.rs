//! What the commands show on a terminal, and how they say that they have given up.

use super::{assert_fails, assert_notes, run_client, stdout_of};
use crate::support::{Node, binary_path, clean_command, run_with_input, wait_until};
use rustix::fs::Mode;
use rustix::pty::{OpenptFlags, openpt, ptsname, unlockpt};
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpListener;

// A key and a value that would clear the screen, set the title, and fake a second line.
const KEY: &str = "user/\x1b[2J";
const VALUE: &str = "x\x1b]0;title\x07\u{9b}é\nflags/shop=off";

/// What a command shows on a pseudo-terminal, at which the user types only Ctrl-D.
pub(super) fn on_terminal(node: &Node, arguments: &str) -> String {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let mut terminal = File::from(openpt(flags).expect("there are pseudo-terminals"));
    unlockpt(&terminal).unwrap();
    let device = ptsname(&terminal, Vec::new()).unwrap();
    let stream = || rustix::fs::open(&device, flags.into(), Mode::empty()).unwrap();

    let script = format!(r#"exec "$0" --server {} {arguments}"#, node.http);
    let mut running = clean_command("sh")
        .args(["-c", &script, binary_path()])
        .stdin(stream())
        .stdout(stream())
        .stderr(stream())
        .spawn()
        .expect("there is a shell");
    terminal.write_all(b"\x04").unwrap();
    wait_until("the command exits", || running.try_wait().unwrap().is_some());

    let mut shown = String::new();
    terminal.read_to_string(&mut shown).expect_err("the output of a terminal ends with EIO");
    shown.replace("\r\n", "\n")
}

#[test]
fn a_terminal_gets_no_control_characters_and_a_pipe_gets_the_bytes() {
    let node = Node::alone(&[]);
    node.write(KEY, VALUE);

    let line = r"user/\u001b[2J=x\u001b]0;title\u0007\u009bé\nflags/shop=off".to_owned() + "\n";
    let watch = format!("watch '{KEY}' --until '{VALUE}'");
    for arguments in ["ls --values", "get --prefix user/", &format!("get '{KEY}' absent"), &watch] {
        assert_eq!(on_terminal(&node, arguments), line, "{arguments}");
    }

    // A value by itself keeps its lines.
    let value = on_terminal(&node, &format!("get '{KEY}'"));
    assert_eq!(value, "x\\u001b]0;title\\u0007\\u009bé\nflags/shop=off\n");
    assert!(on_terminal(&node, "export").contains(r#"\u0007\u009bé\nflags"#));

    assert_eq!(stdout_of(&node, &["ls", "--values"]), format!("{KEY}={VALUE}\n"));
}

#[test]
fn a_terminal_gets_keys_as_they_are_typed_and_a_pipe_gets_them_encoded() {
    let node = Node::alone(&[]);
    node.write("flags/a b", "on");
    node.write("user/\x1b\n", "1");

    let shown = "flags/a b\nuser/\\u001b\\n\n";
    assert_eq!(on_terminal(&node, "ls"), shown);
    assert!(on_terminal(&node, "del --all --dry-run").starts_with(shown));
    assert_eq!(on_terminal(&node, "ls --separator /"), "flags/\nuser/\n");

    let encoded = "flags/a%20b\nuser/%1B%0A\n";
    assert_eq!(on_terminal(&node, "ls --encoded"), encoded);
    assert_eq!(stdout_of(&node, &["ls"]), encoded);
}

#[test]
fn du_shows_the_limit_only_on_a_terminal() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "4M")]);

    let limit = "                4000000  limit of the whole map\n";
    assert_eq!(on_terminal(&node, "du"), stdout_of(&node, &["du"]) + limit);
}

#[test]
fn a_command_that_waits_for_a_terminal_says_so_and_ends_at_ctrl_d() {
    let node = Node::alone(&[]);
    for (arguments, advice) in [("put a=b", "put KEY VALUE"), ("import", "import FILE")] {
        let shown = on_terminal(&node, arguments);
        assert!(shown.lines().any(|it| it.contains("Ctrl-D") && it.contains(advice)), "{shown}");
    }
    assert_eq!(node.count("keys"), 0);

    let piped = run_client(&node, &["put", "a=b"], b"piped");
    assert_eq!((piped.stderr.len(), node.read("a=b").as_str()), (0, "piped"));
}

#[test]
fn thousands_of_keys_are_deleted_like_a_few() {
    let node = Node::alone(&[]);
    let keys: Vec<String> = (0..8_000).map(|number| format!("key-{number:020}")).collect();
    let arguments: Vec<&str> = ["del"].into_iter().chain(keys.iter().map(String::as_str)).collect();
    node.write(&keys[0], "v");
    node.write(&keys[7_999], "v");

    assert_notes(&run_client(&node, &arguments, b""), &["deleted 2 keys"]);
    assert_fails(&run_client(&node, &arguments, b""), 1, &["none of these keys"]);
}

#[test]
fn a_sidecar_that_does_not_respond_is_said_to_have_timed_out() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = silent.local_addr().unwrap().to_string();

    let output = run_with_input(&["health", "--server", &server], &[], b"");
    assert_fails(&output, 1, &["timed out after 2 s"]);
}
