//! Membership events for the log: which peers have joined, left, kept failing or come back. Each
//! change is reported once.

use super::member::{Member, SETTLED_MS};
use super::members::Members;
use std::net::SocketAddr;

/// A change in the membership that is worth a log line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transition {
    /// The address has responded for the first time.
    Joined,
    /// DNS no longer lists an address that was reported before.
    Left,
    /// Exchanges with a listed address keep failing.
    Failing,
    /// A peer that had joined and was reported as failing responds again.
    Back,
}

#[derive(Default)]
pub struct Transitions {
    /// The peers that the log has mentioned, sorted by address.
    mentions: Vec<Mention>,
}

struct Mention {
    address: SocketAddr,
    reported: Reported,
    /// Since when the address is no member.
    missing_since_ms: Option<u64>,
}

/// What the log has last said about a peer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reported {
    /// That it has joined, or is back.
    Responding,
    FailingAfterJoining,
    FailingFromTheStart,
}

impl Transitions {
    /// Who has joined, left, kept failing or come back since the last call.
    pub fn take(&mut self, members: &Members, now_ms: u64) -> Vec<(Transition, SocketAddr)> {
        let mut transitions = Vec::new();
        // DNS goes on listing a pod that has drained, and its silence is no fault.
        let has_exited = |pod: &Member| pod.is_failing() && members.has_left(pod, now_ms);
        for member in members.all().iter().filter(|member| !has_exited(member)) {
            transitions.extend(self.follow(member).map(|transition| (transition, member.address)));
        }

        self.mentions.retain_mut(|mention| {
            if members.get(mention.address).is_some() {
                mention.missing_since_ms = None;
                return true;
            }

            let has_left = now_ms >= *mention.missing_since_ms.get_or_insert(now_ms) + SETTLED_MS;
            if has_left {
                transitions.push((Transition::Left, mention.address));
            }
            !has_left
        });
        transitions
    }

    /// Returns what the log has yet to say about a member, and counts that as said.
    fn follow(&mut self, member: &Member) -> Option<Transition> {
        let address = member.address;
        let found = self.mentions.binary_search_by_key(&address, |mention| mention.address);
        let earlier = found.ok().map(|index| self.mentions[index].reported);
        let (reported, transition) = next_report(member, earlier)?;

        match found {
            Ok(index) => self.mentions[index].reported = reported,
            Err(index) => {
                self.mentions.insert(index, Mention { address, reported, missing_since_ms: None });
            }
        }
        Some(transition)
    }
}

fn next_report(member: &Member, earlier: Option<Reported>) -> Option<(Reported, Transition)> {
    use Reported::{FailingAfterJoining, FailingFromTheStart, Responding};

    if member.is_alive() {
        match earlier {
            Some(Responding) => None,
            Some(FailingAfterJoining) => Some((Responding, Transition::Back)),
            None | Some(FailingFromTheStart) => Some((Responding, Transition::Joined)),
        }
    } else if member.health.keeps_failing() {
        match earlier {
            None => Some((FailingFromTheStart, Transition::Failing)),
            Some(Responding) => Some((FailingAfterJoining, Transition::Failing)),
            Some(FailingAfterJoining | FailingFromTheStart) => None,
        }
    } else {
        None
    }
}
