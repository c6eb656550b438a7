//! Responses as JSON, for clients that ask for it with `Accept`.

use crate::support::Node;

#[test]
fn json_is_returned_to_clients_that_prefer_it() {
    let node = Node::alone(&[]);
    node.write("a\"", "x\ny");
    node.write("b", [0xff, 0]);
    let mut client = node.client();

    let mut json = |target: &str| {
        let response = client.request("GET", target, &[("Accept", "application/json")], &[]);
        assert_eq!(response.header("Content-Type"), Some("application/json"), "{response:?}");
        response.text()
    };
    assert_eq!(
        json("/map?k=b&k=a%22&k=b&k=absent"),
        "{\"a\\\"\":\"x\\ny\",\"b\":{\"base64\":\"/wA=\"}}\n"
    );
    assert_eq!(json("/keys"), "{\"keys\":[\"a\\\"\",\"b\"],\"more\":false}\n");
    assert_eq!(json("/peers"), "{\"peers\":[]}\n");
    assert!(json("/stats").contains("\"keys\":2,"));
    assert!(json("/stats").contains("\"cluster\":\"default\""));

    let mut get_accepting =
        |target: &str, accept: &str| client.request("GET", target, &[("Accept", accept)], &[]);
    // Even `text/html` alone gets the values, since k8s-gossipcar ignores the header.
    for accept in ["*/*", "text/html, */*;q=0.1", "text/html"] {
        let response = get_accepting("/map?k=b", accept);
        assert_eq!(response.status, 200, "{accept}");
        assert_eq!(response.header("Content-Type"), Some("application/octet-stream"), "{accept}");
    }
    assert_eq!(get_accepting("/keys", "text/html").status, 406);
    assert_eq!(get_accepting("/peers", "text/html").status, 406);
}
