//! One name of a Service, and the addresses that DNS has given for it.
//!
//! Only a complete answer removes an address that works. An answer that is truncated or empty adds
//! to the earlier ones.

/// The most addresses that are carried over from earlier answers.
const MAX_CARRIED_OVER: usize = 16_384;

/// What is known about one name.
pub(super) struct ServiceName<P> {
    pub kind: NameKind,
    /// Sorted.
    pub addresses: Vec<P>,
    /// `None` until the first answer.
    pub coverage: Option<Coverage>,
    /// Whether the last answer would have held our address, if DNS knew of us.
    pub should_list_us: bool,
    /// Since when the look-ups have had no result.
    pub failing_since_ms: Option<u64>,
    /// When the last look-up ended.
    pub looked_up_ms: u64,
    /// When the next look-up is due.
    pub due_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NameKind {
    Dns,
    /// An IP address in place of a name. It never goes stale.
    Literal,
}

/// The result of looking up one name. Addresses include our own, in any order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resolution<P> {
    /// All addresses of the name.
    Complete(Vec<P>),
    /// All addresses of a name that cannot list this pod, since their IP family or port differs.
    Foreign(Vec<P>),
    /// As many addresses as fit into the answer.
    Truncated(Vec<P>),
    /// NXDOMAIN or no data: what a headless Service answers until it has a pod.
    NotYet,
    /// An error or a timeout, which says nothing about the name.
    Unknown,
}

/// How many of a name's addresses an answer holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Coverage {
    Complete,
    Truncated,
    Empty,
}

/// A look-up that has had a result.
pub(super) struct Answer<P> {
    pub coverage: Coverage,
    addresses: Vec<P>,
    /// Whether this pod's address belongs among `addresses`.
    can_list_us: bool,
}

impl<P> Resolution<P> {
    fn into_answer(self) -> Option<Answer<P>> {
        let can_list_us = matches!(self, Self::Complete(_) | Self::NotYet);
        let (coverage, addresses) = match self {
            Self::Complete(addresses) | Self::Foreign(addresses) => (Coverage::Complete, addresses),
            Self::Truncated(addresses) => (Coverage::Truncated, addresses),
            Self::NotYet => (Coverage::Empty, Vec::new()),
            Self::Unknown => return None,
        };
        Some(Answer { coverage, addresses, can_list_us })
    }
}

impl<P: Copy + Ord> ServiceName<P> {
    pub fn new(kind: NameKind) -> Self {
        Self {
            kind,
            addresses: Vec::new(),
            coverage: None,
            should_list_us: false,
            failing_since_ms: None,
            looked_up_ms: 0,
            due_ms: 0,
        }
    }

    /// Notes that a look-up has ended, and returns its answer if it has had one.
    pub fn note_look_up(&mut self, resolution: Resolution<P>, now_ms: u64) -> Option<Answer<P>> {
        let answer = resolution.into_answer();
        self.looked_up_ms = now_ms;
        self.failing_since_ms = match answer {
            Some(_) => None,
            None => self.failing_since_ms.or(Some(now_ms)),
        };
        answer
    }

    pub fn is_silent(&self) -> bool {
        self.coverage.is_none() || self.failing_since_ms.is_some()
    }

    /// Makes a look-up due once `pause_ms` have passed since the last. Returns whether that is
    /// sooner than planned.
    pub fn bring_forward(&mut self, pause_ms: u64, now_ms: u64) -> bool {
        let earliest_ms = now_ms.max(self.looked_up_ms + pause_ms);
        let is_sooner = earliest_ms < self.due_ms;
        self.due_ms = self.due_ms.min(earliest_ms);
        is_sooner
    }

    /// Takes an answer in the place of all earlier ones, and returns whether it differs.
    pub fn replace_answer(&mut self, answer: Answer<P>) -> bool {
        let is_first = self.coverage.replace(answer.coverage).is_none();
        self.update_addresses(answer, |_| true) || is_first
    }

    /// Takes the addresses of an answer, and returns whether they have changed. If the answer is
    /// not complete, the earlier addresses stay too, except those for which `may_drop` holds.
    pub fn update_addresses(&mut self, answer: Answer<P>, may_drop: impl Fn(&P) -> bool) -> bool {
        let Answer { coverage, mut addresses, can_list_us } = answer;
        if coverage != Coverage::Complete {
            let kept = self.addresses.iter().filter(|address| !may_drop(address));
            addresses.extend(kept.take(MAX_CARRIED_OVER));
        }
        addresses.sort_unstable();
        addresses.dedup();

        let has_changed = addresses != self.addresses;
        self.addresses = addresses;
        self.should_list_us = self.kind == NameKind::Dns && can_list_us;
        has_changed
    }
}
