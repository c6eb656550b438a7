//! Gossip keys and the files that hold them.

use super::{Caller, empty_turn, file_with, fresh_key, key_lines, node};
use crate::support::{Node, eventually, run, same, wait_until};
use gossip_sidecar::internals::node::Key;

#[test]
fn keygen_prints_a_key_that_a_node_takes() {
    let keys = [(); 2].map(|()| {
        let output = run(&["keygen"], &[]);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("it is a text")
    });

    assert_ne!(keys[0], keys[1]);
    let key = Key::from_base64(keys[0].trim_end()).expect("it is a key");
    assert_eq!(keys[0], key.to_base64() + "\n");

    let (node, _file) = node(&key);
    assert_eq!(node.stats()["gossipKeys"], key.fingerprint());
    node.wait_for_log(&key.fingerprint());
    let log = node.log();
    assert!(!log.contains(&key.to_base64()), "{log}");

    assert_eq!(run(&["keygen", "twice"], &[]).status.code(), Some(2));
}

#[test]
fn a_node_does_not_start_without_the_keys_that_it_is_told_to_use() {
    let assert_start_fails = |environment: &[(&str, &str)], reason: &str| {
        let output = run(&[], environment);
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{error}");
        assert!(error.contains(reason), "{reason:?} is not in {error:?}");
    };

    assert_start_fails(&[("GOSSIP_KEY_MODE", "require")], "without GOSSIP_KEY_FILE");
    assert_start_fails(
        &[("GOSSIP_KEY_FILE", "/no/such/file")],
        "GOSSIP_KEY_FILE=\"/no/such/file\"",
    );

    let file = file_with(&[]);
    assert_start_fails(&[("GOSSIP_KEY_FILE", file.path())], "no line in it: expected a key");
    file.overwrite("not a key\n");
    assert_start_fails(&[("GOSSIP_KEY_FILE", file.path())], "line 1: expected a key");
}

#[test]
fn a_broken_file_changes_nothing_and_is_reported() {
    let old = fresh_key();
    let new = fresh_key();
    let (node, file) = node(&old);

    file.overwrite("half a k");
    wait_until("it is counted", || node.count("nSecretFileFailures") > 1);
    node.wait_for_log("what it said before is still used");
    let log = node.log();
    assert!(!log.contains("half a k") && log.matches("level=warn").count() == 1, "{log}");
    Caller::new(&node, &old, "default").exchange(&empty_turn());

    file.overwrite(&key_lines(&[&new, &old]));
    let both = format!("{},{}", new.fingerprint(), old.fingerprint());
    eventually("both keys are in use", || same(node.stats()["gossipKeys"].clone(), both.clone()));

    let text = node.request("GET", "/metrics", &[]).text();
    for (key, role) in [(&new, "call"), (&old, "accept")] {
        let labels =
            format!("fingerprint=\"{}\",use=\"{role}\",mode=\"require\"", key.fingerprint());
        let series = format!("gossip_sidecar_gossip_key_info{{{labels}}} 1\n");
        assert!(text.contains(&series), "{text}");
    }

    // Once its key is removed, an open connection carries no further exchange.
    let mut caller = Caller::new(&node, &old, "default");
    caller.exchange(&empty_turn());
    file.overwrite(&key_lines(&[&new]));
    eventually("only the new key is in use", || {
        same(node.stats()["gossipKeys"].clone(), new.fingerprint())
    });

    caller.send(&empty_turn());
    assert_eq!(caller.receive(), None);
    Caller::new(&node, &new, "default").exchange(&empty_turn());
}

#[test]
fn without_a_key_file_there_is_no_series_for_keys() {
    let node = Node::alone(&[]);
    assert!(!node.request("GET", "/metrics", &[]).text().contains("gossip_key_info"));
    assert_eq!(node.stats()["gossipKeys"], "");
}
