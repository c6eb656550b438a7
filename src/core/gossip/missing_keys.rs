//! Whether a node that became ready by timeout may lack keys that other pods have, or had.

use super::member::Member;
use super::members::Members;

/// After this time the doubt ends in any case: the pods that had the keys will not come back.
const MAX_DOUBT_MS: u64 = 3_600_000;

/// How long the first look-ups may take before DNS counts as silent. Only a short `READY_TIMEOUT`
/// can pass before that.
const FIRST_ANSWER_MS: u64 = 2_000;

#[derive(Clone, Copy, Default)]
pub(super) enum MissingKeys {
    #[default]
    None,
    /// The timeout has passed, and DNS has yet to say whether there are other pods.
    Undecided,
    Possible {
        since_ms: u64,
        cause: Doubt,
    },
}

/// Why keys may be missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Doubt {
    /// Another pod was listed, and had not said that it was starting.
    UnreachedPod,
    SilentDns,
}

impl MissingKeys {
    /// Raises or ends the doubt. The look-ups began at `dns_began_ms`.
    pub fn follow<P: Copy + Ord>(&mut self, members: &Members<P>, dns_began_ms: u64, now_ms: u64) {
        let has_dns_had_time =
            members.discovery.is_answered() || now_ms >= dns_began_ms + FIRST_ANSWER_MS;
        if matches!(self, Self::Undecided) && has_dns_had_time {
            *self = match find_doubt(members) {
                Some(cause) => Self::Possible { since_ms: now_ms, cause },
                None => Self::None,
            };
        }

        let Self::Possible { since_ms, .. } = *self else { return };
        let is_settled = members.all().iter().any(|member| has_given_the_keys(member, since_ms));
        if is_settled || now_ms >= since_ms + MAX_DOUBT_MS {
            *self = Self::None;
        }
    }

    pub fn doubt(self) -> Option<Doubt> {
        match self {
            Self::Possible { cause, .. } => Some(cause),
            Self::None | Self::Undecided => None,
        }
    }
}

fn find_doubt<P: Copy + Ord>(members: &Members<P>) -> Option<Doubt> {
    if members.listed().any(|member| !member.is_starting()) || members.are_others_serving() {
        Some(Doubt::UnreachedPod)
    } else if members.discovery.is_silent() {
        Some(Doubt::SilentDns)
    } else {
        None
    }
}

/// Whether the node has caught up with a pod that would have the missing keys. One that is as new
/// as this node lacks them too, unless it is the pod that could not be reached.
fn has_given_the_keys<P>(member: &Member<P>, doubted_since_ms: u64) -> bool {
    let Some(process) = &member.process else { return false };

    let was_unreached = member.added_ms <= doubted_since_ms && process.met_ms >= doubted_since_ms;
    process.has_given_map && (was_unreached || process.is_older == Some(true))
}
