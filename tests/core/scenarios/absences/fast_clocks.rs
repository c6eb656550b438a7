//! A *board* boots alone with a fast clock, and expires values before their time. Its clock is
//! corrected before or after it meets the other pods. No pod may take those values for deleted.
//!
//! The simulator checks each value that a pod drops by proof. These episodes only arrange that a
//! pod which has lost a value holds evidence of having had that value.

use super::{Absence, Group, KEYS_A_POD, SECOND_US, TOMBSTONE_TTL_US, add_counts};
use crate::simulator::disks::SNAPSHOT_INTERVAL_US;

/// A minute, a day, 40 days and 14 years.
const CLOCK_ERRORS_MS: [u64; 4] = [60_000, 86_400_000, 3_456_000_000, 441_504_000_000];

/// For how long a pod with restored keys waits for another clock before it goes by its own.
const CLOCK_AWAITED_FOR_US: u64 = 30 * SECOND_US;

impl Group<'_> {
    pub(super) fn fast_clock_episode(&mut self) {
        for node in self.present.repeat(KEYS_A_POD) {
            self.write(node);
        }
        self.run_until_confirmed();

        if self.present.len() > 2 && self.draw.bool() {
            add_counts(self.tally, [("a fast clock at the only holder of its keys", 1)]);
            self.board_loses_its_own_keys();
        } else {
            add_counts(self.tally, [("a fast clock at the only pod that has stayed", 1)]);
            self.board_loses_keys_of_absent_pods();
        }
        self.check();
    }

    /// All other pods are switched off, and then have the only copies of the values.
    fn board_loses_keys_of_absent_pods(&mut self) {
        let left_us = self.simulator.now_us();
        self.rejoin_us = left_us;
        while self.present.len() > 1 {
            let node = self.present.swap_remove(self.draw.usize(..self.present.len()));
            self.simulator.power_off(node, &mut self.disks[node]);
            self.absent.push((node, Absence::PowerCut));
        }

        let board = self.present[0];
        self.boot_with_fast_clock(board);
        self.run_for(2 * SNAPSHOT_INTERVAL_US);

        if self.happens("a clock that is corrected before its pod meets others", 2) {
            self.correct_clock(board);
            if self.happens("a restart after a fast clock", 2) {
                self.restart_present();
            }
            if self.happens("a rollout after a fast clock", 2) {
                self.roll_out();
            }
        }

        self.come_back(left_us);
        self.correct_clock(board);
        if self.present.contains(&board) {
            self.reboot(board);
        }
    }

    /// The board expires values that no remaining pod has, meets the other pods without them, and
    /// crashes. Its files may then bring the values back, with evidence that the others had them.
    fn board_loses_its_own_keys(&mut self) {
        let board = self.present.swap_remove(0);
        self.write_apart(board);
        self.boot_with_fast_clock(board);
        self.correct_clock(board);

        self.simulator.heal();
        if self.happens("a board that nobody can call", 2) {
            self.simulator.partition_one_way(&self.present);
        }
        self.simulator.run_for(8 * SECOND_US);
        if !self.happens("a crash before the expiries are saved", 2) {
            self.run_for(SNAPSHOT_INTERVAL_US + SECOND_US);
        }

        self.simulator.kill(board);
        self.simulator.heal();
        self.simulator.power_on(board, &mut self.disks[board]);
        self.present.push(board);
        self.run_until_present_agree();
    }

    /// Cuts the board off and lets it write keys, which a further pod may confirm before it dies.
    fn write_apart(&mut self, board: usize) {
        let witness = (self.present.len() > 2).then(|| self.present.swap_remove(0));
        self.simulator.partition(&Vec::from_iter(witness.into_iter().chain([board])));
        self.run_for(SECOND_US);

        for _ in 0..KEYS_A_POD {
            // Whether the value survives depends on what the board saves.
            let key = self.write(board);
            self.live.remove(&key);
        }
        self.run_for(3 * SECOND_US + SNAPSHOT_INTERVAL_US);

        if let Some(witness) = witness {
            self.simulator.remove(witness);
        }
    }

    /// Returns once the board has expired and purged what its clock calls for, but not saved that.
    fn boot_with_fast_clock(&mut self, board: usize) {
        let error_ms = self.draw.choice(CLOCK_ERRORS_MS).expect("there are some") as i64;
        self.simulator.power_off(board, &mut self.disks[board]);

        if self.happens("a clock that jumps after the boot", 2) {
            self.simulator.power_on(board, &mut self.disks[board]);
            self.write_for(board, None);
            self.run_for(SNAPSHOT_INTERVAL_US + SECOND_US);
            self.simulator.jump_clock(board, error_ms);
        } else {
            self.simulator.jump_clock(board, error_ms);
            self.simulator.power_on(board, &mut self.disks[board]);
        }

        let live_before = self.simulator.nodes[board].store.live();
        self.simulator.run_for(CLOCK_AWAITED_FOR_US + TOMBSTONE_TTL_US);
        let expired = live_before - self.simulator.nodes[board].store.live();
        add_counts(self.tally, [("values expired by a fast clock", expired as u64)]);

        let board_ms = self.simulator.wall(board).unix_ms();
        let expiries = self.expiries_ms.values().copied().filter(|&ms| ms <= board_ms);
        self.expired_early_up_to_ms = expiries.max();
    }

    fn correct_clock(&mut self, board: usize) {
        let ahead_ms = self.simulator.nodes[board].wall.ahead_ms;
        self.simulator.jump_clock(board, -ahead_ms);
    }

    /// A new process no longer dates its writes by the former clock.
    fn reboot(&mut self, board: usize) {
        self.simulator.power_off(board, &mut self.disks[board]);
        self.simulator.power_on(board, &mut self.disks[board]);
        self.run_until_present_agree();
    }
}
