//! `backup FOLDER` and `restore FOLDER` on volumes that are full, read-only, or somebody else's.

use crate::command_line::stdout;
use crate::support::{KIB, Node, Scratch, binary_path, clean_command, skip};

/// Mounts a volume of `$2` at `$1`, in which `back_up` and `restore` work for `$server`.
/// Each prints its last line, its exit code, and the numbers of the backups.
const ON_VOLUME: &str = r#"
    mount -t tmpfs -o "size=$2,mode=755" none "$1" && cd "$1" || exit 9
    exec 9<"$0"
    attempt() {
        said=$($as /proc/self/fd/9 "$@" . --server "$server" 2>&1)
        code=$?
        echo "$(echo "$said" | tail -n 1) [$code]" $(ls | sed -n 's/^0*\([0-9]*\)_.*Z.ndjson$/\1/p')
    }
    back_up() { attempt backup "$@"; }
    restore() { attempt restore "$@"; }
    first=$3 second=$4 third=$5 server=$3
"#;

/// The lines that the script prints; `None` without the right to mount.
fn on_volume(size: &str, nodes: &[Node], script: &str) -> Option<Vec<String>> {
    if !clean_command("unshare").args(["--mount", "true"]).status().is_ok_and(|it| it.success()) {
        skip("mounting needs root and unshare");
        return None;
    }

    let folder = Scratch::new();
    let mut command = clean_command("unshare");
    command.args(["--mount", "sh", "-c", &[ON_VOLUME, script].concat(), binary_path()]);
    command.args([&folder.path, size]).args(nodes.iter().map(|node| node.http.to_string()));

    let output = command.output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    Some(stdout(&output).lines().map(str::to_owned).collect())
}

fn map_with_page() -> Node {
    let node = Node::alone(&[]);
    node.write("page", "x".repeat(100 * KIB));
    node
}

#[track_caller]
fn assert_run(line: &str, words: &str, code_and_numbers: &str) {
    assert!(line.contains(words) && line.ends_with(code_and_numbers), "{line}");
}

#[test]
#[ignore = "needs root; run by ./test.sh host"]
fn host_a_full_volume_is_cured_for_good_by_the_number_that_the_run_names() {
    let script = r#"
        for night in 1 2 3 4 5 6; do back_up; done
        head -c 102400 /dev/zero | tr '\0' x | "$0" put second --server "$server"
        back_up
        for night in 1 2 3 4; do back_up --keep 2; done
    "#;
    let Some(lines) = on_volume("660k", &[map_with_page()], script) else { return };

    assert_run(&lines[6], "enlarge it or its quota, or set KEEP=2,", "[1] 1 2 3 4 5 6");
    assert!(lines[7..].iter().all(|line| line.contains("[0]")), "{lines:?}");
    assert_run(&lines[10], "saved 2 keys", "[0] 9 10");
}

#[test]
#[ignore = "needs root; run by ./test.sh host"]
fn host_a_full_volume_does_not_cost_the_last_intact_backup() {
    let script = r#"
        back_up
        back_up
        echo damage >>"$(ls 00002_*)"
        back_up --keep 1
    "#;
    let Some(lines) = on_volume("252k", &[map_with_page()], script) else { return };

    assert_run(&lines[2], "enlarge it or its quota, and run", "[1] 1 2");
}

#[test]
#[ignore = "needs root; run by ./test.sh host"]
fn host_a_volume_that_lost_maps_fill_is_cured_by_giving_up() {
    let script = r#"
        for server in $first $second $third; do back_up --keep 1; done
        restore
        back_up --keep 1 --give-up all
        head -c 102400 /dev/zero | tr '\0' x | "$0" put second --server "$server"
        back_up
    "#;
    let maps = [(); 3].map(|()| map_with_page());
    let Some(lines) = on_volume("252k", &maps, script) else { return };

    assert_run(&lines[2], "set GIVE_UP=all and KEEP=1", "[1] 1 2");
    assert_run(&lines[3], "no new backup has them: the volume is full", "[1] 1 2");
    assert_run(&lines[4], "saved 1 keys", "[0] 3");
    assert_run(&lines[5], "enlarge it or its quota, and run", "[1] 3");
}

#[test]
#[ignore = "needs root; run by ./test.sh host"]
fn host_a_volume_that_cannot_be_written_is_not_called_full() {
    let script = r#"
        back_up
        mount -o remount,ro . || exit 9
        back_up
        server=$second
        back_up --give-up all
    "#;
    let Some(lines) = on_volume("1m", &[map_with_page(), map_with_page()], script) else { return };

    for line in &lines[1..3] {
        assert_run(line, "the folder is not writable: Read-only", "[1] 1");
    }
}

#[test]
#[ignore = "needs root; run by ./test.sh host"]
fn host_a_folder_or_file_of_another_user_is_not_called_damaged() {
    let script = r#"
        sidecars_user='setpriv --reuid 65532 --regid 65532 --clear-groups'
        as=$sidecars_user back_up
        as= back_up
        server=$second as=$sidecars_user
        restore
        chown -R 65532 .
        restore
    "#;
    let Some(lines) = on_volume("1m", &[map_with_page(), Node::alone(&[])], script) else { return };

    assert_run(&lines[0], "chown -R 65532", "[1]");
    assert_run(&lines[2], "chown -R 65532", "[1] 1");
    assert!(lines[2].contains("cannot be read"), "{lines:?}");
    assert_run(&lines[3], "counts as restored", "[0] 1 2");
}
