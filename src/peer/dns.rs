//! Finding the other sidecars through DNS.

use crate::config::Host;
use crate::core::gossip::discovery::Resolution;
use crate::node::metrics::Counter;
use crate::node::state::Node;
use crate::peer::gossip::{looked_up, wait_for_look_up};
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

/// Nothing is said of look-ups that fail this early: the first pods are ahead of their records.
const GRACE: Duration = Duration::from_secs(2);

/// While look-ups fail, a warning says so this often.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Looks the peers up again and again, and passes each answer on. The last good answer stays in use
/// while look-ups fail or come back empty.
pub fn keep_resolving(node: &Node) {
    let mut has_answered = false;
    let mut warnings = Warnings::default();
    loop {
        let (mut found, mut problems) = (0, Vec::new());
        for (name, host) in node.config.service.chunks(1).enumerate() {
            let (addresses, problem) = resolve(host);
            found += addresses.len();
            let resolution = if problem.is_empty() {
                Resolution::Complete(addresses)
            } else {
                Resolution::NotYet
            };
            looked_up(node, name, resolution);
            problems.extend(problem);
        }
        if !problems.is_empty() {
            node.metrics.count(Counter::FailedLookUps);
        }
        match warnings.after_look_up(problems.is_empty(), node.age()) {
            Some(Say::Fails) => {
                let problems = problems.join(", ");
                let consequence = match (found, has_answered) {
                    (1.., _) => format!("only the other names are in use: {found} addresses"),
                    (0, true) => "keeping the previous addresses".to_owned(),
                    (0, false) => "this pod knows no other, and its writes stay here".to_owned(),
                };
                log::warn!("look-up of SERVICE_DNS_NAME fails: {problems}; {consequence}");
            }
            Some(Say::Works { again }) => {
                let again = if again { " again" } else { "" };
                log::info!("look-up of SERVICE_DNS_NAME works{again}: {found} addresses");
            }
            None => {}
        }
        has_answered |= found > 0;
        wait_for_look_up(node, 0);
    }
}

/// Looks all hosts up; returns the addresses found, and what went wrong with which name.
fn resolve(hosts: &[Host]) -> (Vec<SocketAddr>, Vec<String>) {
    let (mut found, mut problems) = (Vec::new(), Vec::new());
    for host in hosts {
        let name = host.name.as_str();
        match (name, host.port).to_socket_addrs() {
            Ok(addresses) if addresses.len() > 0 => found.extend(addresses),
            Ok(_) => problems.push(format!("{name}: no address")),
            Err(error) => problems.push(format!("{name}: {error}")),
        }
    }
    (found, problems)
}

/// What the log says after a look-up.
#[derive(PartialEq, Eq, Debug)]
enum Say {
    Fails,
    Works { again: bool },
}

#[derive(Default)]
struct Warnings {
    /// The age of the process at the latest warning, while look-ups fail.
    warned_at: Option<Duration>,
    has_worked: bool,
}

impl Warnings {
    /// `age` is that of the process.
    fn after_look_up(&mut self, works: bool, age: Duration) -> Option<Say> {
        if works {
            let again = std::mem::replace(&mut self.has_worked, true);
            return self.warned_at.take().map(|_| Say::Works { again });
        }
        let is_due = match self.warned_at {
            Some(warned_at) => age >= warned_at + WARN_EVERY,
            None => age >= GRACE,
        };
        is_due.then(|| {
            self.warned_at = Some(age);
            Say::Fails
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_repeated_while_look_ups_fail_and_taken_back_once() {
        let mut warnings = Warnings::default();
        let mut after = |works, ms| warnings.after_look_up(works, Duration::from_millis(ms));
        assert_eq!(after(false, 1_999), None, "the record may come yet");
        assert_eq!(after(false, 2_000), Some(Say::Fails));
        assert_eq!(after(false, 61_999), None);
        assert_eq!(after(false, 62_000), Some(Say::Fails));
        assert_eq!(after(true, 63_000), Some(Say::Works { again: false }), "it never has before");
        assert_eq!(after(true, 64_000), None);
        assert_eq!(after(false, 65_000), Some(Say::Fails));
        assert_eq!(after(true, 66_000), Some(Say::Works { again: true }));
    }

    #[test]
    fn each_name_that_fails_is_named_and_the_others_are_used() {
        let host = |name: &str| Host { name: name.to_owned(), port: 7 };
        let (found, problems) = resolve(&[host("no-such-name.invalid"), host("127.0.0.9")]);
        assert_eq!(found, [SocketAddr::from(([127, 0, 0, 9], 7))]);
        assert_eq!(problems.len(), 1);
        assert!(problems[0].starts_with("no-such-name.invalid: "), "{problems:?}");
    }
}
