//! What a map that lacks room says, and whether its advice works.

use super::{check_new_group, run_client, stderr, stdout};
use crate::support::{Cluster, KIB, Node, eventually, same};

const LIMIT: (&str, &str) = ("MAX_STORE_BYTES", "100KiB");
const SHORT_TTL: (&str, &str) = ("TOMBSTONE_TTL", "2s");

/// A write that needs more than the reserve.
fn put_large(node: &Node) -> (u16, String) {
    let response = node.put("large", vec![b'x'; 20 * KIB]);
    (response.status, response.text())
}

fn fill(node: &Node, value_bytes: usize) {
    let mut client = node.client();
    let value = vec![b'x'; value_bytes];
    let mut statuses =
        (0..).map(|number| client.put(&format!("/map/item/{number}"), &value).status);
    assert_eq!(statuses.find(|&status| status != 201), Some(507));
}

fn delete_items(node: &Node) {
    assert_eq!(node.request("DELETE", "/map?prefix=item/&replicas=all", &[]).status, 200);
}

fn restart(node: &mut Node, settings: &[(&str, &str)]) {
    node.stop();
    node.start_again(settings);
    node.wait_until_ready();
}

/// Does what one step of a 507 says.
fn follow(step: &str, pods: &mut [Node]) {
    if step.starts_with("delete large values") {
        delete_items(&pods[0]);
    } else if step.starts_with("roll out a TOMBSTONE_TTL shorter than 24 h") {
        pods.iter_mut().for_each(|pod| restart(pod, &[SHORT_TTL]));
    } else if let Some(rest) = step.strip_prefix("replace the pod at ") {
        let is_named = |pod: &&mut Node| rest.starts_with(&format!("{}, ", pod.peer.ip()));
        restart(pods.iter_mut().find(is_named).expect("a pod is named"), &[SHORT_TTL]);
    } else if step.starts_with("raise MAX_STORE_BYTES") {
        pods.iter_mut().for_each(|pod| restart(pod, &[("MAX_STORE_BYTES", "200KiB")]));
    } else {
        panic!("nobody knows how to {step}");
    }
}

/// Follows each step that the 507 advises, each time in a new group that `make_full` has filled.
#[track_caller]
fn assert_each_step_works(advised: &[&str], make_full: impl Fn(&mut [Node])) {
    for (index, expected) in advised.iter().enumerate() {
        let mut pods = Cluster::start(2, &[LIMIT]).nodes;
        pods[0].write("kept", "value");
        make_full(&mut pods);

        let (status, text) = put_large(&pods[0]);
        assert_eq!(status, 507);
        let (_, steps) = text.split_once("; to make room, ").expect("there is advice");
        let steps: Vec<&str> = steps.split(", or ").collect();
        assert!(steps.len() == advised.len() && steps[index].starts_with(expected), "{text}");

        follow(steps[index], &mut pods);
        eventually(steps[index], || same(put_large(&pods[0]).0, 201));
        assert_eq!(pods[1].read("kept"), "value");
    }
}

#[test]
fn the_advice_for_a_map_of_large_values_works() {
    assert_each_step_works(&["raise", "delete"], |pods| fill(&pods[0], KIB));
}

#[test]
fn the_advice_for_a_map_of_small_values_works() {
    assert_each_step_works(&["raise"], |pods| fill(&pods[0], 10));
}

#[test]
fn the_advice_for_a_map_of_tombstones_works() {
    assert_each_step_works(&["raise", "roll out"], |pods| {
        fill(&pods[0], 10);
        delete_items(&pods[0]);
    });
}

#[test]
fn the_advice_for_a_rollout_that_has_left_a_pod_out_works() {
    assert_each_step_works(&["raise", "replace"], |pods| {
        restart(&mut pods[0], &[SHORT_TTL]);
        fill(&pods[0], 10);
        delete_items(&pods[0]);
    });
}

#[test]
fn a_nearly_full_map_is_a_note_and_a_warning_on_every_pod_and_a_refusal_is_logged() {
    let cluster = Cluster::start(2, &[LIMIT]);
    let [writer, other] = &cluster.nodes[..] else { unreachable!() };
    writer.write("first", vec![b'x'; 89 * KIB]);
    cluster.wait_for_agreement();
    let (_, _, notes) = check_new_group(other);
    assert_eq!(notes, "");

    writer.write("second", vec![b'x'; KIB]);
    cluster.wait_for_agreement();
    let account = "the map takes 90 % of MAX_STORE_BYTES (100.0 KiB): 90.2 KiB for the values of \
                   2 keys, and 0 B for 0 tombstones; to make room, raise MAX_STORE_BYTES and \
                   the memory limit, or delete large values";

    for node in [writer, other] {
        let check = run_client(node, &["check"], b"");
        assert_eq!((check.status.code(), stdout(&check)), (Some(0), "no problems\n".into()));
        assert_eq!(node.problems(), "");

        let du = run_client(node, &["du"], b"");
        for text in [stderr(&check), stderr(&du), node.client().get("/").text()] {
            assert!(text.contains(account), "{text}");
        }
        node.wait_for_log(&format!("the map is nearly full: {account}"));
    }

    for _ in 0..50 {
        assert!(put_large(writer).1.contains(account));
    }
    writer.wait_for_log("refused with 507");
    assert_eq!(writer.log().matches("the map is nearly full").count(), 1);
    assert_eq!(writer.log().matches("refused with 507").count(), 1);
    assert!(!writer.client().get("/").text().contains("nearly full"));

    assert_eq!(writer.request("DELETE", "/map/first", b"").status, 204);
    let problem = writer.problems();
    assert!(problem.contains("for 1 tombstone; so there is room now"), "{problem}");
}

#[test]
fn a_pod_without_room_for_the_values_stalls_and_says_why_unless_it_is_told_not_to() {
    let addresses = Cluster::addresses(5);
    let large = addresses.start(0, &[("SERVICE_DNS_NAME", &addresses.list_of(&[0]))]);
    large.wait_until_ready();
    large.write("large", vec![b'x'; 200 * KIB]);

    let start_small = |index: usize, setting: (&str, &str)| {
        let peers = addresses.list_of(&[0, index]);
        addresses.start(index, &[LIMIT, ("SERVICE_DNS_NAME", &peers), setting])
    };
    let stalled = start_small(1, ("GUEST", "false"));
    stalled
        .wait_for_log("do not fit into this pod, whose map has a size of 100.0 KiB; set MAX_STORE");

    // The ready Service holds this pod back too, but neither DNS nor a timeout would help it.
    let held_back = start_small(4, ("READY_DNS_NAME", &addresses.list_of(&[0])));
    held_back.wait_for_log("do not fit into this pod");
    let problems = held_back.problems();
    assert!(problems.starts_with("full: ") && !problems.contains("held_back"), "{problems}");

    // These two start later, and the guest waits for as long as a pod would.
    start_small(2, ("READY_TIMEOUT", "1s")).wait_until_ready();
    start_small(3, ("GUEST", "true")).wait_until_ready();

    let ready = stalled.request("GET", "/readyz", &[]);
    assert!(ready.status == 503 && ready.text().contains("a larger map"), "{ready:?}");
    let check = stdout(&run_client(&stalled, &["check"], b""));
    assert!(check.starts_with("full: not ready, since the 200.1 KiB of values at "), "{check}");

    assert_eq!(large.request("DELETE", "/map/large", &[]).status, 204);
    stalled.wait_until_ready();
}
