//! Steps that scenarios of several kinds share.

use crate::cluster::START_LIMIT;
use crate::history::Outcome;
use crate::scenario::{Run, ensure};

const PINNED_KEYS: usize = 3;

/// Writes keys that nobody ever changes, and waits until each running node has them. A process that
/// starts later must not claim to be ready without these *pinned* keys.
pub fn pin_keys(run: &mut Run) -> Result<(), String> {
    run.cluster.wait_until_ready()?;
    let clients = run.clients();
    let running: Vec<_> = run.cluster.running().map(|node| node.target.clone()).collect();

    for number in 0..PINNED_KEYS {
        let key = format!("{}-{number}", clients.unique_key("pinned"));
        let writer = &running[run.random.usize(..running.len())];
        if clients.put(writer, &key, &key) != Outcome::Acknowledged {
            continue;
        }

        run.cluster.wait("all nodes have a new key", START_LIMIT, |_| {
            running.iter().try_for_each(|target| {
                let has_key = clients.get(target, &key).value.is_some();
                ensure(has_key, || format!("node {} has not", target.index))
            })
        })?;
        clients.recorder.record_pinned_key(&key);
    }
    Ok(())
}

/// Gives a node that is about to leave a fresh write, which it then has to hand over.
pub fn write_before_leaving(run: &Run, index: usize) {
    let clients = run.clients();
    let key = clients.unique_key(&format!("last-{index}"));
    clients.put(&run.cluster.nodes[index].target, &key, &key);
}
