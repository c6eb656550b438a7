//! The check before a batch, and the reloads after it.

use super::{
    LAYOUTS, PREFIX, contents, delete, read_folder, start_mirror, wait_for_files, write_together,
};
use crate::command_line::{Scratch, assert_fails, run_client};
use crate::harness::process::Process;
use crate::support::{
    Node, binary_path, clean_command, eventually, fresh_ips, same, skip, wait_until,
};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};
use std::time::Instant;

pub(super) fn spawn(command: &mut Command) -> Process {
    Process::spawn_with_stdout(command, Stdio::null(), |_| {}).expect("the program exists")
}

#[test]
fn a_failed_command_is_repeated_also_while_the_sidecar_is_away() {
    let mut node = Node::alone(&[]);
    let [scratch, folder] = [Scratch::new(), Scratch::new()];
    let command = format!("test -e '{}/well' && echo reloaded", scratch.path);

    let mut mirror = start_mirror(&node, &folder, &["--exec", &command]);
    mirror.wait_until_it_says("exit status: 1; trying again in 500 ms");

    node.kill();
    mirror.wait_until_it_says("trying again in 2000 ms");
    scratch.file("well", "");
    mirror.assert_prints("reloaded\n");
    mirror.wait_until_it_says("has succeeded");
}

#[test]
#[ignore = "waits for the default time limit of a minute"]
fn a_command_that_hangs_is_ended_and_repeated_without_any_option() {
    let node = Node::alone(&[]);
    let [scratch, folder] = [Scratch::new(), Scratch::new()];
    let hangs_once = format!("mkdir '{}/began' && sleep 1000; echo again", scratch.path);

    let mut mirror = start_mirror(&node, &folder, &["--exec", &hangs_once]);
    // Each warning comes within the time for which a test waits.
    for warnings in 1..=3 {
        wait_until("it warns again", || mirror.said().matches("has run for").count() >= warnings);
    }
    mirror.wait_until_it_says("given up after 60000 ms; trying again");
    mirror.assert_prints("again\n");
}

#[test]
fn a_command_that_hangs_is_logged_and_ended_with_its_children_at_the_limit() {
    let node = Node::alone(&[]);
    let [scratch, folder, frozen] = [Scratch::new(), Scratch::new(), Scratch::new()];
    let wait_for_mirror = "while kill -0 $PPID; do sleep 1; done";
    let patient = start_mirror(&node, &frozen, &["--exec", wait_for_mirror]);

    let command = format!("({wait_for_mirror}) & echo $! >>'{}/pids'; wait", scratch.path);
    let limited = start_mirror(&node, &folder, &["--exec", &command, "--time-limit", "1s"]);
    limited.wait_until_it_says("given up after 1000 ms; trying again");
    let pids = fs::read_to_string(format!("{}/pids", scratch.path)).unwrap();
    let pid = pids.lines().next().unwrap();
    eventually("the shell's child has ended", || {
        same(fs::read_link(format!("/proc/{pid}/exe")).is_ok(), false)
    });

    patient.wait_until_it_says("and further changes wait for it; see --time-limit");
}

#[test]
fn the_last_good_files_stay_while_the_check_refuses_a_value() {
    for layout in LAYOUTS {
        let node = Node::alone(&[]);
        let folder = Scratch::new();
        let mut files = contents(&[("revoked", "good"), ("sub/stays", "good")]);
        write_together(&node, &files);

        let check =
            r#"cd "$STAGED" && test -f sub/stays && ! grep -Rq bad . || { echo why >&2; false; }"#;
        let options = [layout, &["--check", check]].concat();
        let mirror = start_mirror(&node, &folder, &options);
        wait_for_files(&folder, &files);

        write_together(&node, &contents(&[("new", "bad")]));
        mirror.wait_until_it_says("why\n");
        delete(&node, "revoked");
        mirror.wait_until_it_says("the last good files stay; trying again in 1000 ms");
        drop(mirror);

        let once = [&["mirror", PREFIX, &folder.path, "--once"], &options[..]].concat();
        assert_eq!(run_client(&node, &once, b"").status.code(), Some(1));
        assert_eq!(read_folder(folder.path.as_ref()).unwrap(), files);

        let _mirror = start_mirror(&node, &folder, &options);
        write_together(&node, &contents(&[("new", "good")]));
        files = contents(&[("new", "good"), ("sub/stays", "good")]);
        wait_for_files(&folder, &files);
    }
}

#[test]
fn no_program_is_reloaded_on_a_folder_whose_first_batch_is_refused() {
    let node = Node::alone(&[]);
    let folder = Scratch::new();
    write_together(&node, &contents(&[("bad", ""), ("good", "")]));

    let list = format!("ls '{}'; echo end", folder.path);
    let mut mirror =
        start_mirror(&node, &folder, &["--check", r#"! test -e "$STAGED/bad""#, "--exec", &list]);
    mirror.wait_until_it_says("the last good files stay");
    delete(&node, "bad");
    mirror.assert_prints("good\nend\n");
}

#[test]
fn a_request_is_repeated_until_the_program_accepts_it() {
    let node = Node::alone(&[]);
    let folder = Scratch::new();
    let program = TcpListener::bind((fresh_ips(1)[0], 0)).unwrap();
    program.set_nonblocking(true).unwrap();
    let url = format!("http://{}/-/reload?token=secret", program.local_addr().unwrap());
    let mirror = start_mirror(&node, &folder, &["--reload-url", &url, "--time-limit", "3s"]);

    let answer = |response: &str| {
        let (mut stream, _) =
            eventually("a request", || program.accept().map_err(|error| error.to_string()));
        let head: Vec<String> = BufReader::new(&stream)
            .lines()
            .map(Result::unwrap)
            .take_while(|it| !it.is_empty())
            .collect();
        assert_eq!(head[0], "POST /-/reload?token=secret HTTP/1.1");
        stream.write_all(response.as_bytes()).unwrap();
        stream
    };

    let _silent = answer("");
    mirror.wait_until_it_says("/-/reload: given up after 3000 ms");
    answer("HTTP/1.1 500 Oops\r\n\r\nbad rule\x1b\n");
    mirror.wait_until_it_says(r#"500 Oops "bad rule\u{1b}""#);
    answer("HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 503 Busy\r\n\r\n");
    mirror.wait_until_it_says("503 Busy");

    // Together they are longer than one response may be.
    let interim = "HTTP/1.1 103 Early Hints\r\nLink: </style.css>\r\n\r\n".repeat(500);
    answer(&(interim + "HTTP/1.1 204 No Content\r\n\r\n"));
    mirror.wait_until_it_says("has succeeded");

    write_together(&node, &contents(&[("file", "1")]));
    answer("HTTP/1.0 200 OK\r\n\r\n");
    assert_eq!(read_folder(folder.path.as_ref()).unwrap().len(), 1);
    assert!(!mirror.said().contains("secret"));
}

#[test]
fn a_signal_goes_only_to_a_process_from_before_the_change_and_waits_for_its_handler() {
    let node = Node::alone(&[]);
    let [scratch, folder] = [Scratch::new(), Scratch::new()];
    let name = format!("shop-{:016x}", fastrand::u64(..));
    let options = ["--reload-process", &name, "--reload-signal", "SIGUSR1"];
    let mut mirror = start_mirror(&node, &folder, &options);
    mirror.wait_until_it_says("there is no such process");

    // The subshell has the same name, and would end by the signal.
    let script = "(while kill -0 $$; do sleep 0.1; done) & worker=$!
        until test -e go; do sleep 0.1; done
        trap 'echo >>reloads' USR1
        while kill -0 $worker; do sleep 0.1; done";
    let program = format!("{}/{name}", scratch.path);
    symlink("/bin/sh", &program).unwrap();
    let mut process = spawn(clean_command(program).args(["-c", script]).current_dir(&scratch.path));
    mirror.wait_until_it_says("the process started after the last change");

    // The next mirror learns the time of that change from the folder.
    drop(mirror);
    mirror = start_mirror(&node, &folder, &options);
    mirror.wait_until_it_says("the process started after the last change");

    write_together(&node, &contents(&[("file", "0")]));
    mirror.wait_until_it_says("no handler for the signal yet");

    // This one owes the reload that its predecessor could not send.
    drop(mirror);
    mirror = start_mirror(&node, &folder, &options);
    mirror.wait_until_it_says("no handler for the signal yet");

    let reloads = || fs::read(format!("{}/reloads", scratch.path)).unwrap_or_default().len();
    scratch.file("go", "");
    eventually("it reloads", || same(reloads(), 1));
    write_together(&node, &contents(&[("file", "1")]));
    eventually("it reloads after a change", || same(reloads(), 2));
    assert!(process.try_wait().is_none());
}

#[test]
fn a_daemon_that_is_forked_while_the_signal_waits_still_gets_it() {
    let node = Node::alone(&[]);
    let [scratch, folder] = [Scratch::new(), Scratch::new()];
    let name = format!("shop-{:08x}", fastrand::u32(..));

    let script = "until test -e go; do sleep 0.1; done
        (trap 'touch reloaded; exit' USR1; while test -e go; do sleep 0.1; done) 2>&1 &";
    let program = format!("{}/{name}", scratch.path);
    symlink("/bin/sh", &program).unwrap();
    let _process = spawn(clean_command(program).args(["-c", script]).current_dir(&scratch.path));

    let options = ["--reload-process", &name, "--reload-signal", "USR1"];
    let mirror = start_mirror(&node, &folder, &options);
    mirror.wait_until_it_says("no handler for the signal yet");

    scratch.file("go", "");
    wait_until("it reloads", || fs::exists(format!("{}/reloaded", scratch.path)).unwrap());
}

#[test]
#[ignore = "sits out a minute"]
fn a_process_that_shows_no_handler_gets_the_signal_at_the_age_of_a_minute() {
    let node = Node::alone(&[]);
    let [scratch, folder] = [Scratch::new(), Scratch::new()];
    let name = format!("shop-{:08x}", fastrand::u32(..));

    // While a thread is in sigwait, /proc shows the signal as neither caught nor blocked.
    let source = "#include <signal.h>
        int main(void) {
            sigset_t set;
            int number;
            sigemptyset(&set);
            sigaddset(&set, SIGHUP);
            sigprocmask(SIG_BLOCK, &set, 0);
            return sigwait(&set, &number);
        }";
    let program = format!("{}/{name}", scratch.path);
    let mut compiler = Command::new("cc");
    compiler.args(["-o", &program, &scratch.file("shop.c", source)]);
    assert!(compiler.status().unwrap().success());

    let began_at = Instant::now();
    let mut process = spawn(&mut clean_command(program));
    let mirror = start_mirror(&node, &folder, &["--reload-process", &name]);
    mirror.wait_until_it_says("no handler for the signal yet");

    let status = eventually("it gets the signal", || process.try_wait().ok_or(String::new()));
    assert!(status.success() && began_at.elapsed().as_secs() >= 59, "{status}");
}

#[test]
#[ignore = "needs unshare and user namespaces; run by ./test.sh host"]
fn host_as_process_1_the_mirror_leaves_no_zombies() {
    let unshare = || {
        let mut command = clean_command("unshare");
        command.args(["--user", "--map-root-user", "--pid", "--fork", "--kill-child"]);
        command
    };
    if !unshare().arg("true").status().is_ok_and(|status| status.success()) {
        return skip("unshare cannot make a namespace for processes");
    }

    let node = Node::alone(&[]);
    let [scratch, folder] = [Scratch::new(), Scratch::new()];
    let orphan = "(until test -e go; do sleep 0.1; done) & touch orphaned";
    let mut command = unshare();
    command.args([binary_path(), "mirror", PREFIX, &folder.path, "--exec", orphan]);
    let runner =
        spawn(command.args(["--server", &node.http.to_string()]).current_dir(&scratch.path));

    let children = |pid: &str| {
        let list = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
        Vec::from_iter(list.split_whitespace().map(str::to_owned))
    };
    wait_until("the command has run", || fs::exists(format!("{}/orphaned", scratch.path)).unwrap());
    let mirror = children(&runner.pid().to_string()).remove(0);
    eventually("the mirror has inherited the orphan", || same(children(&mirror).len(), 1));

    scratch.file("go", "");
    eventually("the orphan is gone", || same(children(&mirror).len(), 0));
}

#[test]
fn mistaken_options_are_named_before_the_folder_is_made() {
    let node = Node::alone(&[]);
    let scratch = Scratch::new();
    let folder = format!("{}/folder", scratch.path);

    for options in [
        &["--reload-url", "http://192.0.2.1/reload"][..],
        &["--reload-url", "http://localhost.example.com/"],
        &["--reload-url", "https://localhost/"],
        &["--reload-url", "http://localhost/a b"],
        &["--reload-signal", "KILL", "--reload-process", "nginx"],
        &["--reload-signal", "HUP"],
        &["--time-limit", "0s"],
        &["--file-mode", "rw"],
        &["--file-mode", "4755"],
    ] {
        let arguments = [&["mirror", PREFIX, &folder, "--once"], options].concat();
        assert_fails(&run_client(&node, &arguments, b""), 2, &[options[0]]);
    }
    assert!(!fs::exists(folder).unwrap());
}
