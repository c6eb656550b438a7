//! What this node wants of its members.
//!
//! There is one reason to call a member: it has confirmed less than is wanted of it. Something is
//! wanted either of one member, with an [`Urgency`], or of all, while somebody is [`Waiting`].

/// While somebody waits, all members are asked again this often. That repeats calls which have not
/// helped, and notices members that have died since they answered.
const ASK_AGAIN_MS: u64 = 200;

/// How soon an exchange is wanted, the least urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Urgency {
    /// Nobody waits for it, so such calls are rate-limited.
    Spare,
    /// As soon as there is room beside the news.
    Soon,
    /// The member lacks news that no link can carry.
    News,
}

/// A point in this node's history, about which a member has been asked or is to be asked.
#[derive(Clone, Copy, Default)]
pub(super) struct Mark {
    /// The number of a call. Calls are numbered from 1 as they begin, across all members.
    pub call: u64,
    /// A revision of our store.
    pub revision: u64,
}

/// Who waits for the members' answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Waiting {
    #[default]
    Nobody,
    /// The node is starting, or a write waits for replicas.
    Somebody,
    /// The node is draining or has just returned from an absence, and cannot sit out a back-off.
    LastChance,
}

/// What is wanted of every member.
#[derive(Default)]
pub(super) struct WantedOfAll {
    waiting: Waiting,
    mark: Mark,
    /// The first call since the waiting began, or since the members changed.
    first_call: u64,
    again_at_ms: u64,
}

impl WantedOfAll {
    /// Follows who waits, and for which revision. Returns whether all members are asked anew.
    pub fn follow(&mut self, waiting: Waiting, revision: u64, next_call: u64, now_ms: u64) -> bool {
        self.mark.revision = self.mark.revision.max(revision);
        if waiting != self.waiting {
            self.waiting = waiting;
            self.start_over(next_call);
        }
        if waiting == Waiting::Nobody || now_ms < self.again_at_ms {
            return false;
        }

        self.mark.call = next_call;
        self.again_at_ms = now_ms + ASK_AGAIN_MS;
        true
    }

    /// Makes all members equally overdue, whatever they have answered so far.
    pub fn start_over(&mut self, next_call: u64) {
        self.first_call = next_call;
        self.again_at_ms = 0;
    }

    pub fn waiting(&self) -> Waiting {
        self.waiting
    }

    pub fn revision(&self) -> u64 {
        self.mark.revision
    }

    pub fn is_beyond(&self, asked: Mark) -> bool {
        asked.call < self.mark.call || asked.revision < self.mark.revision
    }

    /// A member's place in the queue. Those that were called longest ago come first, so everybody
    /// is called before anybody is called again.
    pub fn place(&self, asked: Mark) -> u64 {
        (asked.call + 1).max(self.first_call)
    }

    /// When all members are asked again.
    pub fn again_at_ms(&self) -> Option<u64> {
        (self.waiting != Waiting::Nobody).then_some(self.again_at_ms)
    }
}
