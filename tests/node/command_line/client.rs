//! The built-in client: `put`, `get` and `health`.

use super::{assert_fails, respond, run_client, stderr, stdout};
use crate::support::{Cluster, Node, binary, fresh_address, run, run_with_input, wait_until};
use gossip_sidecar::internals::cli::request;
use std::fs::OpenOptions;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Output, Stdio};

#[test]
fn put_get_and_health_round_trip() {
    let node = Node::alone(&[]);
    let run_client = |arguments: &[&str], input: &[u8]| run_client(&node, arguments, input);
    let put = |arguments: &[&str], input: &[u8]| {
        let output = run_client(&[&["put"], arguments].concat(), input);
        assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
        assert_eq!(stdout(&output), "");
    };

    put(&["key", "value"], b"");
    put(&["key", "new value"], b"");
    put(&["from stdin", "-"], b"with - \n");
    put(&["from stdin too"], b"with nothing\n");
    let all_bytes: Vec<u8> = (0..=255).collect();
    put(&["binary"], &all_bytes);
    put(&["ключ &=?%+", "ü"], b"");
    put(&["", "of the empty key"], b"");
    put(&["empty", ""], b"not read");
    put(&["--", "-key", "-value"], b"");
    let largest = all_bytes.repeat(4096);
    put(&["big"], &largest);

    let get = |keys: &[&str]| {
        let output = run_client(&[&["get", "--keys"], keys].concat(), b"");
        assert_eq!((output.status.code(), stderr(&output)), (Some(0), String::new()));
        output.stdout
    };
    assert_eq!(get(&["key"]), b"key=new value\n");
    assert_eq!(
        get(&["from stdin", "absent", "from stdin too"]),
        b"from stdin=with - \n\nfrom stdin too=with nothing\n\n"
    );
    assert_eq!(get(&["binary"]), [b"binary=", &all_bytes[..], b"\n"].concat());
    assert_eq!(get(&["ключ &=?%+"]), "ключ &=?%+=ü\n".as_bytes());
    assert_eq!(get(&[""]), b"=of the empty key\n");
    assert_eq!(get(&["empty"]), b"empty=\n");
    assert_eq!(get(&["--", "-key"]), b"-key=-value\n");
    assert_eq!(get(&["big"]), [b"big=", &largest[..], b"\n"].concat());
    assert_eq!(node.get("big"), Some(largest.clone()));
    assert_eq!(run_client(&["get", "big"], b"").stdout, largest);

    assert_fails(&run_client(&["get", "absent"], b""), 1, &["404", "none of these keys"]);
    assert_fails(&run_client(&["put", &"k".repeat(1025), "v"], b""), 1, &["400", "MAX_KEY_BYTES"]);
    let output = run_client(&["put", "big"], &all_bytes.repeat(4097));
    assert_fails(&output, 1, &["413", "MAX_VALUE_BYTES"]);
    assert_eq!(node.get("big"), Some(largest.clone()));

    let health = run_client(&["health"], b"");
    assert_eq!((health.status.code(), stdout(&health)), (Some(0), "ok\n".into()));
    let ready = run_client(&["health", "--ready"], b"");
    assert_eq!((ready.status.code(), stdout(&ready)), (Some(0), "ready\n".into()));
}

#[test]
fn an_empty_standard_input_is_a_value_only_with_empty() {
    let node = Node::alone(&[]);
    let server = node.http.to_string();
    let put = |arguments: &[&str], input: &[u8]| {
        run_with_input(&[&["put", "--server", &server], arguments].concat(), &[], input)
    };

    for arguments in [&["flag"][..], &["flag", "-"]] {
        assert_fails(&put(arguments, b""), 2, &["standard input is empty", "--empty"]);
    }
    assert_eq!(node.get("flag"), None);

    for arguments in [&["a", "--empty"][..], &["--empty", "b", "-"], &["c", ""]] {
        assert_eq!(put(arguments, b"").status.code(), Some(0));
    }
    assert_eq!(node.request("GET", "/map?k=a&k=b&k=c", &[]).body, b"a=\nb=\nc=\n");

    // `--empty` allows an empty value, but does not require one.
    assert_eq!(put(&["a", "--empty"], b"not empty").status.code(), Some(0));
    assert_eq!(node.read("a"), "not empty");
}

#[test]
fn output_that_cannot_be_written_is_an_error_unless_its_reader_has_gone() {
    let node = Node::alone(&[]);
    node.write("key", "value");
    // This value is longer than any buffer on the way.
    node.write("long", vec![b'x'; 512 * 1024]);

    let server = node.http.to_string();
    let full_disk = || OpenOptions::new().write(true).open("/dev/full").expect("Linux has it");
    let run_into = |arguments: &[&str], out: Stdio| {
        let mut command = binary();
        command.args(arguments).stdout(out).stderr(Stdio::piped());
        let child = command.spawn().expect("the binary was built");
        child.wait_with_output().expect("it is our child")
    };

    for command in [
        &["get", "key"][..],
        &["get", "long"],
        &["ls"],
        &["list", "--values"],
        &["export"],
        &["stats"],
        &["peers"],
        &["health"],
        &["watch", "key"],
        &["watch", "--prefix", "k"],
    ] {
        let arguments = [command, &["--server", &server]].concat();

        // A node without peers prints nothing for `peers`, so no write can fail.
        if command != ["peers"] {
            let output = run_into(&arguments, full_disk().into());
            assert_fails(&output, 1, &["cannot write to standard output", "No space left"]);
        }

        let (reader, writer) = UnixStream::pair().expect("descriptors are left");
        drop(reader);
        let output = run_into(&arguments, OwnedFd::from(writer).into());
        assert_eq!(
            (output.status.code(), stderr(&output)),
            (Some(0), String::new()),
            "{command:?}"
        );
    }

    for argument in ["--help", "--version"] {
        let output = run_into(&[argument], full_disk().into());
        assert_fails(&output, 1, &["cannot write to standard output"]);
    }

    // If the error message cannot be written either, the exit code still reports the failure.
    let status = binary().arg("--help").stdout(full_disk()).stderr(full_disk()).status();
    assert_eq!(status.expect("the binary was built").code(), Some(1));
}

#[test]
fn health_fails_without_a_sidecar_and_with_ready_for_one_that_is_not() {
    assert_fails(&run(&["health", "--server", "127.0.0.1:1"], &[]), 1, &["127.0.0.1:1"]);

    let waiting = Cluster::addresses(2).start(0, &[("READY_TIMEOUT", "1h")]);
    let server = waiting.http.to_string();
    let health =
        |arguments: &[&str]| run(&[&["health", "--server", &server], arguments].concat(), &[]);

    assert_eq!(health(&[]).status.code(), Some(0));
    let unready = health(&["--ready"]);
    assert_eq!(unready.status.code(), Some(1));
    assert!(stdout(&unready).contains("no exchange with a ready peer"), "{}", stdout(&unready));
}

#[test]
fn only_probes_give_up_soon_on_a_slow_sidecar() {
    let node = Node::alone(&[]);
    node.write("key", "value");
    let server = node.http.to_string();
    node.freeze();

    let mut command = binary();
    command.args(["get", "key", "--server", &server]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let get = command.spawn().expect("the binary was built");

    // `get` keeps waiting while two probes in a row time out.
    for _ in 0..2 {
        let health = run(&["health", "--server", &server], &[]);
        assert_fails(&health, 1, &["no response from the sidecar"]);
    }

    node.signal("CONT");
    let got = get.wait_with_output().expect("it is our child");
    assert_eq!((stdout(&got), stderr(&got)), ("value".into(), String::new()));
}

/// Runs a command against a server that holds the request back, and tells each of these counts of
/// visited entries when it is asked. If the count has grown to the end, it then answers.
fn run_while_sorting(arguments: &[&str], counts: [u64; 2]) -> Output {
    let listener = TcpListener::bind(fresh_address()).unwrap();
    let server = listener.local_addr().unwrap().to_string();

    let sidecar = std::thread::spawn(move || {
        let (request, _) = listener.accept().unwrap();
        for count in counts {
            respond(&listener.accept().unwrap().0, "200 OK", &format!("nEntriesVisited={count}\n"));
        }
        if counts[1] > counts[0] {
            respond(&request, "200 OK", "key\n");
        }
        request
    });

    let output = run(&[arguments, &["--server", &server]].concat(), &[]);
    wait_until("the command has asked twice", || sidecar.is_finished());
    output
}

#[test]
#[ignore = "waits for two timeouts of 10 s"]
fn a_request_by_prefix_waits_while_the_sidecar_sorts_but_not_while_it_hangs() {
    std::thread::scope(|scope| {
        for arguments in [&["ls"][..], &["del", "--all", "--replicas", "ready"]] {
            scope.spawn(|| {
                let output = run_while_sorting(arguments, [1, 2]);
                assert!(output.status.success(), "{output:?}");
            });
        }
        scope.spawn(|| assert_fails(&run_while_sorting(&["ls"], [1, 1]), 1, &["timed out"]));

        let frozen = Node::alone(&[]);
        frozen.freeze();
        assert_fails(&run_client(&frozen, &["ls"], b""), 1, &["timed out"]);
    });
}

#[test]
fn a_server_that_does_not_speak_http_is_not_taken_for_a_sidecar() {
    let node = Node::alone(&[]);

    // The peer port answers, but not in HTTP.
    let output = run(&["health", "--server", &node.peer.to_string()], &[]);
    assert_fails(&output, 1, &["no response from the sidecar"]);
}

#[test]
fn a_request_outlasts_the_wait_that_it_asks_for() {
    let node = Node::alone(&[]);
    let status_of = |method, target| request(node.http, method, target, b"").unwrap().status;

    // Each of these takes longer than the client waits for an ordinary response.
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(status_of("GET", "/map/absent?wait=3s"), 404));
        scope.spawn(|| assert_eq!(status_of("PUT", "/map/a?wait=3s&replicas=1"), 504));
        scope.spawn(|| assert_eq!(status_of("PUT", "/map/b?replicas=1"), 504));
    });
}

#[test]
fn no_option_can_add_a_header() {
    let node = Node::alone(&[]);
    for version in ["1\r\nAccept: */*", "1\nAccept: */*"] {
        let output = run_client(&node, &["put", "a", "1", "--if-match", version], b"");
        assert_fails(&output, 1, &["control character"]);
    }
}
