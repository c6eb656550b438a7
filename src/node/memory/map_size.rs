//! How the map's size follows from the container's memory limit, and `sizing`, which asks the other
//! way round.
//!
//! The [budget](super::budget) adds up the worst cases of all uses, and a small container cannot
//! pay for that sum. The rule here is measured instead: `tests/vm` runs every careless client at
//! once beside a map at its ceiling, with all features on.

use super::budget::{
    CHARGED_CONNECTION_BYTES, FEWEST_CONNECTIONS, KIB, MIB, MemoryBudget, STORED_PERCENT,
    VALUES_IN_BUDGET, memory_of_map,
};
use crate::config::Config;
use crate::core::store::{Capacity, FileBound, LimitedBy, ceiling, restorable_bytes};

/// The map gets half of the memory beyond this. The other half is for what peers add, for the
/// allocator's share, and for more connections.
const UNDIVIDED_BYTES: u64 = 16 * MIB;

/// The size in the manifests' limit, which is the lowest limit that holds under every load.
const INSTALL_SIZE_BYTES: u64 = 8 * MIB;

const SIZE_WITHOUT_LIMIT_BYTES: u64 = 64 * MIB;

/// The `MAX_VALUE_BYTES` with which the rule was measured.
const USUAL_VALUE_BYTES: u64 = MIB;

/// What the process needs beside the map and one value, to open a snapshot and keep it saved.
const OPENING_BYTES: u64 = 4 * MIB;

/// The most that a guest keeps free beside its map: about what the default settings need. The
/// sidecar of a restore admits the largest values that any group can have, but its one client sends
/// them in turn. Room for many at once would refuse a map that the group's pods hold.
const MAX_GUEST_RESERVE_BYTES: u64 = 24 * MIB;

/// What the process knows of its container's memory limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Limit {
    Bytes(u64),
    Unlimited,
    /// The process finds no control group.
    Unknown,
}

/// The settings on which the map's size depends.
pub struct MapSize {
    setting: Option<u64>,
    role: Role,
    max_value_bytes: u64,
    max_connections: Option<u64>,
    /// The worst case of all uses but the map.
    reserve_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Pod,
    Guest,
    /// Outside Kubernetes.
    Standalone,
}

impl MapSize {
    pub fn of(config: &Config) -> Self {
        let role = match config.pod_ip {
            _ if config.is_guest => Role::Guest,
            None if !config.is_in_kubernetes => Role::Standalone,
            _ => Role::Pod,
        };

        Self {
            setting: config.max_store_bytes,
            role,
            max_value_bytes: config.max_value_bytes as u64,
            max_connections: config.max_connections,
            reserve_bytes: MemoryBudget::without_map(config).total_bytes(),
        }
    }

    pub(super) fn capacity(&self, limit: Limit) -> Capacity {
        let (bytes, cause) = self.size(limit);

        let memory_bytes = match limit {
            Limit::Bytes(limit_bytes) => self.largest_map_in(limit_bytes).max(ceiling(bytes)),
            Limit::Unlimited | Limit::Unknown => u64::MAX,
        };
        let file_bound = match self.setting.map(restorable_bytes) {
            Some(setting_bytes) if setting_bytes <= memory_bytes => {
                FileBound::Setting(setting_bytes)
            }
            _ => FileBound::Memory(memory_bytes),
        };
        Capacity { bytes, cause, file_bound }
    }

    fn size(&self, limit: Limit) -> (u64, LimitedBy) {
        let by_setting =
            if self.role == Role::Guest { LimitedBy::SettingOfGuest } else { LimitedBy::Setting };

        let Limit::Bytes(limit_bytes) = limit else {
            // A pod probably has the manifests' limit, even if it cannot read it.
            let may_have_limit = limit == Limit::Unknown && self.role == Role::Pod;
            return match self.setting {
                Some(bytes) => (bytes, by_setting),
                None if may_have_limit => (INSTALL_SIZE_BYTES, LimitedBy::Default),
                None => (SIZE_WITHOUT_LIMIT_BYTES, LimitedBy::Default),
            };
        };

        let largest_bytes = self.largest_size_in(limit_bytes);
        match self.setting {
            Some(bytes) if bytes <= largest_bytes => (bytes, by_setting),
            Some(_) => (largest_bytes, LimitedBy::Memory),
            // A guest must hold the map of any pod with its limit, whatever that pod's setting is.
            None if self.role == Role::Guest => (largest_bytes, LimitedBy::Memory),
            None => (self.usual_size_in(limit_bytes), LimitedBy::Memory),
        }
    }

    fn usual_size_in(&self, limit_bytes: u64) -> u64 {
        // Settings that the memory cannot pay for are a problem, but must not refuse every write.
        let left_bytes = limit_bytes.saturating_sub(self.raised_bytes());
        size_in(left_bytes.max(limit_bytes.min(UNDIVIDED_BYTES)))
    }

    /// `MAX_STORE_BYTES` may also take the memory that would go to more connections.
    fn largest_size_in(&self, limit_bytes: u64) -> u64 {
        let (usual_bytes, reserve_bytes) = match self.role {
            Role::Guest => (size_in(limit_bytes), self.reserve_bytes.min(MAX_GUEST_RESERVE_BYTES)),
            Role::Pod | Role::Standalone => (self.usual_size_in(limit_bytes), self.reserve_bytes),
        };

        let map_bytes = u128::from(limit_bytes.saturating_sub(reserve_bytes));
        usual_bytes.max((map_bytes * u128::from(MIB) / u128::from(memory_of_map(MIB))) as u64)
    }

    /// What physically fits, with no room for clients or peers to add anything.
    fn largest_map_in(&self, limit_bytes: u64) -> u64 {
        limit_bytes.saturating_sub(OPENING_BYTES + self.max_value_bytes) / STORED_PERCENT * 100
    }

    /// The limit in which a pod has this size without `MAX_STORE_BYTES`.
    pub fn limit_for(&self, size_bytes: u64) -> u64 {
        let map_bytes = size_bytes.max(INSTALL_SIZE_BYTES).saturating_mul(2);
        map_bytes.saturating_add(UNDIVIDED_BYTES + self.raised_bytes())
    }

    /// The lowest limit that holds these settings.
    pub(super) fn least_limit_bytes(&self) -> u64 {
        let size_bytes = self.setting.unwrap_or(INSTALL_SIZE_BYTES);
        self.limit_for(size_bytes).min(self.reserve_bytes + memory_of_map(size_bytes))
    }

    /// `MAX_CONNECTIONS`, if the limit has room for them beside this size.
    pub(super) fn paid_connections(&self, limit_bytes: u64, size_bytes: u64) -> Option<u64> {
        self.max_connections.filter(|_| limit_bytes >= self.limit_for(size_bytes))
    }

    fn raised_bytes(&self) -> u64 {
        self.bytes_for_larger_values() + self.bytes_for_more_connections()
    }

    /// This includes a snapshot's part, so that turning a feature on never shrinks the map.
    fn bytes_for_larger_values(&self) -> u64 {
        self.max_value_bytes.saturating_sub(USUAL_VALUE_BYTES) * VALUES_IN_BUDGET
    }

    fn bytes_for_more_connections(&self) -> u64 {
        let more = self.max_connections.unwrap_or(0).saturating_sub(FEWEST_CONNECTIONS);
        more * CHARGED_CONNECTION_BYTES
    }

    /// What `sizing` prints: a table whose last row is the memory limit for these settings.
    pub fn table(&self) -> String {
        // The largest value that the settings admit must fit, beside other keys.
        let wanted_bytes = self.setting.unwrap_or(2 * self.max_value_bytes);
        let size_bytes = wanted_bytes.max(INSTALL_SIZE_BYTES);
        let rows = [
            ("the map", size_bytes),
            ("as much again, for what peers add, the allocator, and more connections", size_bytes),
            ("the process with its clients, its peers and all features", UNDIVIDED_BYTES),
            (
                "requests, responses and exchanges with larger values",
                self.bytes_for_larger_values(),
            ),
            ("the connections of a raised MAX_CONNECTIONS", self.bytes_for_more_connections()),
        ];

        let mut text = String::new();
        for (purpose, bytes) in rows.into_iter().filter(|&(_, bytes)| bytes > 0) {
            text += &format!("{:>9} KiB  {purpose}\n", bytes.div_ceil(KIB));
        }
        text + &format!("{:>9} MiB  limits.memory\n", self.limit_for(size_bytes).div_ceil(MIB))
    }
}

/// The size in this much memory, with the usual settings.
fn size_in(memory_bytes: u64) -> u64 {
    let half_bytes = memory_bytes.saturating_sub(UNDIVIDED_BYTES) / 2;
    half_bytes.max(memory_bytes / 4)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ALL_FEATURES: &str =
        "GOSSIP_KEY_FILE=/keys SNAPSHOT_FILE=/any/map DEFAULTS_DIR=/defaults LOG_CHANGES=*";

    fn config(settings: &str) -> Config {
        let value_of = |name: &str| {
            let value = |pair: &str| Some(pair.strip_prefix(name)?.strip_prefix('=')?.to_owned());
            settings.split(' ').find_map(value)
        };
        Config::new(value_of).unwrap()
    }

    fn capacity(settings: &str, limit_mib: u64) -> Capacity {
        MapSize::of(&config(settings)).capacity(Limit::Bytes(limit_mib * MIB))
    }

    fn sizes_mib<const N: usize>(settings: &str, limits_mib: [u64; N]) -> [u64; N] {
        limits_mib.map(|limit_mib| capacity(settings, limit_mib).bytes / MIB)
    }

    fn printed_limit_mib(settings: &str) -> u64 {
        let table = MapSize::of(&config(settings)).table();
        table.lines().last().unwrap().split_whitespace().next().unwrap().parse().unwrap()
    }

    #[test]
    fn the_size_is_half_of_the_limit_beyond_16_mib_with_any_features() {
        for settings in ["", ALL_FEATURES] {
            assert_eq!(sizes_mib(settings, [16, 24, 32, 64, 128, 512]), [4, 6, 8, 24, 56, 248]);
            assert_eq!(MapSize::of(&config(settings)).least_limit_bytes(), 32 * MIB);
            assert_eq!(printed_limit_mib(settings), 32);
        }
    }

    #[test]
    fn raised_settings_are_paid_first_but_leave_a_small_map() {
        assert_eq!(sizes_mib("MAX_VALUE_BYTES=3MiB", [32, 54, 128]), [4, 8, 45]);
        assert_eq!(sizes_mib("MAX_CONNECTIONS=2624", [32, 56, 128]), [4, 8, 44]);
        assert_eq!(sizes_mib("MAX_VALUE_BYTES=1KiB MAX_CONNECTIONS=10", [32, 64]), [8, 24]);
    }

    #[test]
    fn a_setting_is_cut_to_what_the_memory_holds() {
        assert_eq!(sizes_mib("MAX_STORE_BYTES=64MiB", [32, 64, 128]), [8, 27, 64]);

        let causes = [32, 128].map(|limit_mib| capacity("MAX_STORE_BYTES=64MiB", limit_mib).cause);
        assert_eq!(causes, [LimitedBy::Memory, LimitedBy::Setting]);
    }

    #[test]
    fn only_a_pod_that_cannot_read_its_limit_assumes_that_of_the_manifests() {
        let sizes = |settings| {
            let map_size = MapSize::of(&config(settings));
            [Limit::Unknown, Limit::Unlimited].map(|limit| map_size.capacity(limit).bytes / MIB)
        };
        assert_eq!(sizes(""), [64, 64]);
        assert_eq!(sizes("MY_POD_IP=10.0.0.1"), [8, 64]);
        assert_eq!(sizes("KUBERNETES_SERVICE_HOST=10.96.0.1"), [8, 64]);
        assert_eq!(sizes("MY_POD_IP=10.0.0.1 GUEST=true"), [64, 64]);
        assert_eq!(sizes("MY_POD_IP=10.0.0.1 MAX_STORE_BYTES=20MiB"), [20, 20]);
    }

    #[test]
    fn only_a_setting_sets_a_file_aside() {
        let bound = |settings| capacity(settings, 32).file_bound;
        assert!(matches!(bound(""), FileBound::Memory(bytes) if bytes / MIB == 23));
        assert_eq!(bound("MAX_STORE_BYTES=64MiB"), bound(""));
        assert_eq!(bound("MAX_STORE_BYTES=8MiB"), FileBound::Setting(15 * MIB));
    }

    /// Settings that take memory, without the map's size.
    fn any_settings() -> impl Strategy<Value = String> {
        let connections = prop_oneof![Just("auto".to_owned()), "[1-9][0-9]{0,4}"];
        let features = prop_oneof![Just(""), Just(ALL_FEATURES)];
        (1..=16_384_u64, connections, features).prop_map(|(value_kib, connections, features)| {
            format!("MAX_VALUE_BYTES={value_kib}KiB MAX_CONNECTIONS={connections} {features}")
        })
    }

    fn any_size_kib() -> impl Strategy<Value = u64> {
        prop_oneof![1..40_000_u64, 1..10_000_000_u64]
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(1000))]

        #[test]
        fn the_limit_that_sizing_prints_gives_the_size_without_the_setting(
            settings in any_settings(),
            size_kib in any_size_kib(),
        ) {
            let with_size = format!("MAX_STORE_BYTES={size_kib}KiB {settings}");
            let limit_mib = printed_limit_mib(&with_size);
            let wanted_bytes = (size_kib * KIB).max(INSTALL_SIZE_BYTES);

            let size_bytes = capacity(&settings, limit_mib).bytes;
            prop_assert!((wanted_bytes..wanted_bytes + MIB).contains(&size_bytes));
            for settings in [&settings, &with_size] {
                let map_size = MapSize::of(&config(settings));
                prop_assert!(map_size.least_limit_bytes() <= limit_mib * MIB);
                let paid = map_size.paid_connections(limit_mib * MIB, size_bytes);
                prop_assert_eq!(paid, map_size.max_connections);
            }
        }

        /// 0.12.0's `sizing` printed this sum, so users have such pairs in their manifests.
        #[test]
        fn a_limit_that_pays_the_whole_budget_keeps_the_setting(
            settings in any_settings(),
            size_kib in any_size_kib(),
        ) {
            let settings = format!("MAX_STORE_BYTES={size_kib}KiB {settings}");
            let budget = MemoryBudget::without_map(&config(&settings)).with_map(size_kib * KIB);
            let limit_mib = budget.total_bytes().div_ceil(MIB);

            prop_assert_eq!(capacity(&settings, limit_mib).bytes, size_kib * KIB);
            prop_assert!(MapSize::of(&config(&settings)).least_limit_bytes() <= limit_mib * MIB);
        }

        #[test]
        fn a_setting_that_is_cut_is_a_problem(
            settings in any_settings(),
            size_kib in any_size_kib(),
            limit_mib in 1..2_000_u64,
        ) {
            let settings = format!("MAX_STORE_BYTES={size_kib}KiB {settings}");
            let is_cut = capacity(&settings, limit_mib).bytes < size_kib * KIB;
            let least_bytes = MapSize::of(&config(&settings)).least_limit_bytes();
            prop_assert!(!is_cut || limit_mib * MIB < least_bytes);
        }

        #[test]
        fn the_sidecar_of_a_restore_holds_the_map_of_any_pod_with_its_limit(
            size in prop_oneof!["auto", "[1-9][0-9]{0,3}MiB"],
            limit_mib in 1..2_000_u64,
        ) {
            let pod = capacity(&format!("MAX_STORE_BYTES={size}"), limit_mib);
            let guest = capacity("GUEST=true MAX_VALUE_BYTES=16MiB", limit_mib);
            prop_assert!(guest.bytes >= pod.bytes);
        }
    }
}
