//! Formats the state of a key as a Server-Sent Event, within the room that one step of a feed has.

use crate::api::body::NeedsMemory;
use crate::api::encoding::Sink;
use crate::api::key_state::KeyState;
use crate::api::pod_names::PodNames;
use crate::api::position::Position;
use crate::api::representation::Representation;

/// An upper bound on the name, id and framing of an event.
const EVENT_OVERHEAD_BYTES: usize = 64;

pub struct EventWriter<'a> {
    pub out: &'a mut String,
    /// The length that `out` may reach.
    pub room: usize,
    pub names: &'a PodNames,
    /// The time from which a key's remaining time to live is counted.
    pub now_ms: u64,
}

#[must_use]
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fit {
    Written,
    /// An event did not fit behind the earlier ones, and is left for the next step.
    OutOfRoom,
}

impl EventWriter<'_> {
    /// Writes a `put`, `delete` or `expire` event. Fails if the event would not even fit alone.
    pub fn write(&mut self, item: &KeyState<'_>, id: Option<Position>) -> Result<Fit, NeedsMemory> {
        let out = &mut *self.out;
        let bytes = EVENT_OVERHEAD_BYTES + Representation::Lines.max_item_bytes(item, self.names);
        if out.len() + bytes > self.room {
            return if out.is_empty() { Err(NeedsMemory { bytes }) } else { Ok(Fit::OutOfRoom) };
        }

        out.push_str(match item.value() {
            Some(_) => "event: put\n",
            None if item.has_expired => "event: expire\n",
            None => "event: delete\n",
        });
        if let Some(id) = id {
            writeln!(out, "id: {id}");
        }
        out.push_str("data: ");
        item.write_json_line(out, self.names, self.now_ms);
        out.push('\n');
        Ok(Fit::Written)
    }
}
