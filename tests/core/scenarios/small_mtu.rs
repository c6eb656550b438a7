//! A network that silently drops large packets.

use super::SECOND_US;
use crate::simulator::{Settings, Simulator};

fn cluster(seed: u64, nodes: usize) -> Simulator {
    println!("seed {seed}");
    let settings = Settings { seed, nodes, max_segment_bytes: 1_348, ..Settings::default() };
    let mut simulator = Simulator::new(settings);
    simulator.run_for(3 * SECOND_US);
    simulator
}

#[test]
fn everything_arrives_and_only_the_first_large_value_delays_small_ones() {
    for seed in 0..10 {
        let mut simulator = cluster(seed, 3);
        for within_us in [3 * SECOND_US / 2, SECOND_US / 5, SECOND_US / 5] {
            simulator.put(0, "large", &[7; 3_000]);
            simulator.run_for(10_000);
            for number in 0..50 {
                simulator.put(0, &format!("small {number}"), b"v");
            }

            assert!(simulator.run_until_equal(within_us));
            simulator.run_for(2 * SECOND_US);
        }
        assert!(simulator.counters.stalls > 0);

        simulator.join();
        assert!(simulator.run_until_equal(10 * SECOND_US), "a newcomer gets the map");
    }
}

#[test]
fn full_size_packets_are_tried_again_later_each_time() {
    let mut simulator = cluster(0, 2);
    simulator.partition_one_way(&[1]);

    let mut minutes_with_stall = Vec::new();
    for minute in 0..30 {
        let before = simulator.counters.stalls;
        simulator.put(0, "large", &[7; 3_000]);
        simulator.run_for(60 * SECOND_US);

        if simulator.counters.stalls > before {
            minutes_with_stall.push(minute);
        }
    }

    assert_eq!(minutes_with_stall, [0, 2, 7, 24], "pauses of 1, 4 and 16 minutes");
}
