//! The writes of a plan. Their keys and values are held in memory while they fit. Otherwise only
//! their places in the input are kept, and the input is read a second time.

use super::memory::Memory;
use super::stack::ItemStack;
use crate::cli::client::ApiClient;
use crate::cli::commands::input::MAX_HELD_BYTES;
use crate::cli::commands::records::census::Census;
use crate::cli::commands::records::item::{Item, Position};
use crate::cli::commands::records::report::Report;
use crate::cli::commands::records::source::Source;
use crate::cli::commands::records::writer::Destination;
use crate::cli::error::{CommandResult, failed};
use crate::core::store::ENTRY_OVERHEAD_BYTES;

const IN_PARTS: &str = "restore one part at a time with --prefix, or raise the memory limit";

type VisitItem<'a> = &'a mut dyn FnMut(Item) -> CommandResult;

pub struct Writes {
    /// Each key once, with the position of its last item, which is the one that counts.
    census: Census<Position>,
    /// All items that were added, in the order of the input.
    held: Result<ItemStack, Overflow>,
    /// What they would take in the map.
    added_bytes: u64,
    contents: Contents,
    memory: Memory,
}

/// What is held of each item.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Contents {
    Key,
    KeyAndValue,
}

/// Why the items are no longer held.
#[derive(Clone, Copy)]
enum Overflow {
    /// They are more than the map can take. If the plan fits all the same, keys were repeated.
    BeyondMap,
    BeyondContainer,
}

impl Writes {
    pub fn new(contents: Contents) -> Self {
        Self {
            census: Census::new(0),
            held: Ok(ItemStack::default()),
            added_bytes: 0,
            contents,
            memory: Memory::new(),
        }
    }

    pub fn count(&self) -> usize {
        self.census.keys()
    }

    /// What the keys count against the map's size.
    pub fn bytes(&self) -> u64 {
        self.census.bytes()
    }

    /// Replaces any earlier write of the key. Beyond the map's `room_bytes` keys are only counted, so
    /// that the refusal can say what is needed.
    pub fn add(&mut self, item: &Item, room_bytes: u64) -> CommandResult {
        let max_bytes = room_bytes.max(MAX_HELD_BYTES as u64);
        self.census.know_up_to((max_bytes / ENTRY_OVERHEAD_BYTES).try_into().unwrap_or(usize::MAX));
        self.added_bytes += item.cost();

        let census_bytes = self.census.memory_for_next_key();
        let value: &[u8] = match self.contents {
            Contents::Key => &[],
            Contents::KeyAndValue => &item.value,
        };

        if let Ok(stack) = &mut self.held {
            if self.added_bytes > max_bytes {
                self.let_go(Overflow::BeyondMap);
            } else if self.memory.claim(census_bytes + ItemStack::memory_for(item, value)) {
                stack.push(item, value);
            } else {
                self.let_go(Overflow::BeyondContainer);
            }
        }

        if self.held.is_err() && !self.memory.claim(census_bytes) {
            return Err(failed(format!(
                "the container has no memory for so many keys: {IN_PARTS}"
            )));
        }
        self.census.put_with(item, item.position);
        Ok(())
    }

    fn let_go(&mut self, why: Overflow) {
        self.held = Err(why);
        self.memory = Memory::new();
    }

    /// A new entry takes more memory in the map than its item frees here, and may be written while
    /// the values that replace others are still held.
    pub fn reserve_for_new_entry(&mut self) {
        if self.held.is_ok() && self.contents == Contents::KeyAndValue {
            self.memory.reserve(ENTRY_OVERHEAD_BYTES);
        }
    }

    /// Returns whether the key was to be written.
    pub fn remove(&mut self, key: &str) -> bool {
        self.census.remove(key)
    }

    /// Fails unless all writes can be handed out.
    pub fn require_all_within_reach(&self, source: &Source<'_>) -> CommandResult {
        let reason = match self.held {
            _ if !self.census.is_exact() => {
                "the input has more keys than the map has room for until others are replaced: \
                 restore one part at a time with --prefix"
                    .to_owned()
            }
            Ok(_) => return Ok(()),
            Err(_) if source.can_be_read_again() => return Ok(()),
            Err(Overflow::BeyondMap) => {
                "the input repeats more keys than can be held in memory: restore one file at a \
                 time, the newest first"
                    .to_owned()
            }
            Err(Overflow::BeyondContainer) => format!(
                "the container has no memory for the keys and values to restore, and a pipe cannot \
                 be read twice: name a file or a folder, {IN_PARTS}"
            ),
        };
        Err(failed(reason))
    }

    /// Hands out the keys, in the order in which they were read.
    pub fn drain_keys(
        &mut self,
        client: &ApiClient<'_>,
        source: &Source<'_>,
        visit: &mut dyn FnMut(&str) -> CommandResult,
    ) -> CommandResult {
        let Ok(stack) = &self.held else {
            return self.drain(client, source, &mut |item| visit(&item.key));
        };

        let mut last_of_their_keys =
            stack.keys().filter(|(key, position)| self.census.remove_if(key, *position));
        last_of_their_keys.try_for_each(|(key, _)| visit(key))
    }

    /// Hands out the items, in any order. Only one whose time has run out meanwhile may be left.
    pub fn drain(
        &mut self,
        client: &ApiClient<'_>,
        source: &Source<'_>,
        visit: VisitItem<'_>,
    ) -> CommandResult {
        let mut sieve = Sieve { census: &mut self.census, visit };
        match &mut self.held {
            Ok(stack) => std::iter::from_fn(|| stack.pop()).try_for_each(|item| sieve.pass(item)),
            Err(_) => source.read_again(client, &mut sieve),
        }
    }
}

/// Passes on the items that are to be written, and no other.
struct Sieve<'a> {
    census: &'a mut Census<Position>,
    visit: VisitItem<'a>,
}

impl Sieve<'_> {
    fn pass(&mut self, item: Item) -> CommandResult {
        let is_wanted = self.census.remove_if(&item.key, item.position);
        if is_wanted { (self.visit)(item) } else { Ok(()) }
    }
}

impl Destination for Sieve<'_> {
    fn take(&mut self, items: Vec<Item>, _report: &mut Report) -> CommandResult {
        items.into_iter().try_for_each(|item| self.pass(item))
    }

    fn withdraw(&mut self, _key: &str, _report: &mut Report) -> bool {
        false
    }
}
