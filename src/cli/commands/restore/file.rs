//! The restore of one input, whether that is standard input, a file, or a backup of a folder. It has
//! two steps: [`Restore::plan`] reads the input, and [`Restore::carry_out`] prints or applies the plan.

use super::apply::{Dating, apply};
use super::options::{Mode, Options};
use super::plan::Plan;
use crate::cli::client::ApiClient;
use crate::cli::commands::map_state::{LACKS_KEYS, MapState};
use crate::cli::commands::records::source::Source;
use crate::cli::commands::write::list_key;
use crate::cli::error::{CommandResult, failed};
use crate::cli::output::note;
use crate::text::encoding::format_key_count;
use crate::text::units::readable_duration;

const NOTHING_RESTORED: &str = "nothing was restored";

pub struct Restore<'a> {
    client: &'a ApiClient<'a>,
    options: &'a Options<'a>,
    source: Source<'a>,
    /// As it was when the plan was made.
    map: MapState,
    plan: Plan,
}

/// What a restore that has succeeded has left out.
#[derive(Clone, Copy)]
pub struct Leftovers {
    /// The lasting keys for which the map has other values.
    pub differing_keys: usize,
    /// The keys that need `--with-ttl`.
    pub expiring_keys: usize,
}

impl<'a> Restore<'a> {
    /// Reads the file at `path`, or else standard input.
    pub fn plan(
        client: &'a ApiClient<'a>,
        options: &'a Options<'a>,
        path: Option<&str>,
    ) -> CommandResult<Self> {
        let source = Source::open(&options.input, path)?;
        let abort = |error| source.abort(error, NOTHING_RESTORED);

        let map = ask_for_whole_map(client, options).map_err(abort)?;
        let plan = Plan::make(client, options, &source, &map).map_err(abort)?;
        Ok(Self { client, options, source, map, plan })
    }

    pub fn changes_the_map(&self) -> bool {
        self.plan.writes.count() > 0
    }

    /// `command` is how the user can restore this input again.
    pub fn carry_out(mut self, command: &str) -> CommandResult<Leftovers> {
        if self.changes_the_map() && self.options.mode == Mode::Backfill {
            warn_of_forgotten_deletions(&self.map);
        }

        let summary = if !self.plan.report.has_keys {
            NOTHING_RESTORED.to_owned()
        } else if self.options.is_dry_run {
            self.print_plan()?
        } else {
            self.apply_plan(command)?
        };

        let Plan { report, differences, .. } = &self.plan;
        self.source.conclude(report, summary)?;
        Ok(Leftovers { differing_keys: differences.count(), expiring_keys: report.expiring })
    }

    /// Returns the summary.
    fn print_plan(&mut self) -> CommandResult<String> {
        let summary = self.summarize("would restore", self.plan.writes.count());
        self.plan.writes.drain_keys(self.client, &self.source, &mut list_key)?;
        Ok(summary)
    }

    /// Returns the summary.
    fn apply_plan(&mut self, command: &str) -> CommandResult<String> {
        // The sidecar may have restarted while a slow input was read.
        let dating = ask_for_whole_map(self.client, self.options)
            .and_then(|map| Dating::choose(self.client, self.options.mode, &map))
            .map_err(|error| self.source.abort(error, NOTHING_RESTORED))?;

        let applied = apply(self.client, &mut self.plan, &self.source, dating);
        let summary = self.summarize("restored", self.plan.report.written);

        let advice = "delete any pod whose node is dead, and run restore again";
        applied.map_err(|error| self.source.abort(error, &format!("{summary}; {advice}")))?;

        if self.plan.differences.count() > 0 {
            note(&self.plan.differences.describe(command));
        }
        Ok(summary)
    }

    fn summarize(&self, verb: &str, restored: usize) -> String {
        let Plan { report, differences, .. } = &self.plan;

        let restored = format_key_count(restored);
        let kept = format_key_count(report.kept);
        let differing = match differences.count() {
            0 => String::new(),
            count => format!(", {count} of them with other values"),
        };
        report.summarize(format!("{verb} {restored}; kept {kept} that the map has{differing}"))
    }
}

/// A sidecar that lacks the map knows neither which keys were deleted, nor how much room is left.
fn ask_for_whole_map(client: &ApiClient<'_>, options: &Options<'_>) -> CommandResult<MapState> {
    let map = MapState::ask(client)?;
    if map.may_lack_keys && !options.is_forced {
        return Err(failed(format!(
            "{LACKS_KEYS}; the map may only be out of reach, so add --force only once you know that \
             the old pods are gone for good"
        )));
    }
    Ok(map)
}

fn warn_of_forgotten_deletions(map: &MapState) {
    if map.age > map.tombstone_ttl {
        let remembered_for = readable_duration(map.tombstone_ttl.as_millis() as u64);
        note(&format!(
            "the map was lost or began longer ago than TOMBSTONE_TTL, so keys that were deleted \
             more than {remembered_for} ago can return"
        ));
    }
    if map.has_forgotten_deletions {
        note(
            "the map has had no room to remember all deletions of absent keys, so keys that were \
             deleted since the loss can return",
        );
    }
}
