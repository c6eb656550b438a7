//! One manifest in the namespaces `prod` and `dev`, between which an address passes while DNS still
//! has it cached.

use super::SECOND_US;
use super::serving_pods::{CACHE_US, serving, settings, time_to_ready_us};
use crate::simulator::addresses::address_of;
use crate::simulator::{Settings, Simulator};
use crate::support::{seeds, sized};

/// The only pod of `dev`, which has the address of a former pod of `prod`.
const HEIR: usize = 0;

fn with_a_reused_address(settings: Settings) -> Simulator {
    let mut simulator = serving(Settings { namespace: Some("prod"), ..settings });

    simulator.nodes[HEIR].service = 1;
    simulator.nodes[HEIR].namespace = Some("dev");
    simulator.restart(HEIR, 0);
    simulator.run_for(SECOND_US / 10);
    simulator
}

#[test]
fn two_namespaces_keep_their_own_maps_and_a_new_pod_becomes_ready() {
    let mut refusals = 0;
    for seed in seeds(sized(20, 100)) {
        let mut simulator = with_a_reused_address(Settings {
            nodes: 2 + seed as usize % 3,
            mixed_programs: seed % 4 < 2,
            ..settings(seed, seed % 2 == 0)
        });
        simulator.put(HEIR, "of dev", b"value");
        simulator.put(1, "of prod", b"value");

        let newcomer = simulator.join();
        let waited_us = time_to_ready_us(&mut simulator, newcomer, CACHE_US);
        assert!(waited_us.is_some(), "seed {seed}: the refusal keeps a pod unready");
        simulator.run_for(4 * CACHE_US);

        for node in simulator.live() {
            let pod = &simulator.nodes[node];
            let held = ["key", "of prod", "of dev"].map(|key| pod.has_value(key));
            assert_eq!(held, [node != HEIR, node != HEIR, node == HEIR], "seed {seed}: {node}");
            assert!(pod.is_ready() && pod.degraded_cause().is_none(), "seed {seed}: {node}");
            assert!(!pod.has_member(address_of(HEIR)), "seed {seed}: {node} keeps a stranger");
        }
        refusals += simulator.counters.refused_for_namespace;
    }
    assert!(refusals > 0, "the two groups have never met");
}
