//! The names of other pods, as learned in exchanges. Only the status page uses them.

use std::collections::VecDeque;

/// Beyond this number the oldest name is forgotten. Until then even the name of a pod that is gone
/// is kept, since the status page still shows that pod's writes.
const MAX_NAMES: usize = 128;

#[derive(Default)]
pub struct PodNames {
    oldest_first: VecDeque<Pod>,
}

struct Pod {
    /// The id of the pod's sidecar process.
    node: u32,
    name: Box<str>,
}

impl PodNames {
    pub fn insert(&mut self, node: u32, name: Box<str>) {
        self.oldest_first.retain(|pod| pod.node != node);
        if self.oldest_first.len() == MAX_NAMES {
            self.oldest_first.pop_front();
        }

        self.oldest_first.push_back(Pod { node, name });
    }

    pub fn get(&self, node: u32) -> Option<String> {
        let pod = self.oldest_first.iter().find(|pod| pod.node == node)?;
        Some(pod.name.to_string())
    }
}
