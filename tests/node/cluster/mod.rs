//! Clusters of real nodes: what they agree on, and what they survive.

mod convergence;
pub mod push;
mod conflicts;
mod namespaces;
mod newcomers;
mod load_balancer;
mod drain;
mod guests;
mod full;
mod short_lived_keys;
mod steady_state;

use crate::support::{Node, request_bytes};

/// Writes `count` keys from `key{first}` on, over several connections that pipeline their requests.
/// Each value is the key's number, padded with zeros to `value_bytes`.
fn fill(node: &Node, first: usize, count: usize, value_bytes: usize) {
    const CONNECTIONS: usize = 4;
    const PIPELINE_DEPTH: usize = 64;
    std::thread::scope(|scope| {
        for connection in 0..CONNECTIONS {
            scope.spawn(move || {
                let mut client = node.client();
                let indexes: Vec<usize> =
                    (first..first + count).skip(connection).step_by(CONNECTIONS).collect();

                for batch in indexes.chunks(PIPELINE_DEPTH) {
                    let request = |index: &usize| {
                        let value = format!("{index:0>value_bytes$}");
                        request_bytes("PUT", &format!("/map?k=key{index}"), &[], value.as_bytes())
                    };
                    client.send(batch.iter().flat_map(request).collect::<Vec<u8>>());
                    for _ in batch {
                        assert_eq!(client.response().status, 201);
                    }
                }
            });
        }
    });
}
