//! Steps that scenarios of several kinds share.

use crate::cluster::START_LIMIT;
use crate::dns::Answer;
use crate::history::Outcome;
use crate::scenario::{Run, ensure};
use std::time::Duration;

/// SIGSTOP takes effect within this time.
pub const FREEZE_LIMIT: Duration = Duration::from_secs(2);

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

/// Whether DNS answers when the power is back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DnsAtStart {
    Working,
    Failing,
}

/// Waits for as long as it may take until the writes so far are on disk.
pub fn wait_until_saved(run: &Run) -> Result<(), String> {
    run.cluster.endure(run.cluster.setup.saved_after().ok_or("the nodes have no volumes")?)
}

/// Kills all nodes at random moments and starts them together.
pub fn cut_power(run: &mut Run, dns: DnsAtStart) -> Result<(), String> {
    // The checker expects pinned keys on every ready node, so they have to be on disk.
    wait_until_saved(run)?;

    run.disturbed(|run| {
        let mut order: Vec<usize> = (0..run.cluster.nodes.len()).collect();
        run.random.shuffle(&mut order);
        for &index in &order {
            run.pause_ms(..50)?;
            if run.cluster.nodes[index].is_started() {
                run.cluster.nodes[index].kill()?;
            }
        }

        run.cluster.wire.heal();
        match dns {
            DnsAtStart::Working => run.cluster.heal_dns(),
            DnsAtStart::Failing => run.cluster.override_dns(|_, _| Some(Answer::ServerFailure)),
        }
        for index in order {
            run.cluster.start(index)?;
        }

        if dns == DnsAtStart::Failing {
            run.cluster.wait_for_each("has tried DNS", |node| node.count("nFailedLookUps") > 1)?;
            run.cluster.heal_dns();
        }

        run.cluster.tally.fault("power cut");
        run.cluster.wait_until_ready().map(drop)
    })
}
