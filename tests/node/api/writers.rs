//! Who wrote a value: responses name the pod, beside the id of its sidecar.

use crate::support::{Cluster, Feed, eventually, run, same};

#[test]
fn the_writing_pod_is_named_in_every_form_even_after_it_has_gone() {
    let addresses = Cluster::addresses(2);
    let start =
        |index, name| addresses.start(index, &[("MY_POD_NAME", name), ("SYNC_INTERVAL", "50ms")]);
    let [near, mut far] = [start(0, "shop-1"), start(1, "shop-2")];
    let writer_of = |key: &str| {
        let response = near.request("GET", &format!("/map/{key}"), &[]);
        response.header("Written-By-Pod").map(str::to_owned)
    };

    near.write("own", "1");
    assert_eq!(writer_of("own").as_deref(), Some("shop-1"));

    far.write("other", "2");
    eventually("the other pod is named", || same(writer_of("other"), Some("shop-2".to_owned())));

    // Another pod takes its address.
    let writer = format!(r#""pod":"shop-2","origin":"{}""#, far.stats()["node"]);
    far.kill();
    far.start_again(&[("MY_POD_NAME", "shop-3")]);
    far.write("later", "3");
    eventually("the new pod is named", || same(writer_of("later"), Some("shop-3".to_owned())));
    assert_eq!(writer_of("other").as_deref(), Some("shop-2"));

    near.wait_until_ready();
    let mut feed = Feed::open(&near, "other", None);
    assert_eq!(feed.next().name, "reset");
    let ndjson = [("Accept", "application/x-ndjson")];
    let command = run(&["get", "other", "--json", "--server", &near.http.to_string()], &[]);
    for record in [
        feed.next().data,
        near.request("GET", "/map?k=other&meta=true", &[]).text(),
        near.client().request("GET", "/map?prefix=other", &ndjson, &[]).text(),
        String::from_utf8_lossy(&command.stdout).into_owned(),
    ] {
        assert!(record.contains(&writer), "{record}");
    }
}
