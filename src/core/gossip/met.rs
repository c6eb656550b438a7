//! The ids of the processes that this node has been in contact with, which tell a newcomer.

use std::collections::VecDeque;

/// The most ids remembered. Each restart of a peer adds one, and the oldest makes room.
const MAX_IDS: usize = 1024;

#[derive(Default)]
pub(super) struct Met {
    /// The latest last.
    ids: VecDeque<(u32, Contact)>,
}

/// The closest contact that this node has had with a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Contact {
    /// It has called us, but has never responded to a call of ours.
    Called,
    Responded,
}

impl Met {
    /// Returns whether this is the first contact of any kind.
    pub fn record_call(&mut self, node: u32) -> bool {
        self.record(node, Contact::Called).is_none()
    }

    /// Returns whether the process has responded for the first time.
    pub fn record_response(&mut self, node: u32) -> bool {
        self.record(node, Contact::Responded) != Some(Contact::Responded)
    }

    /// Whether a process has called us that none of our own calls has reached.
    pub fn has_unreached_caller(&self) -> bool {
        self.ids.iter().any(|&(_, contact)| contact == Contact::Called)
    }

    /// Returns the closest contact before this one.
    fn record(&mut self, node: u32, contact: Contact) -> Option<Contact> {
        let index = self.ids.iter().rposition(|&(id, _)| id == node);
        let earlier = index.and_then(|index| self.ids.remove(index)).map(|(_, earlier)| earlier);

        if self.ids.len() == MAX_IDS {
            self.ids.pop_front();
        }
        self.ids.push_back((node, contact.max(earlier.unwrap_or(contact))));
        earlier
    }
}
