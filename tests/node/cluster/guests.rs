//! Sidecars that only visit a group, with the setting `GUEST`.

use crate::support::{Cluster, eventually, same};

#[test]
fn a_guest_takes_and_gives_writes_but_no_replica_or_drain_counts_it() {
    // The pod lists the guest, and so calls it as it would call any peer.
    let addresses = Cluster::addresses(2);
    let mut pod =
        addresses.start(0, &[("DRAIN_TIMEOUT", "1s"), ("MY_POD_IP", &addresses.list_of(&[0]))]);
    let guest = addresses.start(1, &[("GUEST", "true")]);
    pod.wait_until_ready();

    assert_eq!(guest.request("PUT", "/map/report?replicas=1&wait=1m", b"done").status, 201);
    assert_eq!(pod.read("report"), "done");

    assert_eq!(pod.request("PUT", "/map/ready?replicas=ready&wait=1m", b"yes").status, 201);
    assert_eq!(pod.request("PUT", "/map/key?replicas=1&wait=500ms", b"value").status, 504);
    eventually("the guest has the write", || same(guest.read("key"), "value".to_owned()));

    pod.signal("TERM");
    pod.wait_for_end();
    assert!(pod.log().contains("exiting after DRAIN_TIMEOUT"), "{}", pod.log());
}
