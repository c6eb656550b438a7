//! Writes the keys of a plan, and waits until the other pods have them.
//!
//! `core/store/map/backfill.rs` explains why added keys lose against any write or deletion.

use super::differences::Differences;
use super::options::Mode;
use super::plan::{Plan, leave_alone};
use crate::api::backfill::Found;
use crate::cli::client::ApiClient;
use crate::cli::commands::map_state::MapState;
use crate::cli::commands::records::item::{Batch, Item};
use crate::cli::commands::records::report::Report;
use crate::cli::commands::records::requests::{Findings, Request, send};
use crate::cli::commands::records::source::Source;
use crate::cli::error::CommandResult;
use crate::core::store::Timestamp;

/// Asks for the confirmation of all that the sidecar has. A whole map may have to reach every pod,
/// so the wait is the longest there is.
const CONFIRMATION: &str = "/restore?replicas=ready&wait=60s";

/// That wait is repeated for each time that so many keys were written. Taking in the largest map of
/// short keys costs each pod ten seconds of processor time, which on a busy node is over a minute.
const KEYS_PER_WAIT: usize = 250_000;

/// Succeeds if the sidecar takes the times of writes, and has heard the clock of every ready pod.
const ROLL_CALL: &str = "/restore?dry=true&modified=0&replicas=ready&wait=10s";

/// Which time the written keys get.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dating {
    /// That of their first writes, where the sidecar finds that safe.
    AsInBackup,
    /// One before any write.
    In1970,
    /// That of new writes, which replace whatever the map has.
    Now,
}

impl Dating {
    pub fn choose(client: &ApiClient<'_>, mode: Mode, map: &MapState) -> CommandResult<Self> {
        if mode == Mode::Undo {
            return Ok(Self::Now);
        }

        // A pod that is out of reach may have dated its writes before those of the backup.
        let are_clocks_known = !map.may_lack_keys && client.post(ROLL_CALL, &[])?.is_success();
        Ok(if are_clocks_known { Self::AsInBackup } else { Self::In1970 })
    }
}

/// The plan's report then says what was written, also after an error.
pub fn apply(
    client: &ApiClient<'_>,
    plan: &mut Plan,
    source: &Source<'_>,
    dating: Dating,
) -> CommandResult {
    let Plan { writes, report, differences } = plan;
    let mut writer = Writer { client, dating, batch: Batch::default(), report, differences };

    writes.drain(client, source, &mut |item| writer.add(item))?;
    writer.flush()?;

    report.expired += writes.count();
    await_confirmation(client, report.written)
}

struct Writer<'a> {
    client: &'a ApiClient<'a>,
    dating: Dating,
    batch: Batch,
    report: &'a mut Report,
    differences: &'a mut Differences,
}

impl Writer<'_> {
    fn add(&mut self, mut item: Item) -> CommandResult {
        if item.has_expired() {
            self.report.expired += 1;
            return Ok(());
        }

        if self.dating == Dating::In1970 {
            item.written_at = Timestamp::BEGINNING;
        }
        if !self.batch.has_room_for(&item) {
            self.flush()?;
        }
        self.batch.push(item);
        Ok(())
    }

    fn flush(&mut self) -> CommandResult {
        let request =
            if self.dating == Dating::Now { Request::Overwrite } else { Request::Backfill };
        let batch = self.batch.take();
        let items = batch.iter().collect();

        send(self.client, request, items, self.report, &mut |items, response, report| {
            if request == Request::Overwrite {
                response.require_success()?;
                report.written += items.len();
                return Ok(());
            }

            // The application may have written or deleted a key since it was found lacking.
            for (item, found) in items.iter().zip(Findings::parse(response, items.len())?.of_keys) {
                match found {
                    Found::Nothing => report.written += 1,
                    _ => leave_alone(item, found, report, self.differences),
                }
            }
            Ok(())
        })?;

        self.report.show_written("restored");
        Ok(())
    }
}

fn await_confirmation(client: &ApiClient<'_>, written_keys: usize) -> CommandResult {
    let mut further_waits = written_keys / KEYS_PER_WAIT;
    loop {
        let response = client.post(CONFIRMATION, &[])?;
        let is_unconfirmed = response.status == 504;
        if !is_unconfirmed || further_waits == 0 {
            return response.require_success().map(drop);
        }
        further_waits -= 1;
    }
}
