//! Maps node ids to pod names, so that a response can say which pod wrote a value.
//!
//! A value's version contains only the id of the node that wrote it. A node learns the names of
//! other pods when it synchronises with its peers.

use crate::core::wire::is_cluster_name;

/// Beyond this number the oldest name is forgotten. Until then even the name of a pod that is gone
/// is kept, since that pod's writes are still there.
const MAX_OTHER_NAMES: usize = 128;

/// Every name is one that the wire allows, and so needs no escaping in a header, in JSON or in
/// HTML.
#[derive(Clone, Default)]
pub struct PodNames {
    own: Option<Pod>,
    /// The oldest first.
    others: Vec<Pod>,
}

#[derive(Clone)]
struct Pod {
    /// The id of the pod's sidecar process.
    node: u32,
    name: Box<str>,
}

impl PodNames {
    pub fn new(own_node: u32, own_name: Option<&str>) -> Self {
        Self { own: own_name.and_then(|name| Pod::new(own_node, name)), others: Vec::new() }
    }

    pub fn insert(&mut self, node: u32, name: &str) {
        self.others.retain(|pod| pod.node != node);
        if self.others.len() == MAX_OTHER_NAMES {
            self.others.remove(0);
        }

        self.others.extend(Pod::new(node, name));
    }

    pub fn get(&self, node: u32) -> Option<&str> {
        let mut likeliest_first = self.own.iter().chain(self.others.iter().rev());
        likeliest_first.find(|pod| pod.node == node).map(|pod| &*pod.name)
    }
}

impl Pod {
    fn new(node: u32, name: &str) -> Option<Self> {
        is_cluster_name(name).then(|| Self { node, name: name.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_name_is_forgotten_but_never_the_own() {
        let mut names = PodNames::new(0, Some("own"));
        for node in 1..=MAX_OTHER_NAMES as u32 + 1 {
            names.insert(node, &format!("pod-{node}"));
        }

        let found = [0, 1, 2].map(|node| names.get(node));
        assert_eq!(found, [Some("own"), None, Some("pod-2")]);
    }

    #[test]
    fn a_name_that_could_break_a_header_is_not_used() {
        assert_eq!(PodNames::new(0, Some("a\r\nEvil: yes")).get(0), None);
    }
}
