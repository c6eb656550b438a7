//! One member's part in the [broadcast tree](crate::core::push): whether the member takes pushes,
//! and whether it can be relied on to pass them on.

use crate::core::exchange::{PushAgreement, Summary};

#[derive(Default)]
pub struct TreeRole {
    link: Link,
    /// Whether the peer cannot pass pushes on, since it is of an older release or is full.
    is_leaf: bool,
    is_slow: bool,
}

/// Whether the connection of our last successful call carries pushes. The peer says so only in the
/// second exchange on a connection.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Link {
    #[default]
    Undecided,
    /// The second exchange has been asked for.
    Opening,
    Agreed,
    Declined,
}

impl TreeRole {
    pub(super) fn record_success(&mut self, summary: &Summary) {
        match summary.push {
            PushAgreement::Agreed => {
                self.link = Link::Agreed;
                // A peer whose store is full cannot forward what it cannot store.
                self.is_leaf = summary.claimed.is_full;
            }
            PushAgreement::Declined => {
                self.link = Link::Declined;
                self.is_leaf = true;
            }
            PushAgreement::Undecided if self.link == Link::Opening => {}
            PushAgreement::Undecided => self.link = Link::Undecided,
        }
    }

    /// Records the end of a call, successful or not. Returns whether to call again at once, so that
    /// the connection becomes a link. One such try is never followed by another.
    pub fn record_call_ended(&mut self, is_link_wanted: bool) -> bool {
        self.link = match self.link {
            Link::Undecided if is_link_wanted => Link::Opening,
            Link::Opening => Link::Undecided,
            unchanged => unchanged,
        };
        self.link == Link::Opening
    }

    pub fn record_failure_to_forward(&mut self) {
        self.is_leaf = true;
    }

    /// Records that an exchange or an `ack` is taking too long.
    pub fn record_overdue(&mut self) {
        self.is_slow = true;
    }

    pub(super) fn forget_slowness(&mut self) {
        self.is_slow = false;
    }

    /// Whether the peer agreed, in our last successful call, to take pushes on that connection.
    pub fn agreement(&self) -> PushAgreement {
        match self.link {
            Link::Undecided | Link::Opening => PushAgreement::Undecided,
            Link::Agreed => PushAgreement::Agreed,
            Link::Declined => PushAgreement::Declined,
        }
    }

    /// Whether an exchange or an `ack` was overdue, and no call of ours has succeeded since.
    pub fn is_slow(&self) -> bool {
        self.is_slow
    }

    pub(super) fn may_forward(&self) -> bool {
        !self.is_leaf && !self.is_slow
    }
}
