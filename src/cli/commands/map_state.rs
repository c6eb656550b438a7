//! What a sidecar says about its map as a whole, in the headers of `/problems`.

use crate::api::problems::{
    CLUSTER_TIME_HEADER, FORGOTTEN_DELETIONS_HEADER, FREE_BYTES_HEADER, FREE_LASTING_BYTES_HEADER,
    LINEAGE_HEADER, NO_DEFAULTS_HEADER, TOMBSTONE_TTL_HEADER,
};
use crate::cli::client::ApiClient;
use crate::cli::error::{CommandResult, failed};
use crate::core::duration::parse_duration;
use crate::core::store::{Lineage, Timestamp};
use crate::sys::clock;
use std::time::{Duration, Instant};

pub const LACKS_KEYS: &str = "the sidecar may lack keys that other pods have or had (to see why, run the command check in a \
     pod of the group)";

pub struct MapState {
    pub may_lack_keys: bool,
    /// Whether the sidecar knows that no pod of its group has defaults.
    pub has_no_defaults: bool,
    pub clock: ExpiryClock,
    pub lineage: Lineage,
    /// How long ago the map began: when the group was installed, or after its last loss.
    pub age: Duration,
    pub tombstone_ttl: Duration,
    /// Whether some deletion within that time has left no tombstone.
    pub has_forgotten_deletions: bool,
    pub free_bytes: u64,
    /// The room if no key has a TTL. Such keys have a reserve that sessions cannot fill.
    pub free_lasting_bytes: u64,
}

impl MapState {
    pub fn ask(client: &ApiClient<'_>) -> CommandResult<Self> {
        let response = client.get("/problems")?.require_success()?;
        let number = |name| response.header(name).and_then(|text| text.parse::<u64>().ok());

        let cluster_time = number(CLUSTER_TIME_HEADER)
            .ok_or_else(|| failed(format!("/problems lacks the header {CLUSTER_TIME_HEADER}")))?;
        let clock = ExpiryClock::showing(Timestamp::from_unix_ms(cluster_time));
        let lineage = response.header(LINEAGE_HEADER).and_then(Lineage::parse).unwrap_or_default();
        let tombstone_ttl = response.header(TOMBSTONE_TTL_HEADER).and_then(parse_duration);

        Ok(Self {
            may_lack_keys: response.lacks_map(),
            has_no_defaults: response.header(NO_DEFAULTS_HEADER).is_some(),
            clock,
            lineage,
            age: Duration::from_millis(clock.now().ms_apart_from(lineage.began_at())),
            tombstone_ttl: tombstone_ttl.unwrap_or_default(),
            has_forgotten_deletions: response.header(FORGOTTEN_DELETIONS_HEADER).is_some(),
            free_bytes: number(FREE_BYTES_HEADER).unwrap_or_default(),
            free_lasting_bytes: number(FREE_LASTING_BYTES_HEADER).unwrap_or_default(),
        })
    }
}

/// The clock by which a sidecar's keys expire. A command may run on another machine, whose own
/// clock must not matter.
#[derive(Clone, Copy)]
pub struct ExpiryClock {
    reading: Timestamp,
    read_at: Instant,
}

impl ExpiryClock {
    fn showing(reading: Timestamp) -> Self {
        Self { reading, read_at: Instant::now() }
    }

    /// For want of a sidecar.
    pub fn of_this_machine() -> Self {
        Self::showing(Timestamp::from_unix_ms(clock::since_1970().as_millis() as u64))
    }

    pub fn now(self) -> Timestamp {
        self.reading.saturating_add(self.read_at.elapsed().as_millis() as u64)
    }
}
